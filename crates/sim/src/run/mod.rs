//! Runs scenarios.

mod crowd;
mod faults;
mod hostile;
pub(crate) mod outcome;
pub(crate) mod repeat;

use std::time::Duration;

use mingle_proto::{Command, Instant};
use mingle_wire::Incarnation;

use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::network::RuleId;
use crate::network::nodes::Nodes;
use crate::observers::measure::Impairment;
use crate::observers::story::Story;
use crate::observers::tape::{Tape, Topic};
use crate::observers::{Observer as _, Stop};
use crate::scenario::{Address, Memory, Rules, Scenario, ScenarioError, Start};
use crate::world::agreement::{
    Disagreement, all_agree, disagreements, finding_time, settling_time,
};
use crate::world::{Launch, SEEDS, Watch, World};
use outcome::{Outcome, RawOutcome};
use repeat::Progress;

pub(crate) use faults::NOWHERE;

/// A running scenario.
#[derive(Debug)]
pub(crate) struct Run<'s> {
    scenario: &'s Scenario,
    seed: u64,
    world: World,
    /// A separate generator for faults, so that removing one fault does not change the others.
    rng: Rng,
    steps: Agenda<Instant, Step>,
}

/// A scheduled step of a fault.
#[derive(Clone, Debug)]
enum Step {
    Begin(usize),
    Down {
        host: u32,
        how: Stop,
    },
    Up {
        host: u32,
        restart: Restart,
    },
    Recover(Vec<u32>, Trouble),
    /// Removes these rules, which affect these hosts.
    RemoveRules(Vec<RuleId>, Vec<u32>),
}

/// The address and the saved state with which a process starts again.
#[derive(Clone, Copy, Debug)]
struct Restart {
    address: Address,
    memory: Memory,
}

/// A condition that ends.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    Paused,
    Blocked,
    Slow,
    Drifting,
}

/// Interval between checks for agreement after the faults have ended.
const AGREEMENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Wall-clock time at the beginning of a run, in seconds since 2020. It is years later, as in any
/// cluster of today.
const WALL_CLOCK: i64 = 200_000_000;

impl Scenario {
    /// Runs the scenario to its end.
    ///
    /// # Errors
    ///
    /// Fails if the scenario cannot be run.
    pub fn run(&self, seed: u64) -> Result<Outcome, ScenarioError> {
        self.run_watched(seed, Watch::new(self), &Progress::default())
    }

    /// Runs the scenario, records [`Outcome::events`] and updates `progress`.
    ///
    /// # Errors
    ///
    /// The same as for [`Scenario::run`].
    pub fn run_with_events(
        &self,
        seed: u64,
        progress: &Progress,
    ) -> Result<Outcome, ScenarioError> {
        let mut tape = Tape::new();
        tape.show(&[Topic::Faults]);
        self.run_watched(seed, Watch { tape: Some(tape), ..Watch::new(self) }, progress)
    }

    /// Runs the scenario, and records [`Outcome::story`] about this node or else about the one that
    /// others suspected most.
    ///
    /// # Errors
    ///
    /// The same as for [`Scenario::run`].
    pub fn run_with_story(
        &self,
        seed: u64,
        about: Option<u32>,
        progress: &Progress,
    ) -> Result<Outcome, ScenarioError> {
        let watch = Watch { story: Some(Story::new(about)), ..Watch::new(self) };
        self.run_watched(seed, watch, progress)
    }

    pub(crate) fn run_watched(
        &self,
        seed: u64,
        watch: Watch,
        progress: &Progress,
    ) -> Result<Outcome, ScenarioError> {
        match self.crowd {
            Some(crowd) => crowd::run(self, crowd, (seed, watch), progress),
            None => Run::new(self, seed, watch)?.finish(progress),
        }
    }
}

impl<'s> Run<'s> {
    pub(crate) fn new(
        scenario: &'s Scenario,
        seed: u64,
        watch: Watch,
    ) -> Result<Self, ScenarioError> {
        scenario.check()?;
        let config = scenario.config.apply(scenario.profile, scenario.rules)?;
        let network = scenario.network.build(scenario.nodes);
        let room = scenario.network.packet_room as usize;
        let mut world = World::new(config, room, network, seed);
        world.watch = watch;
        world.add_hosts(scenario.nodes);
        let rng = Rng::new(seed.wrapping_add(0x5eed));
        let mut run = Self { scenario, seed, world, rng, steps: Agenda::default() };
        if let Some(nodes) = &scenario.memberlist {
            let hosts = run.pick(nodes);
            run.world.use_memberlist(&hosts);
        }
        for (i, timed) in scenario.faults.iter().enumerate() {
            run.at(timed.at, Step::Begin(i));
        }
        match scenario.start {
            Start::Converged => run.world.start_converged(SEEDS).map_err(config_error)?,
            Start::Joining => {
                for host in run.world.all() {
                    run.start(host, Restart { address: Address::Same, memory: Memory::Lost })?;
                }
            }
            Start::Down => {}
        }
        Ok(run)
    }

    fn at(&mut self, at: Duration, step: Step) {
        self.steps.add(Instant::ORIGIN + at, step);
    }

    fn after(&mut self, after: Duration, step: Step) {
        self.steps.add(self.world.now + after, step);
    }

    fn finish(mut self, progress: &Progress) -> Result<Outcome, ScenarioError> {
        let end = Instant::ORIGIN + self.scenario.duration;
        while let Some((at, step)) = self.steps.pop_due(end) {
            self.run_until(at, progress);
            self.step(step)?;
        }
        self.run_until(end, progress);
        if progress.is_stopped() {
            return Err(ScenarioError::Stopped);
        }
        self.calm_down()?;
        let calm = self.scenario.calm.unwrap_or_else(|| {
            let alone =
                if self.scenario.rejoin { Duration::ZERO } else { finding_time(&self.world) };
            settling_time(&self.world) + alone
        });
        let agreed = self.wait_for_agreement(calm);
        Ok(Outcome::of(self.scenario, self.seed, RawOutcome::of(self.world), agreed))
    }

    /// Advances the world in steps of one second, so that it can be stopped in between.
    fn run_until(&mut self, end: Instant, progress: &Progress) {
        loop {
            let before = self.world.now;
            self.world.run_until(end.min(before + Duration::from_secs(1)));
            progress.passed(self.world.now.since(before));
            let is_over = self.world.watch.wants_to_stop() || progress.is_stopped();
            if self.world.now >= end || is_over {
                return;
            }
        }
    }

    /// Ends all faults, and lets all nodes join again if the scenario says so.
    fn calm_down(&mut self) -> Result<(), ScenarioError> {
        let mut remaining = std::mem::take(&mut self.steps);
        while let Some((_, step)) = remaining.pop() {
            if matches!(step, Step::Recover(..) | Step::RemoveRules(..)) {
                self.step(step)?;
            }
        }
        self.world.network.clear();
        self.world.watch.calm(self.world.now);
        if self.scenario.rejoin {
            // A node that is about to leave helps nobody.
            let stays = |host: &u32| {
                let node = self.world.host(*host).node.as_ref();
                node.is_none_or(|node| node.local().state.is_live())
            };
            let up: Vec<u32> = self.up().filter(stays).collect();
            for &host in up.iter().skip(1) {
                self.world.join(host, up[0]);
            }
        }
        Ok(())
    }

    fn wait_for_agreement(&mut self, at_most: Duration) -> Result<Duration, Vec<Disagreement>> {
        let from = self.world.now;
        while !all_agree(&self.world) {
            if self.world.now.since(from) >= at_most || self.world.watch.wants_to_stop() {
                return Err(disagreements(&self.world));
            }
            self.world.run_until(self.world.now + AGREEMENT_CHECK_INTERVAL);
        }
        Ok(self.world.now.since(from))
    }

    fn up(&self) -> impl Iterator<Item = u32> + '_ {
        self.world.all().filter(|&host| self.world.host(host).is_up())
    }

    fn pick(&mut self, nodes: &Nodes) -> Vec<u32> {
        nodes.pick(self.scenario.nodes, &mut self.rng)
    }

    fn start(&mut self, host: u32, restart: Restart) -> Result<(), ScenarioError> {
        let seeds = (0..SEEDS.min(self.scenario.nodes)).filter(|&seed| seed != host).collect();
        self.start_with(host, restart, seeds)
    }

    fn start_with(
        &mut self,
        host: u32,
        restart: Restart,
        seeds: Vec<u32>,
    ) -> Result<(), ScenarioError> {
        if self.world.host(host).is_up() {
            return Ok(());
        }
        let incarnation = match restart.memory {
            Memory::Kept if self.world.host(host).life > 0 => {
                let saved = self.world.host(host).saved;
                Incarnation::new(saved.get() + 1).unwrap_or(saved)
            }
            Memory::Kept | Memory::Lost => self.first_incarnation(host),
        };
        let elsewhere = restart.address == Address::New;
        let launch = Launch { incarnation, elsewhere, seeds };
        self.world.start(host, launch).map_err(config_error)
    }

    /// Returns the first incarnation of a process without saved state. As in the driver, that is
    /// its wall clock in seconds; with memberlist's rules, it is the lowest incarnation.
    fn first_incarnation(&self, host: u32) -> Incarnation {
        if self.scenario.rules == Rules::Memberlist {
            return Incarnation::FIRST;
        }
        let today =
            WALL_CLOCK + i64::try_from(self.world.now.as_nanos() / 1_000_000_000).unwrap_or(0);
        let shown = today.saturating_add(self.world.host(host).wall_ahead).clamp(1, 1 << 31);
        u32::try_from(shown).ok().and_then(Incarnation::new).unwrap_or(Incarnation::FIRST)
    }

    fn step(&mut self, step: Step) -> Result<(), ScenarioError> {
        match step {
            Step::Begin(fault) => {
                let timed = &self.scenario.faults[fault];
                if let Some(again) = timed.again {
                    self.after(again, Step::Begin(fault));
                }
                return self.begin(timed);
            }
            Step::Down { host, how: Stop::Left } => self.leave(host),
            Step::Down { host, how } => self.world.stop(host, how),
            Step::Up { host, restart } => return self.start(host, restart),
            Step::Recover(hosts, what) => {
                for &host in &hosts {
                    self.end(host, what);
                }
                self.world.watch.measures.relieve(self.world.now, &hosts, Impairment::Ill);
            }
            Step::RemoveRules(rules, hosts) => {
                for rule in rules {
                    self.world.network.remove(rule);
                }
                self.world.watch.measures.relieve(self.world.now, &hosts, Impairment::Cut);
            }
        }
        Ok(())
    }

    fn end(&mut self, host: u32, what: Trouble) {
        match what {
            Trouble::Drifting => self.world.set_clock(host, |clock, now| clock.set_drift(now, 0)),
            Trouble::Paused => self.world.set_condition(host, |condition| condition.frozen = false),
            Trouble::Blocked => {
                self.world.set_condition(host, |condition| condition.blocked = false);
            }
            Trouble::Slow => self.world.set_condition(host, |condition| {
                condition.late = Duration::ZERO;
                condition.cost = Duration::ZERO;
            }),
        }
    }

    fn leave(&mut self, host: u32) {
        self.world.command(host, |request| Command::Leave { request });
    }
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` requires this signature")]
fn config_error(error: mingle_proto::ConfigError) -> ScenarioError {
    ScenarioError::Config { what: error.to_string() }
}
