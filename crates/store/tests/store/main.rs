//! Tests of stores on real nodes.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod disk;
mod kills;
mod links;
mod members;
#[cfg(target_os = "linux")]
mod memory;
mod pages;

use std::time::Duration;

use mingle::{Builder, Cluster, Config};
use mingle_store::Store;

const DEADLINE: Duration = Duration::from_secs(60);

fn node(name: &str) -> Builder {
    Cluster::builder(name).bind("127.0.0.1:0").config(Config::local())
}

async fn open(node: Builder) -> (Cluster, Store) {
    let node = node.start().await.unwrap();
    let store = Store::open(&node, "test").await.unwrap();
    (node, store)
}

/// Returns all entries as `key=value`.
fn entries(store: &Store) -> Vec<String> {
    store.list("").iter().map(|it| format!("{}={}", it.key, it.value.escape_ascii())).collect()
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("not within a minute")
}

async fn eventually(condition: impl Fn() -> bool) {
    soon(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}
