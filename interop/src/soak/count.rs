//! The short form: the live allocations after 10,000 operations must be those after 1,000.

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::operations::{ASKED, OPERATIONS, Operation, fill_histories, repeat};
use super::stage::Stage;
use crate::interrupt;
use crate::peers::{MingleAgent, Transport};
use crate::poll::{Attempt, wait_until};
use crate::view::View as _;

/// The options of the short form.
#[derive(Debug, Args)]
pub struct CountOptions {
    /// Count only this kind of operation, such as `lock`.
    #[arg(long, value_name = "KIND")]
    only: Option<String>,
    /// The transport of the agents.
    #[arg(long, value_enum, default_value_t)]
    transport: Transport,
}

const FEW: usize = 1_000;
const MANY: usize = 10_000;
/// The noise of timers, connections and buffers. It hides a leak only if that affects less than one
/// operation in thirty, and takes less than 15 bytes for each operation.
const NOISE: Heap = Heap { allocations: 300.0, bytes: 131_072.0 };

/// Longer than an agent remembers an operation by design. That is two minutes for broadcasts.
const SHRINKING: Duration = Duration::from_secs(150);

/// Counts the allocations of each kind of operation.
///
/// # Errors
///
/// Fails if an operation fails, or if it leaves allocations behind.
pub fn run_count(options: &CountOptions) -> Result<()> {
    interrupt::install_handlers()?;
    let names = OPERATIONS.map(|operation| operation.name);
    if let Some(only) = &options.only {
        ensure!(names.contains(&&**only), "there is no kind {only:?}; use {}", names.join(", "));
    }
    let is_wanted = |it: &&Operation| options.only.as_ref().is_none_or(|only| only == it.name);
    // Events wait for minutes at their end, so they have a cluster of their own.
    let (events, others): (Vec<_>, Vec<_>) =
        OPERATIONS.iter().filter(is_wanted).partition(|operation| operation.name == "event");
    let clusters = [events, others];
    let failed: usize = thread::scope(|scope| {
        let mut runs = Vec::new();
        for kinds in clusters.iter().filter(|kinds| !kinds.is_empty()) {
            runs.push(scope.spawn(|| count_all(options.transport, kinds)));
        }
        let ends: Vec<_> = runs.into_iter().map(|run| run.join().expect("no panic")).collect();
        ends.into_iter().sum::<Result<_>>()
    })?;
    let all: usize = clusters.iter().map(Vec::len).sum();
    println!("{} passed, {failed} failed", all - failed);
    ensure!(failed == 0, "agents keep allocations, or operations have failed");
    Ok(())
}

/// Counts these kinds in a new cluster, and returns the number of those that failed.
fn count_all(transport: Transport, kinds: &[&Operation]) -> Result<usize> {
    let stage = Stage::start(transport)?;
    fill_histories(&stage)?;
    let mut failed = 0;
    for operation in kinds {
        let start = Instant::now();
        let (verdict, text) = match count(&stage, operation) {
            Ok(most) => ("ok", format!("at most {most}")),
            Err(error) => {
                failed += 1;
                ("FAILED", format!("{error:#}"))
            }
        };
        let (name, seconds) = (operation.name, start.elapsed().as_secs_f32());
        println!("{verdict:6} {name:8} {seconds:5.1} s  {text}");
    }
    stage.ensure_sound()?;
    Ok(failed)
}

/// Returns the largest growth of an agent's heap between few and many operations.
fn count(stage: &Stage, operation: &Operation) -> Result<Heap> {
    repeat(stage, operation, 0..FEW)?;
    let before: Vec<_> = stage.agents.iter().map(Heap::of).collect::<Result<_>>()?;
    repeat(stage, operation, FEW..MANY)?;
    let mut number = MANY;
    wait_until("the heaps to shrink", SHRINKING, || {
        // Go on slowly, because a voter only shortens its log after some hundred entries, and the
        // duplicate filter of broadcasts only forgets old ones when a new one arrives.
        (operation.run)(stage, &stage.agents[ASKED[number / 2 % 2]], number)?;
        number += 1;
        let mut most = Heap { allocations: f64::MIN, bytes: f64::MIN };
        for (agent, before) in stage.agents.iter().zip(&before) {
            let now = Heap::of(agent)?;
            let (allocations, bytes) =
                (now.allocations - before.allocations, now.bytes - before.bytes);
            if allocations > NOISE.allocations || bytes > NOISE.bytes {
                thread::sleep(Duration::from_millis(50));
                let grown = Heap { allocations, bytes };
                return Ok(Attempt::NotYet(format!("{} has {grown}", agent.name())));
            }
            most = Heap {
                allocations: most.allocations.max(allocations),
                bytes: most.bytes.max(bytes),
            };
        }
        Ok(Attempt::Done(most))
    })
}

/// The live allocations of an agent, or their growth.
#[derive(Debug, Clone, Copy)]
struct Heap {
    allocations: f64,
    bytes: f64,
}

impl Heap {
    fn of(agent: &MingleAgent) -> Result<Self> {
        let metrics = agent.metrics()?;
        let allocations = metrics.sum("mingle_heap_allocations");
        let allocations =
            allocations.context("build the agent with the feature count-allocations")?;
        Ok(Self { allocations, bytes: metrics.sum("mingle_heap_bytes")? })
    }
}

impl fmt::Display for Heap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:+} allocations, {:+} bytes", self.allocations, self.bytes)
    }
}
