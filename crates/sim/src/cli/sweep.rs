//! Runs many small worlds, and stops at the first that fails.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::Ordering;
use std::time::Instant;

use clap::value_parser;
use indicatif::{ProgressBar, ProgressStyle};
use mingle_sim::swarm::{Summary, Trouble, sweep_small};
use mingle_sim::{leases, messaging, replication, serf, services};
use serde_json::json;

use super::{BETWEEN_LINES, Failure, stop_on_interrupt};

/// A kind of small world.
pub(super) struct Worlds {
    command: &'static str,
    run: fn(u64) -> Summary,
    story: fn(u64) -> Vec<String>,
}

pub(super) const MESSAGES: Worlds =
    Worlds { command: "messages", run: messaging::run, story: messaging::story };
pub(super) const LEASES: Worlds =
    Worlds { command: "leases", run: leases::run, story: leases::story };
pub(super) const SERVICES: Worlds =
    Worlds { command: "services", run: services::run, story: services::story };
pub(super) const SERF: Worlds = Worlds { command: "serf", run: serf::run, story: serf::story };
pub(super) const REPLICAS: Worlds =
    Worlds { command: "replicas", run: replication::run, story: replication::story };

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Number of seeds to run.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, value_name = "S", default_value_t = 1)]
    from: u64,
    /// Number of threads [default: one per core].
    #[arg(long, value_name = "N")]
    threads: Option<NonZero<usize>>,
    /// Print everything that happens in every world.
    #[arg(long, conflicts_with = "json")]
    story: bool,
    /// Print the result as a line of JSON.
    #[arg(long)]
    json: bool,
}

/// The sums of all worlds.
#[derive(Default)]
struct Total {
    counts: BTreeMap<&'static str, usize>,
    simulated: f64,
}

pub(super) fn run(kind: &Worlds, options: &Options) -> Result<(), Failure> {
    let stop = stop_on_interrupt()?;
    let threads = options.threads.map_or_else(mingle_sim::cores, NonZero::get);
    let end = options.from.checked_add(options.seeds).ok_or_else(|| {
        Failure::Input("--from and --seeds exceed the last seed; choose smaller ones".to_owned())
    })?;
    if options.story {
        let seeds = (options.from..end).take_while(|_| !stop.load(Ordering::Relaxed));
        seeds.flat_map(kind.story).for_each(|line| println!("{line}"));
    }
    let bar = ProgressBar::new(options.seeds);
    let style = "{bar:30} {pos}/{len} seeds, {per_sec}, {eta} left";
    bar.set_style(ProgressStyle::with_template(style).expect("the template is sound"));
    let (began, mut last_line, mut total) = (Instant::now(), Instant::now(), Total::default());
    let note = |ran: &Summary| {
        bar.inc(1);
        for (name, count) in ran.counts {
            *total.counts.entry(name).or_default() += count;
        }
        total.simulated += ran.simulated.as_secs_f64();
        if bar.is_hidden() && last_line.elapsed() > BETWEEN_LINES {
            last_line = Instant::now();
            eprintln!(
                "{}/{} seeds after {} s",
                bar.position(),
                options.seeds,
                began.elapsed().as_secs()
            );
        }
    };
    let (worlds, failed) = sweep_small(kind.run, options.from..end, threads, &stop, note);
    bar.finish_and_clear();
    let seconds = began.elapsed().as_secs_f64();
    match failed {
        Some((seed, trouble)) => {
            report_failure(kind, options, seed, &trouble, seconds);
            Err(Failure::Unmet)
        }
        None => {
            report_success(options, worlds, &total, seconds);
            Ok(())
        }
    }
}

fn report_success(options: &Options, worlds: u64, total: &Total, seconds: f64) {
    let Total { counts, simulated } = total;
    if options.json {
        let mut line = json!({
            "failed_seed": null, "seeds_run": worlds, "seconds": seconds,
            "simulated_seconds": simulated,
        });
        counts.iter().for_each(|(name, &count)| line[name] = count.into());
        println!("{line}");
    } else {
        let counts: String = counts.iter().map(|(name, n)| format!(", {n} {name}")).collect();
        println!(
            "{worlds} worlds, {simulated:.0} simulated seconds{counts}: no problems found \
             ({seconds:.1} s)"
        );
    }
}

fn report_failure(kind: &Worlds, options: &Options, seed: u64, trouble: &Trouble, seconds: f64) {
    let Trouble { checker, what } = trouble;
    let replay = format!("mingle-sim {} --seeds 1 --from {seed}", kind.command);
    if options.json {
        let line = json!({
            "failed_seed": seed, "seeds_run": seed - options.from + 1, "checker": checker,
            "what": what, "replay": replay, "seconds": seconds,
        });
        println!("{line}");
        return;
    }
    if !options.story {
        (kind.story)(seed).into_iter().for_each(|line| println!("{line}"));
    }
    println!("seed {seed} failed ({checker}): {what}");
    println!("to repeat it: {replay}");
}
