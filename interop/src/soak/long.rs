//! The long form: a cluster on each transport works for an hour, with restarts, failovers, rests and clients that
//! vanish. So do one with Serf agents, and an autoscaling fleet.

use std::collections::VecDeque;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum as _};
use serde_json::json;

use super::failover::fail_over;
use super::operations::{JOB, OPERATIONS, fill_histories, repeat, stall};
use super::pace::{self, ROUND};
use super::programs::Programs;
use super::record::{Record, data};
use super::stage::{End, RESTARTED, Stage, VISITOR};
use super::{churn, doctor, flapping, mixed};
use crate::interrupt;
use crate::peers::Transport;
use crate::view::View as _;

/// The options of the long form.
#[derive(Debug, Args)]
pub(crate) struct SoakOptions {
    /// The length of the run. Its first third does not count, because histories and caches fill up.
    #[arg(long, default_value = "1h", value_parser = humantime::parse_duration)]
    time: Duration,
    /// Run only on this transport. By default a cluster on each transport runs at the same time. The one with
    /// Serf agents and the autoscaling fleet use UDP.
    #[arg(long, value_enum)]
    transport: Option<Transport>,
    /// Run only the autoscaling fleet, which replaces an ephemeral worker every two seconds.
    #[arg(long, conflicts_with = "transport")]
    churn: bool,
}

/// The number of clients that stay connected without reading.
const STALLED: usize = 10;

/// Runs the clusters, and prints the slopes of their costs.
///
/// # Errors
///
/// Fails if a cost grows, if an agent ends or panics, or if many operations fail.
pub(crate) fn run_soak(options: &SoakOptions) -> Result<()> {
    interrupt::install_handlers()?;
    ensure!(options.time >= ROUND * 12, "a soak needs at least 3 minutes to see a trend");
    let is_wanted = |transport: &&Transport| {
        !options.churn && options.transport.is_none_or(|only| only == **transport)
    };
    let results: Vec<_> = thread::scope(|scope| {
        let start = |&it: &Transport| (it.to_string(), scope.spawn(move || soak(it, options.time)));
        let mut runs: Vec<_> =
            Transport::value_variants().iter().filter(is_wanted).map(start).collect();
        if is_wanted(&&Transport::Udp) {
            runs.push(("with serf".to_owned(), scope.spawn(|| mixed::soak(options.time))));
        }
        if options.churn || is_wanted(&&Transport::Udp) {
            runs.push(("churn".to_owned(), scope.spawn(|| churn::soak(options.time))));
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

fn soak(transport: Transport, time: Duration) -> Result<Record> {
    let mut stage = Stage::start(transport)?;
    fill_histories(&stage)?;
    let operations = || OPERATIONS.iter().chain([&JOB]);
    operations().try_for_each(|it| repeat(&stage, it, 0..it.remembered))?;
    let (mut record, mut stalled) = (Record::default(), VecDeque::new());
    let programs = Programs::start(&stage)?;
    let (start, mut number) = (Instant::now(), 0);
    for round in (0_usize..).take_while(|_| start.elapsed() < time) {
        pace::round(|| {
            let agent = &stage.agents[number % stage.agents.len()];
            for operation in operations() {
                record.note(operation.name, (operation.run)(&stage, agent, number));
            }
            record.note("relay", programs.relay(agent, number));
            number += 1;
        })?;
        let agent = &stage.agents[round % stage.agents.len()];
        doctor::examine(&stage, agent)?;
        record.note("stall", stall(agent, round).map(|client| stalled.push_front(client)));
        stalled.truncate(STALLED);
        record.note("restore", programs.restore(agent));
        for (name, program) in &programs.running {
            record.measure_program(name, program, start.elapsed())?;
        }
        let agents = stage.agents.iter().enumerate();
        for (_, agent) in agents.filter(|(index, _)| ![RESTARTED, VISITOR].contains(index)) {
            record.measure(agent, &stage.files_of(agent.name()), start.elapsed())?;
        }
        if round % 50 == 4 {
            record.note("rest", flapping::rest(&stage));
        }
        // A leader needs more than a follower. With regular changes, a voter is both in each third of the run.
        if round % 8 == 1 {
            record.note("failover", fail_over(&stage));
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
            let (minutes, data) =
                (start.elapsed().as_secs() / 60, data(stage.agents[0].process())?);
            println!(
                "{transport:9} {minutes:3} min: {number} operations of each kind, a has {data:.0} kB"
            );
        }
    }
    stage.ensure_sound()?;
    Ok(record)
}
