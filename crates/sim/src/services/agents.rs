//! A catalogue for each node of a world, driven as `mingle-services` drives it.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_catalogue::{Catalogue, Fetch, Member, Offer, Output, Presence, Service, Status};
use mingle_proto::{Command, Event, Instant, Node, Via};
use mingle_wire::{State, memberlist};

use crate::network::Link;
use crate::observers::tape::labelled;
use crate::world::World;

const TAG: &str = "mingle._svc";
const FETCH_WITHIN: Duration = Duration::from_secs(3);

pub(super) struct Agents {
    pub(super) world: World,
    /// `None` for a host without a process.
    pub(super) all: Vec<Option<Agent>>,
}

pub(super) struct Agent {
    pub(super) catalogue: Catalogue,
    pub(super) own: Vec<(Service, Status)>,
    pub(super) started: Instant,
    /// The number of offers that have removed or drained a service.
    pub(super) withdrawals: u64,
    /// The running requests, each with the time and the content of its answer.
    fetches: Vec<(Instant, Fetch, Vec<Vec<u8>>)>,
}

/// Makes a node announce a tag, as a hidden one is announced.
pub(super) fn announce(world: &mut World, host: u32, tag: Option<String>) {
    let tags = BTreeMap::from_iter(tag.map(|tag| (TAG.to_owned(), tag)));
    world.set_meta(host, &memberlist::tags::encode(&tags).expect("one tag fits"));
    world.command(host, |_| Command::SpreadMeta);
}

/// Returns the events since the last call.
pub(super) fn take_events(world: &mut World) -> Vec<(Instant, u32, Event)> {
    let ledger = world.watch.ledger.as_mut().expect("the world has a ledger");
    ledger.events.replace(Vec::new()).unwrap_or_default()
}

impl Agents {
    pub(super) fn new(mut world: World) -> Self {
        take_events(&mut world);
        let mut agents = Self { all: world.all().map(|_| None).collect(), world };
        agents.world.all().for_each(|host| agents.open(host));
        agents
    }

    pub(super) fn now(&self) -> Duration {
        self.world.now.since(Instant::ORIGIN)
    }

    /// Gives a process that has started its catalogue.
    pub(super) fn open(&mut self, host: u32) {
        let (here, now) = (self.world.host(host), self.now());
        let node = here.node.as_ref().expect("it has started");
        let mut catalogue = Catalogue::new(&here.name, here.address.ip(), u64::from(here.life));
        self.world.hosts.iter().for_each(|other| refresh(&mut catalogue, node, &other.name, now));
        let (own, fetches) = Default::default();
        self.all[host as usize] =
            Some(Agent { catalogue, own, started: self.world.now, withdrawals: 0, fetches });
    }

    pub(super) fn offer(&mut self, host: u32, own: Vec<(Service, Status)>) {
        let now = self.now();
        let Some(agent) = &mut self.all[host as usize] else { return };
        agent.catalogue.offer(now, Offer::new(own.clone()).expect("the services are valid"));
        let serving = |all: &[(Service, Status)]| {
            all.iter().filter(|(_, status)| *status != Status::Draining).count()
        };
        agent.withdrawals +=
            u64::from(own.len() < agent.own.len() || serving(&own) < serving(&agent.own));
        agent.own = own;
    }

    /// Advances the world, and then lets each catalogue react.
    pub(super) fn step(&mut self, by: Duration) {
        self.world.run_until(self.world.now + by);
        let now = self.now();
        for (_, host, event) in take_events(&mut self.world) {
            let (Some(agent), Some(node)) =
                (&mut self.all[host as usize], &self.world.host(host).node)
            else {
                continue;
            };
            agent.catalogue.handle_failed_probe(node.is_isolated().into());
            let Event::Member { member, evidence, .. } = event else { continue };
            refresh(&mut agent.catalogue, node, member.name(), now);
            if let Via::Packet(source) | Via::Stream(source) = evidence.via
                && agent.catalogue.counters().missing > 0
                && let Some(source) = self.world.hosts.iter().find(|it| it.address == source)
            {
                agent.catalogue.handle_source(member.name(), &source.name);
            }
        }
        self.world.all().for_each(|host| self.carry_out(host));
    }

    fn carry_out(&mut self, host: u32) {
        let agent = self.all[host as usize].take().filter(|_| self.world.host(host).is_up());
        let (Some(mut agent), now) = (agent, self.now()) else { return };
        if let Some(node) = &self.world.host(host).node {
            agent.catalogue.handle_failed_probe(node.is_isolated().into());
        }
        for (_, fetch, lists) in agent.fetches.extract_if(.., |(due, ..)| *due <= self.world.now) {
            agent.catalogue.handle_definitions(now, &fetch, lists);
        }
        while let Some(output) = agent.catalogue.poll_output(now) {
            match output {
                Output::Announce(tag) => announce(&mut self.world, host, tag),
                Output::Fetch(fetch) => {
                    let (after, lists) =
                        self.ask(host, &fetch).unwrap_or((FETCH_WITHIN, Vec::new()));
                    agent.fetches.push((self.world.now + after, fetch, lists));
                }
            }
        }
        self.all[host as usize] = Some(agent);
    }

    /// Returns the time and the content of an answer, or `None` if no answer comes in time.
    fn ask(&mut self, host: u32, fetch: &Fetch) -> Option<(Duration, Vec<Vec<u8>>)> {
        let peer = labelled(&fetch.from)?;
        let lists = self.all[peer as usize].as_ref()?.catalogue.definitions(&fetch.hashes);
        let World { network, rng, now, .. } = &mut self.world;
        let mut pass = |from, to| Some(network.message(Link { from, to }, 100, *now, rng)?.after);
        let after = pass(host, peer)? + pass(peer, host)?;
        (after < FETCH_WITHIN).then_some((after, lists))
    }
}

fn refresh(catalogue: &mut Catalogue, node: &Node, name: &str, now: Duration) {
    let Some(member) = node.member(name) else { return catalogue.remove_member(now, name) };
    let presence = match member.state {
        State::Alive if member.profile.versions().is_leaving() => Presence::Leaving,
        State::Alive => Presence::Alive,
        State::Suspect => Presence::Suspect,
        State::Left => return catalogue.handle_goodbye(now, name),
        State::Dead if node.port_closed(name) => Presence::Ended,
        State::Dead => Presence::Silent,
    };
    let tag = memberlist::tags::decode(member.profile.meta()).remove(TAG);
    let ip = member.address().socket_addr().ip();
    catalogue.handle_member(now, Member::new(name, ip, presence, tag.as_deref()));
}
