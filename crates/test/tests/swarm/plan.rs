//! What a seed tests: a size, a topology, features, a kind of churn, faults and disruptions.

use std::ops::RangeInclusive;
use std::time::Duration;

use fastrand::Rng;
use mingle::Config;

use crate::churn::Churn;
use crate::disruptions::Disruption;
use crate::faults::Fault;
use crate::topology::{Shape, Topology};
use crate::workloads::Feature;

/// This many seeds in a row include every feature and every kind of churn.
pub(crate) const FULL_ROUND: u64 = Feature::ALL.len() as u64;

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The number of hosts before any churn.
    pub(crate) hosts: usize,
    /// The number of initial voters, which are the first hosts.
    pub(crate) voters: usize,
    pub(crate) profile: Profile,
    pub(crate) topology: Topology,
    pub(crate) features: Vec<Feature>,
    pub(crate) churn: Churn,
    pub(crate) faults: Vec<Fault>,
    /// The longest pause between the beginnings of two faults, in milliseconds.
    pub(crate) fault_pause: u64,
    /// The duration of faults and churn.
    pub(crate) storm: Duration,
    /// The disruptions that follow the storm and the calm, one after another.
    pub(crate) disruptions: Vec<Disruption>,
    /// The percentage of members without a state directory.
    pub(crate) stateless: u64,
    pub(crate) is_encrypted: bool,
    /// The grace period of most members that are neither seeds nor voters, if they are ephemeral.
    pub(crate) grace: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    Local,
    Lan,
    Wan,
}

impl Plan {
    /// Each plan leaves out most features and some faults, because one can hide the bugs of another.
    pub(crate) fn draw(seed: u64) -> Self {
        let random = &mut Rng::with_seed(seed);
        let churn = in_turn(&Churn::ALL, seed);
        let features = draw_features(random, seed, churn);
        let has = |feature| features.contains(&feature);
        let hosts = draw_size(random, churn);
        let voters = if features.iter().any(|feature| feature.needs_council()) {
            let spare = hosts - churn.spare_hosts(hosts);
            let wanted = weighted(random, &[(1, 1), (7, 3), (2, 5)]);
            [5, 3].into_iter().find(|&count| count <= wanted.min(spare)).unwrap_or(1)
        } else {
            0
        };
        // Without state, a restarted member knows neither whom to dial nor whom a rotation must reach.
        let needs_permanent = matches!(churn, Churn::PartialSeeds | Churn::VoterChanges);
        let needs_state = has(Feature::Keys) || needs_permanent;
        let topology = Topology::draw(&mut Rng::with_seed(!seed), in_turn(&Shape::TURNS, seed));
        let profile =
            weighted(random, &[(1, Profile::Local), (7, Profile::Lan), (2, Profile::Wan)]);
        let mut plan = Self {
            hosts,
            voters,
            profile: if topology.is_distant() { Profile::Wan } else { profile },
            topology,
            churn,
            faults: draw_faults(random, churn),
            fault_pause: random.u64(1500..=8000),
            storm: Duration::from_secs(random.u64(30..=if hosts > 16 { 40 } else { 70 })),
            stateless: if needs_state { 0 } else { weighted(random, &[(3, 0), (1, 50), (1, 100)]) },
            is_encrypted: has(Feature::Keys) || random.bool(),
            // Ephemeral members can be neither voters nor the only seeds.
            grace: (!needs_permanent && random.u8(..3) < 1 + u8::from(has(Feature::Keys)))
                .then(|| Duration::from_secs(random.u64(2..=20))),
            disruptions: Vec::new(),
            features,
        };
        plan.disruptions = draw_disruptions(random, seed, &plan);
        if !plan.faults.is_empty() {
            plan.faults.extend(Fault::OF_LINKS.into_iter().filter(|_| random.bool()));
        }
        if plan.hosts <= 16 && random.bool() {
            plan.disruptions.push(Disruption::BrokenLink);
        }
        plan
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns the zone of a host, which is empty if it has none.
    pub(crate) fn zone_of(&self, host: usize) -> String {
        let site = self.topology.site_of(host, self.voters);
        if self.topology.has_zones { site.to_string() } else { String::new() }
    }

    /// Returns the number of first hosts that churn never removes, because they are seeds or voters.
    pub(crate) fn anchors(&self) -> usize {
        self.voters.max(1)
    }
}

impl Profile {
    pub(crate) fn config(self) -> Config {
        match self {
            Self::Local => Config::local(),
            Self::Lan => Config::lan(),
            Self::Wan => Config::wan(),
        }
    }

    /// Converts a time limit for the `lan` profile to this one.
    pub(crate) fn scale(self, seconds: u64) -> Duration {
        Duration::from_secs(if self == Self::Wan { 4 * seconds } else { seconds })
    }
}

fn in_turn<T: Copy>(choices: &[T], seed: u64) -> T {
    choices[usize::try_from(seed % choices.len() as u64).unwrap()]
}

fn weighted<T: Clone>(random: &mut Rng, choices: &[(usize, T)]) -> T {
    let lots: Vec<_> =
        choices.iter().flat_map(|(weight, choice)| std::iter::repeat_n(choice, *weight)).collect();
    lots[random.usize(..lots.len())].clone()
}

fn draw_size(random: &mut Rng, churn: Churn) -> usize {
    // Messages are relayed from ten members on.
    let sizes: [(usize, RangeInclusive<usize>); 5] = match churn {
        Churn::MassLoss => [(4, 6..=8), (4, 9..=12), (6, 12..=14), (2, 15..=20), (1, 21..=40)],
        _ => [(3, 1..=2), (16, 3..=5), (5, 6..=9), (5, 10..=14), (1, 15..=40)],
    };
    let size = weighted(random, &sizes);
    random.usize(size).max(churn.fewest_hosts())
}

fn draw_features(random: &mut Rng, seed: u64, churn: Churn) -> Vec<Feature> {
    let focus = in_turn(&Feature::ALL, seed);
    let required = match churn {
        Churn::MassLoss | Churn::CrashLoops => Some(Feature::Services),
        Churn::VoterChanges => Some(Feature::Locks),
        _ => None,
    };
    let percent = weighted(random, &[(2, 15), (2, 30), (1, 60)]);
    // A council takes more CPU time than all other features together.
    let allows_council =
        focus.needs_council() || churn == Churn::VoterChanges || random.u8(..4) == 0;
    let is_drawn = |feature: &Feature| match feature.needs_council() {
        true => allows_council && random.bool(),
        false => random.u8(..100) < percent,
    };
    let mut features: Vec<_> = Feature::ALL.into_iter().filter(is_drawn).collect();
    features.extend([focus].into_iter().chain(required));
    features.sort_unstable();
    features.dedup();
    features
}

fn draw_disruptions(random: &mut Rng, seed: u64, plan: &Plan) -> Vec<Disruption> {
    let mut disruptions = vec![in_turn(&Disruption::GENERAL, seed)];
    disruptions.extend(random.choice(Disruption::FAILURES));
    let third = if random.u8(..3) == 0 {
        Some(Disruption::Shutdown)
    } else {
        random.choice(Disruption::GENERAL)
    };
    disruptions.extend(third.filter(|_| plan.hosts <= 16));
    if plan.voters >= 3 && plan.has(Feature::Jobs) && random.u8(..3) == 0 {
        disruptions.push(Disruption::WrongClock);
    }
    if plan.voters >= 3 && random.u8(..4) > 0 {
        disruptions.push(Disruption::VoterChange);
    }
    if plan.features.iter().any(|feature| feature.needs_store()) && random.u8(..3) == 0 {
        disruptions.push(Disruption::Download);
    }
    random.shuffle(&mut disruptions);
    if plan.hosts <= 16 && random.bool() {
        disruptions.push(Disruption::Accident);
    }
    if plan.voters > 0 && random.u8(..6) == 0 {
        disruptions.push(Disruption::Leak);
    }
    disruptions
}

/// Some plans have churn alone, so that the deadlines for overlapping failures apply.
fn draw_faults(random: &mut Rng, churn: Churn) -> Vec<Fault> {
    let percent_without = match churn {
        Churn::None | Churn::PartialSeeds => 0,
        Churn::MassLoss => 60,
        _ => 25,
    };
    if random.u8(..100) < percent_without {
        return Vec::new();
    }
    let mut faults = Fault::ALL.to_vec();
    random.shuffle(&mut faults);
    faults.truncate(random.usize(2..=faults.len() * 2 / 3));
    faults
}
