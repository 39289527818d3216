//! mingle.

use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::Bytes;
use mingle::{
    Broadcasts, Change, Cluster, Config, EventKind, Events, Item, Member, Messages, State,
};
use serde_json::{Value, json};

#[cfg(feature = "full")]
use super::transport;
use super::{About, Constants, Mode, System, equal};
use crate::board::{Board, Key};
use crate::place::{self, Place};
use crate::versions;

/// A mingle node. A task follows its member changes like any program that uses the library.
#[derive(Debug)]
pub(crate) struct Mingle {
    place: Place,
    cluster: Cluster,
}

impl System for Mingle {
    fn about() -> About {
        About {
            system: "mingle",
            version: versions::of("mingle-core"),
            settings: json!({
                "lan": spelled(&config(Constants::Lan)),
                "equal": spelled(&config(Constants::Equal)),
                "remarks": [
                    "equal: with memberlist's rules instead of mingle's",
                    "a task per node reads the changes from Cluster::watch",
                ],
            }),
            lacks: &[],
        }
    }

    async fn start(
        place: Place,
        _nodes: usize,
        constants: Constants,
        board: Arc<Board>,
    ) -> Result<Self> {
        let builder = Cluster::builder(place.name()).bind(place.address());
        let builder = match constants {
            Constants::Lan => builder,
            Constants::Equal => {
                builder.config(config(constants)).packet_size(equal::PACKET_SIZE.into())
            }
        };
        let cluster = cfg_select! {
            feature = "full" => transport::start(builder, place).await?,
            _ => builder.start().await?,
        };
        if place == place.second() {
            tokio::spawn(take_messages(cluster.messages(), place.index, Arc::clone(&board)));
        }
        tokio::spawn(take_broadcasts(cluster.broadcasts(), place.index, Arc::clone(&board)));
        tokio::spawn(follow(cluster.events(), place.index, board));
        Ok(Self { place, cluster })
    }

    async fn join(&self) -> Result<()> {
        let seed = cfg_select! {
            feature = "full" => transport::address(self.place.first()),
            _ => self.place.first().address().to_string(),
        };
        let report = self.cluster.join([seed]).await;
        if !report.succeeded() {
            bail!("{report}");
        }
        Ok(())
    }

    /// Stops the node without `Cluster::leave`.
    async fn kill(&self) {
        self.cluster.stop().await;
    }

    /// Starts a broadcast without waiting for its receipt, because the next one must be sent on
    /// time.
    async fn broadcast(&self, _key: Key, payload: Vec<u8>) -> Result<()> {
        let cluster = self.cluster.clone();
        tokio::spawn(async move {
            if let Err(error) = cluster.broadcast(payload).await {
                eprintln!("a broadcast was not sent: {error:#}");
            }
        });
        Ok(())
    }

    async fn send(&self, mode: Mode, payload: &Bytes) -> Result<()> {
        let (to, payload) = (self.place.second().address(), payload.to_vec());
        match mode {
            Mode::BestEffort => self.cluster.send(to, payload).await?,
            Mode::Reliable => self.cluster.send_reliable(to, payload).await?,
        }
        Ok(())
    }
}

fn config(constants: Constants) -> Config {
    match constants {
        Constants::Lan => Config::lan(),
        Constants::Equal => Config {
            probe_interval: equal::PROBE_INTERVAL,
            probe_timeout: equal::PROBE_TIMEOUT,
            indirect_checks: equal::HELPERS.into(),
            retransmit_mult: equal::RETRANSMIT_MULT.into(),
            suspicion_mult: equal::SUSPICION_MULT.into(),
            suspicion_max_timeout_mult: equal::SUSPICION_MAX_MULT.into(),
            gossip_interval: equal::GOSSIP_INTERVAL,
            gossip_nodes: equal::GOSSIP_NODES.into(),
            push_pull_interval: equal::PUSH_PULL_INTERVAL,
            ..Config::lan().with_memberlist_rules()
        },
    }
}

fn spelled(config: &Config) -> Value {
    json!({
        "probe_interval": format!("{:?}", config.probe_interval),
        "probe_timeout": format!("{:?}", config.probe_timeout),
        "indirect_checks": config.indirect_checks,
        "retransmit_mult": config.retransmit_mult,
        "suspicion_mult": config.suspicion_mult,
        "suspicion_max_timeout_mult": config.suspicion_max_timeout_mult,
        "awareness_max_multiplier": config.awareness_max_multiplier,
        "gossip_interval": format!("{:?}", config.gossip_interval),
        "gossip_nodes": config.gossip_nodes,
        "push_pull_interval": format!("{:?}", config.push_pull_interval),
        "packet_size": 1400,
        "compress": false,
        "rules": format!("{:?}", config.rules),
    })
}

/// Reports the member changes that the node's users see.
async fn follow(mut events: Events, observer: usize, board: Arc<Board>) {
    while let Some(event) = events.next().await {
        match event.kind {
            EventKind::Snapshot(members) => take_snapshot(&members, observer, &board),
            EventKind::Member(change) => {
                let Some(subject) = place::index_of(change.member.name()) else {
                    continue;
                };
                match change.change {
                    Change::Joined => board.saw(observer, subject),
                    Change::Failed => board.down(observer, subject),
                    // No node leaves in a crowd, and only failed members are reaped.
                    Change::Suspected
                    | Change::Recovered
                    | Change::Updated
                    | Change::Renewed
                    | Change::Left
                    | Change::Reaped => {}
                }
            }
            _ => {}
        }
    }
}

fn take_snapshot(members: &[Arc<Member>], observer: usize, board: &Board) {
    for member in members {
        let Some(subject) = place::index_of(member.name()) else {
            continue;
        };
        match member.state {
            State::Alive | State::Suspect => board.saw(observer, subject),
            State::Dead | State::Left => board.down(observer, subject),
        }
    }
}

async fn take_broadcasts(mut broadcasts: Broadcasts, node: usize, board: Arc<Board>) {
    while let Some(item) = broadcasts.next().await {
        if let Item::Item(broadcast) = item {
            board.received(node, &broadcast.payload);
        }
    }
}

/// Counts received messages. Messages that the subscription has missed do not count.
async fn take_messages(mut messages: Messages, node: usize, board: Arc<Board>) {
    while let Some(item) = messages.next().await {
        if let Item::Item(message) = item {
            board.received(node, &message.payload);
        }
    }
}
