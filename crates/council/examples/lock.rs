//! A lock, and storage that uses its fence to refuse a holder that was paused.
//!
//! `cargo run -p mingle-council --example lock`

use std::time::Duration;

use mingle::Cluster;
use mingle_council::Council;

/// Storage that remembers the highest fence. A database does that in the same transaction.
#[derive(Default)]
struct Ledger {
    highest: u64,
}

impl Ledger {
    fn write(&mut self, fence: u64, text: &str) {
        self.highest = self.highest.max(fence);
        println!("{text}: {}", if fence == self.highest { "accepted" } else { "refused" });
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let node = Cluster::builder("a").bind("127.0.0.1:0").state(folder.path()).start().await?;
    let council = Council::join(&node).await?;
    // An operator does this once. The example `leader` has three voters.
    council.create(["a"]).await?;
    let mut ledger = Ledger::default();

    // This holder stops renewing, as a paused process would.
    let paused = council.lock("billing").ttl(Duration::from_secs(2)).await?;
    let old_fence = paused.fence();
    let _ = paused.detach();

    let lock = council.lock("billing").ttl(Duration::from_secs(5)).await?;
    tokio::select! {
        () = async { ledger.write(lock.fence(), "new holder") } => lock.release().await?,
        why = lock.lost() => println!("stopped: {why}"),
    }

    ledger.write(old_fence, "paused holder");
    council.close().await;
    Ok(())
}
