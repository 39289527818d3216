//! Helpers for tests of real nodes.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mingle::transport::{MemoryNetwork, Transport};
use mingle::{Builder, Cluster, Config, Event, EventKind, Events, State, Stats};
use mingle_test::{Host, World};
use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{Alive, Incarnation, NodeState, Versions};
use tokio::io::AsyncWriteExt;

/// The time after which a test gives up waiting. It only ends a hang, so it suits a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);
/// The length of a timer that must not end during a test.
pub(crate) const NEVER: Duration = Duration::from_secs(600);

/// Returns timing with which a failure is detected within a few seconds.
pub(crate) fn quick() -> Config {
    Config {
        probe_interval: Duration::from_millis(200),
        probe_timeout: Duration::from_millis(100),
        gossip_interval: Duration::from_millis(20),
        push_pull_interval: Duration::from_secs(2),
        suspicion_mult: 3,
        suspicion_max_timeout_mult: 2,
        tcp_timeout: Duration::from_secs(2),
        ..Config::lan()
    }
}

/// Returns timing with which a silent member stays alive for longer than any test.
pub(crate) fn patient() -> Config {
    Config { probe_interval: NEVER, ..quick() }
}

/// Returns a builder for a node on the loopback interface.
pub(crate) fn loopback(name: &str) -> Builder {
    Cluster::builder(name).bind("127.0.0.1:0").config(quick())
}

/// Starts a node on some transport, for tests that run on several.
pub(crate) trait Start: AsyncFn(Builder) -> Result<Cluster, mingle::StartError> {}

impl<F: AsyncFn(Builder) -> Result<Cluster, mingle::StartError>> Start for F {}

/// Starts `node-N` at [`memory_address`] N.
pub(crate) fn in_memory(network: &MemoryNetwork, n: u8) -> Cluster {
    let transport = network.transport(memory_address(n)).unwrap();
    Cluster::builder(format!("node-{n}")).config(quick()).start_on(transport).unwrap()
}

/// Starts `node-1` to `node-COUNT`, and waits until all see each other.
pub(crate) async fn cluster(network: &MemoryNetwork, count: u8) -> Vec<Cluster> {
    let nodes: Vec<_> = (1..=count).map(|n| in_memory(network, n)).collect();
    for node in &nodes[1..] {
        let report = node.join([memory_address(1)]).await;
        assert!(report.succeeded(), "{report}");
    }
    eventually("all see each other", || all_see_alive(&nodes, count.into())).await;
    nodes
}

/// Starts simulated hosts, and waits until all see each other.
pub(crate) async fn simulated(world: &World, count: usize, config: Config) -> Vec<Host<Cluster>> {
    let hosts = world.hosts(count, move |host| host.builder().config(config.clone()).start());
    world.until("all see each other", || hosts_see_alive(&hosts, count)).await;
    hosts
}

/// Does the same as [`all_see_alive`] for simulated hosts.
pub(crate) fn hosts_see_alive(hosts: &[Host<Cluster>], count: usize) -> bool {
    hosts.iter().all(|host| host.is(|node| all_see_alive(std::slice::from_ref(node), count)))
}

/// Returns a statistic of the node on a simulated host.
pub(crate) async fn stat(host: &Host<Cluster>, name: &'static str) -> u64 {
    host.run(async move |node| node.stats().await.get(name)).await.unwrap()
}

/// Makes a node believe in a member `old` that runs mingle 0.2. Nothing listens at its address,
/// so all nodes should be [`patient`].
pub(crate) async fn add_member_of_0_2(network: &MemoryNetwork, node: &Cluster) {
    let (address, versions) = (memory_address(201).into(), Versions([1, 0x8d, 2, 2, 5, 5]));
    let alive =
        Alive { incarnation: Incarnation::FIRST, node: "old", address, meta: b"", versions };
    let mut view = Vec::new();
    let mut writer = PushPullWriter::new(&mut view, true, 1);
    writer.record(&NodeState { state: State::Alive, alive });
    writer.finish();
    let sender = network.transport(memory_address(200)).unwrap();
    let mut stream = sender.dial(node.local_addr()).await.unwrap();
    stream.write_all(&view).await.unwrap();
    eventually("the old node is a member", || node.member("old").is_some()).await;
}

pub(crate) fn memory_address(n: u8) -> SocketAddr {
    ([10, 0, 0, n], 7946).into()
}

/// Subscribes to events and reads the first snapshot, so that every later event is received.
pub(crate) async fn follow(node: &Cluster) -> Events {
    let mut events = node.events();
    let first = events.next().await.unwrap();
    assert!(matches!(first.kind, EventKind::Snapshot(_)), "{first:?}");
    events
}

/// Waits for the next event for which `select` returns a value.
pub(crate) async fn next_event<T>(
    events: &mut Events,
    what: &str,
    mut select: impl FnMut(&Event) -> Option<T>,
) -> T {
    let search = async {
        loop {
            let event = events.next().await.expect("the node runs");
            if let Some(selected) = select(&event) {
                return selected;
            }
        }
    };
    let found = tokio::time::timeout(DEADLINE, search).await;
    found.unwrap_or_else(|_| panic!("no such event in time: {what}"))
}

/// Polls until the condition holds.
pub(crate) async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !condition() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Polls a node's statistics until the condition holds.
pub(crate) async fn eventually_stats(
    what: &str,
    node: &Cluster,
    condition: impl Fn(&Stats) -> bool,
) {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let stats = node.stats().await;
        if condition(&stats) {
            return;
        }
        let counted = || stats.iter().filter(|stat| stat.value > 0).map(|s| (s.name, s.value));
        assert!(
            Instant::now() < deadline,
            "not in time: {what}: {:?}",
            counted().collect::<Vec<_>>()
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns the state of each member, as this node sees it.
pub(crate) fn states(node: &Cluster) -> BTreeMap<String, State> {
    node.members().iter().map(|member| (member.name().to_owned(), member.state)).collect()
}

/// Returns `true` if each node sees exactly `count` alive members. A busy machine causes short
/// suspicions, so wait for this instead of asserting it.
pub(crate) fn all_see_alive(nodes: &[Cluster], count: usize) -> bool {
    nodes.iter().all(|node| {
        let states = states(node);
        states.values().filter(|&&state| state == State::Alive).count() == count
    })
}

pub(crate) async fn stop_all(nodes: &[Cluster]) {
    for node in nodes {
        node.stop().await;
    }
}

/// Waits for a future until the [`DEADLINE`].
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("not in time")
}

/// Collects the log lines of this thread.
pub(crate) struct Log {
    file: tempfile::NamedTempFile,
    _default: tracing::subscriber::DefaultGuard,
    /// With a single subscriber, tracing lets a thread without one disable a line for all threads.
    _second: tracing::Dispatch,
}

impl Log {
    pub(crate) fn start(filter: &str) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt().with_env_filter(filter);
        let lines = lines.with_ansi(false).with_writer(file.reopen().unwrap()).finish();
        let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        Self { file, _default: tracing::subscriber::set_default(lines), _second: second }
    }

    /// Returns the lines since the last call.
    pub(crate) fn take(&mut self) -> Vec<String> {
        let mut text = String::new();
        self.file.read_to_string(&mut text).unwrap();
        text.lines().map(str::to_owned).collect()
    }
}
