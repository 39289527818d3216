//! Runs worlds that are drawn from seeds.

use std::sync::atomic::AtomicBool;

use mingle_sim::swarm::{Trouble, draw, sweep};

use crate::is_full;

#[test]
fn random_worlds_pass() {
    let count = if is_full() { 100 } else { 5 };
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut worst = (0.0, 0);
    let swept = sweep(1..count + 1, threads, &AtomicBool::new(false), |ran| {
        let after = ran.outcome.agreed_after.unwrap_or_default();
        if after > worst.0 {
            worst = (after, ran.seed);
        }
    });
    if let Some((seed, scenario, trouble)) = swept.failed {
        panic!("seed {seed}: {trouble:?}\n{}", scenario.to_toml());
    }
    assert_eq!(swept.ran, count);
    println!("the slowest to agree: seed {} after {:.1} s", worst.1, worst.0);
}

/// Seeds that failed before a fault in a node or a checker was mended.
const ONCE: [u64; 12] = [
    13_580, 20_298, 23_569, 28_311, 39_654, 63_635, 100_726, 200_499, 213_132, 239_449, 258_877,
    293_352,
];

#[test]
fn seeds_that_failed_once_pass() {
    for seed in ONCE.into_iter().take(if is_full() { ONCE.len() } else { 2 }) {
        let outcome = draw(seed).run(seed).unwrap();
        assert_eq!(Trouble::of(&outcome), None, "seed {seed}");
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let count = if is_full() { 40 } else { 5 };
    for seed in 1000..1000 + count {
        let scenario = draw(seed);
        let (first, second) = (scenario.run(seed).unwrap(), scenario.run(seed).unwrap());
        assert_eq!(first.transcript, second.transcript, "seed {seed}");
        assert_eq!(first.inputs, second.inputs, "seed {seed}");
    }
}
