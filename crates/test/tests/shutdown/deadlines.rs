//! Time limits and reserves.

use std::future::pending;
use std::time::Duration;

use mingle::error::LeaveError;
use mingle::shutdown::Unfinished;
use mingle::{Config, State};
use mingle_test::for_seeds;
use tokio::time::{sleep, timeout};

use crate::fleet::{
    LIMIT, MS, Program, SECOND, bootstrap, has_write, is_free, lock, noise, shut_down, slow_down,
    start, state, timed, write,
};

#[test]
fn an_idle_leave_takes_one_round_trip_and_an_idle_shutdown_two() {
    for_seeds(0..3, |world| async move {
        world.set_delay(10 * MS..=10 * MS);
        let hosts = start(&world, 6, Config::lan).await;
        let (report, time) = shut_down(&hosts[5], LIMIT).await;
        assert!(report.is_complete() && time < 50 * MS, "{report} after {time:?}");
        world.sleep(SECOND).await;
        let (receipt, time) = hosts[4].run(async |it| timed(it.node.leave()).await).await;
        assert!(receipt.unwrap().unfinished.is_empty() && time < 30 * MS, "{time:?}");
    });
}

#[test]
fn steps_that_never_end_leave_time_for_locks_and_the_leave() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 5, Config::wan).await;
        bootstrap(&world, &hosts, 3).await;
        slow_down(&world, &hosts[4..]);
        let _lock = lock(&hosts[4]).await;
        hosts[3].pause().await;
        let end = async |it: &Program| {
            let work = async {
                it.store.put("large", noise(1_000_000)).await.unwrap();
                pending::<()>().await;
            };
            timed(it.node.shutdown(10 * SECOND).finish(work)).await
        };
        let (report, time) = hosts[4].run(end).await;
        assert_eq!(
            report.to_string(),
            "the shutdown is incomplete: \"host-3\" did not confirm that this member is draining; no \
             remaining member confirmed the last writes to store.data; the application did not \
             finish its work"
        );
        assert!(time <= 10 * SECOND + 5 * MS, "{time:?}");
        assert!(is_free(&hosts[0]).await);
        world.sleep(2 * SECOND).await;
        assert_eq!(state(&hosts[0], &hosts[4]), State::Left);
    });
}

#[test]
fn a_zero_limit_reports_every_step_and_still_sends_the_leave() {
    for_seeds(0..3, |world| async move {
        use Unfinished::{Draining, Leave, Locks, Writes};
        world.set_delay(20 * MS..=20 * MS);
        let hosts = start(&world, 4, Config::lan).await;
        bootstrap(&world, &hosts, 1).await;
        let _lock = lock(&hosts[3]).await;
        write(&hosts[3], 100_000).await;
        let (report, time) = shut_down(&hosts[3], Duration::ZERO).await;
        assert!(
            matches!(report.unfinished[..], [Draining { .. }, Writes { .. }, Locks, Leave(_)]),
            "{report}"
        );
        assert!(time < 10 * MS, "{time:?}");
        world.sleep(SECOND).await;
        assert_eq!(state(&hosts[0], &hosts[3]), State::Left);
    });
}

#[test]
fn the_longest_limit_waits_for_work_that_still_has_its_lock() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 2, Config::lan).await;
        bootstrap(&world, &hosts, 1).await;
        let end = async |it: &Program| {
            let lock = it.council.lock("job").await.unwrap();
            let work = async {
                assert!(lock.is_held());
                it.store.put("host-1", "result").await.unwrap();
            };
            it.node.shutdown(Duration::MAX).finish(sleep(100 * SECOND)).finish(work).await
        };
        assert_eq!(hosts[1].run(end).await.unfinished, []);
        assert!(has_write(&hosts[0], &hosts[1]) && is_free(&hosts[0]).await);
    });
}

#[test]
fn a_partitioned_node_reports_its_losses_even_without_a_limit() {
    for (limit, outage) in [(4 * SECOND, MS), (Duration::MAX, MS), (Duration::MAX, 120 * SECOND)] {
        for_seeds(0..2, move |world| async move {
            use Unfinished::{Leave, Locks, Writes};
            let hosts = start(&world, 3, Config::lan).await;
            bootstrap(&world, &hosts, 1).await;
            let _lock = lock(&hosts[2]).await;
            world.partition(&hosts[2..]).await;
            world.sleep(outage).await;
            write(&hosts[2], 10).await;
            let (report, _) = shut_down(&hosts[2], limit).await;
            assert!(
                matches!(report.unfinished[..], [.., Writes { .. }, Locks, Leave(_)]),
                "{report}"
            );
        });
    }
}

#[test]
fn stop_or_a_shorter_shutdown_ends_a_long_one() {
    for limit in [None, Some(SECOND)] {
        for_seeds(0..1, move |world| async move {
            let hosts = start(&world, 2, Config::lan).await;
            let end = async move |it: &Program| {
                let interrupt = async {
                    sleep(SECOND).await;
                    match limit {
                        Some(limit) => assert!(!it.node.shutdown(limit).await.is_complete()),
                        None => it.node.stop().await,
                    }
                };
                tokio::join!(timed(it.node.shutdown(LIMIT).finish(pending())), interrupt).0
            };
            let (report, time) = hosts[1].run(end).await;
            assert_eq!(
                report.unfinished,
                [Unfinished::Application, Unfinished::Leave(LeaveError::Stopped)]
            );
            assert!(time < 1100 * MS + limit.unwrap_or_default(), "{time:?}");
        });
    }
}

#[test]
fn a_cancelled_shutdown_continues_and_keeps_its_report() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 2, Config::lan).await;
        let end = async |it: &Program| {
            timeout(MS, it.node.shutdown(LIMIT)).await.unwrap_err();
            it.node.stopped().await;
            it.node.shutdown(LIMIT).await
        };
        assert_eq!(hosts[1].run(end).await.unfinished, []);
        assert_eq!(state(&hosts[0], &hosts[1]), State::Left);
    });
}
