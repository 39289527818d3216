//! Three members found a council, and two of them lead an election in turn.
//!
//! `cargo run -p mingle-council --example leader`

use mingle::Cluster;
use mingle_council::Council;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (folder, mut seeds, mut councils) = (tempfile::tempdir()?, Vec::new(), Vec::new());
    for name in ["a", "b", "c"] {
        let node = Cluster::builder(name).bind("127.0.0.1:0").state(folder.path().join(name));
        let node = node.start().await?;
        anyhow::ensure!(seeds.is_empty() || node.join(&seeds).await.succeeded(), "can't join");
        seeds.push(node.local_addr());
        councils.push(Council::join(&node).await?);
    }
    let observer = &councils[2];
    observer.create(["a", "b", "c"]).await?;

    let mut leaders = observer.election("scheduler").watch();
    for (council, address) in councils.iter().zip(["10.0.0.1:80", "10.0.0.2:80"]) {
        let lead = council.election("scheduler").campaign().value(address).await?;
        if let Some(Ok(Some(leader))) = leaders.next().await {
            println!("{} leads at {}", leader.member, leader.value);
        }
        lead.release().await?; // resigns
    }
    for council in councils {
        council.close().await;
    }
    Ok(())
}
