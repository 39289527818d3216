//! Runs worlds with a lock.

use mingle_sim::leases::{Fault, run, run_with, story};

use crate::is_full;

#[test]
fn random_worlds_with_a_lock_have_linearizable_histories() {
    let mut holds = 0;
    for seed in 1..=if is_full() { 2000 } else { 300 } {
        let summary = run(seed);
        assert_eq!(summary.trouble, None, "seed {seed}:\n{}", story(seed).join("\n"));
        holds += summary.counts[0].1;
    }
    assert!(holds > 1000, "{holds}");
}

#[test]
fn the_checker_of_histories_notices_each_deliberate_fault() {
    for &fault in Fault::ALL {
        let mut found = (1..5000).filter_map(|seed| Some((seed, run_with(seed, fault).trouble?)));
        // The world itself checks expiry, and the live tests do not have that check.
        let found = found.find(|(_, trouble)| trouble.checker != "expiry");
        let (seed, trouble) = found.unwrap_or_else(|| panic!("{fault:?} was not noticed"));
        println!("{fault:?}: {} in seed {seed}", trouble.checker);
    }
}
