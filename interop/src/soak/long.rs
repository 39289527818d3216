//! The long form: a cluster on each transport repeats all operations, with restarts, failovers, rests and clients that
//! vanish. So do one with Serf agents, and an autoscaling fleet.

use std::collections::VecDeque;
use std::net::TcpStream;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum as _};
use serde_json::json;

use super::failover::fail_over;
use super::operations::{
    ASKED, JOB, OPERATIONS, Operation, WATCHED, fill_histories, lock, repeat_with, stall,
};
use super::programs::Programs;
use super::record::Record;
use super::stage::{End, RESTARTED, Stage, VISITOR};
use super::{churn, doctor, flapping, mixed};
use crate::chaos::{isolated, sweep};
use crate::interrupt;
use crate::peers::Transport;
use crate::view::View as _;

/// The options of the long form.
#[derive(Debug, Args)]
pub(crate) struct SoakOptions {
    /// Run only on this transport. By default a cluster on each transport runs at the same time. The one with
    /// Serf agents and the autoscaling fleet use UDP.
    #[arg(long, value_enum)]
    transport: Option<Transport>,
    /// Run only the autoscaling fleet, which replaces an ephemeral worker every two seconds.
    #[arg(long, conflicts_with = "transport")]
    churn: bool,
}

/// The number of clients that stay connected without reading.
const STALLED: usize = ROUNDS;
/// The number of laps after the warm-up lap.
const LAPS: usize = 4;
/// The rounds of a lap. Each ends with the restart of an agent.
const ROUNDS: usize = 8;
/// The steps of a round. Each ends with a measurement.
const STEPS: usize = 5;
/// The time in which the tasks of vanished clients and unused threads end.
const IDLE: Duration = Duration::from_secs(10);
/// Longer than an agent keeps an idle session or stream.
const TIMEOUTS: Duration = Duration::from_secs(130);
/// The time for which the agents keep dialling a killed visitor.
const REAPING: Duration = Duration::from_secs(300);
/// The number of concurrent clients of each agent in [`ASKED`].
const CLIENTS: usize = 6;

/// Runs the clusters, and prints the growth of their costs.
///
/// # Errors
///
/// Fails if a cost grows, if an agent ends or panics, or if many operations fail.
pub(crate) fn run_soak(options: &SoakOptions) -> Result<()> {
    interrupt::install_handlers()?;
    sweep()?;
    let is_wanted = |transport: &&Transport| {
        !options.churn && options.transport.is_none_or(|only| only == **transport)
    };
    let results: Vec<_> = thread::scope(|scope| {
        let start = |&it: &Transport| {
            (it.to_string(), scope.spawn(move || isolated(&it.to_string(), || soak(it))))
        };
        let mut runs: Vec<_> =
            Transport::value_variants().iter().filter(is_wanted).map(start).collect();
        if is_wanted(&&Transport::Udp) {
            runs.push(("with serf".to_owned(), scope.spawn(|| isolated("serf", mixed::soak))));
        }
        if options.churn || is_wanted(&&Transport::Udp) {
            runs.push(("churn".to_owned(), scope.spawn(|| isolated("churn", churn::soak))));
        }
        runs.into_iter().map(|(of, run)| (of, run.join().expect("a soak does not panic"))).collect()
    });
    Record::print_heading();
    let mut problems = Vec::new();
    for (cluster, result) in results {
        match result {
            Ok(record) => problems.extend(record.report(&cluster)),
            Err(error) => problems.push(format!("{cluster}: {error:#}")),
        }
    }
    ensure!(problems.is_empty(), "the soak has failed:\n{}", problems.join("\n"));
    println!("nothing grows");
    Ok(())
}

fn operations() -> impl Iterator<Item = &'static Operation> {
    OPERATIONS.iter().chain([&JOB])
}

fn soak(transport: Transport) -> Result<Record> {
    flapping::mark_connections()?;
    let mut stage = Stage::start(transport, Some(flapping::GROUP))?;
    run(&mut stage, transport).map_err(|error| {
        let error = error.context(format!("see {}", stage.keep_files().display()));
        // The other clusters may run for another half hour.
        println!("{transport:9} has failed: {error:#}");
        error
    })
}

fn run(stage: &mut Stage, transport: Transport) -> Result<Record> {
    let (start, record) = (Instant::now(), fill_tables(stage)?);
    let programs = Programs::start(stage)?;
    let mut soak = Soak { programs, stage, record, stalled: VecDeque::new() };
    for lap in 0..=LAPS {
        println!("{transport:9} lap {lap} of {LAPS} begins after {} s", start.elapsed().as_secs());
        soak.lap(lap)?;
    }
    soak.stage.ensure_sound()?;
    Ok(soak.record)
}

/// Fills what the agents remember by design. All clusters do this at once, which overloads a small
/// machine. The share of failed operations therefore has the same limit as in a lap.
fn fill_tables(stage: &Stage) -> Result<Record> {
    fill_histories(&stage.agents)?;
    let record = Mutex::new(Record::default());
    for operation in operations() {
        let name = format!("{} to fill a table", operation.name);
        let note = |result| {
            record.lock().expect("no panic").note(&name, result);
            Ok(())
        };
        repeat_with(stage, operation, 0..operation.remembered, note)?;
    }
    Ok(record.into_inner().expect("no panic"))
}

struct Soak<'s> {
    programs: Programs,
    stage: &'s mut Stage,
    record: Record,
    stalled: VecDeque<TcpStream>,
}

impl Soak<'_> {
    fn lap(&mut self, lap: usize) -> Result<()> {
        if lap == 2 {
            self.record.note("rest", flapping::rest(self.stage));
        }
        (lap * ROUNDS..).take(ROUNDS).try_for_each(|round| self.round(round))?;
        self.settle()?;
        let per_lap = ROUNDS * STEPS * CLIENTS * operations().count();
        // The verdict compares these two laps. The faster a lap was, the more connections to ended
        // agents are still waiting for their timeouts. Waiting removes those, but no leak.
        if lap == 1 {
            self.watch(TIMEOUTS, |_| false)?;
        } else if lap == LAPS {
            self.watch(TIMEOUTS, |_| false)?;
            self.watch(REAPING, |record| !record.has_grown((LAPS - 1) * per_lap))?;
        }
        match lap {
            0 => self.record.end_warm_up(),
            _ => self.record.end_lap(per_lap),
        }
        Ok(())
    }

    /// Measures the idle agents once a second, for at most this time.
    fn watch(&mut self, time: Duration, is_done: impl Fn(&Record) -> bool) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < time && !is_done(&self.record) {
            interrupt::ensure_not_interrupted()?;
            thread::sleep(Duration::from_secs(1));
            self.measure()?;
        }
        Ok(())
    }

    fn round(&mut self, round: usize) -> Result<()> {
        for step in (round * STEPS..).take(STEPS) {
            interrupt::ensure_not_interrupted()?;
            self.work(step);
            self.measure()?;
        }
        let Self { programs, stage, record, stalled } = self;
        let agent = &stage.agents[round % ROUNDS % stage.agents.len()];
        doctor::examine(stage, agent)?;
        record.note("stall", stall(agent, round).map(|client| stalled.push_front(client)));
        stalled.truncate(STALLED);
        record.note("restore", programs.restore(agent));
        let end = if round % 4 < 2 { End::Kill } else { End::Terminate };
        match round % 2 {
            0 => stage.restart_voter(end)?,
            _ => stage.replace_visitor(&format!("visitor-{round}"), end)?,
        }
        // Half of the visitors are removed some time after their end, and the others expire.
        if round > 8 && [3, 5].contains(&(round % 8)) {
            let request = json!({ "name": format!("visitor-{}", round - 4), "prune": true });
            record
                .note("prune", stage.agents[0].call("POST", "/v1/force-leave", &request).map(drop));
        }
        Ok(())
    }

    /// Runs each operation on the next agent, and then in all concurrent clients.
    fn work(&mut self, step: usize) {
        let stage = &*self.stage;
        let client = |agent: usize, number| {
            let run = |it: &Operation| (it.name, (it.run)(stage, &stage.agents[agent], number));
            Vec::from_iter(operations().map(run))
        };
        let (next, asked) = (step % stage.agents.len(), ASKED.map(|it| [it; CLIENTS]).concat());
        let first = step * (1 + asked.len());
        let mut results = client(next, first);
        thread::scope(|scope| {
            let start = |(agent, number)| scope.spawn(move || client(agent, number));
            let clients = Vec::from_iter(asked.into_iter().zip(first + 1..).map(start));
            results.extend(clients.into_iter().flat_map(|it| it.join().expect("no panic")));
        });
        results.push(("relay", self.programs.relay(&stage.agents[next], step)));
        results.into_iter().for_each(|(name, result)| self.record.note(name, result));
    }

    /// Takes each agent through its cheapest state. A voter needs about 300 kB more as the leader,
    /// and 400 kB more just before it shortens its log.
    fn settle(&mut self) -> Result<()> {
        thread::sleep(IDLE);
        for number in 0..2 * WATCHED {
            if number == WATCHED {
                self.record.note("failover", fail_over(self.stage));
            }
            self.record.note("lock", lock(self.stage, &self.stage.agents[0], number));
            if number.is_multiple_of(20) {
                self.measure()?;
            }
        }
        Ok(())
    }

    fn measure(&mut self) -> Result<()> {
        for (name, program) in &self.programs.running {
            self.record.measure_program(name, program)?;
        }
        let agents = self.stage.agents.iter().enumerate();
        for (_, agent) in agents.filter(|(index, _)| ![RESTARTED, VISITOR].contains(index)) {
            self.record.measure(agent, &self.stage.files_of(agent.name()))?;
        }
        Ok(())
    }
}
