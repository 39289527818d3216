//! Worlds with services. The mutations of `crates/catalogue` test their checkers.

use mingle_sim::services::{run, speed, story};

#[test]
fn catalogues_agree_and_no_instance_outlives_its_member() {
    let mut cut_off = 0;
    for seed in 1..=40 {
        let summary = run(seed);
        assert!(summary.trouble.is_none(), "seed {seed}: {:?}", summary.trouble);
        cut_off += summary.counts[1].1;
    }
    assert!(cut_off > 300, "agents were cut off for only {cut_off} s");
    assert_eq!(story(1), story(1));
}

#[test]
fn a_status_spreads_faster_than_gossip_and_costs_nothing_afterwards() {
    let result = speed(100, 2, 1);
    assert!(result.most_seconds < 0.1, "{result:?}");
    assert!(result.resting_bytes < 1.05 * result.bytes_without_services, "{result:?}");
}
