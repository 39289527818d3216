//! The last step, and the errors of `leave`.

use mingle::error::LeaveError;
use mingle::{Config, RequestError, State};
use mingle_test::for_seeds;
use tokio::time::timeout;

use crate::fleet::{
    LIMIT, MS, Program, SECOND, bootstrap, lock, start, state, timed, together, write,
};

#[test]
fn members_that_depart_together_are_seen_as_left() {
    for_seeds(0..2, |world| async move {
        world.set_delay(40 * MS..=150 * MS);
        let (hosts, is_plain) = (start(&world, 20, Config::wan).await, world.seed() % 2 == 0);
        let end = async move |it: &Program| {
            let unfinished = if is_plain {
                it.node.leave().await.unwrap().unfinished
            } else {
                it.node.shutdown(LIMIT).await.unfinished
            };
            assert_eq!(unfinished, []);
            it.node.stop().await;
        };
        together(&world, &hosts[1..], end).await;
        assert!(hosts[1..].iter().all(|host| state(&hosts[0], host) == State::Left));
    });
}

#[test]
fn a_whole_cluster_shuts_down_promptly() {
    for_seeds(0..2, |world| async move {
        world.set_delay(MS..=40 * MS);
        let hosts = start(&world, 20, Config::lan).await;
        for (report, time) in
            together(&world, &hosts, async |it| timed(it.node.shutdown(LIMIT)).await).await
        {
            assert!(report.is_complete() && time < 3 * SECOND, "{report} after {time:?}");
        }
    });
}

#[test]
fn a_cancelled_leave_can_be_awaited_again() {
    for pause in [MS, SECOND] {
        for_seeds(0..1, move |world| async move {
            let hosts = start(&world, 3, Config::lan).await;
            let twice = async move |it: &Program| {
                timeout(MS, it.node.leave()).await.unwrap_err();
                tokio::time::sleep(pause).await;
                assert_eq!(it.node.leave().await.unwrap().confirmed.len(), 2);
                assert_eq!(it.node.leave().await, Err(RequestError::Leaving.into()));
            };
            hosts[1].run(twice).await;
        });
    }
}

#[test]
fn a_partitioned_leave_fails_within_six_seconds() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 3, Config::wan).await;
        bootstrap(&world, &hosts, 1).await;
        let _lock = lock(&hosts[2]).await;
        world.partition(&hosts[2..]).await;
        write(&hosts[2], 10).await;
        let (result, time) = hosts[2].run(async |it| timed(it.node.leave()).await).await;
        assert!(
            matches!(result, Err(LeaveError::Request(RequestError::LeaveUnconfirmed { .. }))),
            "{result:?}"
        );
        assert!(time < 6010 * MS, "{time:?}");
    });
}

#[test]
fn a_leave_without_udp_still_has_time_for_a_stream() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 2, Config::wan).await;
        world.cut_packets(&hosts[1], &hosts[0]).await;
        write(&hosts[1], 10).await;
        hosts[1].run(async |it| it.node.leave().await).await.unwrap();
        assert_eq!(state(&hosts[0], &hosts[1]), State::Left);
    });
}
