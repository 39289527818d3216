//! Worlds with events and keys. The mutations of `crates/serf-core` test their checkers.

use mingle_sim::serf::{run, story};

#[test]
fn each_event_runs_once_and_no_rotation_locks_a_member_out() {
    for seed in 1..=60 {
        let summary = run(seed);
        assert_eq!(summary.trouble, None, "seed {seed}");
        assert!(summary.counts[0].1 > 30, "seed {seed}");
    }
}

#[test]
fn a_seed_always_tells_the_same_story() {
    assert_eq!(story(7), story(7));
    assert_ne!(story(7), story(8));
}
