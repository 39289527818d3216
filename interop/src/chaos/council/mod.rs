//! Councils of real processes that are killed, paused and cut off while they compete for a lock.
//!
//! Each process logs its operations with the machine's monotonic clock. The simulator's checker
//! judges the combined history.

mod member;
mod run;
mod stage;
mod times;

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};

pub(crate) use self::member::{MemberOptions, run_member};
use self::stage::Hosts;
use super::machine;
use crate::interrupt;
use crate::runner::work_through;

/// The options of `mingle-interop council`.
#[derive(Debug, clap::Args)]
pub(crate) struct CouncilOptions {
    /// Number of councils to found and disturb.
    #[arg(long, value_name = "COUNT", default_value_t = 6)]
    runs: usize,
    /// Number of councils that run at the same time.
    #[arg(long, value_name = "COUNT", default_value = "3")]
    jobs: NonZeroUsize,
    /// Measure the times of failovers and refusals instead, on an idle machine.
    #[arg(long)]
    times: bool,
}

/// Runs councils, and prints a line for each that fails.
///
/// # Errors
///
/// Fails if a history is wrong, or if a council does not recover.
pub(crate) fn run_councils(options: &CouncilOptions) -> Result<()> {
    interrupt::install_handlers()?;
    machine::sweep()?;
    let hosts = |job: usize| Hosts::create(&format!("{}-{job}", machine::prefix()));
    if options.times {
        return times::measure(&hosts(0)?);
    }
    let [next, passed, operations] = [0; 3].map(AtomicUsize::new);
    let networks = (0..options.jobs.get()).map(hosts).collect::<Result<_>>()?;
    work_through(networks, options.jobs, |hosts: Hosts| {
        while let number = next.fetch_add(1, Ordering::Relaxed)
            && number < options.runs
            && interrupt::ensure_not_interrupted().is_ok()
        {
            match run::run(&hosts, number) {
                Ok(count) => {
                    operations.fetch_add(count, Ordering::Relaxed);
                    passed.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => println!("run {number} failed: {error:#}"),
            }
            if number % 50 == 49 {
                eprintln!("{} of {} runs", number + 1, options.runs);
            }
        }
    });
    let (passed, operations) = (passed.into_inner(), operations.into_inner());
    println!(
        "{passed} of {} councils recovered, with {operations} linearizable operations",
        options.runs
    );
    ensure!(passed == options.runs, "a run failed");
    Ok(())
}

/// Reads the monotonic clock that all processes of this machine share.
fn now() -> std::time::Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    time.try_into().expect("the time is not negative")
}

/// Returns a random number below the bound. Real processes cannot repeat a run, so it has no seed.
fn below(bound: u64) -> u64 {
    use std::hash::BuildHasher;
    std::hash::RandomState::new().hash_one(()) % bound
}
