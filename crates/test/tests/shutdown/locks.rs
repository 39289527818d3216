//! The release of locks.

use mingle::Config;
use mingle::shutdown::Unfinished;
use mingle_test::for_seeds;

use crate::fleet::{LIMIT, MS, SECOND, bootstrap, is_free, lock, shut_down, start};

#[test]
fn a_voter_releases_its_lock_when_the_quorum_needs_its_vote() {
    for leads in [false, true] {
        for_seeds(0..1, move |world| async move {
            let mut hosts = start(&world, 3, Config::lan).await;
            bootstrap(&world, &hosts, 3).await;
            hosts.sort_by_key(|host| host.output().council.local().leads);
            let (holder, other) =
                if leads { (&hosts[2], &hosts[1]) } else { (&hosts[1], &hosts[2]) };
            let _lock = lock(holder).await;
            assert_eq!(shut_down(&hosts[0], LIMIT).await.0.unfinished, []);
            assert_eq!(shut_down(holder, LIMIT).await.0.unfinished, []);
            hosts[0].restart().await;
            world.sleep(10 * SECOND).await;
            assert!(is_free(other).await);
        });
    }
}

#[test]
fn a_distant_leave_releases_its_lock_after_a_voter_has_restarted() {
    for_seeds(0..3, |world| async move {
        world.set_delay(40 * MS..=100 * MS);
        let hosts = start(&world, 4, Config::wan).await;
        bootstrap(&world, &hosts, 3).await;
        let _lock = lock(&hosts[3]).await;
        shut_down(&hosts[0], LIMIT).await;
        hosts[0].restart().await;
        world.sleep(6 * SECOND).await;
        assert_eq!(hosts[3].run(async |it| it.node.leave().await).await.unwrap().unfinished, []);
        hosts[3].power_cut().await;
        assert!(is_free(&hosts[1]).await);
    });
}

#[test]
fn a_lock_without_a_quorum_is_reported_promptly() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 3, Config::lan).await;
        bootstrap(&world, &hosts, 1).await;
        let _lock = lock(&hosts[2]).await;
        shut_down(&hosts[0], LIMIT).await;
        let (report, time) = shut_down(&hosts[2], LIMIT).await;
        assert_eq!(report.unfinished, [Unfinished::Locks]);
        assert!(time < 2 * SECOND, "{time:?}");
    });
}

#[test]
fn a_detached_lock_survives() {
    for_seeds(0..1, |world| async move {
        let hosts = start(&world, 2, Config::lan).await;
        bootstrap(&world, &hosts, 1).await;
        let _ticket = lock(&hosts[1]).await.detach();
        assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
        assert!(!is_free(&hosts[0]).await);
    });
}
