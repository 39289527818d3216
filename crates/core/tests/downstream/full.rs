//! Starts the program of `lean.rs`, and sends it messages whose targets it cannot all evaluate.

use std::process::Command;
use std::time::Duration;

use mingle::messaging::Selection;
use mingle::replication::Replicator;
use mingle::{Cluster, Target};

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Cluster::builder("full").bind("127.0.0.1:0").start().await?;
    let _store = Replicator::open(&node, "store", "test", 1 << 20).await?;
    for name in ["lean", "other"] {
        let target = Target::matching(Selection::new([("name", name)])?);
        let _receipt = node.raw("news").publish(target, name).keep(MINUTE).await?;
    }
    let _receipt = node.raw("news").publish(Target::all(), "all").keep(MINUTE).await?;

    let mut lean = Command::new("timeout");
    lean.arg("60").args(std::env::args().skip(1)).arg(node.local_addr().to_string());
    let status = tokio::task::spawn_blocking(move || lean.status()).await??;
    assert!(status.success(), "the lean program has ended with {status}");
    Ok(())
}
