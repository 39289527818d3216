use mingle_sim::experiments::scale::{Experiment, page, tables};

use super::experiment::Common;
use super::systems::Name;
use super::{Failure, or};

/// Measure how detection, dissemination, joins and traffic depend on the size of a cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim scale
  mingle-sim scale --nodes 100,1000 --systems mingle --report scale.html")]
pub(super) struct Options {
    /// The rules to compare [default: memberlist,mingle].
    #[arg(long, value_delimiter = ',', value_name = "SYSTEM")]
    systems: Vec<Name>,
    /// Numbers of members [default: 100,300,1000,3000,10000].
    #[arg(long, value_delimiter = ',', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(10..=20_000))]
    nodes: Vec<u32>,
    /// Number of members that crash in each world, one after another.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=5))]
    crashes: u32,
    /// Number of worlds for each size and set of rules.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    repetitions: u32,
    /// Number of worlds to run in parallel; one of 10,000 members takes 5 GiB [default: one per
    /// core].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    at_a_time: Option<u16>,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let default = Experiment::default();
    let contestants: Vec<_> = options.systems.iter().map(|&name| name.into()).collect();
    let experiment = Experiment {
        contestants: or(&contestants, default.contestants),
        nodes: or(&options.nodes, default.nodes),
        crashes: options.crashes,
        repetitions: options.repetitions,
        at_a_time: options.at_a_time.map_or(default.at_a_time, usize::from),
        seed: options.common.seed,
    };
    options.common.conduct(
        "scale",
        experiment.runs(),
        |progress| experiment.run(progress),
        |results| tables(&experiment, results),
        |results, command| page(&experiment, results, command),
    )
}
