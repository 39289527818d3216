//! Measures failure detection when faults combine: each kind of failure, at each share of the
//! cluster, under each background load.

use std::collections::BTreeSet;
use std::time::Duration;

use mingle_proto::{ConfigError, Instant};
use serde::Serialize;

use super::lifeguard::System;
use super::text::{aligned, row};
use super::{Contestant, lossy};
use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::base::statistics::to_f64;
use crate::network::nodes::NodeSet;
use crate::network::{Carrier, Effect, Rule};
use crate::observers::Stop;
use crate::run::repeat::{Progress, cores, side_by_side};
use crate::world::World;

/// The way in which the victims fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Failure {
    /// Their processes crash, so their hosts refuse connections
    Process,
    /// Their hosts lose power
    Machine,
    /// Their processes are suspended, so their hosts still accept connections
    Pause,
    /// They are partitioned from the survivors
    Partition,
}

/// The trouble that the cluster has before and after the failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Background {
    /// None
    Calm,
    /// Two members pause for 4 s in every 9 s
    TwoSlow,
    /// All members stall for a third of a second in every 3 s
    Starved,
    /// The network loses a tenth of all packets
    Loss,
}

/// The parameters of the experiment. Each combination of the four lists is a cell.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Experiment {
    /// The kinds of failure.
    pub failures: Vec<Failure>,
    /// The shares of the members that fail. At least one member fails, and at least two survive.
    pub shares: Vec<f64>,
    /// The background loads.
    pub backgrounds: Vec<Background>,
    /// The numbers of members.
    pub sizes: Vec<u32>,
    /// The number of worlds for each cell and set of rules.
    pub repetitions: u32,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

impl Default for Experiment {
    fn default() -> Self {
        use Background::{Calm, Loss, Starved, TwoSlow};
        Self {
            failures: vec![Failure::Process, Failure::Machine, Failure::Pause, Failure::Partition],
            shares: vec![0.0, 0.1, 0.2, 0.35, 0.65],
            backgrounds: vec![Calm, TwoSlow, Starved, Loss],
            sizes: vec![5, 20, 60, 300],
            repetitions: 9,
            seed: 1,
        }
    }
}

/// One combination of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Cell {
    /// The kind of failure.
    pub failure: Failure,
    /// The background load.
    pub background: Background,
    /// The number of members.
    pub nodes: u32,
    /// The number of members that fail.
    pub victims: u32,
}

/// The results of one cell, from the same seeds for both sets of rules.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// The cell.
    #[serde(flatten)]
    pub cell: Cell,
    /// The worlds with mingle's rules.
    pub mingle: Vec<Life>,
    /// The worlds with the rules of Go memberlist.
    pub memberlist: Vec<Life>,
}

/// The results of one world.
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct Life {
    /// Seconds until all survivors had declared all victims dead, or 600 if they had not by then.
    pub seconds: f64,
    /// The times that a survivor declared a survivor dead, until a minute after the failure.
    pub false_verdicts: u64,
}

/// The failure comes at a random moment of the first [`SLOW_PERIOD`] after this time.
const SETTLE: Duration = Duration::from_secs(40);
/// Both sets of rules have the same time for false verdicts, however long their detection takes.
const WINDOW: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(600);
const SLOW_PERIOD: Duration = Duration::from_secs(9);
const STALL_PERIOD: Duration = Duration::from_secs(3);
const SYSTEMS: [System; 2] = [System::Mingle, System::Memberlist];

impl Experiment {
    fn cells(&self) -> Vec<Cell> {
        let mut cells = Vec::new();
        for (&failure, &background) in pairs(&self.failures, &self.backgrounds) {
            for (&nodes, share) in pairs(&self.sizes, &self.shares) {
                let enough = |count: &u32| f64::from(*count) + 0.5 > share * f64::from(nodes);
                let victims = (1..nodes - 2).find(enough).unwrap_or(nodes - 2);
                cells.push(Cell { failure, background, nodes, victims });
            }
        }
        cells.dedup();
        cells
    }

    /// Returns the number of worlds.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.cells().len() * SYSTEMS.len() * self.repetitions as usize
    }

    /// Runs all worlds, on all cores. Leaves out worlds that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with one of the two configurations.
    ///
    /// # Panics
    ///
    /// Panics if a size is below 3.
    pub fn run(&self, progress: &Progress) -> Result<Vec<Row>, ConfigError> {
        SYSTEMS.iter().try_for_each(|system| system.config().check())?;
        let seeds: Vec<u64> =
            (0..u64::from(self.repetitions)).map(|number| self.seed.wrapping_add(number)).collect();
        let row = |cell: Cell| {
            let [mingle, memberlist] = SYSTEMS.map(|system| {
                let live = |&seed: &u64| (!progress.is_stopped()).then(|| cell.live(system, seed));
                side_by_side(&seeds, cores(), progress, live)
            });
            Row { cell, mingle, memberlist }
        };
        Ok(self.cells().into_iter().map(row).collect())
    }
}

fn pairs<'a, A, B>(one: &'a [A], other: &'a [B]) -> impl Iterator<Item = (&'a A, &'a B)> {
    one.iter().flat_map(move |a| other.iter().map(move |b| (a, b)))
}

/// A host that is suspended again and again.
#[derive(Clone, Copy, Debug)]
struct Stall {
    host: u32,
    period: Duration,
    length: Duration,
    is_beginning: bool,
}

/// A world with its background load.
struct Loaded {
    world: World,
    stalls: Agenda<Instant, Stall>,
    /// The hosts from this one on stall no more.
    stalling: u32,
}

impl Loaded {
    fn new(cell: Cell, system: System, rng: &mut Rng) -> Self {
        let loss = if cell.background == Background::Loss { 0.1 } else { 0.0 };
        let network = lossy(loss, Carrier::Both);
        let world = Contestant::from(system).converged(cell.nodes, &network, rng.next());
        let (hosts, period, length) = match cell.background {
            Background::Calm | Background::Loss => (0, Duration::ZERO, Duration::ZERO),
            Background::TwoSlow => (2, SLOW_PERIOD, Duration::from_secs(4)),
            Background::Starved => (cell.nodes, STALL_PERIOD, STALL_PERIOD / 9),
        };
        let mut stalls = Agenda::default();
        for host in 0..hosts {
            let at = Instant::ORIGIN + rng.time_within(Duration::ZERO, period);
            stalls.add(at, Stall { host, period, length, is_beginning: true });
        }
        Self { world, stalls, stalling: cell.nodes }
    }

    fn run_until(&mut self, end: Instant) {
        while let Some((at, stall)) = self.stalls.pop_due(end) {
            let Stall { host, period, length, is_beginning } = stall;
            if host < self.stalling {
                self.world.run_until(at);
                self.world.set_condition(host, |it| it.frozen = is_beginning);
                let next = at + if is_beginning { length } else { period.saturating_sub(length) };
                self.stalls.add(next, Stall { is_beginning: !is_beginning, ..stall });
            }
        }
        self.world.run_until(end);
    }

    /// Fails the hosts from `first` on.
    fn fail(&mut self, failure: Failure, first: u32) {
        let world = &mut self.world;
        let [survivors, victims] = [0..first, first..world.all().end].map(Vec::from_iter);
        if failure == Failure::Partition {
            for (from, to) in [(&survivors, &victims), (&victims, &survivors)] {
                let (from, to) = (NodeSet::of(from), NodeSet::of(to));
                world.network.add(Rule { from, to, carrier: Carrier::Both, effect: Effect::Cut });
            }
            return;
        }
        self.stalling = first;
        for host in victims {
            match failure {
                Failure::Process => world.stop(host, Stop::ProcessCrashed),
                Failure::Machine => world.stop(host, Stop::MachineCrashed),
                Failure::Pause | Failure::Partition => {
                    world.set_condition(host, |it| it.frozen = true);
                }
            }
        }
    }
}

impl Cell {
    fn live(self, system: System, seed: u64) -> Life {
        let mut rng = Rng::new(seed);
        let began = Instant::ORIGIN + SETTLE + rng.time_within(Duration::ZERO, SLOW_PERIOD);
        let mut loaded = Loaded::new(self, system, &mut rng);
        loaded.run_until(began);
        let survivors = self.nodes - self.victims;
        let sees_live = |&(observer, victim): &(u32, u32)| {
            let node = loaded.world.host(observer).node.as_ref();
            node.and_then(|it| it.member(&format!("n{victim}")))
                .is_some_and(|it| it.state.is_live())
        };
        let all = (0..survivors).flat_map(|it| (survivors..self.nodes).map(move |of| (it, of)));
        let mut unaware: BTreeSet<_> = all.filter(sees_live).collect();
        loaded.fail(self.failure, survivors);
        let (mut last, mut false_verdicts) = (began, 0);
        while loaded.world.now < began + if unaware.is_empty() { WINDOW } else { LIMIT } {
            loaded.run_until(loaded.world.now + Duration::from_secs(1));
            let ledger = loaded.world.watch.ledger.as_mut().expect("the world keeps a ledger");
            ledger.accusations.clear();
            for verdict in ledger.verdicts.drain(..).filter(|it| it.observer < survivors) {
                if verdict.at >= began && unaware.remove(&(verdict.observer, verdict.subject)) {
                    last = verdict.at;
                }
                let is_false = verdict.subject < survivors && verdict.at <= began + WINDOW;
                false_verdicts += u64::from(is_false);
            }
        }
        let time = if unaware.is_empty() { last.since(began) } else { LIMIT };
        Life { seconds: time.as_secs_f64(), false_verdicts }
    }

    fn is_crash(self) -> bool {
        matches!(self.failure, Failure::Process | Failure::Machine)
    }
}

fn median(worlds: &[Life]) -> f64 {
    let mut times: Vec<f64> = worlds.iter().map(|life| life.seconds).collect();
    times.sort_by(f64::total_cmp);
    times.get(times.len().saturating_sub(1) / 2).copied().unwrap_or(f64::NAN)
}

fn false_verdicts<'a>(worlds: impl IntoIterator<Item = &'a Life>) -> u64 {
    worlds.into_iter().map(|life| life.false_verdicts).sum()
}

impl Row {
    /// Returns mingle's median as a multiple of memberlist's.
    fn ratio(&self) -> f64 {
        median(&self.mingle) / median(&self.memberlist)
    }
}

fn name(value: &impl clap::ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}

/// Formats the results as a table, with a summary.
#[must_use]
pub fn tables(rows: &[Row]) -> String {
    let mut lines = vec![
        row(&["", "", "", "median, s", "", "", "longest, s", "false verdicts", ""]),
        row(&[
            "failure",
            "background",
            "victims",
            "mingle",
            "memberlist",
            "ratio",
            "mingle",
            "mingle",
            "memberlist",
        ]),
    ];
    for found in rows {
        let Cell { failure, background, nodes, victims } = found.cell;
        let longest = found.mingle.iter().map(|life| life.seconds).fold(0.0, f64::max);
        lines.push(vec![
            name(&failure),
            name(&background),
            format!("{victims} of {nodes}"),
            format!("{:.1}", median(&found.mingle)),
            format!("{:.1}", median(&found.memberlist)),
            format!("{:.2}", found.ratio()),
            format!("{longest:.1}"),
            false_verdicts(&found.mingle).to_string(),
            false_verdicts(&found.memberlist).to_string(),
        ]);
    }
    let crashes: Vec<f64> = rows.iter().filter(|it| it.cell.is_crash()).map(Row::ratio).collect();
    let mean = crashes.iter().map(|&it| libm::log(it)).sum::<f64>() / to_f64(crashes.len() as u64);
    let ratios = crashes.iter().copied().reduce(f64::max).map(|worst| {
        format!(
            "ratio for crashes (process, machine): {:.2} in the geometric mean, {worst:.2} at worst\n",
            libm::exp(mean)
        )
    });
    format!(
        "time until all survivors have declared all victims dead; false verdicts are counted in each view\n\n\
         {}\n{}false verdicts: {} with mingle's rules, {} with memberlist's\n",
        aligned(&lines),
        ratios.unwrap_or_default(),
        false_verdicts(rows.iter().flat_map(|it| &it.mingle)),
        false_verdicts(rows.iter().flat_map(|it| &it.memberlist)),
    )
}

/// Renders the table as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(rows: &[Row], command: &str) -> String {
    let mut page = crate::report::page::Page::made_by("Failure detection under load", command);
    page.preformatted(&tables(rows));
    page.html()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_has_at_least_one_victim_and_leaves_two_survivors() {
        let experiment = Experiment {
            failures: vec![Failure::Machine],
            backgrounds: vec![Background::Calm],
            shares: vec![0.0, 0.1, 0.35, 1.0],
            sizes: vec![5, 60],
            ..Experiment::default()
        };
        let victims: Vec<_> = experiment.cells().iter().map(|cell| cell.victims).collect();
        assert_eq!(victims, [1, 2, 3, 1, 6, 21, 58]);
    }

    #[test]
    fn each_failure_is_detected_as_fast_as_its_host_reveals_it() {
        let experiment = Experiment {
            backgrounds: vec![Background::Calm],
            shares: vec![0.0],
            sizes: vec![12],
            repetitions: 3,
            ..Experiment::default()
        };
        let rows = experiment.run(&Progress::default()).unwrap();
        let [process, machine, pause, partition] = [0, 1, 2, 3].map(|it| median(&rows[it].mingle));
        assert!(process < machine && machine.max(partition) < pause && pause < 10.0, "{rows:?}");
        assert!(tables(&rows).ends_with("0 with mingle's rules, 0 with memberlist's\n"));
    }
}
