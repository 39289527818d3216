use std::time::Duration;

use mingle_sim::experiments::rapid::{Experiment, page, tables};

use super::experiment::Common;
use super::systems::Name;
use super::{Failure, duration, or};

/// Repeat the experiments of the Rapid paper: mass starts, crashes and partial network failures.
///
/// First, many processes start at once and join a cluster. Then some nodes of a running cluster
/// crash, lose most packets that they send, or receive nothing at times.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  mingle-sim rapid
  mingle-sim rapid --bootstrap 1000 --nodes 0
  mingle-sim rapid --bootstrap 0 --nodes 200 --faulty 2 --lasts 5m --report rapid.html")]
pub(super) struct Options {
    /// The rules to compare [default: memberlist,mingle].
    #[arg(long, value_delimiter = ',', value_name = "SYSTEM")]
    systems: Vec<Name>,
    /// Numbers of processes that start at once; 0 skips this experiment [default: 1000,2000].
    #[arg(long, value_delimiter = ',', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(0..=10_000))]
    bootstrap: Vec<u32>,
    /// Time within which all of them start.
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = duration)]
    within: Duration,
    /// Number of nodes in the experiments with faults; 0 skips these experiments.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    nodes: u32,
    /// Number of these nodes that are faulty.
    #[arg(long, default_value_t = 10, value_name = "COUNT")]
    faulty: u32,
    /// Duration of the faults.
    #[arg(long, default_value = "810s", value_name = "TIME", value_parser = duration)]
    lasts: Duration,
    /// Number of worlds for each experiment and set of rules.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    repetitions: u32,
    #[command(flatten)]
    common: Common,
}

impl Options {
    fn experiment(&self) -> Result<Experiment, Failure> {
        let default = Experiment::default();
        let Self { nodes, faulty, .. } = *self;
        if nodes > 0 && (faulty == 0 || faulty + 2 > nodes) {
            return Err(Failure::Input(format!(
                "--faulty: {faulty} of {nodes} nodes cannot be faulty, because two must stay healthy; choose 1 to {}",
                nodes.saturating_sub(2)
            )));
        }
        let mut bootstrap = or(&self.bootstrap, default.bootstrap);
        if let Some(few) = bootstrap.iter().find(|&&count| count == 1) {
            return Err(Failure::Input(format!(
                "--bootstrap: {few} process alone has nothing to join; choose 0 or at least 2"
            )));
        }
        bootstrap.retain(|&count| count > 0);
        let systems: Vec<_> = self.systems.iter().map(|&name| name.into()).collect();
        Ok(Experiment {
            systems: or(&systems, default.systems),
            bootstrap,
            within: self.within,
            nodes,
            faulty,
            lasts: self.lasts,
            repetitions: self.repetitions,
            seed: self.common.seed,
        })
    }
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let experiment = options.experiment()?;
    options.common.conduct(
        "rapid",
        experiment.runs(),
        |progress| experiment.run(progress),
        |results| tables(&experiment, results),
        |results, command| page(&experiment, results, command),
    )
}
