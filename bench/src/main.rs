//! `mingle-bench`: compares foca with Go memberlist's rules and mingle's in the same simulations.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand};
use mingle_bench::FOCA;
use mingle_sim::experiments::lifeguard::{self, Anomaly, Kind, System};
use mingle_sim::experiments::{Contestant, loss, scale};
use mingle_sim::{Progress, watched};

#[derive(Debug, Parser)]
#[command(
    name = "mingle-bench",
    version,
    about = "Compares foca with Go memberlist's rules and mingle's in the same simulations",
    long_about = "Compares foca with Go memberlist's rules and mingle's in the same simulations, with the same hosts, network, faults and seeds. \
        Each cluster consists of nodes of one kind with their own LAN settings.",
    after_help = "Examples:
  mingle-bench threshold --repetitions 3
  mingle-bench loss --report loss.html
  mingle-bench scale --nodes 100,1000 --json > scale.json
  mingle-bench interval --repetitions 1 --json > interval.jsonl
  mingle-sim lifeguard interval --from interval.jsonl --report interval.html

docs/internals/experiments.md describes the experiments, and
docs/internals/benchmarks/method.md their results."
)]
struct Arguments {
    #[command(subcommand)]
    experiment: Experiment,
    #[command(flatten)]
    how: How,
}

#[derive(Debug, Subcommand)]
enum Experiment {
    /// Measure how fast stalled nodes are declared dead: Lifeguard's Threshold experiment (a
    /// minute)
    Threshold(Stalls),
    /// Count false positives while nodes stall repeatedly: Lifeguard's Interval experiment (a
    /// quarter of an hour per repetition)
    Interval(Stalls),
    /// Measure the effects of packet loss: false positives, slower detection and more traffic
    Loss,
    /// Measure how detection times, joins and traffic grow with the size of the cluster
    Scale(Sizes),
}

#[derive(Debug, Args)]
struct Stalls {
    /// Number of anomalous nodes at a time, out of 128 [default: the paper's nine values].
    #[arg(long, value_delimiter = ',', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=126))]
    concurrent: Option<Vec<u32>>,
    /// Kind of anomaly.
    #[arg(long, default_value = "stalled")]
    anomaly: Anomaly,
}

#[derive(Debug, Args)]
struct Sizes {
    /// Cluster sizes, one experiment for each.
    #[arg(long, value_delimiter = ',', value_name = "COUNT", default_value = "100,300,1000,3000", value_parser = clap::value_parser!(u32).range(10..=20_000))]
    nodes: Vec<u32>,
}

#[derive(Debug, Args)]
struct How {
    /// Number of repetitions [default: 3 for scale, otherwise 10].
    #[arg(long, global = true, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    repetitions: Option<u32>,
    /// Seed of the first simulation; the next ones use the next seeds.
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
    /// Print the results of each simulation as JSON instead of tables.
    #[arg(long, global = true)]
    json: bool,
    /// Write tables and charts to a self-contained HTML page.
    #[arg(long, global = true, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// The results of an experiment.
struct Results {
    tables: String,
    json: String,
    page: String,
}

fn main() -> Result<()> {
    mingle_sim::exit_on_closed_pipe();
    let Arguments { experiment, how } = Arguments::parse();
    // Create the file before the long run, so that a wrong path fails at once.
    let report = how.report.as_ref().map(File::create).transpose();
    let report = report.context("cannot create the --report file")?;
    let Results { tables, json, page } = match experiment {
        Experiment::Threshold(stalls) => how.lifeguard(Kind::Threshold, stalls)?,
        Experiment::Interval(stalls) => how.lifeguard(Kind::Interval, stalls)?,
        Experiment::Loss => how.loss()?,
        Experiment::Scale(Sizes { nodes }) => how.scale(nodes)?,
    };
    if let Some(mut report) = report {
        report.write_all(page.as_bytes())?;
    }
    print!("{}", if how.json { json } else { tables });
    Ok(())
}

fn contestants() -> Vec<Contestant> {
    vec![Contestant::Guests(FOCA), System::Memberlist.into(), System::Mingle.into()]
}

/// Returns the command line, for the report.
fn command() -> String {
    let words: Vec<String> = std::env::args().skip(1).collect();
    format!("mingle-bench {}", words.join(" "))
}

impl How {
    fn lifeguard(&self, kind: Kind, stalls: Stalls) -> Result<Results> {
        let paper = lifeguard::Experiment::of_the_paper(kind);
        let experiment = lifeguard::Experiment {
            concurrent: stalls.concurrent.unwrap_or(paper.concurrent),
            repetitions: self.repetitions.unwrap_or(paper.repetitions),
            anomaly: stalls.anomaly,
            seed: self.seed,
            ..paper
        };
        let mut json = Vec::new();
        lifeguard::write(&mut json, &experiment, None)?;
        let mut all = Vec::new();
        for who in contestants() {
            let (name, progress) = (who.to_string(), Progress::default());
            let run = || experiment.run(who, &progress);
            let trials = watched(&name, experiment.runs(), &progress, run)?;
            lifeguard::write(&mut json, &experiment, Some((&name, &trials)))?;
            all.push((name, trials));
        }
        Ok(Results {
            tables: lifeguard::tables(&experiment, &all),
            json: String::from_utf8(json)?,
            page: lifeguard::page(&experiment, &all, &command()),
        })
    }

    fn loss(&self) -> Result<Results> {
        let default = loss::Experiment::default();
        let repetitions = self.repetitions.unwrap_or(default.repetitions);
        let (contestants, seed) = (contestants(), self.seed);
        let experiment = loss::Experiment { contestants, repetitions, seed, ..default };
        let progress = Progress::default();
        let run = || experiment.run(&progress);
        let rows = watched("loss", experiment.runs(), &progress, run)?;
        Ok(Results {
            tables: loss::tables(&experiment, &rows),
            json: serde_json::to_string(&rows)? + "\n",
            page: loss::page(&experiment, &rows, &command()),
        })
    }

    fn scale(&self, nodes: Vec<u32>) -> Result<Results> {
        let default = scale::Experiment::default();
        let repetitions = self.repetitions.unwrap_or(default.repetitions);
        let (contestants, seed) = (contestants(), self.seed);
        let experiment = scale::Experiment { contestants, nodes, repetitions, seed, ..default };
        let progress = Progress::default();
        let run = || experiment.run(&progress);
        let rows = watched("scale", experiment.runs(), &progress, run)?;
        Ok(Results {
            tables: scale::tables(&experiment, &rows),
            json: serde_json::to_string(&rows)? + "\n",
            page: scale::page(&experiment, &rows, &command()),
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_examples_in_the_help_are_valid() {
        Arguments::command().debug_assert();
        let help = Arguments::command().render_long_help().to_string();
        let examples = help.lines().filter(|line| line.starts_with("  mingle-bench "));
        let examples: Vec<&str> = examples.collect();
        assert_eq!(examples.len(), 4);
        for example in examples {
            let words = example.split(" > ").next().unwrap().split_whitespace();
            assert!(Arguments::try_parse_from(words).is_ok(), "{example}");
        }
    }
}
