//! Tests of councils with real nodes and files. `cargo xtask council` kills and partitions processes.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod backups;
mod jobs;
mod locks;
mod voters;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Index;
use std::path::PathBuf;
use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Cluster, Config, Target};
use mingle_council::{Council, Problem};
use tempfile::TempDir;

const HOUR: Duration = Duration::from_secs(3600);
const VOTERS: [&str; 3] = ["a", "b", "c"];

/// Members whose names are single letters.
struct Members {
    running: BTreeMap<String, (Cluster, Council)>,
    network: MemoryNetwork,
    folder: TempDir,
}

fn address(name: &str) -> SocketAddr {
    ([10, 0, 0, name.as_bytes()[0]], 1).into()
}

impl Members {
    /// Starts `a` to `d`, without a council.
    async fn new() -> Self {
        let (network, folder) = (MemoryNetwork::new(), tempfile::tempdir().unwrap());
        let mut members = Self { running: BTreeMap::new(), network, folder };
        for name in ["a", "b", "c", "d"] {
            members.start(name).await;
        }
        members
    }

    /// Starts the [`VOTERS`], and the client `d`.
    async fn founded() -> Self {
        let members = Self::new().await;
        members["d"].create(VOTERS).await.unwrap();
        members.settle().await;
        members
    }

    async fn start(&mut self, name: &str) {
        let node =
            Cluster::builder(name).config(Config::local()).state(self.folder.path().join(name));
        let node = node.start_on(self.network.transport(address(name)).unwrap()).unwrap();
        let report = node.join(self.running.keys().map(|name| address(name))).await;
        assert!(report.succeeded() || self.running.is_empty(), "{report}");
        let council = Council::join(&node).await.unwrap();
        self.running.insert(name.to_owned(), (node, council));
        let sees_it = |(node, _): &(Cluster, _)| !node.select(&Target::from(name)).is_empty();
        eventually(async || self.running.values().all(sees_it)).await;
    }

    async fn stop(&mut self, name: &str) {
        let (node, council) = self.running.remove(name).unwrap();
        node.stop().await;
        council.close().await;
    }

    /// Waits until each member reaches a leader and all voters.
    async fn settle(&self) {
        for (_, council) in self.running.values() {
            let is_whole = |it: mingle_council::Status| {
                it.leader.is_some() && it.voters.iter().all(|voter| voter.problem.is_none())
            };
            eventually(async || council.status().await.is_ok_and(is_whole)).await;
        }
    }

    async fn await_waiters(&self, count: usize) {
        eventually(async || self["a"].local().waiters == count).await;
    }

    async fn await_problem(&self, name: &str, is_expected: impl Fn(&Problem) -> bool) {
        eventually(async || {
            let mut voters = self["d"].status().await.unwrap().voters.into_iter();
            voters.any(|it| it.name == name && it.problem.as_ref().is_some_and(&is_expected))
        })
        .await;
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name).join("council.redb")
    }
}

impl Index<&str> for Members {
    type Output = Council;

    fn index(&self, name: &str) -> &Council {
        &self.running[name].1
    }
}

async fn soon<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("not within a minute")
}

async fn eventually(condition: impl AsyncFn() -> bool) {
    soon(async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
