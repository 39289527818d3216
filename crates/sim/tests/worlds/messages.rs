//! Runs worlds with typed messages.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use mingle_sim::Latency;
use mingle_sim::messaging::{Publishing, run, spread, story};
use mingle_sim::swarm::sweep_small;

use crate::is_full;

#[test]
fn random_worlds_with_messages_keep_their_promises() {
    let count = if is_full() { 2000 } else { 300 };
    let (mut calls, mut publications) = (0, 0);
    let (ran, failed) =
        sweep_small(run, 1..count + 1, mingle_sim::cores(), &AtomicBool::new(false), |ran| {
            calls += ran.counts[0].1;
            publications += ran.counts[1].1;
        });
    if let Some((seed, trouble)) = failed {
        panic!("{}\nseed {seed}: {trouble:?}", story(seed).join("\n"));
    }
    assert_eq!(ran, count);
    assert!(calls > 10_000 && publications > 100, "{calls} calls, {publications} publications");
}

#[test]
fn a_seed_always_gives_the_same_story() {
    for seed in 1..50 {
        let first = story(seed);
        assert!(first.len() > 3 && first == story(seed), "seed {seed}");
        assert_eq!(run(seed).trouble, None);
    }
}

const PUBLISHING: Publishing = Publishing {
    members: 128,
    silent: 0,
    bytes: 1 << 20,
    bits_per_second: 1_000_000_000,
    latency: Latency::LogNormal { median: Duration::from_micros(250), sigma: 0.4 },
    is_direct: false,
};

#[test]
fn a_megabyte_reaches_128_members_within_60_ms() {
    for seed in 1..=20 {
        let times = spread(PUBLISHING, seed);
        assert!(times.all <= Duration::from_millis(60), "seed {seed}: {times:?}");
        assert!(times.half <= times.all && times.all <= times.confirmed);
    }
    let direct = spread(Publishing { is_direct: true, ..PUBLISHING }, 1);
    assert!(direct.all > Duration::from_secs(1), "the publisher's link is the limit: {direct:?}");
}

#[test]
fn a_member_that_hangs_hides_the_result_of_others_for_a_short_time() {
    for seed in 1..=20 {
        let times = spread(Publishing { silent: 1, ..PUBLISHING }, seed);
        assert!(times.confirmed <= Duration::from_millis(2200), "seed {seed}: {times:?}");
    }
}
