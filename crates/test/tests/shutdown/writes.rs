//! The handover of writes.

use std::time::Duration;

use mingle::Config;
use mingle::shutdown::Unfinished;
use mingle_store::Store;
use mingle_test::for_seeds;

use crate::fleet::{
    LIMIT, MS, Program, SECOND, has_write, noise, shut_down, slow_down, start, timed, together,
    write,
};

fn stranded(store: &str) -> Vec<Unfinished> {
    vec![Unfinished::Writes { replica: format!("store.{store}") }]
}

#[test]
fn a_leave_hands_over_what_fits_and_reports_the_rest() {
    for (length, fits) in [(150_000, true), (1_000_000, false)] {
        for_seeds(0..2, move |world| async move {
            let hosts = start(&world, 2, Config::wan).await;
            slow_down(&world, &hosts[1..]);
            write(&hosts[1], length).await;
            let (receipt, time) = hosts[1].run(async |it| timed(it.node.leave()).await).await;
            assert_eq!(receipt.unwrap().unfinished, if fits { vec![] } else { stranded("data") });
            assert_eq!(has_write(&hosts[0], &hosts[1]), fits);
            assert!(time < 6010 * MS, "{time:?}");
        });
    }
}

#[test]
fn a_node_that_shuts_down_during_its_join_hands_its_writes_over() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 2, Config::wan).await;
        slow_down(&world, &hosts[1..]);
        assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
        hosts[1].restart().await;
        write(&hosts[1], 100).await;
        assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
        assert!(has_write(&hosts[0], &hosts[1]));
    });
}

#[test]
fn a_neighbour_that_is_leaving_does_not_count() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 3, Config::wan).await;
        slow_down(&world, &hosts[1..]);
        hosts[1].run(async |it| it.node.announce_leaving().await).await.unwrap();
        write(&hosts[2], 800_000).await;
        assert_eq!(shut_down(&hosts[2], LIMIT).await.0.unfinished, []);
        assert!(has_write(&hosts[0], &hosts[2]));
    });
}

#[test]
fn a_site_that_leaves_together_hands_its_writes_to_another() {
    for_seeds(0..5, |world| async move {
        let hosts = start(&world, 5, Config::wan).await;
        slow_down(&world, &hosts[1..]);
        let end = async |it: &Program| {
            it.store.put(it.node.name(), noise(20_000)).await.unwrap();
            assert_eq!(it.node.leave().await.unwrap().unfinished, []);
            it.node.stop().await;
        };
        together(&world, &hosts[1..], end).await;
        assert!(hosts[1..].iter().all(|host| has_write(&hosts[0], host)));
    });
}

#[test]
fn a_member_passes_on_the_writes_that_it_has_just_taken_over() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 3, Config::wan).await;
        slow_down(&world, &hosts[1..]);
        write(&hosts[2], 800_000).await;
        assert_eq!(shut_down(&hosts[2], LIMIT).await.0.unfinished, []);
        assert!(!has_write(&hosts[0], &hosts[2]), "the link is too fast for this test");
        assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
        assert!(has_write(&hosts[0], &hosts[2]));
    });
}

#[test]
fn stranded_writes_are_reported_after_each_restart_until_they_are_sent() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 2, Config::lan).await;
        world.partition(&hosts[1..]).await;
        write(&hosts[1], 10).await;
        for _ in 0..2 {
            let (report, _) = shut_down(&hosts[1], SECOND).await;
            assert!(report.unfinished.contains(&stranded("data")[0]), "{report}");
            hosts[1].restart().await;
            world.sleep(SECOND).await;
        }
        world.heal().await;
        hosts[1].run(async |it| it.node.joined().await).await;
        assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
        assert!(has_write(&hosts[0], &hosts[1]));
    });
}

#[test]
fn a_store_that_no_other_member_has_is_reported_promptly() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 2, Config::lan).await;
        let store = hosts[1].run(async |it| Store::open(&it.node, "own").await).await.unwrap();
        let writer = store.clone();
        hosts[1].run(async move |_| writer.put("key", "value").await).await.unwrap();
        let (report, time) = shut_down(&hosts[1], Duration::MAX).await;
        assert_eq!(report.unfinished, stranded("own"));
        assert!(time < 2 * SECOND, "{time:?}");
    });
}

#[test]
fn only_a_state_directory_keeps_writes_when_all_members_shut_down() {
    for_seeds(0..3, |world| async move {
        world.set_delay(60 * MS..=80 * MS);
        let hosts = start(&world, 4, Config::lan).await;
        let end = async |it: &Program| {
            it.store.put(it.node.name(), "result").await.unwrap();
            let (report, time) = timed(it.node.shutdown(LIMIT)).await;
            let has_disk = it.node.state_file().is_some();
            assert_eq!(report.unfinished, if has_disk { vec![] } else { stranded("data") });
            assert!(time < 2 * SECOND, "{time:?}");
        };
        together(&world, &hosts, end).await;
        hosts[1].power_cut().await;
        hosts[1].restart().await;
        world.sleep(SECOND).await;
        assert!(has_write(&hosts[1], &hosts[1]));
    });
}
