//! Voters with slow disks and slow links. Each member has a host of its own.

use std::time::Duration;

use mingle::{Cluster, Target};
use mingle_council::{Council, Error, Problem};
use mingle_test::{Host, Machine, Uplink, World, for_seeds_exactly};
use tokio::task::JoinSet;

const SECOND: Duration = Duration::from_secs(1);

type Member = Host<(Cluster, Council)>;

async fn start(machine: Machine) -> anyhow::Result<(Cluster, Council)> {
    let builder = machine.adapt(Cluster::builder(machine.name())).state("/state");
    let node = builder.start_on(machine.transport(7946)?)?;
    while machine.index() > 0 && !node.join(["host-0"]).await.succeeded() {
        tokio::time::sleep(SECOND / 10).await;
    }
    let council = Council::join(&node).await?;
    Ok((node, council))
}

/// Starts three voters, and a fourth member.
async fn founded(world: &World) -> Vec<Member> {
    let hosts = world.hosts(4, start);
    let sees_all = |host: &Member| host.is(|it| it.0.select(&Target::all()).len() == 4);
    world.until("all have joined", || hosts.iter().all(sees_all)).await;
    hosts[3].run(async |it| it.1.create(["host-0", "host-1", "host-2"]).await).await.unwrap();
    hosts
}

async fn slow_voters(asker: &Member) -> Vec<String> {
    let voters = asker.run(async |it| it.1.status().await).await.unwrap().voters;
    voters.into_iter().filter(|it| it.slow_disk.is_some()).map(|it| it.name).collect()
}

#[test]
fn a_slow_disk_is_reported_until_it_recovers_whether_or_not_the_council_writes() {
    for (sync, is_busy) in [(3 * SECOND, true), (3 * SECOND, false), (SECOND / 5, false)] {
        for_seeds_exactly(0..2, |world| async move {
            let hosts = founded(&world).await;
            let slow = hosts.iter().find(|host| host.is(|it| !it.1.local().leads)).unwrap();
            let is_known = || slow.is(|it| it.1.local().slow_disk.is_some());
            assert_eq!(slow_voters(&hosts[3]).await, [""; 0]);
            slow.disk().slow_down(sync).await;
            world.sleep(10 * SECOND).await;
            assert!(!is_known(), "an idle voter does not write");
            if is_busy {
                hosts[3].run(async |it| drop(it.1.lock("x").await.unwrap())).await;
                world.until("its own writes show it", is_known).await;
            }
            for _ in 0..20 {
                assert_eq!(slow_voters(&hosts[3]).await, [slow.name()]);
                world.sleep(SECOND).await;
            }
            slow.disk().mend().await;
            world.until("it notices the recovery unasked", || !is_known()).await;
            assert_eq!(slow_voters(&hosts[3]).await, [""; 0]);
        });
    }
}

#[test]
fn a_deposed_leader_lacks_a_leader_only_after_the_time_for_an_election() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = founded(&world).await;
        world.sleep(10 * SECOND).await;
        let leads = |host: &&Member| host.is(|it| it.1.local().leads);
        let old = hosts.iter().find(leads).unwrap();
        let successor = || hosts.iter().filter(leads).find(|it| it.name() != old.name());
        let lacks_leader = || old.is(|it| it.1.local().lacks_leader);
        world.partition([old]).await;
        world.until("the others elect a successor", || successor().is_some()).await;
        // The third voter tells the old leader of the new term, before any leader does.
        let new = successor().unwrap();
        world.heal().await;
        world.partition([new]).await;
        for _ in 0..500 {
            assert!(!lacks_leader());
            world.sleep(SECOND / 100).await;
        }
        world.partition([old]).await;
        world.until("it notices a real loss", lacks_leader).await;
    });
}

/// Gives the council 1 MB of locks in entries of this many, and the fourth member a link that needs 30 s for that.
async fn behind_slow_link(world: &World, per_entry: usize) -> Vec<Member> {
    let hosts = founded(world).await;
    let filled = hosts[0].run(async move |it| {
        let noise =
            || String::from_iter((0..62).map(|_| format!("{:016x}", mingle::host::random())));
        for entry in 0..1000 / per_entry {
            let lock =
                |number| it.1.lock(format!("{entry}-{number}")).ttl(3600 * SECOND).value(noise());
            let locks: JoinSet<_> = (0..per_entry).map(|it| lock(it).into_future()).collect();
            locks.join_all().await.into_iter().for_each(|lock| _ = lock.unwrap().detach());
        }
    });
    filled.await;
    world.site(Uplink::new(SECOND / 1000).bandwidth(256_000).queue(SECOND / 5)).add(&hosts[3..]);
    hosts
}

#[test]
fn a_new_voter_outlasts_an_outage_of_its_slow_link_and_shows_its_progress() {
    // The leader sends a snapshot, or its log.
    for per_entry in [1, 25] {
        for_seeds_exactly(0..2, |world| async move {
            let hosts = behind_slow_link(&world, per_entry).await;
            let backlog = || hosts[0].run(async |it| it.1.backlog("host-3").await.unwrap());
            assert_eq!(backlog().await, None);
            let added = hosts[0].run(async |it| it.1.add_voter("host-3").await);
            world.sleep(SECOND).await;
            let at_first = backlog().await.unwrap();
            assert!((900_000..1_300_000).contains(&at_first), "{at_first}");
            let selection = mingle_council::Selection::prefix("none");
            hosts[0].run(async move |it| it.1.revoke_all(&selection).await).await.unwrap();
            world.sleep(17 * SECOND).await;
            assert!(backlog().await.unwrap() < at_first);
            hosts[3].pause().await;
            world.sleep(4 * SECOND).await;
            hosts[3].resume().await;
            added.await.unwrap();
            assert_eq!(backlog().await, None);
            world
                .until("it has all locks", || hosts[3].is(|it| it.1.local().holders == 1000))
                .await;
        });
    }
}

#[test]
fn an_addition_ends_with_a_plain_error_if_the_new_voter_or_the_leader_vanishes() {
    for is_leader in [false, true] {
        for_seeds_exactly(0..1, |world| async move {
            let hosts = behind_slow_link(&world, 25).await;
            let leads = |host: &&Member| host.is(|it| it.1.local().leads);
            let victim = if is_leader { hosts.iter().find(leads).unwrap() } else { &hosts[3] };
            let operator = hosts.iter().find(|host| !leads(host)).unwrap();
            let added = operator.run(async |it| it.1.add_voter("host-3").await);
            world.sleep(5 * SECOND).await;
            victim.unplug().await;
            let (began, error) = (world.elapsed(), added.await.unwrap_err());
            assert!(
                matches!(&error, Error::Member { name, problem: Problem::Unreachable(_) } if *name == victim.name()),
                "{error}"
            );
            assert!(world.elapsed() < began + 60 * SECOND);
        });
    }
}

#[test]
fn a_distant_member_repeats_its_failed_releases_in_a_few_round_trips() {
    for_seeds_exactly(0..2, |world| async move {
        let hosts = founded(&world).await;
        let tickets = hosts[3].run(async |it| {
            let lock = |number| it.1.lock(format!("{number}")).ttl(3600 * SECOND).into_future();
            let locks = (0..60).map(lock).collect::<JoinSet<_>>().join_all().await;
            Vec::from_iter(locks.into_iter().map(|lock| lock.unwrap().detach()))
        });
        let tickets = tickets.await;
        world.site(Uplink::new(SECOND / 2)).add(&hosts[3..]);
        hosts[3].unplug().await;
        // Otherwise, the releases would wait in an open connection, and arrive later.
        hosts[3].run(async |it| it.1.lock("closes the connection").await).await.unwrap_err();
        world.sleep(60 * SECOND).await;
        let failures = hosts[3].run(async |it| {
            let release = |ticket| {
                let council = it.1.clone();
                async move { council.release(ticket).await.unwrap_err() }
            };
            tickets.into_iter().map(release).collect::<JoinSet<_>>().join_all().await
        });
        failures.await;
        hosts[3].plug_in().await;
        let holders = || hosts[0].output().1.local().holders;
        world.until("the first release arrives", || holders() < 60).await;
        let began = world.elapsed();
        world.until("all releases arrive", || holders() == 0).await;
        assert!(world.elapsed() < began + 10 * SECOND, "{:?}", world.elapsed() - began);
    });
}
