use mingle_sim::experiments::grid::{self, Background, Experiment, page, tables};

use super::experiment::Common;
use super::{Failure, or, share};

/// Measure failure detection when faults combine, with mingle's rules and with memberlist's.
///
/// Fails a share of a cluster whose members are slow or lose packets. Measures the time until all
/// survivors know, and counts the survivors that are declared dead. Both sets of rules run with the
/// same seeds.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim grid
  mingle-sim grid --failures machine --backgrounds two-slow --nodes 60 --shares 65%")]
pub(super) struct Options {
    /// How the victims fail [default: all kinds].
    #[arg(long, value_delimiter = ',', value_name = "FAILURE")]
    failures: Vec<grid::Failure>,
    /// The trouble that the cluster has besides [default: all kinds].
    #[arg(long, value_delimiter = ',', value_name = "BACKGROUND")]
    backgrounds: Vec<Background>,
    /// Shares of the members that fail; 0% is one member [default: 0%,10%,20%,35%,65%].
    #[arg(long, value_delimiter = ',', value_name = "SHARE", value_parser = share)]
    shares: Vec<f64>,
    /// Numbers of members [default: 5,20,60,300].
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(3..=2000))]
    nodes: Vec<u32>,
    /// Number of worlds for each combination and set of rules.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    repetitions: u32,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let mut experiment = Experiment::default();
    experiment.failures = or(&options.failures, experiment.failures);
    experiment.backgrounds = or(&options.backgrounds, experiment.backgrounds);
    experiment.shares = or(&options.shares, experiment.shares);
    experiment.sizes = or(&options.nodes, experiment.sizes);
    (experiment.repetitions, experiment.seed) = (options.repetitions, options.common.seed);
    options.common.conduct(
        "grid",
        experiment.runs(),
        |progress| experiment.run(progress),
        |rows| tables(rows),
        |rows, command| page(rows, command),
    )
}
