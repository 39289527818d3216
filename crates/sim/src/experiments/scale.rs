//! Measures traffic, and how fast news spreads, in clusters of a hundred to ten thousand members.

use std::time::Duration;

use mingle_proto::{ConfigError, Instant};
use serde::Serialize;

use super::Contestant;
use super::lifeguard::System;
use super::text::{aligned, row};
use crate::base::rng::Rng;
use crate::base::statistics::{mean_with_interval, to_f64};
use crate::observers::Stop;
use crate::report::page::{Chart, Page, Scale, Series};
use crate::run::repeat::{Progress, cores, side_by_side};
use crate::scenario::Standing;
use crate::world::{SEEDS, World};

/// The parameters of the experiment.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The contestants to compare.
    pub contestants: Vec<Contestant>,
    /// The numbers of members.
    pub nodes: Vec<u32>,
    /// The number of members that crash in each world, one after another.
    pub crashes: u32,
    /// The number of worlds for each contestant and size.
    pub repetitions: u32,
    /// The number of worlds to run in parallel. One with 10,000 members takes 5 GiB.
    pub at_a_time: usize,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

impl Default for Experiment {
    fn default() -> Self {
        Self {
            contestants: vec![System::Memberlist.into(), System::Mingle.into()],
            nodes: vec![100, 300, 1000, 3000, 10_000],
            crashes: 5,
            repetitions: 3,
            at_a_time: cores(),
            seed: 1,
        }
    }
}

/// The results of one contestant with one size.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The name of the contestant.
    pub system: String,
    /// The number of members.
    pub nodes: u32,
    /// The results of each world.
    pub worlds: Vec<Life>,
}

/// The results of one world. Times are in seconds. Bytes are without headers.
#[derive(Clone, Debug, Serialize)]
pub struct Life {
    /// Packets that each member sends per second while nothing happens.
    pub packets: f64,
    /// Bytes that each member sends per second while nothing happens.
    pub bytes: f64,
    /// Time until a new member sees all others; `None` if that took more than two minutes.
    pub joined: Option<f64>,
    /// Time until all others see the new member.
    pub announced: Option<f64>,
    /// Bytes that each member sent because of the join, in addition to its idle traffic.
    pub join_bytes: f64,
    /// Time from each crash until a node declared the member dead.
    pub detected: Vec<f64>,
    /// Time from then until all nodes had.
    pub spread: Vec<f64>,
    /// Bytes that each member sent because of a crash, in addition to its idle traffic.
    pub crash_bytes: f64,
    /// The number of changes that a member saw for each join or crash. 1 is ideal.
    pub changes: f64,
    /// The number of times that a node declared a member dead that was up.
    pub false_failures: u64,
    /// Hours that all members together lived.
    pub node_hours: f64,
}

/// The time after which an unfinished join or crash is abandoned.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for the effects of a start, join or crash to wear off.
const SETTLE: Duration = Duration::from_secs(10);
/// The time for which idle traffic is measured.
const REST: Duration = Duration::from_secs(30);
/// The interval at which a join is checked for completion. A crash is checked a tenth as often.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Experiment {
    /// Returns the number of worlds.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.contestants.len() * self.nodes.len() * self.repetitions as usize
    }

    /// Runs all worlds. Leaves out worlds that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with the configuration of a contestant.
    pub fn run(&self, progress: &Progress) -> Result<Vec<Row>, ConfigError> {
        self.contestants.iter().try_for_each(|who| who.check())?;
        let seeds: Vec<u64> =
            (0..u64::from(self.repetitions)).map(|number| self.seed.wrapping_add(number)).collect();
        let mut rows = Vec::new();
        for &nodes in &self.nodes {
            for &who in &self.contestants {
                let live = |&seed: &u64| self.live(who, nodes, seed, progress);
                let worlds = side_by_side(&seeds, self.at_a_time, progress, live);
                rows.push(Row { system: who.to_string(), nodes, worlds });
            }
        }
        Ok(rows)
    }

    fn live(&self, who: Contestant, nodes: u32, seed: u64, progress: &Progress) -> Option<Life> {
        let mut rng = Rng::new(seed);
        let mut world = who.converged(nodes, &Standing::default(), rng.next());
        world.run_until(Instant::ORIGIN + SETTLE);
        let idle = Rate::of(&mut world, REST);
        let join = join(&mut world, who, idle)?;
        let (mut detected, mut spread, mut crash_bytes) = (Vec::new(), Vec::new(), Vec::new());
        let mut crashed = Vec::new();
        while crashed.len() < self.crashes as usize && !progress.is_stopped() {
            let host = u32::try_from(rng.index(nodes as usize)).ok()?;
            if crashed.contains(&host) {
                continue;
            }
            crashed.push(host);
            let crash = crash(&mut world, host, idle);
            detected.extend(crash.detected);
            spread.extend(crash.spread);
            crash_bytes.push(crash.bytes);
        }
        let ledger = world.watch.ledger.as_ref()?;
        let failures = ledger.verdicts.iter().filter(|verdict| !crashed.contains(&verdict.subject));
        let changes = to_f64(ledger.changes.iter().sum());
        let outcome = Life {
            packets: idle.packets,
            bytes: idle.bytes,
            joined: join.joined,
            announced: join.announced,
            join_bytes: join.bytes,
            detected,
            spread,
            crash_bytes: mean_with_interval(&crash_bytes).value,
            // Discount the members that the new one discovers. They are not changes.
            changes: (changes - f64::from(nodes)) / f64::from(nodes) / f64::from(1 + self.crashes),
            false_failures: failures.count() as u64,
            node_hours: world.now.since(Instant::ORIGIN).as_secs_f64() * f64::from(nodes) / 3600.0,
        };
        (!progress.is_stopped()).then_some(outcome)
    }
}

/// The mean traffic that a member sends per second.
#[derive(Clone, Copy)]
struct Rate {
    packets: f64,
    bytes: f64,
}

impl Rate {
    fn of(world: &mut World, time: Duration) -> Self {
        let before = world.network.traffic;
        world.run_until(world.now + time);
        let node_seconds = to_f64(world.hosts.len() as u64) * time.as_secs_f64();
        let after = world.network.traffic;
        let packets = to_f64(after.packets - before.packets) / node_seconds;
        Self { packets, bytes: to_f64(after.bytes() - before.bytes()) / node_seconds }
    }
}

/// Returns the bytes that each member has sent since `since`, in addition to its idle traffic.
fn beyond(world: &World, before: u64, since: Instant, idle: Rate) -> f64 {
    let each = to_f64(world.network.traffic.bytes() - before) / to_f64(world.hosts.len() as u64);
    each - idle.bytes * world.now.since(since).as_secs_f64()
}

struct Join {
    joined: Option<f64>,
    announced: Option<f64>,
    bytes: f64,
}

/// Starts one more member, which joins the first [`SEEDS`] members.
fn join(world: &mut World, who: Contestant, idle: Rate) -> Option<Join> {
    let others = world.hosts.len();
    let newcomer = u32::try_from(others).ok()?;
    world.add_hosts(1);
    world.watch.ledger.as_mut()?.newcomer = Some(newcomer);
    let (begin, before) = (world.now, world.network.traffic.bytes());
    who.join(world, newcomer, SEEDS).ok()?;
    let (mut joined, mut announced) = (None, None);
    while (joined.is_none() || announced.is_none()) && world.now.since(begin) < TIMEOUT {
        world.run_until(world.now + CHECK_INTERVAL);
        if joined.is_none() && world.host(newcomer).live_count() == others + 1 {
            joined = Some(world.now.since(begin).as_secs_f64());
        }
        let arrivals = &world.watch.ledger.as_ref()?.arrivals;
        if announced.is_none() && arrivals.len() >= others {
            announced = arrivals.last().map(|last| last.since(begin).as_secs_f64());
        }
    }
    world.run_until(world.now + SETTLE);
    Some(Join { joined, announced, bytes: beyond(world, before, begin, idle) })
}

struct Crash {
    detected: Option<f64>,
    spread: Option<f64>,
    bytes: f64,
}

/// Crashes a machine.
fn crash(world: &mut World, host: u32, idle: Rate) -> Crash {
    let (begin, before) = (world.now, world.network.traffic.bytes());
    world.stop(host, Stop::MachineCrashed);
    let others = world.hosts.iter().filter(|host| host.is_up()).count();
    let verdicts = |world: &World| -> Vec<Instant> {
        let ledger = world.watch.ledger.as_ref();
        let all = ledger.into_iter().flat_map(|ledger| &ledger.verdicts);
        all.filter(|verdict| verdict.subject == host).map(|verdict| verdict.at).collect()
    };
    let found = loop {
        world.run_until(world.now + 10 * CHECK_INTERVAL);
        let found = verdicts(world);
        if found.len() >= others || world.now.since(begin) >= TIMEOUT {
            break found;
        }
    };
    world.run_until(world.now + SETTLE);
    let first = found.first();
    let last = found.last().filter(|_| found.len() >= others);
    Crash {
        detected: first.map(|first| first.since(begin).as_secs_f64()),
        spread: first.zip(last).map(|(first, last)| last.since(*first).as_secs_f64()),
        bytes: beyond(world, before, begin, idle),
    }
}

/// A column of the table and its chart, and how to compute the values.
struct Measure {
    name: &'static str,
    unit: &'static str,
    caption: &'static str,
    of: fn(&Life) -> Vec<f64>,
}

const MEASURES: [Measure; 9] = [
    Measure {
        name: "first detection",
        unit: "s",
        caption: "The mean time from a crash until a node declares the member dead.",
        of: |life| life.detected.clone(),
    },
    Measure {
        name: "dissemination",
        unit: "s",
        caption: "The mean time from the first such declaration until all nodes have made it.",
        of: |life| life.spread.clone(),
    },
    Measure {
        name: "join",
        unit: "s",
        caption: "The time from the start of a new member until it sees all others.",
        of: |life| life.joined.into_iter().collect(),
    },
    Measure {
        name: "all see it",
        unit: "s",
        caption: "The time from the start of a new member until all others see it.",
        of: |life| life.announced.into_iter().collect(),
    },
    Measure {
        name: "packets at rest",
        unit: "/s",
        caption: "Packets that each member sends per second while nothing happens.",
        of: |life| vec![life.packets],
    },
    Measure {
        name: "bytes at rest",
        unit: "B/s",
        caption: "Bytes that each member sends per second while nothing happens, in packets and on streams, without headers.",
        of: |life| vec![life.bytes],
    },
    Measure {
        name: "bytes of a join",
        unit: "B",
        caption: "Bytes that a join makes each member send, in addition to its idle traffic.",
        of: |life| vec![life.join_bytes],
    },
    Measure {
        name: "bytes of a crash",
        unit: "B",
        caption: "Bytes that a crash makes each member send, in addition to its idle traffic.",
        of: |life| vec![life.crash_bytes],
    },
    Measure {
        name: "view events",
        unit: "",
        caption: "How many changes each member sees for each join or crash; 1 is ideal.",
        of: |life| vec![life.changes],
    },
];

impl Measure {
    fn mean(&self, row: &Row) -> Option<f64> {
        let values: Vec<f64> = row.worlds.iter().flat_map(self.of).collect();
        (!values.is_empty()).then(|| mean_with_interval(&values).value)
    }
}

/// Formats the results as a table.
#[must_use]
pub fn tables(experiment: &Experiment, rows: &[Row]) -> String {
    let Experiment { crashes, repetitions, .. } = experiment;
    let mut text = format!(
        "means of {repetitions} worlds of each size, with {crashes} crashes in each; bytes are sent by each member, without headers\n\n"
    );
    let heads = MEASURES.iter().map(|measure| match measure.unit {
        "" => measure.name.to_owned(),
        unit => format!("{}, {unit}", measure.name),
    });
    let mut lines = vec![row(&["members, rules"])];
    lines[0].extend(heads);
    lines[0].push("false failures".to_owned());
    for found in rows {
        let mut cells = vec![format!("{} {}", found.nodes, found.system)];
        cells.extend(MEASURES.iter().map(|measure| match measure.mean(found) {
            None => "never".to_owned(),
            Some(value) if value.abs() < 100.0 => format!("{value:.2}"),
            Some(value) => format!("{value:.0}"),
        }));
        let failures: u64 = found.worlds.iter().map(|life| life.false_failures).sum();
        let hours: f64 = found.worlds.iter().map(|life| life.node_hours).sum();
        cells.push(format!("{failures} in {hours:.0} h"));
        lines.push(cells);
    }
    text += &aligned(&lines);
    text
}

/// Renders the table and charts as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(experiment: &Experiment, rows: &[Row], command: &str) -> String {
    let mut page = Page::made_by("How delays and traffic grow with the cluster", command);
    page.preformatted(&tables(experiment, rows));
    for measure in &MEASURES {
        let line = |(colour, who): (usize, &Contestant)| {
            let name = who.to_string();
            let of = rows.iter().filter(|row| row.system == name);
            let points = of.filter_map(|row| Some((f64::from(row.nodes), measure.mean(row)?)));
            let points = points.collect();
            Series::new(name, points, colour)
        };
        page.draw(&Chart {
            title: measure.name,
            caption: measure.caption,
            x: "members",
            y: measure.unit,
            x_scale: Scale::Logarithmic,
            y_scale: Scale::FromZero,
            lines: experiment.contestants.iter().enumerate().map(line).collect(),
        });
    }
    page.html()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_size_has_plausible_results() {
        let experiment =
            Experiment { nodes: vec![20, 60], crashes: 2, repetitions: 1, ..Experiment::default() };
        let rows = experiment.run(&Progress::default()).unwrap();
        assert_eq!(rows.len(), experiment.runs());
        for row in &rows {
            let [life] = &row.worlds[..] else { panic!("one world of each: {row:?}") };
            assert!((life.packets - 2.0).abs() < 0.5, "a ping and an ack each second: {life:?}");
            assert!(life.joined.unwrap() < 1.0 && life.announced.unwrap() < 5.0, "{life:?}");
            assert!(life.detected.iter().all(|time| (1.0..20.0).contains(time)), "{life:?}");
            assert_eq!((life.detected.len(), life.spread.len()), (2, 2), "{life:?}");
            assert!(life.join_bytes > 0.0 && life.crash_bytes > 0.0, "{life:?}");
            assert_eq!(life.false_failures, 0, "{life:?}");
            assert!((0.9..1.1).contains(&life.changes), "each change is seen once: {life:?}");
        }
        let text = tables(&experiment, &rows);
        assert!(text.contains("60 mingle") && text.contains("0 in "), "{text}");
        assert_eq!(page(&experiment, &rows, "again").matches("<figure>").count(), MEASURES.len());
    }
}
