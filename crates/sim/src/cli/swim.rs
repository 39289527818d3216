use std::time::Duration;

use mingle_sim::experiments::swim::{Experiment, page, tables};

use super::experiment::Common;
use super::{Failure, duration, or};

/// Compare mingle with the formulas and measurements of the SWIM paper.
///
/// Measures how fast failures are detected, how often probes of healthy members fail, and how large
/// a group becomes while packets are lost.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim swim
  mingle-sim swim --nodes 8,64 --loss 0.05 --helpers 3 --json")]
pub(super) struct Options {
    /// Cluster sizes in which to measure detection [default: 8,16,28,56,128,512].
    #[arg(long, value_delimiter = ',', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(3..=10_000))]
    nodes: Vec<u32>,
    /// Number of failures to simulate for each size.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    crashes: u32,
    /// Shares of packets to lose, above 0 and below 1 [default: 0.01,0.02,0.05,0.1,0.2,0.3].
    #[arg(long, value_delimiter = ',', value_name = "SHARE", value_parser = share)]
    loss: Vec<f64>,
    /// Numbers of helpers that a probe asks, the paper's k [default: 1,3,5].
    #[arg(long, value_delimiter = ',', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(0..=20))]
    helpers: Vec<u32>,
    /// Simulated time for which probes are counted, in each of four worlds.
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = duration)]
    lasts: Duration,
    #[command(flatten)]
    common: Common,
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse().ok().filter(|share| *share > 0.0 && *share < 1.0);
    share.ok_or_else(|| format!("{text:?} is not a share above 0 and below 1; write it as 0.05"))
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let default = Experiment::default();
    let experiment = Experiment {
        nodes: or(&options.nodes, default.nodes),
        crashes: options.crashes,
        losses: or(&options.loss, default.losses),
        helpers: or(&options.helpers, default.helpers),
        lasts: options.lasts,
        seed: options.common.seed,
    };
    options.common.conduct(
        "swim",
        experiment.runs(),
        |progress| experiment.run(progress),
        tables,
        page,
    )
}
