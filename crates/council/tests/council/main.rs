//! Tests of councils in a simulated world. `cargo xtask council` kills and partitions processes.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod backups;
mod clones;
mod damage;
mod ephemeral;
mod jobs;
mod leaks;
mod locks;
mod slow;
mod voters;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Index;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use mingle::transport::AnyTransport;
use mingle::{Cluster, Config, Target};
use mingle_council::{Council, Problem};
use mingle_test::{Disk, Machine, for_seeds_exactly};

const HOUR: Duration = Duration::from_secs(3600);
const VOTERS: [&str; 3] = ["a", "b", "c"];

/// The host on which a test and all its members run, so that it can call them directly.
struct Site {
    machine: Machine,
    address: SocketAddr,
    disk: Disk,
    clusters: Cell<u16>,
}

fn check(test: impl AsyncFn(&Rc<Site>) + Copy + 'static) {
    check_within(HOUR / 6, test);
}

/// Runs a test that may take this much simulated time.
fn check_within(limit: Duration, test: impl AsyncFn(&Rc<Site>) + Copy + 'static) {
    for_seeds_exactly(0..1, |world| async move {
        world.set_time_limit(limit);
        let host = world.hosts(1, async |machine| io::Result::Ok(machine)).remove(0);
        let (address, disk, clusters) = (host.address(), host.disk(), Cell::new(0));
        host.run(async move |machine| {
            test(&Rc::new(Site { machine: machine.clone(), address, disk, clusters })).await;
        })
        .await;
    });
}

/// Members whose names are single letters.
struct Members {
    running: BTreeMap<String, (Cluster, Council)>,
    site: Rc<Site>,
    /// The number of this cluster on the site.
    cluster: u16,
}

impl Members {
    /// Starts `a` to `d`, without a council.
    async fn new(site: &Rc<Site>) -> Self {
        site.clusters.set(site.clusters.get() + 1);
        let mut members =
            Self { running: BTreeMap::new(), site: Rc::clone(site), cluster: site.clusters.get() };
        for name in ["a", "b", "c", "d"] {
            members.start(name).await;
        }
        members
    }

    /// Starts the [`VOTERS`], and the client `d`.
    async fn founded(site: &Rc<Site>) -> Self {
        let members = Self::new(site).await;
        members["d"].create(VOTERS).await.unwrap();
        members.settle().await;
        members
    }

    async fn start(&mut self, name: &str) {
        let node = Cluster::builder(name).config(Config::local()).state(self.folder(name));
        let node = node.start_on(self.transport(name)).unwrap();
        let report = node.join(self.running.keys().map(|name| self.address(name))).await;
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

    fn address(&self, name: &str) -> SocketAddr {
        (self.site.address.ip(), 1000 * self.cluster + u16::from(name.as_bytes()[0])).into()
    }

    fn transport(&self, name: &str) -> AnyTransport {
        self.site.machine.transport(self.address(name).port()).unwrap()
    }

    fn folder(&self, name: &str) -> PathBuf {
        format!("/{}/{name}", self.cluster).into()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder(name).join("council.redb")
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
