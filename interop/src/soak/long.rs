//! The long form: a cluster on each transport works for an hour, with restarts, rests and clients that
//! vanish.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum as _};
use serde_json::json;

use super::flapping;
use super::heap::Heap;
use super::operations::{OPERATIONS, fill_histories, repeat, stall};
use super::stage::{End, RESTARTED, Stage, VISITOR};
use super::trend::Trend;
use crate::interrupt;
use crate::peers::{MingleAgent, Transport};
use crate::view::View as _;

/// The options of the long form.
#[derive(Debug, Args)]
pub struct SoakOptions {
    /// The length of the run. Its first third does not count, because histories and caches fill up.
    #[arg(long, default_value = "1h", value_parser = humantime::parse_duration)]
    time: Duration,
    /// Run only on this transport. By default a cluster on each transport runs at the same time.
    #[arg(long, value_enum)]
    transport: Option<Transport>,
}

/// Something that an agent uses up.
struct Cost {
    name: &'static str,
    /// The growth in a third of the run that does not count as a leak.
    noise: f64,
    measure: fn(&Stage, &MingleAgent) -> Result<f64>,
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
    Cost {
        name: "files, kB",
        noise: 200.0,
        measure: |stage, agent| Ok(size(&stage.files_of(agent.name())) as f64 / 1000.0),
    },
];

/// The pause after each operation, with which five clusters need about half a core.
const PAUSE: Duration = Duration::from_millis(50);
/// The time between two restarts of agents.
const ROUND: Duration = Duration::from_secs(15);
/// The number of clients that stay connected without reading.
const STALLED: usize = 10;

/// Runs the clusters, and prints the slopes of their costs.
///
/// # Errors
///
/// Fails if a cost grows, if an agent ends or panics, or if many operations fail.
pub fn run_soak(options: &SoakOptions) -> Result<()> {
    interrupt::install_handlers()?;
    ensure!(options.time >= ROUND * 12, "a soak needs at least 3 minutes to see a trend");
    let is_wanted =
        |transport: &&Transport| options.transport.is_none_or(|only| only == **transport);
    let results: Vec<_> = thread::scope(|scope| {
        let start = |&transport| (transport, scope.spawn(move || soak(transport, options.time)));
        let runs: Vec<_> =
            Transport::value_variants().iter().filter(is_wanted).map(start).collect();
        runs.into_iter().map(|(of, run)| (of, run.join().expect("a soak does not panic"))).collect()
    });
    print!("\n{:16}", "last value, and");
    COSTS.iter().for_each(|cost| print!("{:>22}", cost.name));
    println!("\nslope per hour");
    let mut problems = Vec::new();
    for (transport, result) in results {
        match result {
            Ok(record) => problems.extend(record.report(transport)),
            Err(error) => problems.push(format!("{transport}: {error:#}")),
        }
    }
    ensure!(problems.is_empty(), "the soak has failed:\n{}", problems.join("\n"));
    println!("nothing grows");
    Ok(())
}

fn soak(transport: Transport, time: Duration) -> Result<Record> {
    let mut stage = Stage::start(transport)?;
    fill_histories(&stage)?;
    OPERATIONS.iter().try_for_each(|it| repeat(&stage, it, 0..it.remembered))?;
    let (mut record, mut stalled) = (Record::default(), VecDeque::new());
    let (start, mut number) = (Instant::now(), 0);
    for round in (0_usize..).take_while(|_| start.elapsed() < time) {
        let end = Instant::now() + ROUND;
        while Instant::now() < end {
            interrupt::ensure_not_interrupted()?;
            let agent = &stage.agents[number % stage.agents.len()];
            for operation in &OPERATIONS {
                record.note(operation.name, (operation.run)(&stage, agent, number));
                thread::sleep(PAUSE);
            }
            number += 1;
        }
        let agent = &stage.agents[round % stage.agents.len()];
        record.note("stall", stall(agent, round).map(|client| stalled.push_front(client)));
        stalled.truncate(STALLED);
        record.measure(&stage, start.elapsed())?;
        if round % 50 == 4 {
            record.note("rest", flapping::rest(&stage));
        }
        let end = if round % 4 < 2 { End::Kill } else { End::Terminate };
        match round % 2 {
            0 => stage.restart_voter(end)?,
            _ => stage.replace_visitor(&format!("visitor-{round}"), end)?,
        }
        // Half of the visitors are removed long after their end, and the others expire.
        if round > 8 && [1, 3].contains(&(round % 8)) {
            let request = json!({ "name": format!("visitor-{}", round - 4), "prune": true });
            record
                .note("prune", stage.agents[0].call("POST", "/v1/force-leave", &request).map(drop));
        }
        if round % 20 == 0 {
            let (minutes, data) = (start.elapsed().as_secs() / 60, data(&stage.agents[0])?);
            println!(
                "{transport:9} {minutes:3} min: {number} operations of each kind, a has {data:.0} kB"
            );
        }
    }
    stage.ensure_sound()?;
    Ok(record)
}

/// The results of one cluster.
#[derive(Default)]
struct Record {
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
    fn note(&mut self, operation: &'static str, result: Result<()>) {
        let outcomes = self.outcomes.entry(operation).or_default();
        outcomes.all += 1;
        if let Err(error) = result {
            outcomes.failed += 1;
            outcomes.last_error = format!("{error:#}");
        }
    }

    fn measure(&mut self, stage: &Stage, elapsed: Duration) -> Result<()> {
        let agents = stage.agents.iter().enumerate();
        for (_, agent) in agents.filter(|(index, _)| ![RESTARTED, VISITOR].contains(index)) {
            let trends = self.trends.entry(agent.name().to_owned()).or_default();
            for (trend, cost) in trends.iter_mut().zip(&COSTS) {
                trend.add(elapsed.as_secs_f64() / 3600.0, (cost.measure)(stage, agent)?);
            }
        }
        Ok(())
    }

    /// Prints the slopes and the failed operations, and returns the problems.
    fn report(&self, transport: Transport) -> Vec<String> {
        let mut problems = Vec::new();
        for (agent, trends) in &self.trends {
            print!("{transport:9} {agent:6}");
            for (trend, cost) in trends.iter().zip(&COSTS) {
                print!("{:>13.0} {:>+8.1}", trend.last(), trend.slope());
                if trend.grows(cost.noise) {
                    problems.push(format!("{transport}: agent {agent} grows in {}", cost.name));
                }
            }
            println!();
        }
        for (name, Outcomes { all, failed, last_error }) in &self.outcomes {
            let line =
                format!("{transport}: {name} failed {failed} of {all} times, last: {last_error}");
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
fn data(agent: &MingleAgent) -> Result<f64> {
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
