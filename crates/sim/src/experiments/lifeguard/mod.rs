//! Repeats the two experiments of "Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection" (Dadgar, Phillips and Currey, 2018, sections V and VI). Some of 128 nodes become
//! anomalous at the same time, once (Threshold) or repeatedly (Interval).

mod page;
mod paper;
mod plane;
mod raw;
mod tables;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use mingle_proto::{Buddies, Config, ConfigError, Confirmations, Instant, Nacks, Rules, Timeouts};
use serde::{Deserialize, Serialize};

use crate::base::rng::Rng;
use crate::base::units::{all_seconds, seconds};
use crate::experiments::Contestant;
use crate::observers::ledger::Verdict;
use crate::run::repeat::{Progress, cores, side_by_side};
use crate::scenario::Standing;
use crate::world::agreement::all_agree;
use crate::world::{Condition, World};

pub use page::page;
pub use plane::{Place, places, plane_page, plane_table};
pub use raw::{RawError, Results, read, write};
pub use tables::tables;

/// The rules of all nodes in a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    /// The paper's baseline, without any part of Lifeguard.
    Swim,
    /// The baseline with local health for probes.
    LhaProbe,
    /// The baseline with suspicion timeouts that shrink.
    LhaSuspicion,
    /// The baseline with the buddy system.
    Buddy,
    /// The baseline with all three parts.
    Lifeguard {
        /// The value of `suspicion_mult`.
        alpha: u32,
        /// The value of `suspicion_max_timeout_mult`.
        beta: u32,
    },
    /// The rules of Go memberlist, with the settings of `Config::lan`.
    Memberlist,
    /// The rules and settings of mingle.
    Mingle,
}

impl System {
    /// The paper's five systems, with alpha 5 and beta 6, memberlist and mingle.
    pub const ALL: [Self; 7] = [
        Self::Swim,
        Self::LhaProbe,
        Self::LhaSuspicion,
        Self::Buddy,
        Self::LIFEGUARD,
        Self::Memberlist,
        Self::Mingle,
    ];

    /// Lifeguard with alpha 5 and beta 6, as in most of the paper's tables.
    pub const LIFEGUARD: Self = Self::Lifeguard { alpha: 5, beta: 6 };

    /// Returns Lifeguard with each alpha and beta of the paper's table VII.
    #[must_use]
    pub fn sweep() -> Vec<Self> {
        let betas = |alpha| [2, 4, 6].map(|beta| Self::Lifeguard { alpha, beta });
        [2, 4, 5].into_iter().flat_map(betas).collect()
    }

    pub(crate) fn config(self) -> Config {
        let (lan, swim) = (Config::lan(), Config::lan().with_swim_rules());
        let full = Config::lan().with_lifeguard_rules();
        match self {
            Self::Swim => swim,
            Self::LhaProbe => Config {
                awareness_max_multiplier: full.awareness_max_multiplier,
                rules: Rules { nacks: Nacks::InTime, timeouts: Timeouts::Scaled, ..Rules::SWIM },
                ..swim
            },
            Self::LhaSuspicion => Config {
                suspicion_max_timeout_mult: full.suspicion_max_timeout_mult,
                rules: Rules { confirmations: Confirmations::Three, ..Rules::SWIM },
                ..swim
            },
            Self::Buddy => {
                Config { rules: Rules { buddies: Buddies::Told, ..Rules::SWIM }, ..swim }
            }
            Self::Lifeguard { alpha, beta } => {
                Config { suspicion_mult: alpha, suspicion_max_timeout_mult: beta, ..full }
            }
            Self::Memberlist => lan.with_memberlist_rules(),
            Self::Mingle => lan,
        }
    }
}

/// Parses the name that `Display` writes.
impl FromStr for System {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let all = Self::ALL.into_iter().chain(Self::sweep());
        all.into_iter().find(|system| system.to_string() == name).ok_or(())
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Swim => "SWIM",
            Self::LhaProbe => "LHA-Probe",
            Self::LhaSuspicion => "LHA-Suspicion",
            Self::Buddy => "Buddy System",
            &Self::Lifeguard { alpha: 5, beta: 6 } => "Lifeguard",
            Self::Lifeguard { alpha, beta } => {
                return f.pad(&format!("Lifeguard \u{3b1}{alpha} \u{3b2}{beta}"));
            }
            Self::Memberlist => "memberlist",
            Self::Mingle => "mingle",
        })
    }
}

/// One of the paper's two experiments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Measure how fast anomalous nodes are declared dead, after one anomaly (tables V and VII).
    Threshold,
    /// Count false positives and traffic during repeated anomalies (tables IV, VI and VII).
    Interval,
}

/// The kind of anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Anomaly {
    /// Each thread blocks when it is about to send or has just received, as in the paper, but
    /// suspicions still expire.
    ///
    /// A guest has one thread. It runs until it is about to send, and then stops completely.
    Stalled,
    /// The node neither sends nor receives, but its timers run.
    ///
    /// It still probes. Everything that it wanted to send goes out afterwards.
    Muted,
    /// The node does not run at all.
    Frozen,
}

impl Anomaly {
    fn name(self) -> &'static str {
        match self {
            Self::Stalled => "stalled",
            Self::Muted => "muted",
            Self::Frozen => "frozen",
        }
    }
}

/// The parameters of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Experiment {
    /// The experiment to run.
    pub kind: Kind,
    /// The number of nodes.
    pub nodes: u32,
    /// The numbers of nodes that are anomalous at the same time: the paper's C.
    pub concurrent: Vec<u32>,
    /// The durations of an anomaly: the paper's D. All times are written in seconds.
    #[serde(with = "all_seconds")]
    pub durations: Vec<Duration>,
    /// The healthy times between two anomalies: the paper's I.
    #[serde(with = "all_seconds")]
    pub gaps: Vec<Duration>,
    /// The number of worlds for each combination.
    pub repetitions: u32,
    /// The kind of anomaly.
    pub anomaly: Anomaly,
    /// The time that a node takes to process each packet that it receives.
    #[serde(with = "seconds")]
    pub cost: Duration,
    /// The seed of the first world. All systems run with the same seeds.
    pub seed: u64,
}

/// The paper's C.
const CONCURRENT: [u32; 9] = [1, 4, 8, 12, 16, 20, 24, 28, 32];
/// The paper's D, in milliseconds.
const DURATIONS: [u64; 6] = [128, 512, 2048, 8192, 16_384, 32_768];
/// The paper's I, in milliseconds.
const GAPS: [u64; 8] = [1, 4, 16, 64, 256, 1024, 4096, 16_384];
/// The time before the first anomaly.
const QUIET: Duration = Duration::from_secs(15);
/// The minimum duration of the Interval experiment, and the maximum of the Threshold experiment.
const LASTS: Duration = Duration::from_secs(120);
/// The interval at which the simulation checks whether all nodes have recovered.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Experiment {
    /// Returns the parameters of the paper.
    #[must_use]
    pub fn of_the_paper(kind: Kind) -> Self {
        Self {
            kind,
            nodes: 128,
            concurrent: CONCURRENT.to_vec(),
            durations: DURATIONS.map(Duration::from_millis).to_vec(),
            gaps: match kind {
                Kind::Threshold => vec![Duration::ZERO],
                Kind::Interval => GAPS.map(Duration::from_millis).to_vec(),
            },
            repetitions: 10,
            anomaly: Anomaly::Stalled,
            cost: Duration::ZERO,
            seed: 1,
        }
    }

    /// Returns `true` if all runs of the paper are included, so that its counts are comparable.
    fn is_whole(&self) -> bool {
        let Self { anomaly, cost, seed, .. } = *self;
        *self == Self { anomaly, cost, seed, ..Self::of_the_paper(self.kind) }
    }

    /// Returns the number of worlds for one contestant.
    #[must_use]
    pub fn runs(&self) -> usize {
        let combinations = self.concurrent.len() * self.durations.len() * self.gaps.len();
        combinations * self.repetitions as usize
    }

    /// Runs all worlds with one contestant, on all cores. Leaves out those that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with the configuration.
    pub fn run(&self, who: Contestant, progress: &Progress) -> Result<Vec<Trial>, ConfigError> {
        who.check()?;
        let mut plans = Vec::with_capacity(self.runs());
        for repetition in 0..self.repetitions {
            for &concurrent in &self.concurrent {
                for &duration in &self.durations {
                    for &gap in &self.gaps {
                        plans.push(Plan { concurrent, duration, gap, repetition });
                    }
                }
            }
        }
        let seeds = (0..).map(|number| self.seed.wrapping_add(number));
        let numbered: Vec<_> = seeds.zip(plans).collect();
        let run = |(seed, plan): &(u64, Plan)| self.carry_out(who, *plan, *seed, progress);
        Ok(side_by_side(&numbered, cores(), progress, run))
    }

    fn carry_out(
        &self,
        who: Contestant,
        plan: Plan,
        seed: u64,
        progress: &Progress,
    ) -> Option<Trial> {
        let mut rng = Rng::new(seed);
        let mut world = who.converged(self.nodes, &Standing::default(), rng.next());
        for host in world.all() {
            world.set_condition(host, |condition| condition.cost = self.cost);
        }
        let mut hosts: Vec<u32> = world.all().collect();
        rng.shuffle(&mut hosts);
        hosts.truncate(plan.concurrent as usize);
        world.run_until(Instant::ORIGIN + QUIET);
        let (began, before) = (world.now, world.network.traffic);
        loop {
            self.impair(&mut world, &hosts, true);
            world.run_until(world.now + plan.duration);
            self.impair(&mut world, &hosts, false);
            let is_over = self.kind == Kind::Threshold || world.now.since(began) >= LASTS;
            if is_over || progress.is_stopped() {
                break;
            }
            world.run_until(world.now + plan.gap);
        }
        while self.kind == Kind::Threshold && world.now.since(began) < LASTS && !all_agree(&world) {
            world.run_until(world.now + CHECK_INTERVAL);
        }
        if progress.is_stopped() {
            return None;
        }
        let lasted = world.now.since(began);
        progress.passed(lasted);
        let traffic = world.network.traffic;
        let ledger = world.watch.ledger.take().unwrap_or_default();
        let seen = Seen::of(&ledger.verdicts, &hosts, self.nodes, began);
        Some(Trial {
            nodes: self.nodes,
            concurrent: plan.concurrent,
            duration: plan.duration,
            gap: plan.gap,
            repetition: plan.repetition,
            seed,
            first: seen.first,
            everywhere: seen.everywhere,
            false_positives: seen.false_positives,
            at_healthy: seen.at_healthy,
            messages: traffic.packets - before.packets,
            bytes: traffic.bytes() - before.bytes(),
            lasted,
        })
    }

    fn impair(&self, world: &mut World, hosts: &[u32], is_anomalous: bool) {
        let impair = |condition: &mut Condition| match self.anomaly {
            Anomaly::Stalled => condition.stalled = is_anomalous,
            Anomaly::Muted => condition.blocked = is_anomalous,
            Anomaly::Frozen => condition.frozen = is_anomalous,
        };
        for &host in hosts {
            world.set_condition(host, impair);
        }
    }
}

/// One combination of parameters.
#[derive(Clone, Copy, Debug)]
struct Plan {
    concurrent: u32,
    duration: Duration,
    gap: Duration,
    repetition: u32,
}

/// The result of one world.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trial {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of anomalous nodes (C).
    pub concurrent: u32,
    /// The duration of each anomaly (D). All times are in seconds.
    #[serde(with = "seconds")]
    pub duration: Duration,
    /// The time between two anomalies (I).
    #[serde(with = "seconds")]
    pub gap: Duration,
    /// The number of this repetition of the combination, from 0.
    pub repetition: u32,
    /// The seed of the world.
    pub seed: u64,
    /// Time until an anomalous node was first declared dead, for each one that was.
    #[serde(with = "all_seconds")]
    pub first: Vec<Duration>,
    /// Time until all healthy nodes had declared it dead, for each one of which they did.
    #[serde(with = "all_seconds")]
    pub everywhere: Vec<Duration>,
    /// The number of times that a node declared a healthy node dead (FP).
    pub false_positives: u64,
    /// The number of these declarations that healthy nodes made (FP-).
    pub at_healthy: u64,
    /// The number of packets sent.
    pub messages: u64,
    /// Bytes in these packets and on streams, without headers.
    pub bytes: u64,
    /// The simulated time from the first anomaly to the end.
    #[serde(with = "seconds")]
    pub lasted: Duration,
}

impl Trial {
    fn node_hours(&self) -> f64 {
        f64::from(self.nodes) * self.lasted.as_secs_f64() / 3600.0
    }
}

/// The verdicts that the experiment counts.
#[derive(Debug, Default)]
struct Seen {
    first: Vec<Duration>,
    everywhere: Vec<Duration>,
    false_positives: u64,
    at_healthy: u64,
}

impl Seen {
    fn of(verdicts: &[Verdict], anomalous: &[u32], nodes: u32, began: Instant) -> Self {
        let is_healthy = |host: &u32| !anomalous.contains(host);
        let mut seen = Self::default();
        for verdict in verdicts.iter().filter(|verdict| is_healthy(&verdict.subject)) {
            seen.false_positives += 1;
            seen.at_healthy += u64::from(is_healthy(&verdict.observer));
        }
        for &host in anomalous {
            let about = verdicts.iter().filter(|verdict| verdict.subject == host);
            let mut observers: Vec<(u32, Instant)> =
                about.map(|verdict| (verdict.observer, verdict.at)).collect();
            // Keep only the first verdict of each observer.
            observers.sort_unstable();
            observers.dedup_by_key(|(observer, _)| *observer);
            seen.first.extend(observers.iter().map(|(_, at)| at.since(began)).min());
            observers.retain(|(observer, _)| is_healthy(observer));
            if observers.len() + anomalous.len() == nodes as usize {
                seen.everywhere.extend(observers.iter().map(|(_, at)| at.since(began)).max());
            }
        }
        seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn small(kind: Kind) -> Experiment {
        Experiment {
            nodes: 32,
            concurrent: vec![4],
            durations: vec![Duration::from_millis(16_384)],
            gaps: vec![Duration::from_millis(16)],
            repetitions: 2,
            ..Experiment::of_the_paper(kind)
        }
    }

    #[test]
    fn the_number_of_runs_is_that_of_the_paper() {
        assert_eq!(Experiment::of_the_paper(Kind::Threshold).runs(), 540);
        let paper = Experiment::of_the_paper(Kind::Interval);
        assert_eq!(paper.runs(), 4320);
        assert!(paper.is_whole() && Experiment { seed: 7, ..paper.clone() }.is_whole());
        let other = Experiment { nodes: 64, ..paper };
        assert!(other.runs() == 4320 && !other.is_whole());
    }

    #[test]
    fn all_healthy_nodes_notice_a_long_anomaly() {
        let trials = small(Kind::Threshold).run(System::Swim.into(), &Progress::default()).unwrap();
        for trial in &trials {
            assert_eq!((trial.first.len(), trial.everywhere.len()), (4, 4), "{trial:?}");
            assert!(trial.first.iter().min() >= Some(&Duration::from_secs(7)), "{trial:?}");
            assert!(trial.first.iter().zip(&trial.everywhere).all(|(one, all)| one <= all));
        }
    }

    /// A stalled node accuses the member that it was about to probe, because it cannot receive the
    /// answer. A frozen node has no time to accuse anyone.
    #[test]
    fn stalled_nodes_accuse_healthy_ones_and_frozen_nodes_do_not() {
        let sum = |anomaly, system: System| -> u64 {
            let experiment = Experiment { anomaly, ..small(Kind::Interval) };
            let trials = experiment.run(system.into(), &Progress::default()).unwrap();
            trials.iter().map(|trial| trial.false_positives).sum()
        };
        assert!(sum(Anomaly::Stalled, System::Swim) > 0);
        assert_eq!(sum(Anomaly::Frozen, System::Swim), 0);
    }

    /// Returns how many suspicions a node starts that was anomalous for ten periods.
    fn accusations(anomaly: Anomaly) -> usize {
        let experiment = Experiment { anomaly, ..small(Kind::Threshold) };
        let mut world = Contestant::from(System::Swim).converged(16, &Standing::default(), 7);
        world.run_until(world.now + QUIET);
        experiment.impair(&mut world, &[3], true);
        world.run_until(world.now + Duration::from_secs(10));
        experiment.impair(&mut world, &[3], false);
        world.run_until(world.now + Duration::from_millis(500));
        let ledger = world.watch.ledger.unwrap();
        ledger.accusations.iter().filter(|found| found.observer == 3).count()
    }

    /// A stalled node blocks when it sends its next probe, so it has one unfinished probe. A node
    /// whose timers run starts one probe after another.
    #[test]
    fn a_stalled_node_has_one_unfinished_probe() {
        assert_eq!(accusations(Anomaly::Stalled), 1);
        assert!(accusations(Anomaly::Muted) > 5);
        assert_eq!(accusations(Anomaly::Frozen), 0);
    }

    #[test]
    fn the_same_seed_gives_the_same_figures() {
        let figures = || {
            let trials = small(Kind::Interval).run(System::LIFEGUARD.into(), &Progress::default());
            trials.unwrap().iter().map(|trial| (trial.messages, trial.bytes)).collect::<Vec<_>>()
        };
        assert_eq!(figures(), figures());
    }

    #[test]
    fn each_part_of_lifeguard_works_alone() {
        for system in System::ALL.into_iter().chain(System::sweep()) {
            system.config().check().unwrap();
        }
        assert_eq!(System::LhaProbe.config().awareness_max_multiplier, 9);
        assert_eq!(System::LhaSuspicion.config().awareness_max_multiplier, 1);
        assert_eq!(System::Swim.config().suspicion_max_timeout_mult, 1);
        assert_eq!(System::LIFEGUARD.config().rules.confirmations, Confirmations::Three);
    }
}
