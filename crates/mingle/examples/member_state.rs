//! An indexer publishes the positions of its shards, and a planner follows them.
//!
//! `cargo run -p mingle --example member_state`

use mingle::Cluster;
use mingle::member_state::{MemberState, UpdateKind, Value};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Shard {
    position: u64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let indexer = Cluster::builder("indexer").bind("127.0.0.1:0").start().await?;
    let own = MemberState::open(&indexer).await?;
    own.set("status", "starting")?;
    let shard = Value::encode(&Shard { position: 1200 })?;
    own.batch().set("shard/7", shard).remove("status").commit()?;

    let planner = Cluster::builder("planner").bind("127.0.0.1:0").start().await?;
    let state = MemberState::open(&planner).await?;
    let report = planner.join([indexer.local_addr()]).await;
    anyhow::ensure!(report.succeeded(), "can't join: {report}");
    state.caught_up().await;
    for member in state.members() {
        for (key, value) in state.list(&member, "shard/") {
            println!("{member}: {key} is at {}", value.decode::<Shard>()?.position);
        }
    }

    let follower = tokio::spawn(follow(state));
    indexer.leave().await?;
    planner.stop().await;
    Ok(follower.await?)
}

async fn follow(state: MemberState) {
    let mut watch = state.watch("shard/");
    while let Some(update) = watch.next().await {
        let member = update.member;
        match update.kind {
            UpdateKind::Appeared(shards) => println!("{member} has {:?}", shards.keys()),
            UpdateKind::Changed(shards) => println!("{member} changed {:?}", shards.keys()),
            UpdateKind::Gone(reason) => println!("{member} is gone: {reason:?}"),
            _ => {}
        }
    }
}
