//! The costs of the agents in a long soak, and the outcomes of its operations.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::heap::Heap;
use super::trend::Trend;
use crate::peers::MingleAgent;
use crate::view::View as _;

/// Something that an agent uses up.
struct Cost {
    name: &'static str,
    /// The growth in a third of the run that does not count as a leak.
    noise: f64,
    measure: fn(&Path, &MingleAgent) -> Result<f64>,
}

const COSTS: [Cost; 5] = [
    Cost {
        name: "heap, kB",
        noise: 100.0,
        measure: |_, agent| Ok(Heap::of(agent)?.bytes / 1000.0),
    },
    // The allocator returns memory in steps, so this moves by a megabyte while the heap is flat.
    Cost { name: "data, kB", noise: 1500.0, measure: |_, agent| data(agent) },
    Cost { name: "tasks", noise: 3.0, measure: |_, agent| agent.metrics()?.sum("mingle_tasks") },
    Cost {
        name: "descriptors",
        noise: 3.0,
        measure: |_, agent| {
            Ok(fs::read_dir(format!("/proc/{}/fd", agent.process().pid()))?.count() as f64)
        },
    },
    Cost { name: "files, kB", noise: 200.0, measure: |files, _| Ok(size(files) as f64 / 1000.0) },
];

/// The results of one cluster.
#[derive(Default)]
pub(super) struct Record {
    /// The costs of the agents that never restart, by name.
    trends: BTreeMap<String, [Trend; COSTS.len()]>,
    outcomes: BTreeMap<&'static str, Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    all: usize,
    failed: usize,
    last_error: String,
}

impl Record {
    pub(super) fn note(&mut self, operation: &'static str, result: Result<()>) {
        let outcomes = self.outcomes.entry(operation).or_default();
        outcomes.all += 1;
        if let Err(error) = result {
            outcomes.failed += 1;
            outcomes.last_error = format!("{error:#}");
        }
    }

    /// Measures an agent that has this folder.
    pub(super) fn measure(
        &mut self,
        agent: &MingleAgent,
        files: &Path,
        elapsed: Duration,
    ) -> Result<()> {
        let trends = self.trends.entry(agent.name().to_owned()).or_default();
        for (trend, cost) in trends.iter_mut().zip(&COSTS) {
            trend.add(elapsed.as_secs_f64() / 3600.0, (cost.measure)(files, agent)?);
        }
        Ok(())
    }

    pub(super) fn print_heading() {
        print!("\n{:16}", "last value, and");
        COSTS.iter().for_each(|cost| print!("{:>22}", cost.name));
        println!("\nslope per hour");
    }

    /// Prints the slopes and the failed operations, and returns the problems.
    pub(super) fn report(&self, cluster: &str) -> Vec<String> {
        let mut problems = Vec::new();
        for (agent, trends) in &self.trends {
            print!("{cluster:9} {agent:6}");
            for (trend, cost) in trends.iter().zip(&COSTS) {
                print!("{:>13.0} {:>+8.1}", trend.last(), trend.slope());
                if trend.grows(cost.noise) {
                    problems.push(format!("{cluster}: agent {agent} grows in {}", cost.name));
                }
            }
            println!();
        }
        for (name, Outcomes { all, failed, last_error }) in &self.outcomes {
            let line =
                format!("{cluster}: {name} failed {failed} of {all} times, last: {last_error}");
            // A kill interrupts some operations, but a feature that mostly fails was not tested.
            if failed * 20 > *all {
                problems.push(line);
            } else if *failed > 0 {
                println!("  {line}");
            }
        }
        problems
    }
}

/// Returns the kilobytes of an agent's memory that are not code.
pub(super) fn data(agent: &MingleAgent) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", agent.process().pid()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kibibytes: f64 =
        line.context("the agent has ended")?.trim_end_matches("kB").trim().parse()?;
    Ok(kibibytes * 1.024)
}

/// Returns the bytes of all files below a path. Files that are replaced meanwhile count as empty.
fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
