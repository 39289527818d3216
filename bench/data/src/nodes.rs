//! The nodes and values of the comparisons with chitchat.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, ProtocolVersion, spawn_chitchat};
use mingle::Cluster;
use tokio::time::sleep;

pub(crate) const NODES: u8 = 64;

fn address(node: u8) -> SocketAddr {
    ([127, 78, 0, node + 1], 7946).into()
}

/// Returns random hexadecimal digits, because chitchat needs text and compresses it.
pub(crate) fn hexadecimal() -> String {
    (0..6).map(|_| format!("{:016x}", RandomState::new().hash_one(()))).collect()
}

pub(crate) async fn start_mingle(n: u8) -> Result<Cluster> {
    Ok(Cluster::builder(format!("node-{n}")).bind(address(n)).seeds([address(0)]).start().await?)
}

pub(crate) async fn start_chitchat(n: u8, interval: Duration) -> Result<ChitchatHandle> {
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("node-{n}"), 0, address(n)),
        cluster_id: "bench".to_owned(),
        gossip_interval: interval,
        listen_addr: address(n),
        seed_nodes: vec![address(0).to_string()],
        failure_detector_config: Default::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    // Real nodes do not gossip in step.
    sleep(interval / NODES.into()).await;
    spawn_chitchat(config, Vec::new(), &UdpTransport).await
}
