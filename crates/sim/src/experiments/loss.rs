//! Measures what packet loss does to a cluster: false alarms, detection times and traffic.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::{ConfigError, Instant};
use serde::Serialize;

use super::lifeguard::System;
use super::text::{aligned, rate, row, shown};
use super::{Contestant, lossy};
use crate::base::rng::Rng;
use crate::base::statistics::{quantile, to_f64};
use crate::base::units::all_seconds;
use crate::network::Carrier;
use crate::observers::Stop;
use crate::observers::ledger::Verdict;
use crate::report::page::{Chart, Page, Scale, Series};
use crate::run::repeat::{Progress, cores, side_by_side};

/// The parameters of the experiment.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The contestants to compare.
    pub contestants: Vec<Contestant>,
    /// The number of members.
    pub nodes: u32,
    /// The shares of packets to lose, on streams too.
    pub losses: Vec<f64>,
    /// The number of members that crash in each world, one after another.
    pub crashes: u32,
    /// The simulated time for which each world is measured.
    pub lasts: Duration,
    /// The number of worlds for each contestant and loss.
    pub repetitions: u32,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

impl Default for Experiment {
    fn default() -> Self {
        Self {
            contestants: vec![System::Memberlist.into(), System::Mingle.into()],
            nodes: 128,
            losses: vec![0.0, 0.01, 0.02, 0.05, 0.1, 0.2, 0.3],
            crashes: 5,
            lasts: Duration::from_secs(300),
            repetitions: 10,
            seed: 1,
        }
    }
}

/// The results of one contestant with one loss.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The name of the contestant.
    pub system: String,
    /// The share of lost packets.
    pub loss: f64,
    /// The results of each world.
    pub worlds: Vec<Life>,
}

/// The results of one world, over the measured time.
#[derive(Clone, Debug, Serialize)]
pub struct Life {
    /// The number of times that a node began to suspect a member that was up.
    pub false_suspicions: u64,
    /// The number of times that a node declared a member dead that was up.
    pub false_deaths: u64,
    /// The number of members that crashed.
    pub crashes: u32,
    /// Time from each crash until a node declared the member dead, in seconds. Crashes that no node
    /// noticed are left out.
    #[serde(with = "all_seconds")]
    pub detected: Vec<Duration>,
    /// Hours that all members together were up.
    pub node_hours: f64,
    /// Packets that all members sent.
    pub packets: u64,
    /// Bytes in these packets and on streams, without headers.
    pub bytes: u64,
}

/// The time before the measurement, in which the effects of the converged start wear off.
const SETTLE: Duration = Duration::from_secs(15);

impl Experiment {
    /// Returns the number of worlds.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.contestants.len() * self.losses.len() * self.repetitions as usize
    }

    /// Runs all worlds, on all cores. Leaves out worlds that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with the configuration of a contestant.
    pub fn run(&self, progress: &Progress) -> Result<Vec<Row>, ConfigError> {
        self.contestants.iter().try_for_each(|who| who.check())?;
        let seeds: Vec<u64> =
            (0..u64::from(self.repetitions)).map(|number| self.seed.wrapping_add(number)).collect();
        let mut rows = Vec::new();
        for &loss in &self.losses {
            for &who in &self.contestants {
                let live = |&seed: &u64| self.live(who, loss, seed, progress);
                let worlds = side_by_side(&seeds, cores(), progress, live);
                rows.push(Row { system: who.to_string(), loss, worlds });
            }
        }
        Ok(rows)
    }

    fn live(&self, who: Contestant, loss: f64, seed: u64, progress: &Progress) -> Option<Life> {
        let mut rng = Rng::new(seed);
        let mut world = who.converged(self.nodes, &lossy(loss, Carrier::Both), rng.next());
        world.run_until(Instant::ORIGIN + SETTLE);
        let (began, before) = (world.now, world.network.traffic);
        let mut crashed = BTreeMap::new();
        for (host, at) in self.crashes(began, &mut rng) {
            world.run_until(at);
            world.stop(host, Stop::MachineCrashed);
            crashed.insert(host, at);
        }
        world.run_until(began + self.lasts);
        let (end, after) = (world.now, world.network.traffic);
        let ledger = world.watch.ledger.take()?;
        let was_up = |found: &&Verdict| {
            found.at >= began && crashed.get(&found.subject).is_none_or(|at| found.at < *at)
        };
        let detected = |(host, &at): (&u32, &Instant)| {
            let mut about = ledger.verdicts.iter().filter(|found| found.subject == *host);
            about.find(|found| found.at >= at).map(|found| found.at.since(at))
        };
        let missing: Duration = crashed.values().map(|&at| end.since(at)).sum();
        let lived = self.lasts * self.nodes - missing;
        let life = Life {
            false_suspicions: ledger.accusations.iter().filter(was_up).count() as u64,
            false_deaths: ledger.verdicts.iter().filter(was_up).count() as u64,
            crashes: self.crashes,
            detected: crashed.iter().filter_map(detected).collect(),
            node_hours: lived.as_secs_f64() / 3600.0,
            packets: after.packets - before.packets,
            bytes: after.bytes() - before.bytes(),
        };
        (!progress.is_stopped()).then_some(life)
    }

    /// Chooses which members crash, and when. The time has one part more than there are crashes.
    /// One member crashes in each part but the last, so that there is time to detect it.
    fn crashes(&self, began: Instant, rng: &mut Rng) -> Vec<(u32, Instant)> {
        let mut hosts: Vec<u32> = (0..self.nodes).collect();
        rng.shuffle(&mut hosts);
        let part = self.lasts / (self.crashes + 1);
        let mut moment = |number| began + part * number + rng.time_within(Duration::ZERO, part);
        let times = (0..self.crashes).map(&mut moment);
        hosts.into_iter().zip(times).collect()
    }
}

impl Row {
    fn sum(&self, of: fn(&Life) -> u64) -> f64 {
        to_f64(self.worlds.iter().map(of).sum())
    }

    fn node_hours(&self) -> f64 {
        self.worlds.iter().map(|life| life.node_hours).sum()
    }

    fn per_hour(&self, of: fn(&Life) -> u64) -> f64 {
        self.sum(of) / self.node_hours()
    }

    fn per_second(&self, of: fn(&Life) -> u64) -> f64 {
        self.per_hour(of) / 3600.0
    }

    /// Returns the time within which this share of all detected crashes was detected.
    fn detection(&self, share: f64) -> Option<super::Interval> {
        let worlds: Vec<Vec<Duration>> =
            self.worlds.iter().map(|life| life.detected.clone()).collect();
        quantile(&worlds, share)
    }
}

/// Formats the results as a table.
#[must_use]
pub fn tables(experiment: &Experiment, rows: &[Row]) -> String {
    let Experiment { nodes, crashes, repetitions, lasts, .. } = experiment;
    let mut text = format!(
        "{nodes} members, {repetitions} worlds of each kind, {} measured in each, {crashes} crashes\n\
         false: about members that were up, counted in each view; after <: no event, so the rate is below that value with\n\
         95 % confidence; in brackets: the 95 % confidence interval; bytes are without headers\n\n",
        humantime::format_duration(*lasts)
    );
    let mut lines = vec![
        row(&["packets lost,", "first", "", "", "false suspicions", "false deaths", "", "", ""]),
        row(&[
            "and rules",
            "detection, s",
            "99 %",
            "detected",
            "per node-hour",
            "per node-hour",
            "node-hours",
            "packets/s",
            "bytes/s",
        ]),
    ];
    for found in rows {
        let time = |share| found.detection(share).map_or("never".to_owned(), |time| shown(time, 1));
        let events = |of| rate(found.sum(of), found.node_hours());
        let detected = found.sum(|life| life.detected.len() as u64);
        lines.push(vec![
            format!("{} % {}", percent(found.loss), found.system),
            time(0.5),
            time(0.99),
            format!("{detected} of {}", found.sum(|life| life.crashes.into())),
            events(|life| life.false_suspicions),
            events(|life| life.false_deaths),
            format!("{:.0}", found.node_hours()),
            format!("{:.2}", found.per_second(|life| life.packets)),
            format!("{:.0}", found.per_second(|life| life.bytes)),
        ]);
    }
    text += &aligned(&lines);
    text
}

/// Converts a share to percent, and removes the rounding errors of binary fractions.
fn percent(share: f64) -> f64 {
    (share * 1e6).round() / 1e4
}

/// A chart, and how to compute its points.
struct Measure {
    name: &'static str,
    caption: &'static str,
    unit: &'static str,
    scale: Scale,
    of: fn(&Row) -> Option<f64>,
}

const MEASURES: [Measure; 4] = [
    Measure {
        name: "false deaths",
        caption: "How often a node declared a member dead that was up. Lower is better. No point is drawn where this never happened.",
        unit: "per node-hour",
        scale: Scale::Logarithmic,
        of: |row| Some(row.per_hour(|life| life.false_deaths)),
    },
    Measure {
        name: "false suspicions",
        caption: "How often a node began to suspect a member that was up. No point is drawn where this never happened.",
        unit: "per node-hour",
        scale: Scale::Logarithmic,
        of: |row| Some(row.per_hour(|life| life.false_suspicions)),
    },
    Measure {
        name: "first detection",
        caption: "The median time from a crash until a node declares the member dead.",
        unit: "s",
        scale: Scale::FromZero,
        of: |row| row.detection(0.5).map(|time| time.value),
    },
    Measure {
        name: "bytes",
        caption: "What each member sends per second, in packets and on streams, without headers.",
        unit: "B/s",
        scale: Scale::FromZero,
        of: |row| Some(row.per_second(|life| life.bytes)),
    },
];

/// Renders the table and charts as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(experiment: &Experiment, rows: &[Row], command: &str) -> String {
    let mut page = Page::made_by("What packet loss does to a cluster", command);
    page.preformatted(&tables(experiment, rows));
    for measure in &MEASURES {
        let line = |(colour, who): (usize, &Contestant)| {
            let name = who.to_string();
            let of = rows.iter().filter(|row| row.system == name);
            let points = of.filter_map(|row| Some((percent(row.loss), (measure.of)(row)?)));
            let points = points.collect();
            Series::new(name, points, colour)
        };
        page.draw(&Chart {
            title: measure.name,
            caption: measure.caption,
            x: "% of packets lost",
            y: measure.unit,
            x_scale: Scale::FromZero,
            y_scale: measure.scale,
            lines: experiment.contestants.iter().enumerate().map(line).collect(),
        });
    }
    page.html()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn small() -> Experiment {
        Experiment {
            nodes: 32,
            losses: vec![0.0, 0.3],
            crashes: 2,
            lasts: Duration::from_secs(120),
            repetitions: 2,
            ..Experiment::default()
        }
    }

    #[test]
    fn loss_causes_suspicions_but_hides_no_crash() {
        let experiment = small();
        let rows = experiment.run(&Progress::default()).unwrap();
        assert_eq!(rows.iter().map(|row| row.worlds.len()).sum::<usize>(), experiment.runs());
        for row in &rows {
            assert_eq!(row.sum(|life| life.detected.len() as u64), 4.0, "{row:?}");
            let suspicions = row.sum(|life| life.false_suspicions);
            assert_eq!(suspicions > 0.0, row.loss > 0.0, "{row:?}");
            // Two of 32 members are down, on average for half of the time.
            assert!((1.9..2.14).contains(&row.node_hours()), "{row:?}");
            assert!(row.per_second(|life| life.packets) > 1.9, "a ping and an ack: {row:?}");
        }
        let text = tables(&experiment, &rows);
        assert!(text.contains("30 % mingle") && text.contains("< "), "{text}");
        assert_eq!(page(&experiment, &rows, "again").matches("<figure>").count(), MEASURES.len());
    }

    #[test]
    fn members_crash_one_after_another_and_early_enough_to_be_detected() {
        let experiment = small();
        let crashes = experiment.crashes(Instant::ORIGIN, &mut Rng::new(1));
        let times: Vec<u64> = crashes.iter().map(|(_, at)| at.as_nanos() / 1_000_000_000).collect();
        assert!(times[0] < 40 && (40..80).contains(&times[1]), "{crashes:?}");
        assert_ne!(crashes[0].0, crashes[1].0);
    }
}
