use std::time::Duration;

use mingle_sim::experiments::loss::{Experiment, page, tables};

use super::experiment::Common;
use super::systems::Name;
use super::{Failure, duration, or, share};

/// Measure what packet loss does to a cluster: false alarms, detection times and traffic.
///
/// Runs a cluster with several rates of packet loss. Counts the members that are suspected or
/// declared dead although they are up, and measures how fast real crashes are detected.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim loss
  mingle-sim loss --loss 5%,30% --systems swim,memberlist,mingle --report loss.html")]
pub(super) struct Options {
    /// The rules to compare [default: memberlist,mingle].
    #[arg(long, value_delimiter = ',', value_name = "SYSTEM")]
    systems: Vec<Name>,
    /// Shares of packets to lose [default: 0%,1%,2%,5%,10%,20%,30%].
    #[arg(long, value_delimiter = ',', value_name = "SHARE", value_parser = share)]
    loss: Vec<f64>,
    /// Number of members.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(10..=10_000))]
    nodes: u32,
    /// Number of members that crash in each world, one after another.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=8))]
    crashes: u32,
    /// Simulated time for which each world is measured.
    #[arg(long, default_value = "5m", value_name = "TIME", value_parser = duration)]
    lasts: Duration,
    /// Number of worlds for each combination of rules and loss.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    repetitions: u32,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let default = Experiment::default();
    let contestants: Vec<_> = options.systems.iter().map(|&name| name.into()).collect();
    let experiment = Experiment {
        contestants: or(&contestants, default.contestants),
        nodes: options.nodes,
        losses: or(&options.loss, default.losses),
        crashes: options.crashes,
        lasts: options.lasts,
        repetitions: options.repetitions,
        seed: options.common.seed,
    };
    options.common.conduct(
        "loss",
        experiment.runs(),
        |progress| experiment.run(progress),
        |results| tables(&experiment, results),
        |results, command| page(&experiment, results, command),
    )
}
