//! One member changes settings, and another one follows them.
//!
//! `cargo run -p mingle-store --example config-everywhere`

use std::collections::BTreeMap;
use std::time::Duration;

use mingle::Cluster;
use mingle_store::{Change, Store};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let admin = Cluster::builder("admin").bind("127.0.0.1:0").start().await?;
    let web = Cluster::builder("web").bind("127.0.0.1:0").seeds([admin.local_addr()]);
    let web = web.start().await?;
    let follower = tokio::spawn(follow(Store::open(&web, "config").await?));

    let config = Store::open(&admin, "config").await?;
    config.put("web/colour", "blue").await?;
    config.put("web/banner", "sale").ttl(Duration::from_secs(3600)).await?;
    let written = config.remove("web/colour").held_by(2).await?;
    println!("confirmed by {:?}", written.holders);

    web.stop().await;
    Ok(follower.await?)
}

/// Keeps the settings of a web server up to date, until its node stops.
async fn follow(config: Store) {
    let mut settings = BTreeMap::new();
    let mut changes = config.watch("web/");
    while let Some(change) = changes.next().await {
        match change {
            Change::Snapshot(all) => settings = all.into_iter().map(|e| (e.key, e.value)).collect(),
            Change::Put(entry) => _ = settings.insert(entry.key, entry.value),
            Change::Removed(entry) | Change::Expired(entry) => _ = settings.remove(&entry.key),
            _ => {} // a snapshot follows each gap
        }
    }
    println!("web ends with {settings:?}");
}
