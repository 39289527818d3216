//! Joins a cluster with chitchat and prints its changes: `minimal ADDRESS [SEED]`.

use std::time::Duration;

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, ProtocolVersion, spawn_chitchat};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().ok_or("no address")?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(address.clone(), 0, address.parse()?),
        cluster_id: "minimal".to_owned(),
        gossip_interval: Duration::from_secs(1),
        listen_addr: address.parse()?,
        seed_nodes: arguments.collect(),
        failure_detector_config: Default::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let node = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let mut live = node.chitchat().lock().await.live_nodes_watcher();
    println!("started");
    while live.changed().await.is_ok() {
        println!("{:?}", live.borrow_and_update().keys());
    }
    Ok(())
}
