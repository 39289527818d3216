//! Processes and clocks.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Cluster, State};
use mingle_council::Council;
use mingle_test::{Host, World, for_seeds_exactly};
use tokio::time::{Instant, sleep};

use crate::SECOND;

#[test]
fn timers_of_all_hosts_fire_exactly_and_in_order() {
    for_seeds_exactly(0..1, |world| async move {
        let fired = Rc::new(RefCell::new(Vec::new()));
        let (list, clock) = (Rc::clone(&fired), world.clone());
        world.hosts(3, move |host| {
            let (list, clock) = (Rc::clone(&list), clock.clone());
            async move {
                for _ in 0..3 {
                    sleep(Duration::from_millis([7, 3, 1000][host.index()])).await;
                    list.borrow_mut().push(clock.elapsed().as_millis());
                }
                io::Result::Ok(())
            }
        });
        world.sleep(4 * SECOND).await;
        assert_eq!(*fired.borrow(), [3, 6, 7, 9, 14, 21, 1000, 2000, 3000]);
    });
}

#[test]
fn a_condition_reads_the_clock_of_its_host() {
    for_seeds_exactly(0..1, |world| async move {
        let host = world.hosts(1, async |_| io::Result::Ok(Instant::now())).remove(0);
        world.sleep(SECOND).await;
        // The test's own clock differs by the real time between the starts of both.
        assert!(host.is(|began| began.elapsed().subsec_nanos() % 1_000_000 == 0));
    });
}

#[test]
fn a_pause_stops_tasks_but_no_clock() {
    for_seeds_exactly(0..1, |world| async move {
        let host = world.hosts(1, async |host| io::Result::Ok((host, Instant::now()))).remove(0);
        host.set_clock(world.wall_clock() + 3600 * SECOND).await;
        let woken = host.run(async |(host, began)| {
            sleep(SECOND).await;
            (began.elapsed().as_secs(), host.wall_clock())
        });
        world.sleep(SECOND / 2).await;
        host.pause().await;
        world.sleep(20 * SECOND).await;
        let expected = world.wall_clock() + 3600 * SECOND;
        host.resume().await;
        assert_eq!(woken.await, (20, expected));
    });
}

/// Returns the time until the first host takes the last one for dead.
async fn detection(world: World, fault: impl AsyncFnOnce(&Host<Cluster>)) -> Duration {
    let hosts = world.hosts(5, |host| host.builder().start());
    world.sleep(30 * SECOND).await;
    let began = world.elapsed();
    fault(&hosts[4]).await;
    let is_dead = || hosts[0].output().member("host-4").unwrap().state == State::Dead;
    world.until("it is dead", is_dead).await;
    let time = world.elapsed() - began;
    hosts[4].restart().await;
    world.until("it is back", || !is_dead()).await;
    time
}

#[test]
fn members_notice_a_kill_and_a_power_cut_sooner_than_a_pause() {
    let times = Rc::new(RefCell::new(Vec::new()));
    for fault in 0..3 {
        let times = Rc::clone(&times);
        let fault = async move |host: &Host<Cluster>| match fault {
            0 => host.kill().await,
            1 => host.power_cut().await,
            _ => host.pause().await,
        };
        let test = |world| async move {
            let time = detection(world, fault).await;
            times.borrow_mut().push(time);
        };
        mingle_test::run(0, test).unwrap();
    }
    let times = times.borrow();
    assert!(times[0].max(times[1]) < times[2], "{times:?}");
}

#[test]
fn nodes_join_by_the_names_of_hosts() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = world.hosts(2, |host| host.adapt(Cluster::builder_unnamed()).start());
        assert!(hosts[1].run(async |node| node.join(["host-0"]).await.succeeded()).await);
        assert!(!hosts[1].run(async |node| node.join(["localhost"]).await.succeeded()).await);
        assert!(hosts[0].output().name().starts_with("host-0-"));
    });
}

#[test]
fn an_idle_council_keeps_its_leader_and_its_lock() {
    mingle_test::for_seeds(0..1, |world| async move {
        let hosts = world.hosts(5, async |host| {
            anyhow::Ok(Council::join(&host.builder().state("/state").start().await?).await?)
        });
        world.sleep(2 * SECOND).await;
        hosts[0]
            .run(async |council| council.create(["host-0", "host-1", "host-2"]).await)
            .await
            .unwrap();
        let lock = hosts[4].run(async |council| council.lock("x").await).await.unwrap();
        let leader = || hosts.iter().position(|host| host.output().local().leads);
        let first = leader();
        world.sleep(100 * SECOND).await;
        assert!(lock.is_held());
        assert_eq!(leader(), first);
    });
}
