//! Finds settings with which a cluster notices crashes in time, by simulating candidates.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use mingle_proto::{Config, Instant};
use serde::Serialize;

use super::lossy;
use super::text::{aligned, row};
use crate::base::rng::Rng;
use crate::base::statistics::{quantile, to_f64};
use crate::network::{Carrier, Latency};
use crate::observers::Stop;
use crate::observers::ledger::Ledger;
use crate::observers::ledger::Verdict;
use crate::run::repeat::{Progress, side_by_side};
use crate::scenario::Standing;
use crate::world::{World, converged};

/// The cluster to plan for, and the target.
#[derive(Clone, Debug)]
pub struct Question {
    /// The number of members.
    pub nodes: u32,
    /// The share of packets that is lost in each direction.
    pub loss: f64,
    /// The median round-trip time.
    pub rtt: Duration,
    /// The time within which all members must know of 99 in 100 crashes.
    pub detect: Duration,
    /// The minimum number of crashes to simulate with each candidate.
    pub crashes: u32,
    /// The number of worlds to run in parallel.
    pub at_a_time: usize,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

/// The settings that a plan chooses. All others are those of the profile for a LAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// See [`Config::probe_interval`].
    #[serde(with = "crate::base::units::duration")]
    pub probe_interval: Duration,
    /// See [`Config::probe_timeout`].
    #[serde(with = "crate::base::units::duration")]
    pub probe_timeout: Duration,
    /// See [`Config::gossip_interval`].
    #[serde(with = "crate::base::units::duration")]
    pub gossip_interval: Duration,
    /// See [`Config::pause_tolerance`].
    #[serde(with = "crate::base::units::duration")]
    pub pause_tolerance: Duration,
}

/// The results of one candidate. Times are in seconds.
#[derive(Clone, Debug, Serialize)]
pub struct Trial {
    /// The settings of the candidate.
    pub settings: Settings,
    /// Time until a node declared a crashed member dead: the median and the 99th percentile.
    pub first: Option<(f64, f64)>,
    /// Time until all nodes had declared it dead: the median and the 99th percentile.
    pub all: Option<(f64, f64)>,
    /// The shortest such time. Shorter pauses are not mistaken for a crash.
    pub shortest: Option<f64>,
    /// The number of simulated crashes.
    pub crashes: u64,
    /// The number of crashes that some members still did not know of at the end.
    pub unknown: u64,
    /// Packets that each member sends per second while nothing happens.
    pub packets: f64,
    /// Bytes that each member sends per second meanwhile, with UDP and IPv4 headers.
    pub bytes: f64,
    /// The number of times that a node declared a member dead that was up.
    pub false_failures: u64,
    /// The number of times that a node suspected a member that was up.
    pub false_suspicions: u64,
    /// Hours that all members lived in all worlds.
    pub node_hours: f64,
}

/// The proposed settings, and all candidates that were tried.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    /// The results of all candidates, from the longest probe interval to the shortest.
    pub trials: Vec<Trial>,
    /// The index of the proposal: the longest interval that meets the target. `None` if none does.
    pub proposed: Option<usize>,
}

/// The candidates for the probe interval, in milliseconds.
const LADDER: [u64; 20] = [
    8000, 6400, 5000, 4000, 3200, 2500, 2000, 1600, 1250, 1000, 800, 640, 500, 400, 320, 250, 200,
    160, 125, 100,
];
/// The index of the LAN profile's interval.
const LAN: usize = 9;

/// The number of probe intervals before the measurement. By then nodes know which views agree.
const SETTLE: u32 = 12;
/// The time for which idle traffic is measured.
const REST: Duration = Duration::from_secs(10);
/// The interval at which the simulation checks whether all members know of the crashes.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// One in this many members crashes, all at the same time, up to [`MOST_CRASHES`].
const CRASHING: u32 = 20;
const MOST_CRASHES: u32 = 25;
/// The size of the UDP and IPv4 headers, in bytes.
const HEADERS: f64 = 28.0;

impl Settings {
    /// Returns a candidate, whose pings wait for at least three round trips. Half of the time until
    /// the detection is for pauses.
    fn at(place: usize, rtt: Duration, detect: Duration) -> Self {
        let lan = Config::lan();
        let probe_interval = Duration::from_millis(LADDER[place]);
        let probe_timeout = lan.probe_timeout.min(probe_interval / 2).max(3 * rtt);
        let gossip_interval =
            (probe_interval / 5).clamp(Duration::from_millis(50), lan.gossip_interval);
        let pause_tolerance = (detect / 2).max(probe_timeout);
        Self { probe_interval, probe_timeout, gossip_interval, pause_tolerance }
    }

    /// Returns `true` if a direct and an indirect probe fit into the interval.
    fn is_possible(&self) -> bool {
        self.probe_timeout * 2 <= self.probe_interval
    }

    fn config(&self) -> Config {
        let Self { probe_interval, probe_timeout, gossip_interval, pause_tolerance } = *self;
        let pause_tolerance = Some(pause_tolerance);
        let lan = Config::lan();
        Config { probe_interval, probe_timeout, gossip_interval, pause_tolerance, ..lan }
    }
}

impl Question {
    /// Returns the number of worlds for each candidate.
    #[must_use]
    pub fn worlds(&self) -> u32 {
        self.crashes.div_ceil(self.crashes_at_once())
    }

    fn crashes_at_once(&self) -> u32 {
        (self.nodes / CRASHING).clamp(1, MOST_CRASHES)
    }

    /// Finds the longest interval that meets the target, and checks that the next longer one does
    /// not. Returns `None` if `progress` was stopped or the round trips are too long.
    #[must_use]
    pub fn answer(&self, progress: &Progress) -> Option<Plan> {
        let last = (0..LADDER.len()).rev().find(|&place| self.settings(place).is_possible())?;
        let mut trials = BTreeMap::new();
        let mut next = Some(LAN.min(last));
        while let Some(place) = next {
            trials.insert(place, self.trial(place, progress)?);
            next = self.next(&trials).filter(|next| *next <= last && !trials.contains_key(next));
        }
        let places: Vec<usize> = trials.keys().copied().collect();
        let trials: Vec<Trial> = trials.into_values().collect();
        let quick = places.iter().zip(&trials).position(|(_, trial)| self.is_met(trial));
        Some(Plan { trials, proposed: quick })
    }

    /// Returns the index of the next candidate to try.
    fn next(&self, trials: &BTreeMap<usize, Trial>) -> Option<usize> {
        let (&quickest, trial) = trials.last_key_value()?;
        if trials.len() == 1 {
            return Some(self.guess(trial))
                .filter(|&guess| guess != quickest)
                .or(Some(quickest + 1));
        }
        match trials.iter().find(|(_, trial)| self.is_met(trial)) {
            Some((slowest, _)) => slowest.checked_sub(1),
            None => Some(quickest + 1),
        }
    }

    fn settings(&self, place: usize) -> Settings {
        Settings::at(place, self.rtt, self.detect)
    }

    /// Estimates which candidate meets the target. The time that a detection takes beyond the
    /// tolerated pause scales with the interval.
    fn guess(&self, lan: &Trial) -> usize {
        let Some((_, all)) = lan.all else { return LADDER.len() - 1 };
        let pause = lan.settings.pause_tolerance.as_secs_f64();
        let target = (self.detect.as_secs_f64() - pause) / (all - pause).max(f64::EPSILON);
        let interval = lan.settings.probe_interval.as_secs_f64() * target;
        let is_quick = |&&millis: &&u64| Duration::from_millis(millis).as_secs_f64() <= interval;
        let quick = LADDER.iter().filter(is_quick).count();
        (LADDER.len() - quick).min(LADDER.len() - 1)
    }

    fn is_met(&self, trial: &Trial) -> bool {
        let limit = self.detect.as_secs_f64();
        trial.unknown * 100 <= trial.crashes && trial.all.is_some_and(|(_, most)| most <= limit)
    }

    fn network(&self) -> Standing {
        Standing {
            latency: Latency::LogNormal { median: self.rtt / 2, sigma: 0.3 },
            ..lossy(self.loss, Carrier::Packets)
        }
    }

    fn trial(&self, place: usize, progress: &Progress) -> Option<Trial> {
        let settings = self.settings(place);
        let seeds: Vec<u64> =
            (0..u64::from(self.worlds())).map(|number| self.seed.wrapping_add(number)).collect();
        let live = |&seed: &u64| self.live(&settings, seed, progress);
        let lives = side_by_side(&seeds, self.at_a_time, progress, live);
        if progress.is_stopped() {
            return None;
        }
        let sum = |of: fn(&Life) -> u64| lives.iter().map(of).sum::<u64>();
        let worlds = to_f64(lives.len() as u64).max(1.0);
        let mean = |of: fn(&Life) -> f64| lives.iter().map(of).sum::<f64>() / worlds;
        let times = |of: fn(&Life) -> &Vec<Duration>| -> Option<(f64, f64)> {
            let times: Vec<Vec<Duration>> = lives.iter().map(|life| of(life).clone()).collect();
            Some((quantile(&times, 0.5)?.value, quantile(&times, 0.99)?.value))
        };
        let packets = mean(|life| life.packets);
        Some(Trial {
            settings,
            first: times(|life| &life.first),
            all: times(|life| &life.all),
            shortest: lives.iter().flat_map(|life| &life.first).min().map(Duration::as_secs_f64),
            crashes: sum(|life| life.crashes),
            unknown: sum(|life| life.crashes - life.all.len() as u64),
            packets,
            bytes: mean(|life| life.bytes) + HEADERS * packets,
            false_failures: sum(|life| life.false_failures),
            false_suspicions: sum(|life| life.false_suspicions),
            node_hours: lives.iter().map(|life| life.node_hours).sum(),
        })
    }

    fn live(&self, settings: &Settings, seed: u64, progress: &Progress) -> Option<Life> {
        let mut rng = Rng::new(seed);
        let mut world = converged(&settings.config(), self.nodes, &self.network(), rng.next());
        world.run_until(Instant::ORIGIN + SETTLE * settings.probe_interval);
        let before = world.network.traffic;
        world.run_until(world.now + REST);
        let after = world.network.traffic;
        let node_seconds = f64::from(self.nodes) * REST.as_secs_f64();
        let bytes = after.bytes() - before.bytes();
        // Crash the members at a random phase of the probe interval.
        let moment = rng.time_within(Duration::ZERO, settings.probe_interval);
        world.run_until(world.now + moment);
        let mut hosts: Vec<u32> = world.all().collect();
        rng.shuffle(&mut hosts);
        let crashed = &hosts[..self.crashes_at_once() as usize];
        let begin = world.now;
        crashed.iter().for_each(|&host| world.stop(host, Stop::MachineCrashed));
        let others = hosts.len() - crashed.len();
        let timeout = (4 * self.detect).max(60 * settings.probe_interval);
        while world.now.since(begin) < timeout && !progress.is_stopped() {
            world.run_until(world.now + CHECK_INTERVAL);
            if known(&world, crashed).values().all(|verdicts| verdicts.len() >= others) {
                break;
            }
        }
        let known = known(&world, crashed);
        let first = known.values().filter_map(|at| at.first().map(|at| at.since(begin)));
        let complete = known.values().filter(|at| at.len() >= others);
        let all = complete.filter_map(|at| at.last().map(|at| at.since(begin)));
        let ledger = world.watch.ledger.as_ref()?;
        let of_others = |list: &[Verdict]| {
            list.iter().filter(|verdict| !crashed.contains(&verdict.subject)).count() as u64
        };
        let life = Life {
            first: first.collect(),
            all: all.collect(),
            crashes: crashed.len() as u64,
            packets: to_f64(after.packets - before.packets) / node_seconds,
            bytes: to_f64(bytes) / node_seconds,
            false_failures: of_others(&ledger.verdicts),
            false_suspicions: of_others(&ledger.accusations),
            node_hours: world.now.since(Instant::ORIGIN).as_secs_f64() * f64::from(self.nodes)
                / 3600.0,
        };
        (!progress.is_stopped()).then_some(life)
    }
}

/// The results of one world.
struct Life {
    first: Vec<Duration>,
    all: Vec<Duration>,
    crashes: u64,
    packets: f64,
    bytes: f64,
    false_failures: u64,
    false_suspicions: u64,
    node_hours: f64,
}

/// Returns when each crashed member was declared dead, once for every observer.
fn known(world: &World, crashed: &[u32]) -> BTreeMap<u32, Vec<Instant>> {
    let mut known: BTreeMap<u32, Vec<Instant>> =
        crashed.iter().map(|&host| (host, Vec::new())).collect();
    let verdicts = world.watch.ledger.iter().flat_map(|Ledger { verdicts, .. }| verdicts);
    for verdict in verdicts.filter(|verdict| !crashed.contains(&verdict.observer)) {
        if let Some(times) = known.get_mut(&verdict.subject) {
            times.push(verdict.at);
        }
    }
    known
}

/// Formats the plan as text.
#[must_use]
pub fn tables(question: &Question, plan: &Plan) -> String {
    let Question { nodes, loss, rtt, detect, .. } = question;
    let mut text = format!(
        "{nodes} members, {} % of packets lost, round trips of {rtt:?}; target: all members know of 99 in 100 crashes within {detect:?}\n\n",
        loss * 100.0
    );
    let mut lines = vec![row(&[
        "probe interval",
        "first detection, s",
        "99 %",
        "all know, s",
        "99 %",
        "packets/s",
        "bytes/s",
        "false deaths",
        "false suspicions",
    ])];
    for (place, trial) in plan.trials.iter().enumerate() {
        let mark = if plan.proposed == Some(place) { " <-" } else { "" };
        let mut cells = vec![format!("{:?}{mark}", trial.settings.probe_interval)];
        for times in [trial.first, trial.all] {
            let shown = |time: f64| format!("{time:.2}");
            let (median, most) = times.unzip();
            cells.extend([median, most].map(|time| time.map_or("never".to_owned(), shown)));
        }
        cells.push(format!("{:.1}", trial.packets));
        cells.push(format!("{:.0}", trial.bytes));
        cells.push(format!("{} in {:.1} node-hours", trial.false_failures, trial.node_hours));
        cells.push(trial.false_suspicions.to_string());
        lines.push(cells);
    }
    text += &aligned(&lines);
    text += "\nPackets and bytes are what each member sends while nothing happens, with headers. Simulated with mingle's rules.\n\n";
    match plan.proposed.and_then(|place| plan.trials.get(place)) {
        Some(trial) => propose(trial, *nodes, &mut text),
        None => {
            let best = plan.trials.iter().filter_map(|trial| trial.all).map(|(_, most)| most);
            let best = best.min_by(f64::total_cmp);
            let best = best.map_or("never".to_owned(), |time| format!("{time:.2} s"));
            let _ = writeln!(
                text,
                "No candidate meets the target; the best time is {best}. Allow more time with --detect, or split the cluster."
            );
        }
    }
    text
}

fn propose(trial: &Trial, nodes: u32, text: &mut String) {
    let Settings { probe_interval, probe_timeout, gossip_interval, pause_tolerance } =
        trial.settings;
    let _ = writeln!(text, "Proposed settings for each agent:\n");
    for (name, value) in [
        ("probe_interval", probe_interval),
        ("probe_timeout", probe_timeout),
        ("gossip_interval", gossip_interval),
        ("pause_tolerance", pause_tolerance),
    ] {
        let _ = writeln!(text, "{name} = \"{}ms\"", value.as_millis());
    }
    let bound = 3.0 / trial.node_hours.max(f64::EPSILON);
    let _ = writeln!(
        text,
        "\nEach member sends {:.1} kB/s. Pauses below {:.1} s are not mistaken for a crash, judging by {} simulated crashes.",
        trial.bytes / 1000.0,
        trial.shortest.unwrap_or_default(),
        trial.crashes
    );
    let _ = writeln!(
        text,
        "While members lack CPU time, a paused member gets up to {:.0} s.",
        24.0 * probe_interval.as_secs_f64() * libm::log10(f64::from(nodes)).max(1.0)
    );
    if trial.false_failures == 0 {
        let _ = writeln!(
            text,
            "In {:.1} node-hours, no member was declared dead that was up. With 95 % confidence, this happens less than once in {:.2} node-hours. Simulate more --crashes for a better bound.",
            trial.node_hours,
            1.0 / bound
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(detect: Duration) -> Question {
        Question {
            nodes: 20,
            loss: 0.01,
            rtt: Duration::from_millis(1),
            detect,
            crashes: 40,
            at_a_time: 2,
            seed: 1,
        }
    }

    #[test]
    fn the_longest_interval_that_meets_the_target_is_proposed() {
        for detect in [Duration::from_secs(3), Duration::from_secs(30)] {
            let question = question(detect);
            let plan = question.answer(&Progress::default()).unwrap();
            let proposed = plan.proposed.unwrap();
            for (place, trial) in plan.trials.iter().enumerate() {
                assert_eq!(question.is_met(trial), place >= proposed, "{detect:?} {plan:?}");
            }
            assert!(proposed > 0, "a longer interval was tried too: {plan:?}");
            let text = tables(&question, &plan);
            assert!(text.contains("probe_interval = \"") && text.contains(" <-"), "{text}");
        }
    }

    #[test]
    fn a_target_that_cannot_be_met_is_reported() {
        let question = question(Duration::from_millis(200));
        let plan = question.answer(&Progress::default()).unwrap();
        assert_eq!(plan.proposed, None);
        assert!(tables(&question, &plan).contains("No candidate meets the target"));
    }

    #[test]
    fn a_ping_never_waits_for_less_than_three_round_trips() {
        let rtt = Duration::from_millis(80);
        for place in 0..LADDER.len() {
            let settings = Settings::at(place, rtt, Duration::from_secs(5));
            assert!(settings.probe_timeout >= 3 * rtt);
            assert!(!settings.is_possible() || settings.config().check().is_ok());
        }
    }
}
