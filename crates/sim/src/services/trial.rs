//! One random world: two minutes of changes and faults, sometimes a long outage, and then time to heal.

use std::time::Duration;

use mingle_catalogue::{Service, Status};
use mingle_proto::{Command, Config};

use super::agents::Agents;
use super::checks::Checks;
use crate::base::rng::{Chance, Rng};
use crate::network::nodes::NodeSet;
use crate::network::{Carrier, Effect, Rule};
use crate::observers::Stop;
use crate::scenario::Standing;
use crate::swarm::{Summary, Trouble};
use crate::world::{Launch, converged};

const STEP: Duration = Duration::from_millis(50);
const FAULTS: Duration = Duration::from_secs(120);
/// Longer than a node may fail open.
const OUTAGE: Duration = Duration::from_secs(330);
/// Longer than a node stays cut off, with time to find the members again.
const HEALING: Duration = Duration::from_secs(480);

pub(super) struct Trial {
    agents: Agents,
    rng: Rng,
    checks: Checks,
    changes: usize,
    pub(super) story: Vec<String>,
}

impl Trial {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = u32::try_from(rng.within(2, 12)).expect("it is small");
        // A rest lasts up to ten minutes, and the swarm checks those.
        let config = Config { rest_time: Duration::ZERO, ..Config::lan() };
        let agents = Agents::new(converged(&config, nodes, &Standing::default(), rng.next()));
        Self {
            agents,
            rng,
            checks: Checks::default(),
            changes: 0,
            story: vec![format!("{nodes} agents")],
        }
    }

    pub(super) fn run(&mut self) -> Summary {
        let trouble = self.play().err();
        let counts = [("changes", self.changes), ("seconds cut off", self.checks.cut_off)];
        Summary { simulated: self.agents.now(), counts, trouble }
    }

    fn play(&mut self) -> Result<(), Trouble> {
        self.agents.world.all().for_each(|host| self.redefine(host));
        while self.agents.now() < FAULTS {
            let longest = if self.rng.below(2) == 0 { 4 * STEP } else { Duration::from_secs(8) };
            let pause = self.rng.time_within(Duration::ZERO, longest);
            self.wait(pause)?;
            self.act();
        }
        if self.rng.below(4) == 0 {
            self.tell("the faults last");
            self.wait(OUTAGE)?;
        }
        self.tell("the network heals");
        self.agents.world.network.clear();
        self.wait(HEALING)?;
        Checks::conclude(&self.agents)
    }

    fn wait(&mut self, time: Duration) -> Result<(), Trouble> {
        let end = self.agents.now() + time;
        while self.agents.now() < end {
            self.agents.step(STEP);
            if self.agents.now().subsec_nanos() == 0 {
                self.checks.look(&self.agents)?;
            }
        }
        Ok(())
    }

    fn act(&mut self) {
        let host = u32::try_from(self.rng.index(self.agents.all.len())).expect("it is small");
        if !self.agents.world.host(host).is_up() {
            return self.restart(host);
        }
        match self.rng.below(20) {
            0..4 => self.redefine(host),
            4..9 => self.report(host),
            9 => (0..20).for_each(|_| {
                self.report(host);
                self.agents.step(STEP);
            }),
            10 => self.stop(host, Stop::ProcessCrashed),
            11..14 => self.stop(host, Stop::MachineCrashed),
            14 => {
                self.tell(&format!("n{host} leaves"));
                self.agents.world.command(host, |request| Command::Leave { request });
            }
            15..18 => self.disturb(),
            _ => {
                self.tell("the network heals");
                self.agents.world.network.clear();
            }
        }
    }

    /// Draws from few definitions, so that members share some.
    fn redefine(&mut self, host: u32) {
        let mut own = Vec::new();
        for name in ["web", "db", "cache"] {
            let port = 80 + u16::from(self.rng.below(2) == 0);
            own.extend(
                (self.rng.below(3) > 0).then(|| (Service::new(name, port), Status::Passing)),
            );
        }
        self.offer(host, own);
    }

    fn report(&mut self, host: u32) {
        let mut own =
            self.agents.all[host as usize].as_ref().map(|it| it.own.clone()).unwrap_or_default();
        let index = self.rng.index(own.len());
        if let Some((_, status)) = own.get_mut(index) {
            *status = Status::ALL[self.rng.index(Status::ALL.len())];
        }
        self.offer(host, own);
    }

    fn offer(&mut self, host: u32, own: Vec<(Service, Status)>) {
        let texts = Vec::from_iter(
            own.iter().map(|(it, status)| format!("{}:{} {status}", it.name, it.port)),
        );
        self.tell(&format!("n{host} offers [{}]", texts.join(", ")));
        self.changes += 1;
        self.agents.offer(host, own);
    }

    fn stop(&mut self, host: u32, how: Stop) {
        self.tell(&format!("n{host}: {how:?}"));
        self.agents.world.stop(host, how);
        self.agents.all[host as usize] = None;
    }

    fn restart(&mut self, host: u32) {
        let elsewhere = self.rng.below(4) == 0;
        self.tell(&format!("n{host} starts{}", if elsewhere { " at a new address" } else { "" }));
        let world = &mut self.agents.world;
        world.hosts[host as usize].meta.clear();
        let launch = Launch {
            incarnation: world.host(host).saved.next(),
            elsewhere,
            seeds: world.all().collect(),
        };
        world.start(host, launch).expect("the configuration is valid");
        self.agents.open(host);
        self.redefine(host);
    }

    /// Cuts or disturbs the links between two sides, in both directions.
    fn disturb(&mut self) {
        let share = self.rng.within(2, 6);
        let sides: (Vec<u32>, Vec<u32>) =
            self.agents.world.all().partition(|_| self.rng.below(share) == 0);
        let (carrier, effect) = match self.rng.below(4) {
            0 => (Carrier::Streams, Effect::Cut),
            1 => (Carrier::Packets, Effect::Loss(Chance::of(0.5))),
            _ => (Carrier::Both, Effect::Cut),
        };
        self.tell(&format!("{effect:?} for {carrier:?} between {sides:?}"));
        let [one, other] = [sides.0, sides.1].map(|side| NodeSet::of(&side));
        for (from, to) in [(one.clone(), other.clone()), (other, one)] {
            self.agents.world.network.add(Rule { from, to, carrier, effect: effect.clone() });
        }
    }

    fn tell(&mut self, what: &str) {
        self.story.push(format!("{:>8.2?} {what}", self.agents.now()));
    }
}
