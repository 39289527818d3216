//! The short form: the live allocations after many operations must be those after 1,000.

use std::ops::Sub as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use serde_json::json;

use super::failover::leader;
use super::heap::Heap;
use super::operations::{ASKED, OPERATIONS, Operation, WATCHED, fill_histories, repeat};
use super::stage::Stage;
use crate::interrupt;
use crate::peers::Transport;
use crate::poll::{Attempt, wait_until};
use crate::view::View as _;

/// The options of the short form.
#[derive(Debug, Args)]
pub(crate) struct CountOptions {
    /// Count only this kind of operation, such as `lock`.
    #[arg(long, value_name = "KIND")]
    only: Option<String>,
    /// The number of operations of each kind. More of them find smaller leaks.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(3_000..))]
    operations: u16,
    /// The transport of the agents.
    #[arg(long, value_enum, default_value_t)]
    transport: Transport,
}

const FEW: usize = 1_000;
/// The noise of timers, connections and buffers. With 10,000 operations, it hides a leak only if that
/// affects less than one in ninety, and takes less than 15 bytes for each. With 3,000, these limits are
/// one in twenty and 66 bytes.
const NOISE: Heap = Heap { allocations: 100.0, bytes: 131_072.0 };

/// Longer than an agent remembers an operation by design: two minutes for a broadcast.
const SHRINKING: Duration = Duration::from_secs(150);

/// Counts the allocations of each kind of operation.
///
/// # Errors
///
/// Fails if an operation fails, or if it leaves allocations behind.
pub(crate) fn run_count(options: &CountOptions) -> Result<()> {
    interrupt::install_handlers()?;
    let names = OPERATIONS.map(|operation| operation.name);
    if let Some(only) = &options.only {
        ensure!(names.contains(&&**only), "there is no kind {only:?}; use {}", names.join(", "));
    }
    let is_wanted = |it: &&Operation| options.only.as_ref().is_none_or(|only| only == it.name);
    // Those that linger wait for minutes at their end, so they have a cluster of their own.
    let (lingering, others): (Vec<_>, Vec<_>) =
        OPERATIONS.iter().filter(is_wanted).partition(|operation| operation.lingers);
    let clusters = [lingering, others];
    let failed: usize = thread::scope(|scope| {
        let mut runs = Vec::new();
        for kinds in clusters.iter().filter(|kinds| !kinds.is_empty()) {
            runs.push(scope.spawn(|| count_all(options, kinds)));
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
fn count_all(options: &CountOptions, kinds: &[&Operation]) -> Result<usize> {
    let stage = Stage::start(options.transport, None)?;
    fill_histories(&stage.agents)?;
    let mut failed = 0;
    for operation in kinds {
        let start = Instant::now();
        let (verdict, text) = match count(&stage, operation, options.operations.into()) {
            Ok(most) => ("ok", format!("at most {most}")),
            Err(error) => {
                failed += 1;
                ("FAILED", format!("{error:#}"))
            }
        };
        let (name, seconds) = (operation.name, start.elapsed().as_secs_f32());
        println!("{verdict:6} {name:8} {seconds:5.1} s  {text}");
    }
    ensure_idle_connections_are_small(&stage)?;
    stage.ensure_sound()?;
    Ok(failed)
}

/// Checks that connections that stay open keep no copy of a long response.
fn ensure_idle_connections_are_small(stage: &Stage) -> Result<()> {
    const CLIENTS: u32 = 50;
    const LENGTH: u32 = 200_000;
    let (agent, path) = (&stage.agents[0], "/v1/kv/default/long");
    agent.call("PUT", path, &json!("v".repeat(LENGTH as usize)))?;
    let before = Heap::of(agent)?;
    let config = ureq::Agent::config_builder().proxy(None).build();
    let clients = Vec::from_iter((0..CLIENTS).map(|_| config.new_agent()));
    for client in &clients {
        client.get(agent.url(path)).call()?.body_mut().read_to_vec()?;
    }
    let each = (Heap::of(agent)?.bytes - before.bytes) / f64::from(CLIENTS);
    ensure!(each < f64::from(LENGTH / 4), "an idle connection keeps {each:.0} bytes");
    Ok(())
}

/// Returns the largest growth of an agent's heap between few and many operations.
///
/// A leader needs about 150 kB more than another voter, and a busy machine can cause an election.
/// The heaps from before it are then no baseline, so the count begins again.
fn count(stage: &Stage, operation: &Operation, many: usize) -> Result<Heap> {
    const MOST_ELECTIONS: usize = 3;
    repeat(stage, operation, 0..operation.remembered)?;
    for _ in 0..=MOST_ELECTIONS {
        if let Some(growth) = compare(stage, operation, many)? {
            return Ok(growth);
        }
        println!("the council has a new leader, so {} is counted again", operation.name);
    }
    bail!("the council keeps changing its leader; run this on a less busy machine")
}

/// Does the work of [`count`], or returns `None` if the leader has changed.
///
/// It compares the lowest values while one client goes on working, because a voter only shortens
/// its log after some hundred entries. Also, the duplicate filter of broadcasts only forgets old
/// ones when a new one arrives.
fn compare(stage: &Stage, operation: &Operation, many: usize) -> Result<Option<Heap>> {
    let run = |number: usize| {
        let agent = &stage.agents[ASKED[number / 2 % 2]];
        operation
            .beside
            .iter()
            .chain([&operation.run])
            .try_for_each(|run| run(stage, agent, number))
    };
    let lower = |lowest: &mut Vec<Heap>| -> Result<()> {
        for (lowest, agent) in lowest.iter_mut().zip(&stage.agents) {
            *lowest = lowest.with(Heap::of(agent)?, f64::min);
        }
        Ok(())
    };
    let unknown = Heap { allocations: f64::INFINITY, bytes: f64::INFINITY };
    let (mut before, mut after) =
        (vec![unknown; stage.agents.len()], vec![unknown; stage.agents.len()]);
    let first_leader = leader(stage)?.name();
    repeat(stage, operation, 0..FEW)?;
    for number in FEW..FEW + WATCHED {
        run(number)?;
        if number.is_multiple_of(10) {
            lower(&mut before)?;
        }
    }
    repeat(stage, operation, FEW + WATCHED..many)?;
    let mut numbers = many..;
    wait_until("the heaps to shrink", SHRINKING, || {
        numbers.by_ref().take(1).try_for_each(run)?;
        lower(&mut after)?;
        let grown = after.iter().zip(&before).map(|(after, &before)| after.with(before, f64::sub));
        let most = grown.reduce(|a, b| a.with(b, f64::max)).context("there are no agents")?;
        let is_flat = most.allocations <= NOISE.allocations && most.bytes <= NOISE.bytes;
        Ok(if is_flat {
            Attempt::Done(Some(most))
        } else if leader(stage)?.name() != first_leader {
            Attempt::Done(None)
        } else {
            Attempt::NotYet(most.to_string())
        })
    })
}
