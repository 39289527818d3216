//! Repeats the experiments of "Stable and Consistent Membership at Scale with Rapid" (Suresh,
//! Malkhi, Gopalan, Porto Carreiro and Lokhandwala, 2018, section 7): many processes that start at
//! once, crashes, and nodes whose network fails in part.

use std::collections::BTreeSet;
use std::time::Duration;

use mingle_proto::{ConfigError, Instant, Node};
use mingle_wire::Incarnation;
use serde::Serialize;

use super::lifeguard::System;
use super::text::{aligned, row, shown};
use crate::base::rng::{Chance, Rng};
use crate::base::statistics::{Interval, mean_with_interval, to_f64};
use crate::network::nodes::NodeSet;
use crate::network::{Carrier, Effect, Rule, RuleId};
use crate::observers::Stop;
use crate::report::page::{Chart, Page, Scale, Series};
use crate::run::repeat::{Progress, cores, side_by_side};
use crate::scenario::Standing;
use crate::world::{Launch, World, converged};

/// The parameters of the experiments.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The rules to compare.
    pub systems: Vec<System>,
    /// The numbers of processes that start at once.
    pub bootstrap: Vec<u32>,
    /// The time within which they start, after the seed node has run for ten seconds.
    pub within: Duration,
    /// The number of nodes in the experiments with faults, or 0 to skip these.
    pub nodes: u32,
    /// The number of faulty nodes.
    pub faulty: u32,
    /// The duration of a fault.
    pub lasts: Duration,
    /// The number of worlds for each experiment and set of rules.
    pub repetitions: u32,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

/// The paper's sizes and repetitions.
impl Default for Experiment {
    fn default() -> Self {
        Self {
            systems: vec![System::Memberlist, System::Mingle],
            bootstrap: vec![1000, 2000],
            within: Duration::from_secs(1),
            nodes: 1000,
            faulty: 10,
            lasts: Duration::from_secs(810),
            repetitions: 5,
            seed: 1,
        }
    }
}

/// A fault that affects some of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trouble {
    /// Their machines crash.
    Crashes,
    /// The network loses 80 % of all that they send.
    Loss,
    /// They receive nothing for 20 s, everything for the next 20 s, and so on.
    OneWay,
}

impl Trouble {
    /// All faults.
    pub const ALL: [Self; 3] = [Self::Crashes, Self::Loss, Self::OneWay];

    fn words(self) -> &'static str {
        match self {
            Self::Crashes => "crashes",
            Self::Loss => "80 % loss of what they send",
            Self::OneWay => "receiving nothing, 20 s on and 20 s off",
        }
    }
}

/// The results of all experiments.
#[derive(Clone, Debug, Serialize)]
pub struct Results {
    /// The results of starting many processes, by size and rules.
    pub bootstraps: Vec<Bootstrap>,
    /// The results of the faults, by fault and rules.
    pub troubles: Vec<Troubles>,
}

/// The results of starting many processes at once.
#[derive(Clone, Debug, Serialize)]
pub struct Bootstrap {
    /// The rules of the nodes.
    pub system: String,
    /// The number of processes.
    pub nodes: u32,
    /// The results of each world.
    pub worlds: Vec<Birth>,
}

/// One world in which many processes start at once.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Birth {
    /// Seconds from the first of these starts until all nodes see all; `None` after ten minutes.
    pub seconds: Option<f64>,
    /// The number of different cluster sizes that nodes saw, checked once a second.
    pub sizes: usize,
    /// Bytes that each node had sent by then, in packets and on streams, without headers.
    pub bytes_per_node: f64,
}

/// The results of a fault.
#[derive(Clone, Debug, Serialize)]
pub struct Troubles {
    /// The rules of the nodes.
    pub system: String,
    /// The fault.
    pub trouble: Trouble,
    /// The results of each world.
    pub worlds: Vec<Course>,
}

/// One world with a fault, as the healthy nodes see it.
#[derive(Clone, Debug, Serialize)]
pub struct Course {
    /// Seconds until a healthy node declared a faulty one dead.
    pub first: Option<f64>,
    /// Seconds until all healthy nodes saw exactly the healthy nodes live, checked once a second.
    pub exact: Option<f64>,
    /// The number of seconds in which that was so.
    pub exact_for: u32,
    /// The number of seconds in which healthy nodes saw different cluster sizes.
    pub differing_for: u32,
    /// The number of times that a healthy node declared another healthy node dead.
    pub benign: u64,
    /// The mean number of members that a healthy node saw join, fail or leave.
    pub changes: f64,
    /// The number of different cluster sizes that healthy nodes saw.
    pub sizes: usize,
    /// The smallest cluster size seen in each second.
    pub least: Vec<u32>,
    /// The largest cluster size seen in each second.
    pub most: Vec<u32>,
}

/// The time for which the seed node runs alone.
const SEED_ALONE: Duration = Duration::from_secs(10);
/// The time after which a start is abandoned.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval at which views are checked. The paper's processes logged them as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time before a fault.
const QUIET: Duration = Duration::from_secs(90);
/// The duration of a one-way fault, and of the pause after it.
const FLIP: Duration = Duration::from_secs(20);

impl Experiment {
    /// Returns the number of worlds.
    #[must_use]
    pub fn runs(&self) -> usize {
        let troubles = if self.nodes > 0 { Trouble::ALL.len() } else { 0 };
        self.systems.len() * (self.bootstrap.len() + troubles) * self.repetitions as usize
    }

    /// Runs all worlds, on all cores. Leaves out worlds that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with the configuration of a system.
    pub fn run(&self, progress: &Progress) -> Result<Results, ConfigError> {
        for system in &self.systems {
            system.config().check()?;
        }
        let mut bootstraps = Vec::new();
        for &nodes in &self.bootstrap {
            for &system in &self.systems {
                let start = |seed| self.start(system, nodes, seed, progress);
                let worlds = self.worlds(progress, start);
                bootstraps.push(Bootstrap { system: system.to_string(), nodes, worlds });
            }
        }
        let mut troubles = Vec::new();
        for trouble in Trouble::ALL.into_iter().filter(|_| self.nodes > 0) {
            for &system in &self.systems {
                let course = |seed| self.trouble(system, trouble, seed, progress);
                let worlds = self.worlds(progress, course);
                troubles.push(Troubles { system: system.to_string(), trouble, worlds });
            }
        }
        Ok(Results { bootstraps, troubles })
    }

    fn worlds<T: Send>(
        &self,
        progress: &Progress,
        world: impl Fn(u64) -> Option<T> + Sync,
    ) -> Vec<T> {
        let seeds: Vec<u64> =
            (0..u64::from(self.repetitions)).map(|number| self.seed.wrapping_add(number)).collect();
        side_by_side(&seeds, cores(), progress, |&seed| world(seed))
    }

    fn start(&self, system: System, nodes: u32, seed: u64, progress: &Progress) -> Option<Birth> {
        let mut rng = Rng::new(seed);
        let mut world = converged(&system.config(), 1, &Standing::default(), rng.next());
        world.add_hosts(nodes - 1);
        let begin = world.now + SEED_ALONE;
        let mut starts: Vec<(Duration, u32)> =
            (1..nodes).map(|host| (rng.time_within(Duration::ZERO, self.within), host)).collect();
        starts.sort_unstable();
        let mut starts = starts.into_iter().peekable();
        let (mut sizes, mut seconds, mut next) = (BTreeSet::<usize>::new(), None, begin);
        while seconds.is_none() && next < begin + START_TIMEOUT {
            while let Some((after, host)) = starts.next_if(|(after, _)| begin + *after <= next) {
                world.run_until(begin + after);
                let launch =
                    Launch { incarnation: Incarnation::FIRST, elsewhere: false, seeds: vec![0] };
                world.start(host, launch).ok()?;
            }
            world.run_until(next);
            let up = world.hosts.iter().filter_map(|host| host.node.as_ref());
            let seen: Vec<usize> = up.map(Node::live_count).collect();
            sizes.extend(&seen);
            let all = nodes as usize;
            if seen.len() == all && seen.iter().all(|&size| size == all) {
                seconds = Some(next.since(begin).as_secs_f64());
            }
            next = next + CHECK_INTERVAL;
            if progress.is_stopped() {
                return None;
            }
        }
        let bytes_per_node = to_f64(world.network.traffic.bytes()) / f64::from(nodes);
        Some(Birth { seconds, sizes: sizes.len(), bytes_per_node })
    }

    fn trouble(
        &self,
        system: System,
        trouble: Trouble,
        seed: u64,
        progress: &Progress,
    ) -> Option<Course> {
        let mut rng = Rng::new(seed);
        let mut world = converged(&system.config(), self.nodes, &Standing::default(), rng.next());
        world.run_until(Instant::ORIGIN + QUIET);
        let mut hosts: Vec<u32> = world.all().collect();
        rng.shuffle(&mut hosts);
        let (faulty, healthy) = hosts.split_at(self.faulty as usize);
        let begin = world.now;
        let mut standing = begin_trouble(&mut world, trouble, faulty);
        let mut samples = Samples::new(healthy, faulty);
        let (end, mut flip) = (begin + self.lasts, begin + FLIP);
        while world.now < end {
            let next = (world.now + CHECK_INTERVAL).min(end);
            world.run_until(next);
            samples.at(&world, begin);
            if trouble == Trouble::OneWay && world.now >= flip {
                flip = flip + FLIP;
                standing = match standing {
                    Some(rule) => {
                        world.network.remove(rule);
                        None
                    }
                    None => begin_trouble(&mut world, trouble, faulty),
                };
            }
            if progress.is_stopped() {
                return None;
            }
        }
        Some(samples.course(&world, begin))
    }
}

/// Starts a fault. Returns its network rule, if it has one.
fn begin_trouble(world: &mut World, trouble: Trouble, faulty: &[u32]) -> Option<RuleId> {
    let (from, to, effect) = match trouble {
        Trouble::Crashes => {
            for &host in faulty {
                world.stop(host, Stop::MachineCrashed);
            }
            return None;
        }
        Trouble::Loss => (NodeSet::of(faulty), NodeSet::ALL, Effect::Loss(Chance::of(0.8))),
        Trouble::OneWay => (NodeSet::ALL, NodeSet::of(faulty), Effect::Cut),
    };
    Some(world.network.add(Rule { from, to, carrier: Carrier::Both, effect }))
}

/// Collects once a second what the healthy nodes see.
struct Samples<'a> {
    healthy: &'a [u32],
    faulty: &'a [u32],
    sizes: BTreeSet<usize>,
    exact: Option<f64>,
    exact_for: u32,
    differing_for: u32,
    least: Vec<u32>,
    most: Vec<u32>,
}

impl<'a> Samples<'a> {
    fn new(healthy: &'a [u32], faulty: &'a [u32]) -> Self {
        let (least, most) = (Vec::new(), Vec::new());
        Self {
            healthy,
            faulty,
            sizes: BTreeSet::new(),
            exact: None,
            exact_for: 0,
            differing_for: 0,
            least,
            most,
        }
    }

    fn at(&mut self, world: &World, begin: Instant) {
        let nodes = || self.healthy.iter().filter_map(|&host| world.host(host).node.as_ref());
        let sizes: BTreeSet<usize> = nodes().map(Node::live_count).collect();
        let (Some(&least), Some(&most)) = (sizes.first(), sizes.last()) else { return };
        self.differing_for += u32::from(least != most);
        let names = || self.faulty.iter().map(|&host| &world.host(host).name);
        let is_exact = least == self.healthy.len()
            && most == least
            && nodes().all(|node| {
                names().all(|name| node.member(name).is_none_or(|member| !member.state.is_live()))
            });
        if is_exact {
            self.exact_for += 1;
            self.exact.get_or_insert(world.now.since(begin).as_secs_f64());
        }
        self.least.push(u32::try_from(least).unwrap_or(u32::MAX));
        self.most.push(u32::try_from(most).unwrap_or(u32::MAX));
        self.sizes.extend(sizes);
    }

    fn course(self, world: &World, begin: Instant) -> Course {
        let ledger = world.watch.ledger.as_ref().expect("an experiment keeps a ledger");
        let (healthy, faulty) = (NodeSet::of(self.healthy), NodeSet::of(self.faulty));
        let seen = || {
            ledger
                .verdicts
                .iter()
                .filter(|verdict| healthy.contains(verdict.observer) && verdict.at >= begin)
        };
        let first = seen().find(|verdict| faulty.contains(verdict.subject));
        let changes: u64 =
            self.healthy.iter().filter_map(|&host| ledger.changes.get(host as usize)).sum();
        Course {
            first: first.map(|verdict| verdict.at.since(begin).as_secs_f64()),
            exact: self.exact,
            exact_for: self.exact_for,
            differing_for: self.differing_for,
            benign: seen().filter(|verdict| healthy.contains(verdict.subject)).count() as u64,
            changes: to_f64(changes) / to_f64(self.healthy.len() as u64),
            sizes: self.sizes.len(),
            least: self.least,
            most: self.most,
        }
    }
}

/// The paper's figures of memberlist and Rapid: the seconds that a start took (figure 5, read off
/// the bars to half a second), and the number of sizes that processes logged (table 1).
const PAPER_BOOTSTRAP: [(u32, [f64; 2], [u32; 2]); 3] = [
    (1000, [45.8, 29.6], [901, 4]),
    (1500, [68.6, 40.0], [1383, 8]),
    (2000, [97.6, 53.5], [1858, 4]),
];

/// Formats the results next to the paper's figures.
#[must_use]
pub fn tables(experiment: &Experiment, results: &Results) -> String {
    let Experiment { faulty, nodes, lasts, within, repetitions, .. } = experiment;
    let mut text = String::new();
    if !results.bootstraps.is_empty() {
        text += &format!(
            "time until all processes that start within {} see each other, checked once a second; means of {repetitions}\n\
             worlds (in brackets: the 95 % confidence interval)\n\n",
            humantime::format_duration(*within)
        );
        text += &aligned(&bootstrap_rows(&results.bootstraps));
    }
    if !results.troubles.is_empty() {
        text += &format!(
            "\n{faulty} of {nodes} nodes are faulty for {}; seconds and events as the healthy nodes see them, means of\n\
             {repetitions} worlds; exact: all healthy nodes see exactly the healthy nodes\n\n",
            humantime::format_duration(*lasts)
        );
        text += &aligned(&trouble_rows(&results.troubles));
        text += "\nthe paper, 10 of 1,000: memberlist removes crashed nodes one after another; with 80 % loss and one-way faults it\n\
                 never settles without the ten; Rapid removes exactly the ten, once, 40 to 60 s after the loss began\n";
    }
    text
}

fn bootstrap_rows(bootstraps: &[Bootstrap]) -> Vec<Vec<String>> {
    let mut rows = vec![row(&[
        "processes, rules",
        "all see all, s",
        "sizes seen",
        "kB sent by each",
        "the paper, s",
        "paper: sizes",
    ])];
    for found in bootstraps {
        let times: Vec<f64> = found.worlds.iter().filter_map(|world| world.seconds).collect();
        let never = found.worlds.len() - times.len();
        let time = match (times.is_empty(), never) {
            (true, _) => "never".to_owned(),
            (false, 0) => shown(mean_with_interval(&times), 1),
            (false, never) => format!("{}, never in {never}", shown(mean_with_interval(&times), 1)),
        };
        let paper = PAPER_BOOTSTRAP.iter().find(|(nodes, ..)| *nodes == found.nodes);
        let paper = paper.filter(|_| found.system == System::Memberlist.to_string());
        rows.push(vec![
            format!("{} {}", found.nodes, found.system),
            time,
            shown(mean_of(&found.worlds, |world| to_f64(world.sizes as u64)), 0),
            format!("{:.0}", mean_of(&found.worlds, |world| world.bytes_per_node / 1000.0).value),
            paper.map_or_else(String::new, |(_, [memberlist, rapid], _)| {
                format!("{memberlist}; Rapid {rapid}")
            }),
            paper.map_or_else(String::new, |(.., [memberlist, rapid])| {
                format!("{memberlist}; Rapid {rapid}")
            }),
        ]);
    }
    rows
}

fn trouble_rows(troubles: &[Troubles]) -> Vec<Vec<String>> {
    let mut rows = vec![row(&[
        "fault, rules",
        "first declared dead",
        "first exact",
        "exact for",
        "sizes differ for",
        "others declared dead",
        "changes seen by each",
        "sizes seen",
    ])];
    for found in troubles {
        let some = |value: fn(&Course) -> Option<f64>| {
            let values: Vec<f64> = found.worlds.iter().filter_map(value).collect();
            match found.worlds.len() - values.len() {
                _ if values.is_empty() => "never".to_owned(),
                0 => format!("{:.1}", mean_with_interval(&values).value),
                never => format!("{:.1}, never in {never}", mean_with_interval(&values).value),
            }
        };
        let of = |value: fn(&Course) -> f64| mean_of(&found.worlds, value).value;
        rows.push(vec![
            format!("{}, {}", found.trouble.words(), found.system),
            some(|world| world.first),
            some(|world| world.exact),
            format!("{:.0}", of(|world| f64::from(world.exact_for))),
            format!("{:.0}", of(|world| f64::from(world.differing_for))),
            format!("{:.0}", of(|world| to_f64(world.benign))),
            format!("{:.1}", of(|world| world.changes)),
            format!("{:.0}", of(|world| to_f64(world.sizes as u64))),
        ]);
    }
    rows
}

fn mean_of<T>(worlds: &[T], value: impl Fn(&T) -> f64) -> Interval {
    mean_with_interval(&worlds.iter().map(value).collect::<Vec<_>>())
}

/// Renders tables and charts as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(experiment: &Experiment, results: &Results, command: &str) -> String {
    let mut page = Page::made_by("The experiments of the Rapid paper", command);
    for trouble in Trouble::ALL {
        let lines = sizes_over_time(results, trouble);
        if lines.is_empty() {
            continue;
        }
        page.draw(&Chart {
            title: &format!("{} of {} nodes: {}", experiment.faulty, experiment.nodes, trouble.words()),
            caption: "The largest (solid) and the smallest (dashed) cluster that any healthy node saw in each second, in the world \
                      with the first seed. Ideally, both lines take a single step down to the number of healthy nodes.",
            x: "seconds since the fault began",
            y: "members",
            x_scale: Scale::Linear,
            y_scale: Scale::Linear,
            lines,
        });
    }
    page.preformatted(&tables(experiment, results));
    page.html()
}

fn sizes_over_time(results: &Results, trouble: Trouble) -> Vec<Series> {
    let mut lines = Vec::new();
    let of = results.troubles.iter().filter(|found| found.trouble == trouble);
    for (colour, found) in of.enumerate() {
        let Some(world) = found.worlds.first() else { continue };
        for (sizes, what, is_dashed) in
            [(&world.most, "largest", false), (&world.least, "smallest", true)]
        {
            let points =
                (1_u32..).zip(sizes).map(|(second, &size)| (f64::from(second), f64::from(size)));
            let name = format!("{}, {what}", found.system);
            lines.push(Series { name, points: points.collect(), is_dashed, colour });
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Forty nodes, two of them faulty, once with each set of rules.
    fn small() -> Experiment {
        Experiment {
            bootstrap: vec![40],
            nodes: 40,
            faulty: 2,
            lasts: Duration::from_secs(100),
            repetitions: 1,
            ..Experiment::default()
        }
    }

    #[test]
    fn crashed_nodes_and_no_others_are_removed_everywhere() {
        let experiment = small();
        let results = experiment.run(&Progress::default()).unwrap();
        assert_eq!(results.bootstraps.len() + results.troubles.len(), experiment.runs());
        for born in &results.bootstraps {
            assert!(born.worlds[0].seconds.unwrap() < 60.0, "{born:?}");
            assert!(born.worlds[0].sizes > 1, "{born:?}");
        }
        let crashes = results.troubles.iter().filter(|found| found.trouble == Trouble::Crashes);
        for found in crashes {
            let [course] = &found.worlds[..] else { panic!("one world") };
            let (first, exact) = (course.first.unwrap(), course.exact.unwrap());
            assert!(1.0 < first && first <= exact && exact < 60.0, "{course:?}");
            assert_eq!((course.benign, course.changes), (0, 2.0), "{course:?}");
            assert_eq!((course.most.first(), course.least.last()), (Some(&40), Some(&38)));
            assert_eq!(course.most.len(), 100);
            let before = course.most.iter().take_while(|&&size| size > 38);
            assert_eq!(course.exact_for, 100 - u32::try_from(before.count()).unwrap());
        }
        let text = tables(&experiment, &results);
        assert!(text.contains("40 mingle") && text.contains("crashes, memberlist"), "{text}");
        assert!(page(&experiment, &results, "again").matches("<figure>").count() == 3);
    }

    #[test]
    fn half_connected_nodes_stay_out_and_take_nobody_with_them() {
        let experiment = Experiment { lasts: Duration::from_secs(400), ..small() };
        for (trouble, changes) in [(Trouble::Loss, 2.0), (Trouble::OneWay, 6.0)] {
            let course =
                experiment.trouble(System::Mingle, trouble, 5, &Progress::default()).unwrap();
            assert_eq!((course.benign, course.changes), (0, changes), "{course:?}");
            assert!(course.exact <= Some(40.0) && course.exact_for >= 360, "{course:?}");
        }
    }
}
