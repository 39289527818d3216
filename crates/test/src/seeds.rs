//! Runs a test with many seeds.

use crate::process::IS_EXACT;
use crate::run::{self, run_with_command};
use crate::timeline::Trace;
use crate::variables;
use crate::world::World;

/// Runs a test in a new world for each seed. The variable `MINGLE_SEED` replaces the seeds.
///
/// # Panics
///
/// Panics with the first [`Failure`](crate::Failure), and if there are no seeds.
#[track_caller]
pub fn for_seeds<F>(seeds: impl IntoIterator<Item = u64>, test: impl Fn(World) -> F)
where
    F: Future<Output = ()> + 'static,
{
    for seed in chosen(seeds) {
        pass(seed, &test);
    }
}

/// Does the same as [`for_seeds`], and checks that the first seed repeats its run. Without
/// [exact replay](crate#exact-replay), it leaves that check out.
///
/// # Panics
///
/// Also panics if the two runs differ.
#[track_caller]
pub fn for_seeds_exactly<F>(seeds: impl IntoIterator<Item = u64>, test: impl Fn(World) -> F)
where
    F: Future<Output = ()> + 'static,
{
    for (position, seed) in chosen(seeds).enumerate() {
        let trace = pass(seed, &test);
        if position == 0 && IS_EXACT {
            compare(seed, &trace, &pass(seed, &test));
        }
    }
}

#[track_caller]
fn chosen<S: IntoIterator<Item = u64>>(own: S) -> impl Iterator<Item = u64> {
    let given = variables::seeds();
    let own = given.is_none().then_some(own);
    let mut seeds = given.into_iter().flatten().chain(own.into_iter().flatten()).peekable();
    assert!(
        seeds.peek().is_some(),
        "there are no seeds, so nothing was tested; give a range like 0..100"
    );
    seeds
}

fn command(seed: u64) -> String {
    format!("MINGLE_SEED={seed} {}", run::command())
}

#[track_caller]
fn pass<F: Future<Output = ()> + 'static>(seed: u64, test: &impl Fn(World) -> F) -> Trace {
    match run_with_command(seed, command(seed), test) {
        Ok(trace) => trace,
        Err(failure) => panic!("{failure}"),
    }
}

#[track_caller]
fn compare(seed: u64, first: &Trace, second: &Trace) {
    if first == second {
        return;
    }
    let mut pairs = first.timeline.iter().zip(&second.timeline);
    let lines = pairs.find(|(first, second)| first != second);
    let lines = lines.map(|(first, second)| format!(", first at\n{first}\n{second}"));
    panic!(
        "two runs of seed {seed} differ{}\nlook for the order of a HashMap, the clocks of std, other random \
         numbers, threads, and values that outlast a run\nrepeat it with: {}",
        lines.unwrap_or_default(),
        command(seed)
    );
}
