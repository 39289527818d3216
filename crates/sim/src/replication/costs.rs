//! Measures how fast replicas agree, and what they send for it.

use std::time::Duration;

use mingle_reconcile::Replica;
use serde::Serialize;

use super::world::ReplicaWorld;
use crate::base::rng::{Chance, Rng};
use crate::network::Latency;

/// The network of an experiment.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The number of peers, at least 2.
    pub peers: usize,
    /// The share of packets that get lost.
    pub loss: f64,
    /// The median round trip time.
    pub rtt: Duration,
    /// The number of messages, each published into an idle network.
    pub messages: u32,
    /// `true` if the peers push along a tree, as members of a cluster do. Rumors only pull.
    pub has_tree: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            peers: 1000,
            loss: 0.2,
            rtt: Duration::from_millis(10),
            messages: 100,
            has_tree: false,
        }
    }
}

/// The results of all experiments.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Costs {
    /// The round trips until 99 % of the peers have a message, for the slowest message.
    pub round_trips_99: f64,
    /// The seconds until all peers have it, for the slowest message.
    pub seconds_all: f64,
    /// The mean number of times that a peer receives a payload.
    pub payloads: f64,
    /// The bytes that a peer sends in the five seconds after a message, without those of an idle one.
    pub bytes_per_message: f64,
    /// The bytes that an idle peer sends in a second, with all headers.
    pub idle_bytes_per_second: f64,
    /// The pulls with which a peer fetches 10,000 messages after an hour away.
    pub catch_up_pulls: u64,
    /// The bytes of keys and values that changed during a partition of a store with 100,000 entries.
    pub healing_difference: usize,
    /// The bytes that both sides sent until they agreed.
    pub healing_bytes: usize,
}

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);
const PAYLOAD: [u8; 100] = [0; 100];

/// Runs the experiments. Calls `progress` after each message.
pub fn costs(setup: Setup, seed: u64, progress: impl Fn()) -> Costs {
    let (mut world, mut costs) = (started(setup, seed), Costs::default());
    world.bytes = 0;
    let began = world.now;
    for _ in 0..setup.messages {
        let times = spread(&mut world);
        let at = |rank: usize| times.get(rank - 1).map_or(f64::INFINITY, Duration::as_secs_f64);
        let most = at((setup.peers * 99).div_ceil(100)) / setup.rtt.as_secs_f64();
        costs.round_trips_99 = costs.round_trips_99.max(most);
        costs.seconds_all = costs.seconds_all.max(at(setup.peers));
        wait(&mut world, 5 * SECOND);
        progress();
    }
    let deltas: u64 = world.machines().map(|machine| machine.counters().deltas).sum();
    costs.payloads = deltas as f64 / f64::from(setup.messages) / (setup.peers - 1) as f64;
    let busy_bytes = std::mem::take(&mut world.bytes) as f64 / setup.peers as f64;
    let busy_seconds = world.now.since(began).as_secs_f64();
    wait(&mut world, 20 * SECOND);
    costs.idle_bytes_per_second = world.bytes as f64 / 20.0 / setup.peers as f64;
    costs.bytes_per_message =
        (busy_bytes - busy_seconds * costs.idle_bytes_per_second) / f64::from(setup.messages);
    costs.catch_up_pulls = catch_up(&mut started(Setup { peers: 5, ..setup }, seed));
    let mut pair = started(Setup { peers: 2, ..setup }, seed);
    costs.healing_difference = diverge(&mut pair);
    pair.bytes = 0;
    heal(&mut pair);
    Costs { healing_bytes: pair.bytes, ..costs }
}

fn started(setup: Setup, seed: u64) -> ReplicaWorld {
    let latency = Latency::LogNormal { median: setup.rtt / 2, sigma: 0.2 };
    let mut world = ReplicaWorld::new(Rng::new(seed), setup.peers, latency);
    (world.loss, world.has_tree) = (Chance::of(setup.loss), setup.has_tree);
    for host in 0..setup.peers {
        world.start(host).expect("there is no file");
        wait(&mut world, Duration::from_millis(2));
    }
    wait(&mut world, 10 * SECOND);
    world
}

fn wait(world: &mut ReplicaWorld, time: Duration) {
    let end = world.now + time;
    while world.step(end).is_some() {}
}

fn replica(world: &mut ReplicaWorld, host: usize) -> &mut Replica {
    world.machine(host).expect("all hosts run").replica_mut()
}

/// Publishes a message, and returns the times at which the peers have it, in order.
fn spread(world: &mut ReplicaWorld) -> Vec<Duration> {
    let (publisher, began) = (world.rng.index(world.hosts.len()), world.now);
    let id = replica(world, publisher).publish("t", PAYLOAD[..].into(), DAY).expect("it has room");
    world.flush(publisher);
    let (mut has_it, mut times) = (vec![false; world.hosts.len()], vec![Duration::ZERO]);
    has_it[publisher] = true;
    while times.len() < has_it.len()
        && let Some(host) = world.step(began + 600 * SECOND)
    {
        if !has_it[host] && replica(world, host).seen().contains(id) {
            has_it[host] = true;
            times.push(world.now.since(began));
        }
    }
    times
}

fn catch_up(world: &mut ReplicaWorld) -> u64 {
    world.hosts[0].side = 1;
    for publisher in (1..world.hosts.len()).cycle().take(100) {
        for _ in 0..100 {
            replica(world, publisher).publish("t", PAYLOAD[..].into(), DAY).expect("it has room");
        }
        world.flush(publisher);
        wait(world, 36 * SECOND);
    }
    heal(world);
    world.machine(0).expect("all hosts run").counters().pulls
}

/// Fills a store, and lets each side of a partition add, change and remove 500 random keys. Returns
/// the bytes of those keys and their new values.
fn diverge(world: &mut ReplicaWorld) -> usize {
    let mut keys: Vec<String> = (0..101_000).map(|n| format!("route/{n:06}")).collect();
    let mut new = keys.split_off(100_000);
    let put = |world: &mut ReplicaWorld, host, key: &String| {
        replica(world, host).put(key, PAYLOAD[..].into(), None).expect("it has room");
        key.len() + PAYLOAD.len()
    };
    keys.iter().for_each(|key| _ = put(world, 0, key));
    // Earlier overwrites scatter the numbers, which must not add to the cost.
    keys.iter().step_by(3).for_each(|key| _ = put(world, 0, key));
    heal(world);
    world.hosts[0].side = 1;
    world.rng.shuffle(&mut keys);
    let mut difference = 0;
    for (host, old) in [0, 1].repeat(500).into_iter().zip(keys.chunks(2)) {
        difference += put(world, host, &new.pop().expect("there are enough keys"));
        difference += put(world, host, &old[0]) + old[1].len();
        replica(world, host).remove(&old[1]);
        wait(world, SECOND);
    }
    difference
}

fn heal(world: &mut ReplicaWorld) {
    world.hosts[0].side = 0;
    let end = world.now + DAY;
    while !world.agrees() && world.step(end).is_some() {}
}
