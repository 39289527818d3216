//! Chaos cases: clusters of mingle, Serf and memberlist in which packets are dropped, processes are
//! frozen or killed, a disk is full, or a DNS name changes.
//!
//! Each node runs in its own network namespace. The nodes are connected by a bridge in a further
//! namespace, and packets are dropped on that bridge. Nothing outside these namespaces changes, and
//! they are removed at the end, even after Ctrl-C. This needs root, `ip` and `nft`.
//!
//! A *case* is a function in `cases.rs` and an entry in the table there. It sets deadlines by which
//! the cluster must have recovered. The agents' logs show whether a live node was declared dead on
//! the way.

mod beliefs;
mod cases;
mod cluster;
mod council;
mod disk;
mod dns;
mod evidence;
mod flapping;
mod machine;
mod namespace;
mod network;
mod report;
mod trial;

use std::collections::VecDeque;
use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use mingle::sync::lock;

use self::cases::{CASES, Case};
use self::report::{Outcome, Verdict};
use self::trial::{Findings, Trial, timeline};
use crate::context::Context;
use crate::interrupt;
use crate::peers::{Peers, Transport};
use crate::runner::{LogKeeping, empty_folder, work_through};

pub(crate) use self::cases::Length;
pub(crate) use self::council::{CouncilOptions, MemberOptions, run_councils, run_member};
pub(crate) use self::machine::{isolated, sweep, unmet_needs};
pub(crate) use self::report::Results;

/// The options of a run: which cases to run, and how.
#[derive(Debug, Clone)]
pub(crate) struct ChaosOptions {
    /// Runs only the cases whose name contains this text. Empty selects all.
    pub(crate) filter: String,
    /// Leaves out longer cases.
    pub(crate) longest: Length,
    /// Selects whether logs are kept. With [`LogKeeping::Discard`] they are still kept if a case
    /// fails.
    pub(crate) logs: LogKeeping,
    /// The number of cases that run at the same time. Each has its own network.
    pub(crate) jobs: NonZeroUsize,
    /// The transport of the agents. On others than UDP, the clusters have no Serf agents and no
    /// memberlist nodes.
    pub(crate) transport: Transport,
}

/// Runs the selected cases, prints each result to standard error as the case ends, and returns all
/// results.
///
/// # Errors
///
/// Fails if a peer is missing, no case is selected, a directory cannot be created, or this process
/// is interrupted. A failed case is part of the [`Results`] and is not an error.
pub(crate) fn run_chaos(peers: &Peers, options: &ChaosOptions) -> Result<Results> {
    peers.require_all()?;
    interrupt::install_handlers()?;
    sweep()?;
    let scratch = tempfile::Builder::new().prefix("mingle-chaos-").tempdir()?;
    let logs = match &options.logs {
        LogKeeping::Discard => scratch.path().to_owned(),
        LogKeeping::In(folder) => folder.clone(),
    };
    let jobs = jobs(peers, options, &logs)?;
    let outcomes = Mutex::new(Vec::new());
    work_through(jobs, options.jobs, |(number, case, context)| {
        let outcome = run_one(number, case, &context);
        if interrupt::ensure_not_interrupted().is_err() {
            return;
        }
        eprint!("{}", outcome.summary());
        if outcome.verdict == Verdict::Failed {
            eprint!("{}", indented_timeline(&context));
        }
        lock(&outcomes).push((number, outcome));
    });
    interrupt::ensure_not_interrupted()?;
    let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
    outcomes.sort_by_key(|(number, _)| *number);
    let results = Results { cases: outcomes.into_iter().map(|(_, outcome)| outcome).collect() };
    if options.logs == LogKeeping::Discard && results.failed() > 0 {
        eprintln!("the logs are in {}", scratch.keep().display());
    }
    Ok(results)
}

fn jobs(
    peers: &Peers,
    options: &ChaosOptions,
    logs: &Path,
) -> Result<VecDeque<(usize, &'static Case, Context)>> {
    let mut jobs = VecDeque::new();
    let has_udp = options.transport == Transport::Udp;
    let wanted = CASES.iter().filter(|case| {
        case.length <= options.longest
            && case.name.contains(&options.filter)
            && (has_udp || !case.needs_udp)
    });
    for (number, case) in wanted.enumerate() {
        let folder = empty_folder(&logs.join(case.name))?;
        jobs.push_back((number, case, Context::new(peers.clone(), folder).over(options.transport)));
    }
    let names: Vec<_> = CASES.iter().map(|case| case.name).collect();
    ensure!(
        !jobs.is_empty(),
        "no case has {:?} in its name; the cases are {} (long ones need --long)",
        options.filter,
        names.join(", ")
    );
    Ok(jobs)
}

/// Runs a case in its own thread, so that a panic fails only this case.
fn run_one(number: usize, case: &Case, context: &Context) -> Outcome {
    if let Err(error) = interrupt::ensure_not_interrupted() {
        return failed(case, Instant::now(), &error);
    }
    let start = Instant::now();
    let prefix = format!("{}-{number}", machine::prefix());
    let end = thread::scope(|scope| scope.spawn(|| perform(case, context, &prefix)).join());
    match end.unwrap_or_else(|_| Err(anyhow!("the case panicked"))) {
        Ok(findings) => Outcome::new(case, start.elapsed().as_secs_f64(), findings),
        Err(error) => failed(case, start, &error),
    }
}

fn failed(case: &Case, start: Instant, error: &anyhow::Error) -> Outcome {
    let findings = Findings { findings: vec![format!("{error:#}")], ..Findings::default() };
    Outcome::new(case, start.elapsed().as_secs_f64(), findings)
}

/// Runs a case. The agents' own reports are collected even if it fails.
fn perform(case: &Case, context: &Context, prefix: &str) -> Result<Findings> {
    let mut trial = Trial::begin(context, prefix, case.composition)?;
    let end = (case.run)(&mut trial).and_then(|()| trial.settle());
    interrupt::ensure_not_interrupted()?;
    if let Err(error) = end {
        trial.record_failure(format!("{error:#}"))?;
    }
    // Other transports have no links on which only packets are lost.
    let is_udp = context.transport() == Transport::Udp;
    let texts = case.why_texts.iter().filter(|it| is_udp || !it.is_about_packets());
    evidence::collect(&mut trial, texts)?;
    trial.findings()
}

/// Returns the timeline of a case, indented.
fn indented_timeline(context: &Context) -> String {
    let text = fs::read_to_string(timeline(context)).unwrap_or_default();
    text.lines().map(|line| format!("    | {line}\n")).collect()
}
