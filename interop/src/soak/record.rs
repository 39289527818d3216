//! The costs of the agents in a long soak, and the outcomes of its operations.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::floors::Floors;
use super::heap::Heap;
use crate::peers::{MingleAgent, Process};
use crate::view::View as _;

/// Something that an agent or a program uses up.
struct Cost {
    name: &'static str,
    /// The growth that does not count as a leak, for a number of operations.
    allowance: fn(f64) -> f64,
    measure: Measure,
}

enum Measure {
    Agent(fn(&Path, &MingleAgent) -> Result<f64>),
    /// For the programs next to an agent, which do not count their allocations.
    Program(fn(&Process) -> Result<f64>),
    Process(fn(&Process) -> Result<f64>),
}

/// The smallest leak that fails a soak. A run has enough operations that noise stays well below it.
const BYTES_PER_OPERATION: f64 = 50.0;
/// Fewer than the visitors between the first lap and the last, so that one leak for each of them fails.
const HANDLES: f64 = 7.0;

const COSTS: [Cost; 7] = [
    Cost {
        name: "heap, kB",
        allowance: |operations| operations * BYTES_PER_OPERATION / 1000.0,
        measure: Measure::Agent(|_, agent| Ok(Heap::of(agent)?.bytes / 1000.0)),
    },
    // The allocator keeps the memory of the largest burst, so this moves by megabytes while the heap is flat.
    Cost {
        name: "data, kB",
        allowance: |_| 4000.0,
        measure: Measure::Agent(|_, it| data(it.process())),
    },
    Cost { name: "client, kB", allowance: |_| 250.0, measure: Measure::Program(data) },
    Cost {
        name: "tasks",
        allowance: |_| HANDLES,
        measure: Measure::Agent(|_, agent| agent.metrics()?.sum("mingle_tasks")),
    },
    Cost {
        name: "threads",
        allowance: |_| HANDLES,
        measure: Measure::Process(|it| count(it, "task")),
    },
    Cost {
        name: "descriptors",
        allowance: |_| HANDLES,
        measure: Measure::Process(|it| count(it, "fd")),
    },
    // The journal of a store and the recordings are rarely at their smallest at the same time.
    Cost {
        name: "files, kB",
        allowance: |_| 400.0,
        measure: Measure::Agent(|files, _| Ok(size(files) as f64 / 1000.0)),
    },
];

/// The results of one cluster.
#[derive(Default)]
pub(super) struct Record {
    /// The costs of the agents and the programs that never restart, by name.
    costs: BTreeMap<String, [Option<Floors>; COSTS.len()]>,
    /// The number of operations in each finished lap.
    laps: Vec<usize>,
    outcomes: BTreeMap<String, Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    all: usize,
    failed: usize,
    last_error: String,
}

impl Record {
    pub(super) fn note(&mut self, operation: &str, result: Result<()>) {
        let outcomes = self.outcomes.entry(operation.to_owned()).or_default();
        outcomes.all += 1;
        if let Err(error) = result {
            outcomes.failed += 1;
            outcomes.last_error = format!("{error:#}");
        }
    }

    /// Discards the costs so far, because histories and caches were still filling up.
    pub(super) fn end_warm_up(&mut self) {
        self.costs.clear();
    }

    /// Ends a lap in which the busiest agent has handled this many operations.
    pub(super) fn end_lap(&mut self, operations: usize) {
        self.laps.push(operations);
    }

    /// Measures an agent that has this folder.
    pub(super) fn measure(&mut self, agent: &MingleAgent, files: &Path) -> Result<()> {
        self.add(agent.name(), agent.process(), Some((files, agent)))
    }

    pub(super) fn measure_program(&mut self, name: &str, process: &Process) -> Result<()> {
        self.add(name, process, None)
    }

    fn add(
        &mut self,
        name: &str,
        process: &Process,
        agent: Option<(&Path, &MingleAgent)>,
    ) -> Result<()> {
        process.ensure_running()?;
        let costs = self.costs.entry(name.to_owned()).or_default();
        for (floors, cost) in costs.iter_mut().zip(&COSTS) {
            let value = match (&cost.measure, agent) {
                (Measure::Process(measure), _) | (Measure::Program(measure), None) => {
                    measure(process)?
                }
                (Measure::Agent(measure), Some((files, agent))) => measure(files, agent)?,
                (Measure::Agent(_), None) | (Measure::Program(_), Some(_)) => continue,
            };
            floors.get_or_insert_default().add(self.laps.len(), value);
        }
        Ok(())
    }

    /// Returns whether a cost has grown by more than this number of operations allows.
    pub(super) fn has_grown(&self, operations: usize) -> bool {
        let mut costs = self.costs.values().flat_map(|costs| costs.iter().zip(&COSTS));
        costs.any(|(floors, cost)| {
            floors.as_ref().is_some_and(|it| it.growth() > (cost.allowance)(operations as f64))
        })
    }

    pub(super) fn print_heading() {
        print!("\n{:17}", "last floor, and");
        COSTS.iter().for_each(|cost| print!("{:>16}", cost.name));
        println!("\nits growth");
    }

    /// Prints the costs and the failed operations, and returns the problems.
    pub(super) fn report(&self, cluster: &str) -> Vec<String> {
        let operations = self.laps[1..].iter().sum::<usize>() as f64;
        print!("{cluster:9} allowed");
        COSTS.iter().for_each(|cost| print!("{:>+16.0}", (cost.allowance)(operations)));
        println!();
        let mut problems = Vec::new();
        for (agent, costs) in &self.costs {
            print!("{cluster:9} {agent:7}");
            for (floors, cost) in costs.iter().zip(&COSTS) {
                let Some(floors) = floors else {
                    print!("{:16}", "");
                    continue;
                };
                print!("{:>9.0} {:>+6.0}", floors.last(), floors.growth());
                if floors.growth() > (cost.allowance)(operations) {
                    let (name, floors) = (cost.name, &floors.0);
                    problems.push(format!(
                        "{cluster}: {agent} grows in {name}: {floors:.0?} in {operations} operations"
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
fn data(process: &Process) -> Result<f64> {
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
