//! Members that come and go: ephemeral ones, and departures that must outlast restarts.

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use mingle::error::SendError;
use mingle::join::Census;
use mingle::serf::{KeyReport, RotationError, Serf};
use mingle::{
    Builder, Cluster, Config, Delegate, Event, EventKind, Item, Key, Keyring, StartError, State,
};
use mingle_test::{Host, World, for_seeds, for_seeds_exactly};

use crate::common::stat;

const GRACE: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);

fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

/// Starts hosts without seeds. They keep state, answer a census, and take part in key rotations.
fn start(
    world: &World,
    count: usize,
    adjust: impl Fn(Builder) -> Builder + Copy + 'static,
) -> Vec<Host<Cluster>> {
    world.hosts(count, move |host| async move {
        let builder = host.adapt(Cluster::builder(host.name())).state("/state");
        let started = adjust(builder.keyring(Keyring::new(vec![key(1)]))).start().await?;
        let (node, serf) = (started.clone(), Serf::open(&started));
        let mut queries = serf.key_queries();
        tokio::spawn(async move {
            let _serf = serf;
            while let Some(Item::Item(query)) = queries.next().await {
                let mut ring = Keyring::new(node.list_keys());
                query.request().apply(&mut ring).unwrap();
                node.set_keyring(ring).unwrap();
                query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
            }
        });
        Ok::<_, Box<dyn Error>>(started)
    })
}

fn permanent(builder: Builder) -> Builder {
    builder
}

fn ephemeral(builder: Builder) -> Builder {
    builder.ephemeral(GRACE)
}

async fn join(hosts: &[Host<Cluster>], seed: &Host<Cluster>) {
    for host in hosts {
        let seed = seed.address();
        assert!(host.run(async move |node| node.join([seed]).await.succeeded()).await);
    }
}

/// Starts a cluster whose permanent members come first, and waits until all have saved their state.
async fn fleet(world: &World, permanents: usize, ephemerals: usize) -> Vec<Host<Cluster>> {
    let hosts = [start(world, permanents, permanent), start(world, ephemerals, ephemeral)].concat();
    join(&hosts[1..], &hosts[0]).await;
    until_all_meet(world, &hosts).await;
    world.sleep(15 * SECOND).await;
    hosts
}

async fn until_all_meet(world: &World, hosts: &[Host<Cluster>]) {
    let sees_all = |node: &Cluster| Census::local(node).live.len() == hosts.len();
    world.until("all members meet", || hosts.iter().all(|host| host.is(sees_all))).await;
}

async fn until_dead(world: &World, observer: &Host<Cluster>, host: &Host<Cluster>) {
    world.until("the member is dead", || state(observer, host) == Some(State::Dead)).await;
}

fn state(observer: &Host<Cluster>, host: &Host<Cluster>) -> Option<State> {
    observer.output().member(&host.name()).map(|member| member.state)
}

async fn census(host: &Host<Cluster>) -> Census {
    host.run(async |node| Census::take(node).await.unwrap()).await
}

async fn missing(host: &Host<Cluster>) -> Vec<String> {
    census(host).await.missing().map(str::to_owned).collect()
}

/// Rotates the keys, and returns the number of skipped members.
async fn rotate(host: &Host<Cluster>) -> Result<usize, RotationError> {
    host.run(async |node| {
        let mut rotation = Serf::open(node).rotate(key(2));
        while rotation.next().await?.is_some() {}
        Ok(rotation.skipped().len())
    })
    .await
}

async fn power_cycle(hosts: &[Host<Cluster>]) {
    for host in hosts {
        host.power_cut().await;
    }
    for host in hosts {
        host.restart().await;
    }
}

async fn force_leave(host: &Host<Cluster>, dead: &Host<Cluster>) -> Result<(), SendError> {
    let name = dead.name();
    host.run(async move |node| node.force_leave(name).await).await
}

#[test]
fn invalid_settings_are_rejected() {
    let builder = || Cluster::builder("a");
    for grace in [Duration::ZERO, Duration::from_millis(999), Duration::MAX] {
        assert_eq!(builder().ephemeral(grace).validate(), Err(StartError::GracePeriod { grace }));
    }
    for opaque in [builder().delegate(Delegate::NONE), builder().meta(*b"x")] {
        assert_eq!(opaque.ephemeral(GRACE).validate(), Err(StartError::EphemeralWithoutTags));
    }
}

#[test]
fn a_dead_ephemeral_member_counts_for_its_grace_period_and_a_permanent_one_for_ever() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = fleet(&world, 3, 1).await;
        let [a, _, server, spot] = &hosts[..] else { unreachable!() };
        spot.run(async |node| node.set_tags([("role", "worker")]).await.unwrap()).await;
        world.sleep(5 * SECOND).await;
        spot.kill().await;
        until_dead(&world, a, spot).await;
        world.sleep(GRACE - 2 * SECOND).await;
        assert_eq!(stat(a, "missing_ephemeral").await, 1);
        assert_eq!(rotate(a).await, Err(RotationError::Members));
        world.sleep(10 * SECOND).await;
        assert_eq!(state(a, spot), None);
        assert_eq!(rotate(a).await, Ok(1));

        server.kill().await;
        world.sleep(2 * GRACE).await;
        assert_eq!(missing(a).await, [server.name()]);
    });
}

#[test]
fn restarts_and_later_members_neither_extend_nor_shorten_a_grace_period() {
    for_seeds(0..3, |world| async move {
        let hosts = fleet(&world, 3, 1).await;
        let [a, _, sleeper, spot] = &hosts[..] else { unreachable!() };
        sleeper.kill().await;
        spot.kill().await;
        until_dead(&world, a, spot).await;
        let end = world.elapsed() + GRACE;
        world.sleep(GRACE / 3).await;
        power_cycle(&hosts[..2]).await;
        // The sleeper has last seen the ephemeral member alive, and the newcomer has never seen it.
        sleeper.restart().await;
        let newcomer = start(&world, 1, permanent);
        join(&newcomer, a).await;
        let survivors = [&hosts[..3], &newcomer].concat();
        until_all_meet(&world, &survivors).await;
        world.sleep(end - world.elapsed() - 5 * SECOND).await;
        for host in &survivors {
            assert_eq!(missing(host).await, [spot.name()], "{host:?}");
        }
        world.sleep(10 * SECOND).await;
        for host in &survivors {
            assert_eq!(Census::local(&host.output()).missing().count(), 0, "{host:?}");
        }
        power_cycle(&survivors).await;
        until_all_meet(&world, &survivors).await;
        assert_eq!(rotate(&newcomer[0]).await, Ok(1));
    });
}

#[test]
fn a_wall_clock_that_jumps_ahead_expires_no_member() {
    for_seeds(0..1, |world| async move {
        let hosts = fleet(&world, 1, 1).await;
        hosts[1].kill().await;
        until_dead(&world, &hosts[0], &hosts[1]).await;
        hosts[0].set_clock(world.wall_clock() + 100 * GRACE).await;
        world.sleep(GRACE / 2).await;
        assert_eq!(missing(&hosts[0]).await, [hosts[1].name()]);
    });
}

#[test]
fn a_partition_that_outlasts_the_grace_period_heals_without_seeds() {
    // Without permanent members, only the redials of expired members can heal it.
    for (permanents, ephemerals) in [(0, 2), (0, 8), (2, 6)] {
        for_seeds(0..2, |world| async move {
            let hosts = fleet(&world, permanents, ephemerals).await;
            let (near, far) = hosts.split_at(hosts.len() / 2);
            world.partition(near).await;
            world.sleep(4 * GRACE).await;
            assert_eq!(census(&near[0]).await.expired.len(), far.len());
            world.heal().await;
            until_all_meet(&world, &hosts).await;
            for host in &hosts {
                let has_left = |event: &Event| matches!(&event.kind, EventKind::Member(it) if it.member.state == State::Left);
                assert!(!host.output().history().events.iter().any(has_left), "{host:?}");
            }
            assert_eq!(rotate(&near[0]).await, Ok(0));
        });
    }
}

#[test]
fn another_cluster_at_the_address_of_an_expired_member_is_not_merged() {
    for_seeds(0..2, |world| async move {
        let runs = Cell::new(0);
        let hosts = world.hosts(2, move |host| {
            runs.set(runs.get() + 1);
            host.adapt(Cluster::builder(format!("run-{}", runs.get()))).ephemeral(GRACE).start()
        });
        join(&hosts[1..], &hosts[0]).await;
        until_all_meet(&world, &hosts).await;
        hosts[1].kill().await;
        world.sleep(2 * GRACE).await;
        hosts[1].restart().await;
        world.sleep(GRACE).await;
        assert!(stat(&hosts[1], "strangers_rejected").await > 0, "the address is redialled");
        for host in &hosts {
            assert_eq!(host.output().members().len(), 1, "{host:?}");
        }
    });
}

#[test]
fn members_that_missed_a_rotation_rejoin_with_the_new_key() {
    for_seeds(0..2, |world| async move {
        let hosts = fleet(&world, 2, 3).await;
        let (near, far) = hosts.split_at(3);
        world.partition(near).await;
        world.sleep(3 * GRACE).await;
        assert_eq!(rotate(&far[0]).await, Err(RotationError::Members));
        assert_eq!(rotate(&near[0]).await, Ok(2));
        world.heal().await;
        world.sleep(GRACE).await;
        assert_eq!(census(&near[0]).await.live.len(), 3);
        for host in far {
            host.output().set_keyring(Keyring::new(vec![key(2)])).unwrap();
        }
        until_all_meet(&world, &hosts).await;
    });
}

#[test]
fn churn_evicts_no_permanent_member_and_leaves_few_members_to_dial() {
    for_seeds(0..1, |world| async move {
        let small = |builder: Builder| {
            builder.config(Config { max_gone: 10, max_tombstones: 20, ..Config::lan() })
        };
        world.set_time_limit(30 * GRACE);
        let hosts = start(&world, 5, small);
        let [a, dead, removed, ..] = &hosts[..] else { unreachable!() };
        join(&hosts[1..], a).await;
        until_all_meet(&world, &hosts).await;
        for host in [dead, removed] {
            host.kill().await;
            until_dead(&world, a, host).await;
        }
        let name = removed.name();
        a.run(async move |node| node.forget(name).await.unwrap()).await;
        for _ in 0..50 {
            let spot = start(&world, 1, |builder| builder.ephemeral(10 * GRACE));
            join(&spot, a).await;
            spot[0].kill().await;
            world.until("it has failed", || Census::local(&a.output()).live.len() == 3).await;
        }
        assert_eq!(missing(a).await.len(), 51, "early removal ends no grace period");
        world.sleep(11 * GRACE).await;
        assert_eq!(state(a, dead), Some(State::Dead));
        assert_eq!(missing(a).await, [dead.name()]);
        let stats = a.run(async |node| node.stats().await).await;
        let counts = ["reaped_early", "tombstones_dropped", "missing_remembered", "members"];
        assert_eq!(counts.map(|name| stats.get(name).unwrap()), [0, 0, 32, 4]);
        let dropped = ["redials_dropped", "ephemeral_tombstones_dropped"];
        assert_eq!(dropped.map(|name| stats.get(name).unwrap()), [50 - 32, 50 - 2]);
    });
}

#[test]
fn a_forced_leave_survives_an_immediate_power_failure() {
    for_seeds(0..5, |world| async move {
        let hosts = fleet(&world, 4, 0).await;
        let [a, b, listed, absent] = &hosts[..] else { unreachable!() };
        absent.kill().await;
        power_cycle(&hosts[..2]).await;
        until_all_meet(&world, &hosts[..3]).await;
        listed.kill().await;
        until_dead(&world, a, listed).await;
        for (dead, remaining) in [(listed, vec![absent.name()]), (absent, vec![])] {
            force_leave(a, dead).await.unwrap();
            power_cycle(&hosts[..2]).await;
            until_all_meet(&world, &hosts[..2]).await;
            assert_eq!(missing(b).await, remaining);
        }
    });
}

#[test]
fn a_forced_leave_fails_if_it_cannot_be_saved() {
    for_seeds(0..1, |world| async move {
        let hosts = fleet(&world, 2, 0).await;
        hosts[1].kill().await;
        until_dead(&world, &hosts[0], &hosts[1]).await;
        hosts[0].disk().fill().await;
        assert!(matches!(force_leave(&hosts[0], &hosts[1]).await, Err(SendError::NotSaved(_))));
        hosts[0].disk().mend().await;
        force_leave(&hosts[0], &hosts[1]).await.unwrap();
    });
}

#[test]
fn no_returning_machine_revives_a_removed_member_after_a_full_restart() {
    for_seeds(0..3, |world| async move {
        let hosts = fleet(&world, 6, 0).await;
        let [a, _, stopped, suspended, unplugged, removed] = &hosts[..] else { unreachable!() };
        stopped.kill().await;
        suspended.pause().await;
        unplugged.unplug().await;
        removed.kill().await;
        until_dead(&world, a, removed).await;
        until_dead(&world, unplugged, removed).await;
        force_leave(a, removed).await.unwrap();
        world.sleep(15 * SECOND).await;
        power_cycle(&hosts[..2]).await;
        stopped.restart().await;
        suspended.resume().await;
        unplugged.plug_in().await;
        until_all_meet(&world, &hosts[..5]).await;
        for host in &hosts[..5] {
            assert_eq!(missing(host).await, [""; 0], "{host:?}");
        }
        let is_revival = |event: &Event| matches!(&event.kind, EventKind::Member(it) if it.member.name() == removed.name());
        assert!(!a.output().history().events.iter().any(is_revival));

        removed.restart().await;
        until_all_meet(&world, &hosts).await;
    });
}

#[test]
fn newcomers_that_have_only_joined_each_other_do_not_rotate_keys() {
    for_seeds_exactly(0..1, |world| async move {
        let founder = start(&world, 1, permanent).remove(0);
        world.sleep(SECOND).await;
        let seed = founder.address();
        founder.kill().await;
        let first = start(&world, 1, move |builder| builder.seeds([seed])).remove(0);
        let newcomers = [first, start(&world, 1, permanent).remove(0)];
        world.sleep(SECOND).await;
        join(&newcomers[1..], &newcomers[0]).await;
        until_all_meet(&world, &newcomers).await;
        for host in &newcomers {
            assert_eq!(rotate(host).await, Err(RotationError::Members));
        }
        founder.restart().await;
        until_all_meet(&world, &[&newcomers[..], &[founder]].concat()).await;
        assert_eq!(rotate(&newcomers[1]).await, Ok(0));
    });
}

#[test]
fn a_rotation_does_not_overlook_what_a_slow_member_knows() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = fleet(&world, 2, 0).await;
        hosts[1].kill().await;
        power_cycle(&hosts[..1]).await;
        let newcomer = start(&world, 1, permanent);
        world.sleep(SECOND).await;
        join(&newcomer, &hosts[0]).await;
        hosts[0].pause().await;
        let resuming = async {
            world.sleep(SECOND * 9 / 4).await;
            hosts[0].resume().await;
        };
        assert_eq!(tokio::join!(rotate(&newcomer[0]), resuming).0, Err(RotationError::Members));
        assert_eq!(Census::local(&newcomer[0].output()).absent, [hosts[1].name().into()]);
    });
}
