use std::time::Duration;

use mingle_sim::Progress;
use mingle_sim::experiments::plan::{Question, tables};

use super::{Failure, deliver, duration, share, stop_on_interrupt, watched};

/// Propose settings for a cluster, and show what they cost and risk.
///
/// Simulates machines that lose power, with several probe intervals. Proposes the longest interval
/// with which all members learn of such a crash in time, because longer intervals cost less and
/// cause fewer false alarms.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim plan --nodes 5000 --loss 0.5% --detect 5s
  mingle-sim plan --nodes 30 --rtt 40ms --detect 10s --crashes 1000")]
pub(super) struct Options {
    /// Number of members in the cluster.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(3..=10_000))]
    nodes: u32,
    /// Time within which all members must know of 99 in 100 crashes.
    #[arg(long, value_name = "TIME", value_parser = detect)]
    detect: Duration,
    /// Share of packets that the network loses, in each direction.
    #[arg(long, value_name = "SHARE", default_value = "0.5%", value_parser = loss)]
    loss: f64,
    /// Median round-trip time between two members.
    #[arg(long, value_name = "TIME", default_value = "1ms", value_parser = rtt)]
    rtt: Duration,
    /// Minimum number of crashes to simulate with each interval, from 20.
    #[arg(long, value_name = "COUNT", default_value_t = 200, value_parser = clap::value_parser!(u32).range(20..=100_000))]
    crashes: u32,
    /// Number of worlds to run in parallel; one of 10,000 members takes 5 GiB [default: one per
    /// core].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    at_a_time: Option<u16>,
    /// Seed of the first world; each further world has the next seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print all intervals that were tried as JSON, instead of a table.
    #[arg(long)]
    json: bool,
}

fn loss(text: &str) -> Result<f64, String> {
    let share = share(text)?;
    if share <= 0.3 {
        Ok(share)
    } else {
        Err("must be at most 30%, because no settings help beyond that".to_owned())
    }
}

fn between(text: &str, least: Duration, most: Duration) -> Result<Duration, String> {
    let time = duration(text)?;
    if (least..=most).contains(&time) {
        Ok(time)
    } else {
        Err(format!("must be from {least:?} to {most:?}"))
    }
}

fn detect(text: &str) -> Result<Duration, String> {
    between(text, Duration::from_millis(500), Duration::from_secs(300))
}

fn rtt(text: &str) -> Result<Duration, String> {
    between(text, Duration::from_micros(10), Duration::from_secs(1))
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let question = Question {
        nodes: options.nodes,
        loss: options.loss,
        rtt: options.rtt,
        detect: options.detect,
        crashes: options.crashes,
        at_a_time: options.at_a_time.map_or_else(mingle_sim::cores, usize::from),
        seed: options.seed,
    };
    let progress = Progress::until(stop_on_interrupt()?);
    // Usually, three or four intervals are tried.
    let worlds = 4 * question.worlds() as usize;
    let plan = watched("plan", worlds, &progress, || question.answer(&progress));
    let Some(plan) = plan else {
        if progress.is_stopped() {
            return deliver(&progress, options.json, None, &(), "", |_| String::new());
        }
        return Err(Failure::Input(format!(
            "--rtt {:?}: probes take longer than any interval that is tried; choose at most 1s",
            options.rtt
        )));
    };
    let text = tables(&question, &plan);
    deliver(&progress, options.json, None, &plan, &text, |_| String::new())?;
    if plan.proposed.is_some() { Ok(()) } else { Err(Failure::Unmet) }
}
