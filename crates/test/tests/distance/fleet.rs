//! The hosts, links and background traffic of all tests.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mingle::messaging::Raw;
use mingle::{Cluster, Config, EventKind, Key, Keyring, State, Target};
use mingle_council::{Council, Lock};
use mingle_test::{Host, Machine, Uplink, World};
use tokio::io::{copy, repeat, sink};
use tokio::task::spawn_local;

use crate::handshakes::Handshakes;

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const PROFILES: [fn() -> Config; 2] = [Config::lan, Config::wan];

pub(crate) struct Program {
    pub(crate) node: Cluster,
    pub(crate) council: Council,
    /// How often this node has seen a member die.
    pub(crate) deaths: Rc<Cell<u32>>,
}

pub(crate) type Agent = Host<Program>;

pub(crate) fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

/// Returns bytes that do not compress.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

/// Returns a link with the longest supported queue.
pub(crate) fn link(round_trip_ms: u32, kbit: u64) -> Uplink {
    Uplink::new(round_trip_ms * MS / 2).bandwidth(1000 * kbit).queue(500 * MS)
}

async fn start(host: Machine, config: Config) -> anyhow::Result<Program> {
    let builder = host.adapt(Cluster::builder(host.name())).config(config).state("/state");
    let builder = builder.keyring(Keyring::new(vec![key(1)]));
    let node = builder.start_on(Handshakes(host.transport(7946)?))?;
    while host.index() > 0 && !node.join(["host-0"]).await.succeeded() {
        tokio::time::sleep(100 * MS).await;
    }
    let (deaths, mut events) = (Rc::new(Cell::new(0)), node.events());
    let counter = Rc::clone(&deaths);
    spawn_local(async move {
        while let Some(event) = events.next().await {
            if matches!(&event.kind, EventKind::Member(it) if it.member.state == State::Dead) {
                counter.update(|deaths| deaths + 1);
            }
        }
    });
    let (mut echoes, mut streams) = (node.raw("echo").requests(), node.streams("bulk"));
    spawn_local(async move {
        while let Some(call) = echoes.next().await {
            let _ = call.respond(&Raw::clone(&call));
        }
    });
    spawn_local(async move {
        while let Some(mut stream) = streams.next().await {
            spawn_local(async move { copy(&mut stream, &mut sink()).await });
        }
    });
    Ok(Program { council: Council::join(&node).await?, node, deaths })
}

pub(crate) fn agents(world: &World, count: usize, profile: fn() -> Config) -> Vec<Agent> {
    world.hosts(count, move |host| start(host, profile()))
}

pub(crate) async fn settle(world: &World, hosts: &[Agent]) {
    let sees_all = |it: &Program| it.node.select(&Target::all()).len() == hosts.len();
    world.until("all have joined", || hosts.iter().all(|host| host.is(sees_all))).await;
    world.sleep(5 * SECOND).await;
}

/// Makes the first three hosts voters.
pub(crate) async fn bootstrap(world: &World, hosts: &[Agent]) {
    settle(world, hosts).await;
    hosts[0].run(async |it| it.council.create(["host-0", "host-1", "host-2"]).await).await.unwrap();
    let knows = |it: &Program| it.council.local().voters.len() == 3;
    world.until("all know the voters", || hosts.iter().all(|host| host.is(knows))).await;
    world.sleep(5 * SECOND).await;
}

pub(crate) async fn acquire(host: &Agent, name: &'static str) -> Lock {
    host.run(async move |it| it.council.lock(name).await).await.unwrap()
}

/// Checks that a lock lasts for a minute, and releases it.
pub(crate) async fn keep(host: &Agent, lock: Lock) {
    host.run(async move |_| {
        assert_eq!(tokio::time::timeout(60 * SECOND, lock.lost()).await.ok(), None);
        lock.release().await.unwrap();
    })
    .await;
}

/// Fills the path between two hosts until the test ends.
pub(crate) async fn saturate(from: &Agent, to: &Agent) {
    let to = to.name();
    from.run(async move |it| {
        let mut stream = it.node.open(&*to, "bulk").await.unwrap();
        spawn_local(async move { copy(&mut repeat(0), &mut stream).await.unwrap() });
    })
    .await;
}
