//! Compares our nodes with the formulas and measurements of the SWIM paper (Das, Gupta and
//! Motivala, 2002, sections 3 and 5): how fast failures are detected, how often probes of healthy
//! members fail, the traffic, and the size of a group while packets are lost.

use std::time::Duration;

use mingle_proto::{Config, ConfigError, Counter, Instant, Node};
use mingle_wire::Incarnation;
use serde::Serialize;

use super::lossy;
use super::text::{aligned, row, shown};
use crate::base::rng::Rng;
use crate::base::statistics::{Interval, mean_with_interval};
use crate::network::Carrier;
use crate::observers::Stop;
use crate::report::page::{Chart, Page, Scale, Series};
use crate::run::repeat::{Progress, cores, side_by_side};
use crate::scenario::Standing;
use crate::world::{Launch, World, converged};

/// The parameters of the experiment.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The cluster sizes in which detection is measured.
    pub nodes: Vec<u32>,
    /// The number of failures for each size.
    pub crashes: u32,
    /// The shares of packets to lose.
    pub losses: Vec<f64>,
    /// The numbers of helpers that a probe asks: the paper's k.
    pub helpers: Vec<u32>,
    /// The time for which probes are counted, in each of four worlds.
    pub lasts: Duration,
    /// The seed of the first world. Each further world has the next seed.
    pub seed: u64,
}

impl Default for Experiment {
    fn default() -> Self {
        Self {
            nodes: vec![8, 16, 28, 56, 128, 512],
            crashes: 200,
            losses: vec![0.01, 0.02, 0.05, 0.1, 0.2, 0.3],
            helpers: vec![1, 3, 5],
            lasts: Duration::from_secs(600),
            seed: 1,
        }
    }
}

/// The results of all experiments.
#[derive(Clone, Debug, Serialize)]
pub struct Results {
    /// The detection of failures, by size.
    pub detections: Vec<Detection>,
    /// The probes of healthy members, by loss and helpers.
    pub probes: Vec<Probes>,
    /// The groups that grew while packets were lost, by loss and rules.
    pub groups: Vec<Group>,
}

/// The detection time and the traffic in a group of one size, without packet loss.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Detection {
    /// The number of members.
    pub nodes: u32,
    /// The mean number of periods from a failure until the start of the probe that detects it.
    pub asked: Interval,
    /// The mean number of periods from a failure until a node suspects the member.
    pub suspected: Interval,
    /// Packets that each member sends in a period while nothing happens.
    pub packets: f64,
}

/// Returns the paper's bound on the mean time of first detection, `e / (e - 1)` periods. The last
/// period is that of the failed probe.
#[must_use]
pub fn expected_detection() -> f64 {
    let e = std::f64::consts::E;
    e / (e - 1.0)
}

/// The failure rate of probes of members that are up.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Probes {
    /// The share of lost packets.
    pub loss: f64,
    /// The number of helpers that each probe asks.
    pub helpers: u32,
    /// The number of probes.
    pub probes: u64,
    /// The number of probes that failed.
    pub failed: u64,
    /// The expected share of failures: `(1 - q^2) (1 - q^4)^k`, where `q` is the share of packets
    /// that arrive (section 3).
    pub expected: f64,
}

/// The size of a group that 17 members have joined one after another.
#[derive(Clone, Debug, Serialize)]
pub struct Group {
    /// The share of lost packets.
    pub loss: f64,
    /// The rules of the nodes.
    pub rules: &'static str,
    /// The mean number of live members in the views of all members, over the last minute.
    pub size: Interval,
}

/// The number of members that join the group, as in the paper.
pub const JOINING: u32 = 17;

/// The number of worlds in which probes are counted.
const WORLDS: u32 = 4;
/// The time before a failure.
const QUIET: Duration = Duration::from_secs(20);

impl Experiment {
    /// Runs all worlds, on all cores. Leaves out worlds that `progress` stops.
    ///
    /// # Errors
    ///
    /// Fails if no node can run with the configuration.
    pub fn run(&self, progress: &Progress) -> Result<Results, ConfigError> {
        let swim = Config { stream_pings: false, ..Config::lan().with_swim_rules() };
        swim.check()?;
        Ok(Results {
            detections: self
                .nodes
                .iter()
                .map(|&nodes| self.detect(&swim, nodes, progress))
                .collect(),
            probes: self.probes(&swim, progress),
            groups: self.groups(progress),
        })
    }

    /// Returns the number of worlds.
    #[must_use]
    pub fn runs(&self) -> usize {
        let crashes = self.nodes.len() * self.crashes as usize;
        let probes = self.losses.len() * self.helpers.len() * WORLDS as usize;
        crashes + probes + GROUPS.len() * self.losses.len() * GROUP_WORLDS as usize
    }

    fn seeds(&self, worlds: u32) -> Vec<u64> {
        (0..u64::from(worlds)).map(|number| self.seed.wrapping_add(number)).collect()
    }

    fn detect(&self, config: &Config, nodes: u32, progress: &Progress) -> Detection {
        let crash = |&seed: &u64| (!progress.is_stopped()).then(|| crash(config, nodes, seed));
        let found = side_by_side(&self.seeds(self.crashes), cores(), progress, crash);
        let suspected: Vec<f64> = found.iter().map(|(suspected, _)| *suspected).collect();
        // A failed probe takes a whole period.
        let asked: Vec<f64> = suspected.iter().map(|suspected| suspected - 1.0).collect();
        let packets =
            found.iter().map(|(_, packets)| packets).sum::<f64>() / found.len().max(1) as f64;
        Detection {
            nodes,
            asked: mean_with_interval(&asked),
            suspected: mean_with_interval(&suspected),
            packets,
        }
    }

    fn probes(&self, config: &Config, progress: &Progress) -> Vec<Probes> {
        const NODES: u32 = 32;
        let mut rows = Vec::new();
        for &helpers in &self.helpers {
            for &loss in &self.losses {
                // Suspicions must not expire, so that all members are probed to the end.
                let config =
                    Config { indirect_checks: helpers, suspicion_mult: 100, ..config.clone() };
                let count = |&seed: &u64| {
                    let mut world = converged(&config, NODES, &lossy(loss, Carrier::Packets), seed);
                    world.run_until(Instant::ORIGIN + self.lasts);
                    let nodes = || world.hosts.iter().filter_map(|host| host.node.as_ref());
                    let sum =
                        |counter| -> u64 { nodes().map(|node| node.counters().get(counter)).sum() };
                    let done = !progress.is_stopped();
                    done.then(|| (sum(Counter::Probes), sum(Counter::ProbesFailed)))
                };
                let found = side_by_side(&self.seeds(WORLDS), cores(), progress, count);
                rows.push(Probes {
                    loss,
                    helpers,
                    probes: found.iter().map(|(probes, _)| probes).sum(),
                    failed: found.iter().map(|(_, failed)| failed).sum(),
                    expected: expected_failures(loss, helpers),
                });
            }
        }
        rows
    }

    /// Repeats the paper's third experiment.
    fn groups(&self, progress: &Progress) -> Vec<Group> {
        let mut rows = Vec::new();
        for (rules, config) in GROUPS {
            let config = config();
            for &loss in &self.losses {
                let grow = |&seed: &u64| grow(&config, loss, seed, progress);
                let sizes = side_by_side(&self.seeds(GROUP_WORLDS), cores(), progress, grow);
                rows.push(Group { loss, rules, size: mean_with_interval(&sizes) });
            }
        }
        rows
    }
}

/// Returns how many periods after a crash a node suspects the member, and how many packets each
/// member had sent per period before.
fn crash(config: &Config, nodes: u32, seed: u64) -> (f64, f64) {
    let period = config.probe_interval;
    let mut rng = Rng::new(seed);
    let mut world = converged(config, nodes, &Standing::default(), rng.next());
    world.run_until(Instant::ORIGIN + QUIET);
    let packets = world.network.traffic.packets as f64 / f64::from(nodes);
    let at = world.now + rng.time_within(Duration::ZERO, period);
    world.run_until(at);
    let crashed = u32::try_from(rng.index(nodes as usize)).expect("it is one of the nodes");
    world.stop(crashed, Stop::MachineCrashed);
    let suspected = |world: &World| {
        let ledger = world.watch.ledger.as_ref()?;
        let accusation = ledger.accusations.iter().find(|found| found.subject == crashed);
        accusation.map(|found| found.at.since(at))
    };
    // Within two rounds, every member probes every other one.
    let end = at + period * (2 * nodes);
    while suspected(&world).is_none() && world.now < end {
        world.run_until(world.now + period / 4);
    }
    let suspected = suspected(&world).expect("every member has probed it by now");
    let periods = |time: Duration| time.as_secs_f64() / period.as_secs_f64();
    (periods(suspected), packets / periods(QUIET))
}

/// The name of a set of rules, and its configuration.
type Rules = (&'static str, fn() -> Config);

/// The rules of the groups that grow.
const GROUPS: [Rules; 3] = [
    ("SWIM, k = 1", prototype),
    ("memberlist", || Config::lan().with_memberlist_rules()),
    ("mingle", Config::lan),
];

/// Returns the settings of the paper's prototype: one helper, periods of two seconds, no streams.
fn prototype() -> Config {
    Config {
        probe_interval: Duration::from_secs(2),
        probe_timeout: Duration::from_secs(1),
        indirect_checks: 1,
        stream_pings: false,
        ..Config::lan().with_swim_rules()
    }
}

const GROUP_WORLDS: u32 = 20;

/// Returns the size of a group that has grown while packets were lost.
fn grow(config: &Config, loss: f64, seed: u64, progress: &Progress) -> Option<f64> {
    let mut world = converged(config, 1, &lossy(loss, Carrier::Packets), seed);
    world.add_hosts(JOINING - 1);
    for host in 1..JOINING {
        world.run_until(world.now + Duration::from_secs(5));
        let launch = Launch { incarnation: Incarnation::FIRST, elsewhere: false, seeds: vec![0] };
        world.start(host, launch).ok()?;
    }
    world.run_until(world.now + Duration::from_secs(120));
    let mut sizes = Vec::new();
    for _ in 0..60 {
        world.run_until(world.now + Duration::from_secs(1));
        let nodes = world.hosts.iter().filter_map(|host| host.node.as_ref());
        sizes.extend(nodes.map(Node::live_count));
    }
    let mean = sizes.iter().sum::<usize>() as f64 / sizes.len().max(1) as f64;
    (!progress.is_stopped()).then_some(mean)
}

fn expected_failures(loss: f64, helpers: u32) -> f64 {
    let q = 1.0 - loss;
    let helper = 1.0 - q * q * q * q;
    (1.0 - q * q) * (0..helpers).map(|_| helper).product::<f64>()
}

/// Formats the results next to the paper's figures.
#[must_use]
pub fn tables(results: &Results) -> String {
    let paper = format!("the bound: {:.2}", expected_detection());
    let mut rows = vec![row(&[
        "members",
        "asked in vain, periods",
        "suspected, periods",
        "packets per period",
    ])];
    for found in &results.detections {
        rows.push(vec![
            found.nodes.to_string(),
            shown(found.asked, 2),
            shown(found.suspected, 2),
            format!("{:.2}", found.packets),
        ]);
    }
    let mut text = format!(
        "first detection of a failure, without loss; {paper} periods, of which one is the failed probe; the paper's packets\n\
         per member and period: 2.0 sent (in brackets: the 95 % confidence interval)\n\n"
    );
    text += &aligned(&rows);
    let mut rows = vec![row(&["loss", "k", "probes", "failed", "rate", "formula", "ratio"])];
    for found in &results.probes {
        let rate = found.failed as f64 / (found.probes as f64).max(1.0);
        rows.push(vec![
            format!("{:.0} %", 100.0 * found.loss),
            found.helpers.to_string(),
            found.probes.to_string(),
            found.failed.to_string(),
            format!("{rate:.2e}"),
            format!("{:.2e}", found.expected),
            format!("{:.2}", rate / found.expected),
        ]);
    }
    text += "\nprobes of healthy members that failed, next to the paper's formula\n\n";
    text += &aligned(&rows);
    let mut rows = vec![row(&["loss", "rules", "members in a view"])];
    for found in &results.groups {
        let loss = format!("{:.0} %", 100.0 * found.loss);
        rows.push(vec![loss, found.rules.to_owned(), shown(found.size, 2)]);
    }
    text += &format!(
        "\nmembers of the group after {JOINING} have joined it one after another; the paper's prototype: 12 at 10 %\n\n"
    );
    text + &aligned(&rows)
}

/// Renders the tables and a chart as an HTML page. `command` reproduces it.
#[must_use]
pub fn page(results: &Results, command: &str) -> String {
    let mut page = Page::made_by("The formulas of the SWIM paper, and what mingle does", command);
    let mut helpers: Vec<u32> = results.probes.iter().map(|found| found.helpers).collect();
    helpers.dedup();
    let mut lines = Vec::new();
    for (colour, helpers) in helpers.into_iter().enumerate() {
        let of = || results.probes.iter().filter(move |found| found.helpers == helpers);
        let rate =
            |found: &Probes| (found.loss, found.failed as f64 / (found.probes as f64).max(1.0));
        let (points, formula) =
            (of().map(rate).collect(), of().map(|found| (found.loss, found.expected)));
        lines.push(Series::new(format!("{helpers} helpers"), points, colour));
        let name = format!("{helpers} helpers, the formula");
        lines.push(Series { name, points: formula.collect(), is_dashed: true, colour });
    }
    page.draw(&Chart {
        title: "Failed probes of healthy members",
        caption: "The share of probes that neither the member nor a helper answered, by the share of lost packets. \
                      Dashed lines show the paper's formula. Lower is better.",
        x: "share of packets lost",
        y: "share of probes that fail",
        x_scale: Scale::Logarithmic,
        y_scale: Scale::Logarithmic,
        lines,
    });
    page.preformatted(&tables(results));
    page.html()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_fail_as_often_as_the_formula_predicts() {
        let experiment = Experiment {
            nodes: vec![16],
            crashes: 40,
            losses: vec![0.2],
            helpers: vec![1],
            lasts: Duration::from_secs(200),
            ..Experiment::default()
        };
        let results = experiment.run(&Progress::default()).unwrap();
        let [probes] = &results.probes[..] else { panic!("one loss, one k") };
        let rate = probes.failed as f64 / probes.probes as f64;
        assert!((rate / probes.expected - 1.0).abs() < 0.05, "{probes:?}");
        let [detection] = &results.detections[..] else { panic!("one size") };
        assert!((detection.packets - 2.0).abs() < 0.1, "{detection:?}");
        assert!((0.5..1.5).contains(&detection.asked.value), "{detection:?}");
        let of = |rules| results.groups.iter().find(|group| group.rules == rules).unwrap().size;
        assert!(of("mingle").value > 16.9, "{:?}", results.groups);
    }

    #[test]
    fn the_formulas_match_the_paper() {
        assert!((expected_detection() - 1.582).abs() < 0.001);
        // Values calculated by hand, for 10 % loss and for none with three helpers.
        assert!((expected_failures(0.1, 3) - 0.19 * 0.3439 * 0.3439 * 0.3439).abs() < 1e-12);
        assert!((expected_failures(0.0, 3)).abs() < 1e-12);
    }
}
