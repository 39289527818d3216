//! kinship, with UDP and TCP.

use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::Bytes;
use kinship::{Cluster, Config, Event, Events};
use serde_json::{Value, json};

use super::{Ability, About, Constants, Mode, System, equal};
use crate::board::{Board, Key};
use crate::place::{self, Place};
use crate::versions;

/// A kinship node. A task follows its events.
#[derive(Debug)]
pub(crate) struct Kinship {
    place: Place,
    cluster: Cluster,
}

const NO_STREAMS: &str = "kinship sends every short message in a datagram";

impl System for Kinship {
    fn about() -> About {
        About {
            system: "kinship",
            version: versions::of("kinship"),
            settings: json!({
                "lan": spelled(Constants::Lan),
                "equal": spelled(Constants::Equal),
                "remarks": [
                    "without the encryption that it asks for by default, like the other systems",
                    "max_inbound_streams_per_ip is raised to max_inbound_streams, because all \
                     connections on the loopback come from one address",
                    "a task per node reads Cluster::events",
                ],
            }),
            lacks: &[(Ability::Streams, NO_STREAMS)],
        }
    }

    async fn start(
        place: Place,
        _nodes: usize,
        constants: Constants,
        board: Arc<Board>,
    ) -> Result<Self> {
        let config = config(constants).with_name(place.name()).with_bind(place.address());
        let cluster = Cluster::start(config).await?;
        tokio::spawn(follow(cluster.events(), place.index, board));
        Ok(Self { place, cluster })
    }

    async fn join(&self) -> Result<()> {
        self.cluster.join([self.place.first().address()]).await?;
        Ok(())
    }

    /// Stops the node without `Cluster::leave`.
    async fn kill(&self) {
        self.cluster.close().await;
    }

    async fn broadcast(&self, _key: Key, payload: Vec<u8>) -> Result<()> {
        Ok(self.cluster.broadcast(payload).await?)
    }

    async fn send(&self, mode: Mode, payload: &Bytes) -> Result<()> {
        let to = self.place.second().name();
        match mode {
            Mode::BestEffort => Ok(self.cluster.send_to(&to, payload.to_vec()).await?),
            Mode::Reliable => bail!(NO_STREAMS),
        }
    }
}

/// kinship's default of `max_inbound_streams`.
const INBOUND_STREAMS: usize = 64;

fn config(constants: Constants) -> Config {
    let lan = Config::lan()
        .with_insecure_plaintext(true)
        .with_max_inbound_streams_per_ip(INBOUND_STREAMS);
    match constants {
        Constants::Lan => lan,
        Constants::Equal => lan
            .with_probe_interval(equal::PROBE_INTERVAL)
            .with_probe_timeout(equal::PROBE_TIMEOUT)
            .with_indirect_checks(equal::HELPERS.into())
            .with_retransmit_mult(equal::RETRANSMIT_MULT.into())
            .with_suspicion_mult(equal::SUSPICION_MULT.into())
            .with_suspicion_max_mult(equal::SUSPICION_MAX_MULT.into())
            .with_gossip_interval(equal::GOSSIP_INTERVAL)
            .with_gossip_nodes(equal::GOSSIP_NODES.into())
            .with_push_pull_interval(equal::PUSH_PULL_INTERVAL)
            .with_udp_max_payload(equal::PACKET_SIZE.into()),
    }
}

fn spelled(constants: Constants) -> Value {
    let config = config(constants);
    let core = config.core();
    json!({
        "probe_interval": format!("{:?}", core.probe_interval),
        "probe_timeout": format!("{:?}", core.probe_timeout),
        "indirect_checks": core.indirect_checks,
        "retransmit_mult": core.retransmit_mult,
        "suspicion_mult": core.suspicion_mult,
        "suspicion_max_mult": core.suspicion_max_mult,
        "gossip_interval": format!("{:?}", core.gossip_interval),
        "gossip_nodes": core.gossip_nodes,
        "push_pull_interval": format!("{:?}", core.push_pull_interval),
        "push_pull_digest": core.push_pull_digest,
        "udp_max_payload": core.limits.udp_max_payload,
    })
}

/// Reports the member changes and the messages that the node's users see.
async fn follow(mut events: Events, node: usize, board: Arc<Board>) {
    while let Some(event) = events.recv().await {
        match event {
            Event::MemberJoined(member) => {
                place::index_of(&member.name).into_iter().for_each(|it| board.saw(node, it));
            }
            Event::MemberDead(member) => {
                place::index_of(&member.name).into_iter().for_each(|it| board.down(node, it));
            }
            Event::UserMessage { data, .. } => {
                board.received(node, &data);
            }
            // Messages that the subscription has missed do not count.
            _ => {}
        }
    }
}
