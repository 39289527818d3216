//! Replication over slow and distant links, in simulation. `--nocapture` prints the measurements.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use mingle::rumors::Rumors;
use mingle::{Builder, Cluster, Config, Key, Keyring, Target};
use mingle_store::{Change, FirstSync, Store};
use mingle_test::{Host, Machine, Site, Uplink, World, for_seeds};
use tokio::task::spawn_local;
use tokio::time::sleep;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MBIT: u64 = 1_000_000;
/// The size of the values that fill a store.
const VALUE: usize = 100_000;

type Member = Host<(Cluster, Store)>;

fn wan(host: &Machine, zone: &str) -> Builder {
    let builder = host.adapt(Cluster::builder(host.name())).seeds(["host-0", "host-1"]);
    builder.config(Config::wan()).tag("zone", zone)
}

fn members(world: &World, count: usize, zone: &'static str) -> Vec<Member> {
    world.hosts(count, move |host| async move { anyhow::Ok(crate::open(wan(&host, zone)).await) })
}

/// Starts three members on the backbone, whose store has this many values.
async fn hub(world: &World, zone: &'static str, values: usize) -> Vec<Member> {
    world.set_time_limit(1200 * SECOND);
    let hub = members(world, 3, zone);
    world.sleep(5 * SECOND).await;
    write(&hub[0], "old", values, VALUE).await;
    wait_for(world, &hub, "old", values).await;
    hub
}

fn edge(world: &World, zone: &'static str, bandwidth: u64) -> (Vec<Member>, Site) {
    let site = world.site(Uplink::new(25 * MS).bandwidth(bandwidth).queue(500 * MS));
    let edge = members(world, 4, zone);
    site.add(&edge);
    (edge, site)
}

async fn write(member: &Member, prefix: &'static str, count: usize, size: usize) {
    let writes = member.run(async move |(_, store)| {
        for number in 0..count {
            store.put(format!("{prefix}/{number}"), vec![7; size]).await.unwrap();
        }
    });
    writes.await;
}

/// Returns the time until all members have this many keys.
async fn wait_for(world: &World, members: &[Member], prefix: &str, keys: usize) -> Duration {
    let began = world.elapsed();
    while !members.iter().all(|it| it.is(|(_, store)| store.list(prefix).len() == keys)) {
        world.sleep(100 * MS).await;
    }
    world.elapsed() - began
}

/// Cuts some hosts off for 20 s of every minute.
async fn drop_out<T>(world: &World, side: &[Host<T>]) {
    loop {
        world.sleep(40 * SECOND).await;
        world.partition(side).await;
        world.sleep(20 * SECOND).await;
        world.heal().await;
    }
}

#[track_caller]
fn assert_one_copy(bytes: u64, size: u64) {
    println!("{} % of the data crossed the link", 100 * bytes / size);
    assert!(bytes <= size * 13 / 10, "{bytes} bytes crossed the link instead of {size}");
}

#[test]
fn a_first_sync_crosses_the_link_once() {
    for (zones, bandwidth) in
        [(["hub", "edge"], 4 * MBIT), (["hub", "edge"], 2 * MBIT), (["", ""], 2 * MBIT)]
    {
        for_seeds(0..2, move |world| async move {
            let _hub = hub(&world, zones[0], 120).await;
            let (edge, site) = edge(&world, zones[1], bandwidth);
            let took = wait_for(&world, &edge, "old", 120).await;
            println!("{zones:?} at {bandwidth} bit/s: {took:?}");
            world.sleep(20 * SECOND).await;
            assert_one_copy(site.bytes_received(), 12_000_000);
            assert!(took < Duration::from_secs(96 * MBIT / bandwidth) * 3 / 2, "{took:?}");
        });
    }
}

#[test]
fn large_writes_cross_each_link_once() {
    for_seeds(0..2, |world| async move {
        let hub = hub(&world, "hub", 1).await;
        let edges = ["east", "north", "west"].map(|zone| edge(&world, zone, 2 * MBIT));
        world.sleep(60 * SECOND).await;
        for (writer, prefix) in [(&hub[1], "down"), (&edges[0].0[2], "up")] {
            let both_ways = |site: &Site| site.bytes_received() + site.bytes_sent();
            let before = edges.each_ref().map(|(_, site)| both_ways(site));
            write(writer, prefix, 4, 1_000_000).await;
            for (edge, _) in &edges {
                wait_for(&world, edge, prefix, 4).await;
            }
            world.sleep(10 * SECOND).await;
            for ((_, site), before) in edges.iter().zip(before) {
                assert_one_copy(both_ways(site) - before, 4_000_000);
            }
        }
    });
}

#[test]
fn a_small_write_does_not_wait_for_the_large_values_of_another_store() {
    for name in ["default", "large"] {
        for_seeds(0..2, move |world| async move {
            let hub = hub(&world, "hub", 1).await;
            let (edge, _site) = edge(&world, "edge", 4 * MBIT);
            let mut large = Vec::new();
            for member in hub.iter().chain(&edge) {
                let open = async move |(node, store): &(Cluster, Store)| match name {
                    "default" => store.clone(),
                    _ => Store::open(node, name).await.unwrap(),
                };
                large.push(member.run(open).await);
            }
            world.sleep(60 * SECOND).await;
            let store = large[1].clone();
            let writes = hub[1].run(async move |_| {
                for number in 0..4 {
                    store.put(format!("large/{number}"), vec![7; 1_000_000]).await.unwrap();
                }
            });
            writes.await;
            world.sleep(SECOND / 2).await;
            write(&hub[2], "small", 1, 10).await;
            let took = wait_for(&world, &edge, "small", 1).await;
            println!("behind large values in the store {name}: {took:?}");
            assert!(name == "default" || took < 2 * SECOND, "{took:?}");
            let has_all = || large.iter().all(|store| store.list("large").len() == 4);
            assert!(name == "default" || !has_all(), "the link was idle");
        });
    }
}

#[test]
fn a_store_arrives_over_a_link_that_keeps_dropping_out() {
    for_seeds(0..2, |world| async move {
        let hub = hub(&world, "hub", 200).await;
        let (edge, site) = edge(&world, "edge", MBIT);
        let writes = hub[1].run(async |(_, store)| {
            for number in 0..=u64::MAX {
                store.put(format!("new/{number}"), vec![1; 12_500]).await.unwrap();
                sleep(SECOND).await;
            }
        });
        let keys = |member: &Member| member.output().1.status().items;
        let arrival = async {
            let took = wait_for(&world, &edge, "old", 200).await;
            world.until("no lag", || edge.iter().all(|it| keys(it) == keys(&hub[1]))).await;
            took
        };
        let took = tokio::select! {
            took = arrival => took,
            _ = async { tokio::join!(writes, drop_out(&world, &edge)) } => unreachable!(),
        };
        println!("20 MB with outages: {took:?}, and no lag after {:?}", world.elapsed());
        assert_one_copy(site.bytes_received(), hub[1].output().1.status().bytes as u64);
        assert!(took < 360 * SECOND, "{took:?}");
    });
}

#[test]
fn distant_members_keep_up_with_frequent_writes() {
    for (size, pause) in [(2000, 5000), (2000, 500), (100, 500)] {
        for_seeds(0..1, move |world| async move {
            world.set_delay(100 * MS..=100 * MS);
            let lags = Rc::new(RefCell::new(Vec::new()));
            let shared = Rc::clone(&lags);
            world.hosts(30, move |host| write_and_watch(host, size, pause, Rc::clone(&shared)));
            world.sleep(65 * SECOND).await;
            let mut lags = lags.take();
            lags.sort_unstable();
            let p99 = lags[lags.len() * 99 / 100];
            println!("{size} B every {pause} ms from each of 30: p99 {p99:?}");
            assert_eq!(lags.len() as u64, 30 * 30 * (25_000 / pause));
            assert!(p99 < 1500 * MS, "{p99:?}");
        });
    }
}

/// Writes for 25 s, with a pause in milliseconds, and records the lag of every entry that arrives.
async fn write_and_watch(
    host: Machine,
    size: usize,
    pause: u64,
    lags: Rc<RefCell<Vec<Duration>>>,
) -> anyhow::Result<()> {
    let (_node, store) = crate::open(wan(&host, "")).await;
    let (mut changes, name, start) = (store.watch(""), host.name(), host.random(0..pause));
    spawn_local(async move {
        sleep(Duration::from_millis(30_000 + start)).await;
        for number in 0..25_000 / pause {
            store.put(format!("{name}/{number}"), vec![1; size]).await.unwrap();
            sleep(Duration::from_millis(pause)).await;
        }
    });
    while let Some(change) = changes.next().await {
        if let Change::Put(entry) = change {
            let lag = host.wall_clock().duration_since(entry.written).unwrap_or_default();
            lags.borrow_mut().push(lag);
        }
    }
    Ok(())
}

#[test]
fn members_without_the_store_do_not_make_writes_expensive() {
    for_seeds(0..2, |world| async move {
        let members = members(&world, 20, "");
        let sent = || members.iter().map(|it| it.output().1.status().counters.bytes_sent).sum();
        let cost = async || {
            world.sleep(20 * SECOND).await;
            let before: u64 = sent();
            for member in &members {
                write(member, "key", 1, 10).await;
                world.sleep(200 * MS).await;
            }
            (sent() - before) / 400
        };
        let everywhere = cost().await;
        world.hosts(10, |host| wan(&host, "").start());
        let on_some = cost().await;
        println!("{everywhere} B for each write and member, then {on_some} B");
        assert!(on_some <= everywhere * 3 / 2);
    });
}

#[test]
fn newcomers_do_not_catch_up_with_each_other() {
    for_seeds(0..3, |world| async move {
        let _hub = hub(&world, "", 1).await;
        let newcomers = world.hosts(12, async |host| {
            let (node, store) = crate::open(wan(&host, "")).await;
            assert!(store.caught_up().await);
            assert!(store.get("old/0").is_some(), "the store has caught up, and is empty");
            anyhow::Ok((node, store))
        });
        world.site(Uplink::new(300 * MS)).add(&newcomers);
        wait_for(&world, &newcomers, "old", 1).await;
    });
}

#[test]
fn new_stores_and_full_restarts_catch_up() {
    for_seeds(0..4, |world| async move {
        let hosts = world.hosts(4, async |host| {
            let (node, store) = crate::open(wan(&host, "").state("/state")).await;
            assert!(store.caught_up().await);
            anyhow::Ok((store.list("").len(), store, node))
        });
        world.hosts(3, |host| wan(&host, "").start());
        world.sleep(4 * SECOND).await;
        assert!(hosts.iter().all(|host| host.is(|(keys, ..)| *keys == 0)));
        world.partition(&hosts[3..]).await;
        hosts[3].run(async |it| it.1.put("only here", "").held_by(1).await.unwrap()).await;
        world.sleep(12 * SECOND).await;
        for host in &hosts {
            host.power_cut().await;
        }
        world.heal().await;
        for host in &hosts {
            host.restart().await;
        }
        world.sleep(5 * SECOND).await;
        assert!(hosts.iter().all(|host| host.is(|(keys, ..)| *keys == 1)));
    });
}

#[test]
fn losing_any_member_during_a_first_sync_only_costs_time() {
    for_seeds(0..14, |world| async move {
        let hub = hub(&world, "hub", 20).await;
        let (edge, site) = edge(&world, "edge", MBIT);
        world
            .until("all have met", || edge.iter().all(|it| it.is(|it| it.0.members().len() == 7)))
            .await;
        world.sleep(4 * SECOND).await;
        for status in edge.iter().map(|member| member.output().1.status()) {
            assert_eq!(status.first_sync, FirstSync::Receiving);
            assert!(status.transfer.unwrap().received > 0 && status.lag > 3 * SECOND, "{status:?}");
        }
        let mut all = Vec::from_iter(hub.into_iter().chain(edge));
        let lost = all.remove(usize::try_from(world.seed() % 7).unwrap());
        match world.seed() % 2 {
            0 => lost.power_cut().await,
            _ => lost.pause().await,
        }
        let before = site.bytes_received();
        let took = wait_for(&world, &all, "old", 20).await;
        // A paused member's system still fills its buffer.
        assert_one_copy(site.bytes_received() - before, 2_000_000 + (256 << 10));
        assert!(took < 40 * SECOND, "{took:?}");
    });
}

#[test]
fn an_interrupted_first_sync_stays_unfinished_until_its_sources_return_or_are_removed() {
    for_seeds(0..2, |world| async move {
        let hub = hub(&world, "hub", 20).await;
        let edge = world.hosts(3, async |host| {
            anyhow::Ok(crate::open(wan(&host, "edge").state("/state")).await)
        });
        world.site(Uplink::new(25 * MS).bandwidth(MBIT)).add(&edge);
        let all_are = |state| edge.iter().all(|it| it.output().1.status().first_sync == state);
        world.sleep(8 * SECOND).await;
        world.partition(&edge).await;
        write(&edge[0], "local", 1, 1).await;
        assert!(edge[1].run(async |(_, store)| store.caught_up().await).await);
        assert!(all_are(FirstSync::Receiving));
        for member in &edge {
            member.power_cut().await;
        }
        for member in &edge {
            member.restart().await;
        }
        world.sleep(300 * SECOND).await;
        assert!(all_are(FirstSync::Receiving));
        let returns = world.seed() % 2 == 0;
        if returns {
            world.heal().await;
        }
        for name in hub.iter().map(Host::name).filter(|_| !returns) {
            edge[0]
                .run(async move |(node, _)| node.force_leave(&name).await.map(drop))
                .await
                .unwrap();
        }
        world.until("the sync has ended", || all_are(FirstSync::Complete)).await;
        assert!(edge.iter().all(|it| it.output().1.get("old/0").is_some() == returns));
        let is_marker =
            |file: &std::path::PathBuf| file.extension().is_some_and(|it| it == "unsynced");
        world.until("no marker is left", || !edge[0].disk().files().iter().any(is_marker)).await;
    });
}

#[test]
fn a_member_that_reaches_nobody_does_not_catch_up() {
    for_seeds(0..2, |world| async move {
        let _hub = hub(&world, "hub", 20).await;
        let edge = members(&world, 1, "edge");
        world.site(Uplink::new(25 * MS).bandwidth(MBIT)).add(&edge);
        world.sleep(3 * SECOND).await;
        let keys = edge[0].run(async |(_, store)| {
            assert!(store.caught_up().await);
            store.list("old").len()
        });
        world.partition(&edge).await;
        world.sleep(400 * SECOND).await;
        world.heal().await;
        assert_eq!(keys.await, 20);
    });
}

#[test]
fn steady_writes_cross_a_narrow_link_once() {
    // The one-way latency, the bandwidth, the loss, and values that fill 40 % of the link.
    for (latency, bandwidth, loss, size) in
        [(25, MBIT, 0.01, 5000), (500, MBIT / 4, 0.0, 1250), (300, 2 * MBIT, 0.0, 10_000)]
    {
        for_seeds(0..1, move |world| async move {
            let hub = hub(&world, "hub", 1).await;
            let (edge, site) = edge(&world, "edge", bandwidth);
            site.set_uplink(
                Uplink::new(latency * MS).bandwidth(bandwidth).queue(500 * MS).loss(loss),
            );
            world.sleep(40 * SECOND).await;
            let before = site.bytes_received();
            let writes = hub[2].run(async move |(_, store)| {
                for number in 0..600 {
                    store.put(format!("new/{number}"), vec![1; size]).await.unwrap();
                    sleep(100 * MS).await;
                }
            });
            writes.await;
            let lag = wait_for(&world, &edge, "new", 600).await;
            println!("{latency} ms and {bandwidth} bit/s: a lag of {lag:?}");
            assert_one_copy(site.bytes_received() - before, 600 * (size as u64 + 200));
            assert!(lag < 3 * SECOND + 6 * latency * MS, "{lag:?}");
        });
    }
}

#[test]
fn retained_messages_and_rumors_resume_after_outages() {
    for_seeds(0..1, |world| async move {
        let program = async |host: Machine| {
            let rumors =
                Rumors::builder("news").key(Key::from_bytes(&[1; 16])?).keep(3600 * SECOND);
            let node = wan(&host, "").start().await?;
            anyhow::Ok((node, rumors.start_on(host.transport(7000)?).await?))
        };
        let hub = world.hosts(1, program);
        let publishing = hub[0].run(async |(node, rumors)| {
            let noise =
                (0..12_500_u64).flat_map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
            let message = Vec::from_iter(noise);
            for _ in 0..30 {
                rumors.publish(message.clone()).await.unwrap();
                let news = node.raw("news");
                drop(
                    news.publish(Target::all(), message.clone()).keep(3600 * SECOND).await.unwrap(),
                );
            }
        });
        publishing.await;
        let (edge, site) =
            (world.hosts(1, program), world.site(Uplink::new(25 * MS).bandwidth(MBIT / 2)));
        site.add(&edge);
        let peer = format!("{}:7000", hub[0].address().ip());
        let arrival = edge[0].run(async move |(node, rumors)| {
            rumors.set_peers([peer]).unwrap();
            while rumors.pending() + node.replicas().iter().map(|it| it.items).sum::<usize>() < 60 {
                sleep(SECOND).await;
            }
        });
        tokio::select! {
            () = arrival => assert_one_copy(site.bytes_received(), 6_000_000),
            () = drop_out(&world, &edge) => unreachable!(),
        }
        assert!(world.faults()["partition"] >= 2);
    });
}

#[test]
fn an_open_feed_outlasts_a_key_rotation_but_not_a_lockout() {
    fn keyring(keys: &[u8]) -> Keyring {
        Keyring::new(
            keys.iter().map(|&key| Key::from_bytes(&[key; 16]).unwrap()).collect::<Vec<_>>(),
        )
    }
    for_seeds(0..2, |world| async move {
        let hosts = world.hosts(2, async |host| {
            anyhow::Ok(crate::open(wan(&host, "").keyring(keyring(&[1, 2]))).await)
        });
        world.sleep(5 * SECOND).await;
        for (prefix, keys, arrives) in [
            ("before", [&[1, 2][..]; 2], true),
            ("rotated", [&[2]; 2], true),
            ("locked out", [&[2], &[3]], false),
        ] {
            for (host, keys) in hosts.iter().zip(keys) {
                host.output().0.set_keyring(keyring(keys)).unwrap();
            }
            write(&hosts[0], prefix, 1, 5000).await;
            world.sleep(200 * MS).await;
            assert_eq!(hosts[1].output().1.list(prefix).len(), usize::from(arrives), "{prefix}");
        }
    });
}
