//! Per-member state on simulated hosts.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::collections::BTreeMap;
use std::time::Duration;

use mingle::member_state::UpdateKind::{self, Appeared, Changed, Gone};
use mingle::member_state::{Departure, Error, MAX_KEY, MAX_STATE, MemberState, Value, Watch};
use mingle::shutdown::Unfinished;
use mingle::{Cluster, Config};
use mingle_test::{Host, Machine, Uplink, World, for_seeds};
use tokio::sync::Mutex;
use tokio::time::timeout;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

struct Program {
    node: Cluster,
    state: MemberState,
    watch: Mutex<Watch>,
}

async fn node(host: Machine, config: Config) -> anyhow::Result<Cluster> {
    let builder = host.adapt(Cluster::builder(host.name())).config(config).state("/state");
    Ok(builder.seeds(["host-0"]).start().await?)
}

/// Returns hosts that have copied each other's empty state. Host 0 has read all updates.
async fn cluster(world: &World, count: usize, config: fn() -> Config) -> Vec<Host<Program>> {
    let hosts = world.hosts(count, move |host| async move {
        let node = node(host, config()).await?;
        let state = MemberState::open(&node).await?;
        anyhow::Ok(Program { watch: state.watch("k").into(), node, state })
    });
    world.sleep(20 * SECOND).await;
    assert_eq!(updates(&hosts[0]).await, vec![Appeared(BTreeMap::new()); count]);
    hosts
}

/// Reads the watch until it is silent for ten seconds.
async fn updates(host: &Host<Program>) -> Vec<UpdateKind> {
    host.run(async |it| {
        let (mut watch, mut kinds) = (it.watch.lock().await, Vec::new());
        while let Ok(update) = timeout(10 * SECOND, watch.next()).await {
            kinds.push(update.unwrap().kind);
        }
        kinds
    })
    .await
}

async fn set(host: &Host<Program>, key: &str, value: impl Into<Value>) {
    let (key, value) = (key.to_owned(), value.into());
    host.run(async move |it| it.state.set(key, value)).await.unwrap();
}

fn appeared(keys: &[(&str, &str)]) -> UpdateKind {
    Appeared(keys.iter().map(|&(key, value)| (key.to_owned(), value.into())).collect())
}

fn changed(keys: &[(&str, Option<&str>)]) -> UpdateKind {
    Changed(keys.iter().map(|&(key, value)| (key.to_owned(), value.map(Value::from))).collect())
}

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

#[test]
fn a_watch_reports_batches_restarts_and_departures() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, 4, Config::lan).await;
        set(&hosts[1], "k1", "a").await;
        assert_eq!(updates(&hosts[0]).await, [changed(&[("k1", Some("a"))])]);
        let batch = async |it: &Program| {
            it.state.batch().remove("k1").set("k2", "").set("other", "b").commit()
        };
        hosts[1].run(batch).await.unwrap();
        assert_eq!(updates(&hosts[0]).await, [changed(&[("k1", None), ("k2", Some(""))])]);

        hosts[1].restart().await;
        assert_eq!(updates(&hosts[0]).await, [Gone(Departure::Restarted), appeared(&[])]);
        hosts[2].kill().await;
        assert_eq!(updates(&hosts[0]).await, [Gone(Departure::Failed)]);
        hosts[3].run(async |it| it.node.leave().await).await.unwrap();
        assert_eq!(updates(&hosts[0]).await, [Gone(Departure::Left)]);
        assert!(matches!(
            hosts[3].run(async |it| it.state.set("k", "")).await,
            Err(Error::Stopped)
        ));
        assert_eq!(hosts[0].output().state.members(), ["host-0", "host-1"]);

        let stop = async |it: &Program| {
            tokio::join!(async { it.watch.lock().await.next().await }, it.node.stop()).0
        };
        assert_eq!(hosts[0].run(stop).await, None);
    });
}

#[test]
fn a_false_death_and_a_partition_only_hide_a_state() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, 3, Config::lan).await;
        let is_hidden = || hosts[0].is(|it| it.state.members().len() == 2);
        set(&hosts[1], "k1", "a").await;
        hosts[1].pause().await;
        world.until("it is dead", is_hidden).await;
        hosts[1].resume().await;
        assert_eq!(updates(&hosts[0]).await, [Gone(Departure::Failed), appeared(&[("k1", "a")])]);

        world.partition(&hosts[1..2]).await;
        world.until("it is dead", is_hidden).await;
        set(&hosts[1], "k2", "b").await;
        world.heal().await;
        world.until("it is back", || !is_hidden()).await;
        assert_eq!(
            updates(&hosts[0]).await,
            [Gone(Departure::Failed), appeared(&[("k1", "a"), ("k2", "b")])]
        );
    });
}

#[test]
fn changes_arrive_without_packets_and_despite_an_unreachable_reader() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, 4, Config::wan).await;
        world.cut_packets(&hosts[1], &hosts[2]).await;
        hosts[3].power_cut().await;
        for value in ["a", "b"] {
            set(&hosts[1], "k", value).await;
            for (reader, time) in [(0, 50 * MS), (2, 6 * SECOND)] {
                world.sleep(time).await;
                assert_eq!(hosts[reader].output().state.get("host-1", "k"), Some(value.into()));
            }
        }
    });
}

#[test]
fn a_reader_that_missed_forgotten_removals_and_a_slow_watch_get_the_difference() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, 2, Config::lan).await;
        set(&hosts[1], "kept", "a").await;
        set(&hosts[1], "k0", "a").await;
        updates(&hosts[0]).await;
        set(&hosts[1], "k1", "unseen").await;
        world.sleep(SECOND).await;
        let churn = async |it: &Program| {
            (0..3000).try_for_each(|n| {
                it.state.batch().remove(format!("k{n}")).set(format!("k{}", n + 1), "b").commit()
            })
        };
        hosts[1].run(churn).await.unwrap();
        world.sleep(SECOND).await;
        assert_eq!(updates(&hosts[0]).await, [changed(&[("k0", None), ("k3000", Some("b"))])]);
    });
}

#[test]
fn a_full_state_crosses_a_slow_link_once_and_other_members_receive_nothing() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, 2, Config::wan).await;
        let [edge, aside] =
            [(); 2].map(|()| world.site(Uplink::new(300 * MS).bandwidth(256_000).queue(500 * MS)));
        edge.add(&hosts[..1]);
        aside.add(&world.hosts(1, |host| node(host, Config::wan())));
        // Retries follow the round trip, which probes must measure again.
        world.sleep(120 * SECOND).await;
        set(&hosts[1], "large", noise(MAX_STATE - 1000)).await;
        world
            .until("it has arrived", || hosts[0].is(|it| it.state.get("host-1", "large").is_some()))
            .await;
        assert!(edge.bytes_received() < 1_300_000, "{}", edge.bytes_received());

        let before = [edge.bytes_received(), aside.bytes_received()];
        for length in 801..=820 {
            set(&hosts[1], "k", noise(length)).await;
            world.sleep(SECOND).await;
        }
        assert_eq!(hosts[0].output().state.get("host-1", "k"), Some(noise(820).into()));
        let bytes = [edge.bytes_received() - before[0], aside.bytes_received() - before[1]];
        assert!(bytes[0] < 30_000 && bytes[1] < 4000, "{bytes:?}");
    });
}

#[test]
fn many_large_copies_share_a_slow_link_without_starting_again() {
    for (owners, at_edge, copies) in [(4..12, 4, 32), (0..1, 1, 11)] {
        for_seeds(0..1, |world| {
            let owners = owners.clone();
            async move {
                let hosts = cluster(&world, 12, Config::wan).await;
                let edge = world.site(Uplink::new(300 * MS).bandwidth(256_000).queue(100 * MS));
                edge.add(&hosts[..at_edge]);
                world.set_time_limit(3600 * SECOND);
                world.sleep(900 * SECOND).await;
                for owner in &hosts[owners.clone()] {
                    set(owner, "large", noise(320_000)).await;
                }
                // The link needs 10 s for each copy.
                world.sleep(copies * 15 * SECOND).await;
                for owner in &hosts[owners] {
                    let has_it = |it: &Program| it.state.get(&owner.name(), "large").is_some();
                    assert_eq!(hosts.iter().filter(|host| host.is(has_it)).count(), 12);
                }
            }
        });
    }
}

#[test]
fn a_batch_beyond_a_limit_changes_nothing() {
    for_seeds(0..1, |world| async move {
        let test = async |Program { state, .. }: &Program| {
            for length in [0, MAX_KEY + 1] {
                let result = state.batch().set("a", "").set("k".repeat(length), "").commit();
                assert!(matches!(result, Err(Error::KeyLength(it)) if it == length));
            }
            state.set("z", vec![0; MAX_STATE - 1]).unwrap();
            assert!(matches!(state.set("a", ""), Err(Error::StateFull(it)) if it == MAX_STATE + 1));
            assert_eq!(state.get("host-0", "a"), None);
            state.batch().set("a", vec![0; MAX_STATE - 1]).remove("z").commit().unwrap();
        };
        cluster(&world, 1, Config::lan).await[0].run(test).await;
    });
}

#[test]
fn a_newcomer_catches_up_and_its_state_ends_with_its_handle() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, 3, Config::lan).await;
        set(&hosts[2], "old", "a").await;
        let late = world.hosts(1, |host| node(host, Config::lan()));
        let open = async |node: &Cluster| {
            assert!(node.join(["host-0"]).await.succeeded());
            drop(MemberState::open(node).await.unwrap());
            let state = MemberState::open(node).await.unwrap();
            state.caught_up().await;
            assert_eq!(state.get("host-2", "old"), Some("a".into()));
            assert!(matches!(MemberState::open(node).await, Err(Error::AlreadyOpen)));
            state
        };
        let state = late[0].run(open).await;
        assert_eq!(updates(&hosts[0]).await, [appeared(&[])]);
        late[0].run(async move |_| drop(state)).await;
        assert_eq!(updates(&hosts[0]).await, [Gone(Departure::Closed)]);
    });
}

#[test]
fn only_an_encoded_value_of_the_same_type_decodes() {
    let value = Value::encode(&(7_u8, "text")).unwrap();
    assert_eq!(value.decode::<(u8, String)>().unwrap(), (7, "text".to_owned()));
    for wrong in [value, "7".into(), "".into()] {
        assert!(matches!(wrong.decode::<u8>(), Err(Error::Decode(_))));
    }
}

#[test]
fn a_complete_shutdown_has_delivered_the_last_state_also_to_a_slow_watch() {
    for (length, has_packets) in [(1, true), (500_000, true), (1, false), (500_000, false)] {
        for_seeds(0..3, |world| async move {
            let hosts = cluster(&world, 3, Config::lan).await;
            if !has_packets {
                world.cut_packets(&hosts[1], &hosts[0]).await;
            }
            let shut_down = async move |it: &Program| {
                let work = async { it.state.set("k", noise(length)).unwrap() };
                it.node.shutdown(20 * SECOND).finish(work).await
            };
            let report = hosts[1].run(shut_down).await;
            let is_late = |it: &Unfinished| matches!(it, Unfinished::MemberState { .. });
            assert!(!report.unfinished.iter().any(is_late), "{report}");
            world.sleep(10 * SECOND).await;
            let last = Changed([("k".to_owned(), Some(noise(length).into()))].into());
            assert!(updates(&hosts[0]).await == [last, Gone(Departure::Left)]);
        });
    }
}

#[test]
fn a_shutdown_names_a_reader_that_lacks_the_last_state() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, 3, Config::wan).await;
        let _outage = world.outage(&hosts[1..], [&hosts[0]], mingle_test::Cut::OneWay);
        set(&hosts[1], "k", "last").await;
        let began = world.elapsed();
        let report = hosts[1].run(async |it| it.node.shutdown(60 * SECOND).await).await;
        let expected = Unfinished::MemberState { members: vec!["host-0".into()] };
        assert!(report.unfinished.contains(&expected), "{report}");
        assert!(world.elapsed() < began + 10 * SECOND);
    });
}

#[test]
fn caught_up_waits_for_the_first_attempt_to_reach_a_seed() {
    for is_up in [true, false] {
        for_seeds(0..3, |world| async move {
            let hosts = cluster(&world, 1, Config::lan).await;
            set(&hosts[0], "k", "a").await;
            if !is_up {
                hosts[0].kill().await;
            }
            world.set_delay(200 * MS..=200 * MS);
            let late = world.hosts(1, |host| async move {
                let node = node(host, Config::lan()).await?;
                let state = MemberState::open(&node).await?;
                state.caught_up().await;
                anyhow::Ok((state.snapshot("k"), node.uptime()))
            });
            let (states, time) = late[0].run(async |it| it.clone()).await;
            assert_eq!(states.get("host-0").map(BTreeMap::len), is_up.then_some(1));
            assert!(time < 3 * SECOND, "{time:?}");
        });
    }
}

#[test]
fn a_prefix_is_replaced_in_one_change() {
    for_seeds(0..1, |world| async move {
        let hosts = cluster(&world, 2, Config::lan).await;
        for key in ["k", "k/1", "k/2"] {
            set(&hosts[1], key, "a").await;
        }
        updates(&hosts[0]).await;
        let outside = async |it: &Program| it.state.replace_prefix("k/", [("3", "b")]);
        assert!(
            matches!(hosts[1].run(outside).await, Err(Error::OutsidePrefix(key)) if key == "3")
        );
        let replace =
            async |it: &Program| it.state.replace_prefix("k/", [("k/2", "a"), ("k/3", "b")]);
        hosts[1].run(replace).await.unwrap();
        assert_eq!(updates(&hosts[0]).await, [changed(&[("k/1", None), ("k/3", Some("b"))])]);

        let clear =
            async |it: &Program| it.state.batch().set("k/4", "").remove_prefix("k/").commit();
        hosts[1].run(clear).await.unwrap();
        assert_eq!(updates(&hosts[0]).await, [changed(&[("k/2", None), ("k/3", None)])]);
    });
}
