//! The costs of the agents in a long soak, and the outcomes of its operations.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::heap::Heap;
use super::trend::Trend;
use crate::peers::{MingleAgent, Process};
use crate::view::View as _;

/// Something that an agent or a program uses up.
struct Cost {
    name: &'static str,
    /// The growth in a third of the run that does not count as a leak.
    noise: f64,
    measure: Measure,
}

enum Measure {
    Agent(fn(&Path, &MingleAgent) -> Result<f64>),
    Process(fn(&Process) -> Result<f64>),
}

const COSTS: [Cost; 6] = [
    Cost {
        name: "heap, kB",
        noise: 100.0,
        measure: Measure::Agent(|_, agent| Ok(Heap::of(agent)?.bytes / 1000.0)),
    },
    // The allocator returns memory in steps, so this moves by a megabyte while the heap is flat.
    Cost { name: "data, kB", noise: 1500.0, measure: Measure::Process(data) },
    Cost {
        name: "tasks",
        noise: 3.0,
        measure: Measure::Agent(|_, agent| agent.metrics()?.sum("mingle_tasks")),
    },
    Cost { name: "threads", noise: 3.0, measure: Measure::Process(|it| count(it, "task")) },
    Cost { name: "descriptors", noise: 3.0, measure: Measure::Process(|it| count(it, "fd")) },
    Cost {
        name: "files, kB",
        noise: 200.0,
        measure: Measure::Agent(|files, _| Ok(size(files) as f64 / 1000.0)),
    },
];

/// The results of one cluster.
#[derive(Default)]
pub(super) struct Record {
    /// The costs of the agents and the programs that never restart, by name.
    trends: BTreeMap<String, [Option<Trend>; COSTS.len()]>,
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
        self.add(agent.name(), agent.process(), Some((files, agent)), elapsed)
    }

    pub(super) fn measure_program(
        &mut self,
        name: &str,
        process: &Process,
        elapsed: Duration,
    ) -> Result<()> {
        self.add(name, process, None, elapsed)
    }

    fn add(
        &mut self,
        name: &str,
        process: &Process,
        agent: Option<(&Path, &MingleAgent)>,
        elapsed: Duration,
    ) -> Result<()> {
        process.ensure_running()?;
        let trends = self.trends.entry(name.to_owned()).or_default();
        for (trend, cost) in trends.iter_mut().zip(&COSTS) {
            let value = match (&cost.measure, agent) {
                (Measure::Process(measure), _) => measure(process)?,
                (Measure::Agent(measure), Some((files, agent))) => measure(files, agent)?,
                (Measure::Agent(_), None) => continue,
            };
            trend.get_or_insert_default().add(elapsed.as_secs_f64() / 3600.0, value);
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
                let Some(trend) = trend else {
                    print!("{:22}", "");
                    continue;
                };
                print!("{:>13.0} {:>+8.1}", trend.last(), trend.slope());
                if trend.grows(cost.noise) {
                    let (name, rises, course) = (cost.name, trend.rises(), trend.course());
                    problems.push(format!(
                        "{cluster}: {agent} grows in {name}; its lowest, median and highest values rose by {rises:.0?}, and its course was {course:.0?}"
                    ));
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

/// Returns the number of entries in a folder of `/proc`.
fn count(process: &Process, folder: &str) -> Result<f64> {
    Ok(fs::read_dir(format!("/proc/{}/{folder}", process.pid()))?.count() as f64)
}

/// Returns the kilobytes of a process's memory that are not code.
pub(super) fn data(process: &Process) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.pid()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kibibytes: f64 =
        line.context("the process has ended")?.trim_end_matches("kB").trim().parse()?;
    Ok(kibibytes * 1.024)
}

/// Returns the bytes of all files below a path. Files that are replaced meanwhile count as empty.
fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
