//! The ways in which one link can half work.

use mingle::monitoring::{Connections, Path, Paths};
use mingle::{Builder, CallError, Target};
use mingle_test::{Cut, World, for_seeds};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::fleet::{
    PROMPT, SECOND, Server, await_route, bootstrap, check_everybody, check_leave, check_pair,
    check_write, is_held, leader, lock, prompt, request, start, unique, way,
};

/// Returns a leader, two other voters and two clients.
async fn cluster(world: &World, adapt: fn(Builder) -> Builder) -> Vec<Server> {
    let mut hosts = start(world, 5, adapt).await;
    bootstrap(world, &mut hosts, 3).await;
    hosts
}

async fn await_repair(world: &World, hosts: &[Server]) {
    let is_clean = |host: &Server| host.output().node.broken_links().is_empty();
    world.until("no link is reported", || hosts.iter().all(is_clean)).await;
}

async fn relayed_streams(hosts: &[Server]) -> u64 {
    let mut sum = 0;
    for host in hosts {
        sum += host.run(async |it| it.node.stats().await.get("streams_relayed").unwrap()).await;
    }
    sum
}

#[test]
fn everything_works_across_a_broken_link_to_the_leader() {
    let cuts = [Cut::Partition, Cut::OneWay, Cut::Packets, Cut::Streams, Cut::Connections];
    for how in cuts.into_iter().chain([Cut::LongPackets]) {
        // Odd seeds cut the other direction.
        for_seeds(0..2, move |world| async move {
            let hosts = cluster(&world, |it| it).await;
            let (boss, client) = (&hosts[0], &hosts[4]);
            let held = lock(client).await.unwrap();
            let [from, to] = if world.seed() % 2 == 0 { [boss, client] } else { [client, boss] };
            let outage = world.outage([from], [to], how);
            for (from, to) in [(client, boss), (boss, client)] {
                await_route(from, to).await;
                check_pair(&world, from, to).await;
                check_write(from, hosts.len()).await;
            }
            drop(prompt("a lock", lock(client)).await.unwrap());
            check_everybody(&hosts, client, 2).await;
            world.sleep(20 * SECOND).await;
            assert!(way(from, to).is_some(), "{how:?} is not reported");

            drop(outage);
            check_pair(&world, client, boss).await;
            await_repair(&world, &hosts).await;
            let before = relayed_streams(&hosts).await;
            check_pair(&world, from, to).await;
            world.sleep(20 * SECOND).await;
            assert_eq!(relayed_streams(&hosts).await, before, "the direct link is not used again");
            assert!(is_held(client, held).await, "{how:?} has cost a lock");

            let _outage = world.outage([from], [to], how);
            check_leave(&world, &hosts, client).await;
        });
    }
}

#[test]
fn a_lock_outlasts_a_link_that_flaps_or_loses_most_traffic() {
    for_seeds(0..8, |world| async move {
        let hosts = cluster(&world, |it| it).await;
        let (boss, client) = (&hosts[0], &hosts[4]);
        let held = lock(client).await.unwrap();
        let how = if world.seed() % 2 == 0 { Cut::Partition } else { Cut::HeavyLoss };
        let pause = || SECOND / 1000 * u32::try_from(world.random(100..6000)).unwrap();
        for _ in 0..12 {
            let outage = world.outage([boss, client], [boss, client], how);
            world.sleep(pause()).await;
            if how == Cut::Partition {
                await_route(client, boss).await;
            } else {
                // Retransmissions look like distance, which lengthens all waits.
                while request(client, boss).await.is_err() {}
            }
            drop(outage);
            world.sleep(pause()).await;
        }
        assert!(is_held(client, held).await);
    });
}

#[test]
fn a_lock_outlasts_the_cut_of_a_link_between_regions() {
    for_seeds(0..12, |world| async move {
        let delay = SECOND / 1000 * [20, 40, 60][usize::try_from(world.seed() % 3).unwrap()];
        world.set_delay(delay..=delay * 5 / 4);
        let hosts = cluster(&world, |it| it).await;
        let (boss, client) = (&hosts[0], &hosts[4]);
        let held = lock(client).await.unwrap();
        world.sleep(SECOND / 1000 * u32::try_from(world.random(10_000..12_000)).unwrap()).await;
        let _outage = world.outage([boss, client], [boss, client], Cut::Partition);
        world.sleep(30 * SECOND).await;
        assert!(is_held(client, held).await);
    });
}

#[test]
fn a_member_without_udp_has_its_writes_confirmed_and_leaves() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, |it| it).await;
        let (others, client) = (&hosts[..4], &hosts[4]);
        let _outages = [
            world.outage([client], others, Cut::Packets),
            world.outage(others, [client], Cut::Packets),
        ];
        check_write(client, hosts.len()).await;
        check_write(&hosts[1], hosts.len()).await;
        check_pair(&world, client, &hosts[2]).await;
        let receipt = client.run(async |it| it.node.broadcast(unique(16)).await).await.unwrap();
        assert_eq!(receipt.reached, 4);
        check_everybody(&hosts, client, 2).await;
        assert_eq!(relayed_streams(&hosts).await, 0);
        check_leave(&world, &hosts, client).await;
    });
}

/// The program panics if a request arrives twice.
#[test]
fn a_call_in_flight_is_unclear_and_later_ones_outlast_their_relay() {
    for_seeds(0..4, |world| async move {
        let hosts = start(&world, 5, |it| it).await;
        let (from, to) = (&hosts[3], &hosts[4]);
        request(from, to).await.unwrap();
        // The request still arrives, but its response does not.
        let _outage = world.outage([to], [from], Cut::OneWay);
        let result = prompt("the call in flight", request(from, to)).await;
        assert!(matches!(result, Err(CallError::Unclear { .. })), "{result:?}");
        request(from, to).await.unwrap();

        world.until("it is reported", || way(from, to).is_some()).await;
        let Some(Connections::Relayed(relay)) = way(from, to) else { panic!() };
        let relay = hosts.iter().find(|host| host.name() == *relay).unwrap();
        match world.seed() % 4 {
            0 => relay.kill().await,
            1 => relay.power_cut().await,
            2 => relay.pause().await,
            _ => world.cut(relay, to).await,
        }
        await_route(from, to).await;
        check_pair(&world, from, to).await;
    });
}

#[test]
fn a_session_that_was_idle_when_its_link_broke_loses_no_call() {
    for_seeds(0..4, |world| async move {
        let hosts = start(&world, 8, |it| it).await;
        let (from, to) = (&hosts[3], &hosts[4]);
        request(from, to).await.unwrap();
        let _outage = world.outage([from], [to], Cut::Streams);
        world.sleep(3 * SECOND).await;
        prompt("the next call", request(from, to)).await.unwrap();
    });
}

#[test]
fn the_first_broadcast_crosses_a_broken_link() {
    for_seeds(0..4, |world| async move {
        let hosts = start(&world, 5, |it| it).await;
        let how = if world.seed() % 2 == 0 { Cut::Partition } else { Cut::Packets };
        let (from, to, payload) = (&hosts[3], &hosts[4], b"hello".to_vec());
        let (_outage, sent) = (world.outage([from], [to], how), payload.clone());
        from.run(async move |it| it.node.broadcast(sent).await).await.unwrap();
        let has_arrived = || to.is(|it| it.received.borrow().contains(&payload));
        prompt("a broadcast", world.until("it has arrived", has_arrived)).await;
    });
}

#[test]
fn a_lock_request_waits_for_the_successor_of_a_relay_that_was_a_voter() {
    for_seeds(0..3, |world| async move {
        let mut hosts = start(&world, 4, |it| it).await;
        bootstrap(&world, &mut hosts, 3).await;
        let (boss, client) = (&hosts[0], &hosts[3]);
        let _outage = world.outage([boss], [client], Cut::Partition);
        await_route(client, boss).await;
        world.until("it is reported", || way(client, boss).is_some()).await;
        let Some(Connections::Relayed(relay)) = way(client, boss) else { panic!() };
        hosts.iter().find(|host| host.name() == *relay).unwrap().kill().await;
        drop(prompt("a lock", lock(client)).await.unwrap());
    });
}

#[test]
fn a_call_that_waits_for_its_handler_ends_soon_after_its_link_breaks() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 8, |it| it).await;
        let (from, to) = (&hosts[3], &hosts[4]);
        let _unread = to.run(async |it| it.node.raw("slow").requests()).await;
        let call = from.run(async |it| it.node.raw("slow").request("host-4", "").await);
        let cut = async {
            world.sleep(3 * SECOND).await;
            (world.outage([from], [to], Cut::Streams), world.elapsed())
        };
        let (result, (_outage, began)) = tokio::join!(call, cut);
        assert!(matches!(result, Err(CallError::Unclear { .. })), "{result:?}");
        assert!(world.elapsed() - began < PROMPT, "{:?}", world.elapsed() - began);
    });
}

#[test]
fn a_caller_that_lacks_cpu_time_finds_a_relay() {
    for_seeds(0..4, |world| async move {
        let hosts = start(&world, 5, |it| it).await;
        let (from, to) = (&hosts[3], &hosts[4]);
        let stalling = from.clone();
        spawn_local(async move {
            loop {
                stalling.pause().await;
                sleep(SECOND * 6 / 10).await;
                stalling.resume().await;
                sleep(SECOND * 4 / 10).await;
            }
        });
        world.sleep(20 * SECOND).await;
        let is_starved =
            async || from.run(async |it| it.node.stats().await.get("starved") == Some(1)).await;
        assert!(is_starved().await);
        let _outage = world.outage([from], [to], Cut::Partition);
        prompt("a request", request(from, to)).await.unwrap();
        assert!(is_starved().await);
    });
}

#[test]
fn a_relay_that_lacks_cpu_time_is_found_and_kept() {
    for_seeds(0..4, |world| async move {
        let hosts = start(&world, 3, |it| it).await;
        let (from, to, relay) = (&hosts[0], &hosts[1], hosts[2].clone());
        world.sleep(20 * SECOND).await;
        let _outage = world.outage([from], [to], Cut::Connections);
        // Each step of a relayed handshake waits for the next turn, so a trial takes about 2 s.
        spawn_local(async move {
            loop {
                relay.pause().await;
                sleep(SECOND * 4 / 10).await;
                relay.resume().await;
                sleep(SECOND / 2000).await;
            }
        });
        let (caller, callee) = (from.clone(), to.clone());
        spawn_local(async move {
            loop {
                let _ = request(&caller, &callee).await;
                sleep(SECOND).await;
            }
        });
        world.sleep(20 * SECOND).await;
        for _ in 0..60 {
            assert_eq!(way(from, to), Some(Connections::Relayed("host-2".into())));
            request(from, to).await.unwrap();
        }
    });
}

#[test]
fn an_addition_that_waited_for_the_repair_spares_the_new_voter() {
    for_seeds(0..3, |world| async move {
        let hosts = cluster(&world, |it| it).await;
        let (boss, new) = (&hosts[0], &hosts[4]);
        let add = |host: &Server| host.run(async |it| it.council.add_voter("host-4").await);
        // The first request stays in this connection until the link works again.
        request(boss, new).await.unwrap();
        let first = world.outage([boss], [new], Cut::Partition);
        spawn_local(add(boss));
        world.sleep(SECOND / 5).await;
        let second = world.outage([boss], &hosts[1..], Cut::Partition);
        world.until("another voter leads", || leader(&hosts[1..]).is_some()).await;
        add(&hosts[1]).await.unwrap();
        drop([first, second]);
        world.sleep(60 * SECOND).await;
        let voters = boss.run(async |it| it.council.status().await).await.unwrap().voters;
        assert!(voters.len() == 4 && voters.iter().all(|it| it.problem.is_none()), "{voters:?}");
    });
}

#[test]
fn a_relay_needs_no_disk() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 3, |it| it).await;
        match world.seed() % 3 {
            0 => hosts[0].disk().fill().await,
            1 => hosts[0].disk().fail().await,
            _ => hosts[0].disk().slow_down(30 * SECOND).await,
        }
        let _outage = world.outage([&hosts[1]], [&hosts[2]], Cut::Partition);
        await_route(&hosts[1], &hosts[2]).await;
        check_pair(&world, &hosts[1], &hosts[2]).await;
        check_write(&hosts[1], 2).await;
    });
}

#[test]
fn a_relay_hides_nothing_from_tests_of_the_network() {
    for_seeds(0..1, |world| async move {
        let hosts = start(&world, 3, |it| it).await;
        let (from, to) = (&hosts[1], &hosts[2]);
        let _answering = to.run(async |it| Paths::open(&it.node)).await;
        let _outage = world.outage([from], [to], Cut::Partition);
        await_route(from, to).await;
        world
            .until("probes fail", || {
                from.is(|it| it.node.member("host-2").unwrap().degraded().is_some())
            })
            .await;
        from.run(async |it| {
            assert_eq!(Paths::open(&it.node).test("host-2", SECOND).await, Path::Silent);
            let results =
                mingle::serf::Serf::open(&it.node).reachability(Target::others(), PROMPT).await;
            assert_eq!(
                Vec::from_iter(results.unwrap().iter().map(|it| it.result.is_ok())),
                [true, false]
            );
            assert_eq!(it.node.stats().await.get("members_relayed"), Some(1));
        })
        .await;
    });
}

#[test]
fn without_relays_a_reader_knows_that_its_copy_can_be_stale() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 4, |it| it.relays(false)).await;
        let (reader, owner) = (&hosts[2], &hosts[3]);
        let outage = world.outage([reader], [owner], Cut::Partition);
        owner.run(async |it| it.state.set("ready", "no").unwrap()).await;
        world.until("it knows", || reader.is(|it| it.state.behind() == [owner.name()])).await;
        assert_eq!(way(reader, owner), Some(Connections::Blocked));
        assert!(request(reader, owner).await.is_err());
        assert_eq!(relayed_streams(&hosts).await, 0);

        drop(outage);
        await_repair(&world, &hosts).await;
        let is_current = || reader.is(|it| it.state.get(&owner.name(), "ready").is_some());
        world.until("the copy is current", is_current).await;
        assert!(reader.is(|it| it.state.behind().is_empty()));
    });
}

#[test]
fn a_message_reaches_a_member_that_its_place_in_the_tree_would_cut_off() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 10, |it| it.relays(false)).await;
        // With nine receivers, the first passes the message on to the second. It needs 2 s to give up.
        let _cut = world.outage([&hosts[1]], [&hosts[2]], Cut::Partition);
        let receipt = hosts[0].run(async |it| {
            it.node.raw("news").publish(Target::others(), unique(3000)).within(SECOND * 3 / 2).await
        });
        assert_eq!(receipt.await.unwrap().missing, []);
    });
}
