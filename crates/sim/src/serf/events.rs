//! Both kinds of member send events, while packets get lost and mingle nodes restart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Config, Instant, Local, Node};
use mingle_serf::{Clocks, Heard, Serf, UserEvent};
use mingle_wire::{Delegate, Mark, Versions};

use super::agent::Agent;
use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::swarm::{Trouble, trouble};

const ACTIONS: usize = 120;
/// The number of members to which an agent gossips an event: its retransmissions among up to 99.
const FANOUT: usize = 8;

enum Member {
    Mingle { node: Box<Node>, serf: Box<Serf>, stored: Option<Clocks> },
    Agent(Agent),
}

enum Mail {
    Packet(Vec<u8>),
    /// The copy that a mingle node sends directly.
    Direct(UserEvent),
}

pub(super) struct EventWorld {
    rng: Rng,
    now: Instant,
    members: Vec<Member>,
    /// The percentage of packets that get lost.
    loss: u64,
    /// The mail in transit, with its recipient.
    mail: Agenda<Instant, (usize, Mail)>,
    /// The last arrival of a direct copy between two members. Those keep their order.
    last_direct: BTreeMap<(usize, usize), Instant>,
    /// For each event, whether agents must get it too. Its name is its number.
    is_for_all: Vec<bool>,
    /// The direct copies that have arrived or will, each by its recipient and its name.
    direct: BTreeSet<(usize, String)>,
    run: Vec<BTreeSet<usize>>,
    /// The last event of each sender on each member.
    latest: BTreeMap<(usize, String), usize>,
    restarted: BTreeSet<usize>,
}

fn address(member: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 1 + u16::try_from(member).expect("there are few")))
}

impl EventWorld {
    pub(super) fn draw(seed: u64) -> Self {
        let (mut rng, now) = (Rng::new(seed), Instant::ORIGIN);
        let count = 2 + rng.index(19);
        let agents = 1 + rng.index(count - 1);
        let mut marks =
            Vec::from_iter((0..count).map(|n| if n < agents { Mark::Plain } else { Mark::Mingle }));
        rng.shuffle(&mut marks);
        let local = |n: usize| Local {
            versions: Versions::current(Delegate::SERF, marks[n]),
            ..Local::new(format!("n{n}"), address(n).into())
        };
        let start = |n, others: &[_]| {
            Node::among(Config::lan(), local(n), 0, now, others).expect("it is valid")
        };
        let all = Vec::from_iter((0..count).map(|n| start(n, &[]).local()));
        let member = |n| {
            if marks[n] == Mark::Plain {
                return Member::Agent(Agent::new());
            }
            let node = Box::new(start(n, &[&all[..n], &all[n + 1..]].concat()));
            Member::Mingle { serf: Box::new(Serf::new(&node, None, 0)), node, stored: None }
        };
        let (members, run) = ((0..count).map(member).collect(), vec![BTreeSet::new(); count]);
        let (mail, last_direct, is_for_all, latest, restarted) = Default::default();
        let loss = rng.below(3) * rng.below(30);
        Self {
            rng,
            now,
            members,
            loss,
            mail,
            last_direct,
            is_for_all,
            direct: BTreeSet::new(),
            run,
            latest,
            restarted,
        }
    }

    pub(super) const fn sent(&self) -> usize {
        self.is_for_all.len()
    }

    pub(super) const fn elapsed(&self) -> Duration {
        self.now.since(Instant::ORIGIN)
    }

    pub(super) fn run(&mut self, story: &mut Vec<String>) -> Result<(), Trouble> {
        let (all, agents) = (0..self.members.len(), self.agents());
        story.push(format!(
            "{} members, of which {agents:?} are Serf agents; {} % of packets get lost",
            all.len(),
            self.loss
        ));
        all.clone().try_for_each(|member| self.exchange(member, agents[0]))?;
        for _ in 0..ACTIONS {
            let (one, other) = (self.rng.index(all.len()), self.rng.index(all.len()));
            let (what, result) = match self.rng.below(40) {
                0..20 => (format!("sends event {}", self.sent()), self.send(one, true)),
                20 if !agents.contains(&one) => (
                    "sends 600 events with a filter".to_owned(),
                    (0..600).try_for_each(|_| self.send(one, false)),
                ),
                21..23 if !agents.contains(&one) => {
                    (format!("restarts, and joins n{other}"), self.restart(one, other))
                }
                _ => (format!("exchanges its state with n{other}"), self.exchange(one, other)),
            };
            story.push(format!("{:>8.2?} n{one} {what}", self.elapsed()));
            result?;
            let longest = if self.rng.below(2) == 0 { 5 } else { 500 };
            let pause = self.rng.time_within(Duration::ZERO, Duration::from_millis(longest));
            self.wait(pause)?;
        }
        self.wait(Duration::from_secs(30))?;
        all.clone().chain(all).try_for_each(|member| self.exchange(member, agents[0]))?;
        self.conclude(&agents)
    }

    fn agents(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|&n| matches!(self.members[n], Member::Agent(_))).collect()
    }

    /// An event can end with the nodes that have it. One that a member has which never restarted must reach all
    /// of those.
    fn conclude(&self, agents: &[usize]) -> Result<(), Trouble> {
        let steady = self.run.iter().enumerate().filter(|(n, _)| !self.restarted.contains(n));
        let known = BTreeSet::from_iter(steady.clone().flat_map(|(_, run)| run));
        for (member, run) in steady {
            let is_due = |event: usize| self.is_for_all[event] || !agents.contains(&member);
            if let Some(event) = known.iter().find(|&&event| is_due(*event) != run.contains(event))
            {
                return trouble(
                    "delivery",
                    format!("n{member} is wrong about event {event} after all faults"),
                );
            }
        }
        Ok(())
    }

    fn send(&mut self, from: usize, is_for_all: bool) -> Result<(), Trouble> {
        let mut event = UserEvent::new(self.sent().to_string(), "");
        self.is_for_all.push(is_for_all);
        let (node, serf) = match &mut self.members[from] {
            Member::Mingle { node, serf, .. } => (node, serf),
            Member::Agent(agent) => {
                let message = agent.event(&event.name);
                return self.deliver(from, Mail::Packet(message));
            }
        };
        serf.send_event(self.now, node, &mut event, is_for_all).expect("it is short");
        event.from = Some(format!("n{from}").into());
        for to in (0..self.members.len()).filter(|&to| to != from) {
            // The sender takes the member for dead.
            if is_for_all && self.rng.below(500) < self.loss {
                continue;
            }
            self.direct.insert((to, event.name.clone()));
            let delay = self.rng.time_within(Duration::ZERO, Duration::from_millis(300));
            let last = self.last_direct.entry((from, to)).or_insert(self.now);
            *last = (self.now + delay).max(*last);
            self.mail.add(*last, (to, Mail::Direct(event.clone())));
        }
        self.deliver(from, Mail::Direct(event))
    }

    fn restart(&mut self, member: usize, seed: usize) -> Result<(), Trouble> {
        if let Member::Mingle { node, serf, stored } = &mut self.members[member] {
            **serf = Serf::new(node, *stored, 0);
            self.restarted.insert(member);
            self.direct.retain(|(to, _)| *to != member);
            // The library asks the sender, and drops those.
            self.mail.retain(|(to, mail)| *to != member || matches!(mail, Mail::Packet(_)));
        }
        self.exchange(member, seed)
    }

    fn exchange(&mut self, one: usize, other: usize) -> Result<(), Trouble> {
        for (from, to) in [(one, other), (other, one)] {
            let state = match &mut self.members[from] {
                Member::Mingle { node, serf, .. } => serf.state(self.now, node),
                Member::Agent(agent) => Some(agent.state()),
            };
            match (&mut self.members[to], state) {
                (Member::Mingle { serf, .. }, Some(state)) => serf.merge(&state),
                (Member::Agent(agent), Some(state)) => {
                    agent.merge(&state).iter().try_for_each(|name| self.note(to, name, None))?;
                }
                (_, None) => {}
            }
            self.drain(to, true)?;
        }
        Ok(())
    }

    fn wait(&mut self, time: Duration) -> Result<(), Trouble> {
        let end = self.now + time;
        while let Some((at, (to, mail))) = self.mail.pop_due(end) {
            self.now = at;
            self.deliver(to, mail)?;
        }
        self.now = end;
        Ok(())
    }

    fn deliver(&mut self, to: usize, mail: Mail) -> Result<(), Trouble> {
        match (&mut self.members[to], mail) {
            (Member::Mingle { node, serf, .. }, Mail::Packet(bytes)) => {
                serf.receive(self.now, node, &bytes);
            }
            (Member::Mingle { node, serf, .. }, Mail::Direct(event)) => {
                serf.take_event(self.now, node, event);
            }
            (Member::Agent(agent), Mail::Packet(bytes)) => {
                let Some(name) = agent.receive(&bytes) else { return Ok(()) };
                for _ in 0..FANOUT {
                    let other = self.rng.index(self.members.len());
                    self.post(other, &bytes);
                }
                return self.note(to, &name, None);
            }
            (Member::Agent(_), Mail::Direct(_)) => {}
        }
        self.drain(to, false)
    }

    fn drain(&mut self, member: usize, is_exchange: bool) -> Result<(), Trouble> {
        let Member::Mingle { node, serf, stored } = &mut self.members[member] else {
            return Ok(());
        };
        serf.advance(self.now, node);
        let mut events = Vec::new();
        while let Some(heard) = serf.poll_heard() {
            match heard {
                Heard::Clocks(clocks) => *stored = Some(clocks),
                Heard::Event(event) => events.push(event),
                Heard::Query(_) | Heard::Missed(_) => {}
            }
        }
        for packets in Vec::from_iter(std::iter::from_fn(|| serf.poll_output())) {
            packets
                .to
                .iter()
                .for_each(|to| self.post(usize::from(to.port() - 1), &packets.payload));
        }
        events.iter().try_for_each(|event| {
            let has_direct = || self.direct.contains(&(member, event.name.clone()));
            if !is_exchange && event.from.is_none() && has_direct() {
                let what = format!("n{member} runs event {} without its sender", event.name);
                return trouble("sender", what);
            }
            self.note(member, &event.name, event.from.as_deref())
        })
    }

    fn post(&mut self, to: usize, bytes: &[u8]) {
        if self.rng.below(100) >= self.loss {
            let delay = self.rng.time_within(Duration::ZERO, Duration::from_millis(400));
            self.mail.add(self.now + delay, (to, Mail::Packet(bytes.to_vec())));
        }
    }

    /// Notes that a member runs an event.
    fn note(&mut self, member: usize, name: &str, sender: Option<&str>) -> Result<(), Trouble> {
        let event = name.parse().expect("names are numbers");
        if !self.run[member].insert(event) {
            return trouble("once", format!("n{member} runs event {event} again"));
        }
        match sender.and_then(|sender| self.latest.insert((member, sender.to_owned()), event)) {
            Some(later) if later > event => {
                trouble("order", format!("n{member} runs event {event} after {later}"))
            }
            _ => Ok(()),
        }
    }
}
