//! Simulates one real node among modelled peers, for clusters that would not fit into memory.
//!
//! The model of a peer is its incarnation and whether it is up. Peers answer pings, and share one
//! view that has all claims at once. Together they probe the node, gossip and exchange views with it as
//! often as in a real cluster of this size. Their gossip comes from the queue of an average peer,
//! in full packets.

mod news;
mod view;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use mingle_proto::{
    Agreement, Answer, Change, Command, Config, Event, ExchangeEnd, ExchangeId, Input, Instant,
    Local, Member, Node, Output, RequestId, Room,
};
use mingle_wire::memberlist::{self, ViewNote};
use mingle_wire::{
    Ack, Alive, Dead, Delegate, Incarnation, Mark, Message, Nack, Ping, SeqNo, Source, State,
    StreamMessage, Suspect, Versions,
};

use crate::base::agenda::Agenda;
use crate::base::rng::{Chance, Rng};
use crate::network::{Link, Network};
use crate::observers::measure::{Distribution, Measured};
use crate::observers::{Observer as _, Sent, Turn};
use crate::run::outcome::{Outcome, RawOutcome};
use crate::run::repeat::Progress;
use crate::scenario::{Crowd as Size, Scenario, ScenarioError, Start};
use crate::world::agreement::Disagreement;
use crate::world::{Transcript, Watch};
use news::News;
use view::{SharedView, Written};

/// The world of one real node.
#[derive(Debug)]
struct Crowd<'s> {
    scenario: &'s Scenario,
    size: Size,
    config: Config,
    now: Instant,
    node: Node,
    peers: Vec<Peer>,
    news: News,
    view: SharedView,
    schedule: Agenda<Instant, Planned>,
    network: Network,
    rng: Rng,
    watch: Watch,
    transcript: Transcript,
    inputs: u64,
    /// The time at which the node had the view of its seed.
    joined: Option<Instant>,
    buffer: Vec<u8>,
    false_failures: u64,
    churns: bool,
}

#[derive(Clone, Copy, Debug)]
struct Peer {
    up: bool,
    incarnation: Incarnation,
}

/// An event that is scheduled for later.
#[derive(Debug)]
enum Planned {
    /// A packet arrives at the node.
    Packet { from: u32, body: Vec<u8> },
    /// A message arrives on an exchange that the node dialled.
    Answer { exchange: ExchangeId, body: Vec<u8> },
    /// An exchange that the node dialled ends.
    End { exchange: ExchangeId, end: ExchangeEnd },
    /// A peer probes the node.
    Probe,
    /// A peer gossips to the node.
    Gossip,
    /// A view arrives on an exchange that a peer dialled.
    Request(Written),
    /// Some peers crash. Happens once a second.
    Churn,
    /// A peer becomes suspect, if it is still down at this incarnation.
    Suspected { peer: u32, incarnation: Incarnation },
    /// A peer is declared dead, if it is still down at this incarnation.
    Declared { peer: u32, incarnation: Incarnation },
    /// A peer that crashed is up again.
    Returned { peer: u32 },
}

/// The node's name. Peers are called p0, p1 and so on.
const NAME: &str = "n0";
const PORT: u16 = 7946;
const JOIN: RequestId = RequestId(1);
/// The interval at which the node's view is compared with the truth after the faults.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of disagreements that are listed.
const MOST: usize = 50;

/// Runs a scenario that has a crowd.
pub(crate) fn run(
    scenario: &Scenario,
    size: Size,
    (seed, watch): (u64, Watch),
    progress: &Progress,
) -> Result<Outcome, ScenarioError> {
    scenario.check()?;
    let mut crowd = Crowd::new(scenario, size, (seed, watch))?;
    let end = Instant::ORIGIN + scenario.duration;
    while crowd.now < end && !crowd.watch.wants_to_stop() {
        let before = crowd.now;
        crowd.run_until(end.min(before + Duration::from_secs(1)));
        progress.passed(crowd.now.since(before));
        if progress.is_stopped() {
            return Err(ScenarioError::Stopped);
        }
    }
    crowd.churns = false;
    crowd.watch.calm(crowd.now);
    let agreed = crowd.wait_for_agreement();
    Ok(crowd.outcome(seed, agreed))
}

impl<'s> Crowd<'s> {
    fn new(
        scenario: &'s Scenario,
        size: Size,
        (seed, watch): (u64, Watch),
    ) -> Result<Self, ScenarioError> {
        let config = scenario.config.apply(scenario.profile, scenario.rules)?;
        let mut rng = Rng::new(seed);
        let node_seed = rng.next();
        let peers = vec![Peer { up: true, incarnation: Incarnation::FIRST }; size.peers as usize];
        let (node, view) = views(&config, size, scenario.start, [node_seed, rng.next()])?;
        let count = f64::from(size.peers) + 2.0;
        let digits = rounded_up(libm::log10(count));
        let mut crowd = Self {
            scenario,
            size,
            now: Instant::ORIGIN,
            node,
            peers,
            news: News::new(config.retransmit_mult.saturating_mul(digits)),
            view,
            schedule: Agenda::default(),
            network: scenario.network.build(1),
            rng,
            watch,
            transcript: Transcript::default(),
            inputs: 0,
            joined: None,
            buffer: Vec::new(),
            false_failures: 0,
            churns: true,
            config,
        };
        crowd.watch.started(Instant::ORIGIN, 0, Instant::ORIGIN, &crowd.node);
        crowd.drain();
        for periodic in [Planned::Probe, Planned::Gossip, Planned::Churn] {
            crowd.schedule_next(periodic);
        }
        if scenario.start == Start::Joining {
            let join = Command::Join { request: JOIN, to: address(0) };
            crowd.watch.asked(Instant::ORIGIN, 0, JOIN, &join);
            crowd.input(Input::Command(join));
        }
        Ok(crowd)
    }

    /// Schedules a periodic event at a random time, because many independent peers cause it.
    fn schedule_next(&mut self, what: Planned) {
        let config = &self.config;
        let mean = match what {
            Planned::Probe => config.probe_interval,
            Planned::Gossip => config.gossip_interval / config.gossip_nodes.max(1),
            Planned::Churn => return self.schedule(Duration::from_secs(1), what),
            Planned::Packet { .. }
            | Planned::Answer { .. }
            | Planned::End { .. }
            | Planned::Request(_)
            | Planned::Suspected { .. }
            | Planned::Declared { .. }
            | Planned::Returned { .. } => unreachable!("the event is not periodic"),
        };
        if !mean.is_zero() {
            let after = self.rng.time_within(Duration::ZERO, mean * 2);
            self.schedule(after, what);
        }
    }

    fn schedule(&mut self, after: Duration, what: Planned) {
        self.schedule.add(self.now + after, what);
    }

    fn run_until(&mut self, end: Instant) {
        while !self.watch.wants_to_stop() {
            let next = self.schedule.next_time();
            let due = self.node.poll_timeout();
            let first = [next, due, self.view.due()].into_iter().flatten().min();
            let Some(at) = first.filter(|&at| at <= end) else { break };
            self.now = self.now.max(at);
            // Handle arrivals before timers, as the driver does.
            if next == Some(at) {
                let (_, what) = self.schedule.pop().expect("the queue has a first event");
                self.happen(what);
            } else if due == Some(at) {
                self.input(Input::Timeout);
            } else if let Some(request) = self.view.wake(self.now) {
                self.dial(request);
            }
        }
        self.now = self.now.max(end);
    }

    fn happen(&mut self, what: Planned) {
        match what {
            Planned::Packet { from, body } => {
                let from = address(from);
                self.input(Input::Packet { from, received: self.now, body: &body });
            }
            Planned::Answer { exchange, body } => {
                self.input(Input::ExchangeMessage { exchange, body: &body });
            }
            Planned::End { exchange, end } => self.input(Input::ExchangeEnded { exchange, end }),
            Planned::Probe => self.probe(),
            Planned::Gossip => self.gossip(),
            Planned::Request(Written { exchange, body }) => {
                let (exchange, from) = (at_other_end(exchange), address(0));
                self.input(Input::Exchange { exchange, from, body: &body });
            }
            Planned::Churn => self.churn(),
            Planned::Suspected { peer, incarnation } => {
                if self.is_down_at(peer, incarnation) {
                    let (node, from) = (name(peer), name(self.live_peer()));
                    let message =
                        Message::Suspect(Suspect { incarnation, node: &node, from: &from });
                    self.announce(peer, &message);
                }
            }
            Planned::Declared { peer, incarnation } => {
                if self.is_down_at(peer, incarnation) {
                    let (node, from) = (name(peer), name(self.live_peer()));
                    self.announce(
                        peer,
                        &Message::Dead(Dead { incarnation, node: &node, from: &from }),
                    );
                }
            }
            Planned::Returned { peer } => self.rise(peer),
        }
    }

    fn is_down_at(&self, peer: u32, incarnation: Incarnation) -> bool {
        let is = self.peers[peer as usize];
        !is.up && is.incarnation == incarnation
    }

    /// Restarts a peer at a higher incarnation, and gossips about it.
    fn rise(&mut self, peer: u32) {
        let is = &mut self.peers[peer as usize];
        is.up = true;
        is.incarnation = is.incarnation.next();
        let (incarnation, node) = (is.incarnation, name(peer));
        self.announce(peer, &Message::Alive(alive(&node, peer, incarnation)));
    }

    fn announce(&mut self, peer: u32, message: &Message<'_>) {
        let claim = spelled(message);
        self.view.learn(self.now, &claim);
        self.news.add(peer, claim);
    }

    fn churn(&mut self) {
        self.schedule_next(Planned::Churn);
        if !self.churns {
            return;
        }
        let each = Chance::of(self.size.percent_per_minute / 100.0 / 60.0);
        // The first peer stays up, because the shared view is its own.
        for peer in 1..self.size.peers {
            if self.peers[peer as usize].up && self.rng.chance(each) {
                self.crash(peer);
            }
        }
    }

    /// Crashes a peer, which is suspected within about two probe intervals. The suspicion takes its
    /// minimum, because in a large cluster other members confirm it at once.
    fn crash(&mut self, peer: u32) {
        let is = &mut self.peers[peer as usize];
        is.up = false;
        let incarnation = is.incarnation;
        let interval = self.config.probe_interval;
        let log = libm::log10(f64::from(self.size.peers)).max(1.0);
        let noticed = self.rng.time_within(interval, interval * 2);
        let runs = interval.mul_f64(f64::from(self.config.suspicion_mult) * log);
        self.schedule(noticed, Planned::Suspected { peer, incarnation });
        self.schedule(noticed + runs, Planned::Declared { peer, incarnation });
        self.schedule(self.size.down, Planned::Returned { peer });
    }

    /// Returns a random peer that is up, or the first peer if that is hard to find.
    fn live_peer(&mut self) -> u32 {
        for _ in 0..64 {
            let peer = u32::try_from(self.rng.below(u64::from(self.size.peers))).unwrap_or(0);
            if self.peers[peer as usize].up {
                return peer;
            }
        }
        0
    }

    fn probe(&mut self) {
        self.schedule_next(Planned::Probe);
        let from = self.live_peer();
        let node = name(from);
        let source = Source { address: Some(address(from).into()), node: &node };
        let (ping, mut body) = (Ping { seq: SeqNo(1), node: NAME, source }, Vec::new());
        match self.config.rules.agreement {
            Agreement::Told => ping.encode_short(&mut body),
            Agreement::Untold => Message::Ping(ping).encode(&mut body),
        }
        self.send(from, body);
    }

    fn gossip(&mut self) {
        self.schedule_next(Planned::Gossip);
        if !self.news.is_empty() {
            let from = self.live_peer();
            let mut body = Vec::new();
            self.news.fill(&mut body, self.scenario.network.packet_room as usize);
            self.send_body(from, body);
        }
    }

    /// Sends a message to the node, and fills the packet with gossip.
    fn send(&mut self, from: u32, mut body: Vec<u8>) {
        self.news.fill(&mut body, self.scenario.network.packet_room as usize);
        self.send_body(from, body);
    }

    fn send_body(&mut self, from: u32, body: Vec<u8>) {
        if let Some(after) = self.packet_takes(body.len()) {
            self.schedule(after, Planned::Packet { from, body });
        }
    }

    fn packet_takes(&mut self, bytes: usize) -> Option<Duration> {
        let link = Link { from: 0, to: 0 };
        Some(self.network.packet(link, bytes, self.now, &mut self.rng)?.after)
    }

    fn message_takes(&mut self, bytes: usize) -> Option<Duration> {
        let link = Link { from: 0, to: 0 };
        Some(self.network.message(link, bytes, self.now, &mut self.rng)?.after)
    }

    /// Sends a view of the peers to the node.
    fn dial(&mut self, request: Written) {
        if let Some(after) = self.message_takes(request.body.len()) {
            self.schedule(after, Planned::Request(request));
        }
    }

    fn input(&mut self, input: Input<'_>) {
        self.inputs += 1;
        self.transcript.add(self.now.as_nanos());
        match input {
            Input::Packet { body, .. }
            | Input::Exchange { body, .. }
            | Input::ExchangeMessage { body, .. } => self.transcript.add_bytes(body),
            Input::ExchangeEnded { .. }
            | Input::ConnectionRefused { .. }
            | Input::ConnectionUnanswered { .. }
            | Input::SendFailed { .. }
            | Input::Timeout
            | Input::Command(_) => {}
        }
        self.watch.before(self.now, 0, &input);
        self.node.handle(self.now, input);
        self.drain();
        self.watch.handled(self.now, 0, self.now, &self.node);
    }

    fn drain(&mut self) {
        let room = self.scenario.network.packet_room as usize;
        let mut buffer = std::mem::take(&mut self.buffer);
        while let Some(output) = self.node.poll_output(Room::of_packet(room), &mut buffer) {
            self.perform(output, &mut buffer);
        }
        self.buffer = buffer;
    }

    fn perform(&mut self, output: Output, buffer: &mut Vec<u8>) {
        match output {
            Output::Packet { to, .. } => {
                let room = self.scenario.network.packet_room as usize;
                let transmits = self.node.transmits();
                self.watch.sent(self.now, Sent { host: 0, to, room, transmits, body: buffer });
                self.transcript.add_bytes(buffer);
                self.network.traffic.packets += 1;
                self.network.traffic.packet_bytes += buffer.len() as u64;
                if self.packet_takes(buffer.len()).is_some() {
                    self.receive(to, buffer);
                }
            }
            Output::Dial { exchange, to, answer, .. } => {
                self.watch.exchange(self.now, 0, exchange, Turn::Dial);
                self.stream(to, exchange, answer, buffer);
            }
            Output::Reply { exchange, .. } => {
                self.watch.exchange(self.now, 0, exchange, Turn::Reply);
                self.transcript.add_bytes(buffer);
                self.network.traffic.stream_bytes += buffer.len() as u64;
                self.watch.sent_message(self.now, 0, address(0), buffer);
                let answer = Written { exchange: at_other_end(exchange), body: buffer.clone() };
                if let Some(next) = self.view.on_answer(self.now, &answer) {
                    self.dial(next);
                }
            }
            Output::Close { exchange } => {
                self.watch.exchange(self.now, 0, exchange, Turn::Close);
            }
            Output::Event(event) => self.on_event(&event),
        }
    }

    /// Handles a packet from the node at a peer. Only the answers are delayed, because the node
    /// cannot tell in which direction the time was spent.
    fn receive(&mut self, to: SocketAddr, body: &[u8]) {
        let Some(peer) = number(to, self.size.peers) else { return };
        if !self.peers[peer as usize].up {
            self.network.traffic.packets_undeliverable += 1;
            return;
        }
        for message in memberlist::messages(body).flatten() {
            match message {
                Message::Ping(ping) => {
                    let (fingerprint, settled) = (self.view.fingerprint(), self.news.is_empty());
                    let mut payload = Vec::new();
                    ViewNote { fingerprint, settled }.append(&mut payload);
                    self.send(
                        peer,
                        spelled(&Message::Ack(Ack { seq: ping.seq, payload: &payload })),
                    );
                }
                Message::IndirectPing(ping) => {
                    let target = number(ping.target.socket_addr(), self.size.peers);
                    let up = target.is_some_and(|target| self.peers[target as usize].up);
                    if up {
                        self.send(
                            peer,
                            spelled(&Message::Ack(Ack { seq: ping.seq, payload: &[] })),
                        );
                    } else if ping.nack {
                        let body = spelled(&Message::Nack(Nack { seq: ping.seq }));
                        self.schedule(
                            self.config.probe_timeout.mul_f64(0.8),
                            Planned::Packet { from: peer, body },
                        );
                    }
                }
                Message::Suspect(Suspect { incarnation, node, .. })
                | Message::Dead(Dead { incarnation, node, .. }) => {
                    self.refute(node, incarnation);
                }
                Message::Alive(alive) if alive.node == NAME => {
                    self.view.learn(self.now, &spelled(&message));
                }
                Message::Ack(_) | Message::Nack(_) | Message::Alive(_) | Message::User(_) => {}
            }
        }
    }

    /// Refutes a claim that a peer is down, if the peer is up.
    fn refute(&mut self, of: &str, at: Incarnation) {
        let Some(peer) = of.strip_prefix('p').and_then(|number| number.parse::<u32>().ok()) else {
            return;
        };
        let Some(is) = self.peers.get_mut(peer as usize).filter(|is| is.up) else { return };
        if at >= is.incarnation {
            is.incarnation = at;
            self.rise(peer);
        }
    }

    fn stream(&mut self, to: SocketAddr, exchange: ExchangeId, answer: Answer, body: &[u8]) {
        let up = number(to, self.size.peers).is_some_and(|peer| self.peers[peer as usize].up);
        let answers = match memberlist::decode_stream(body) {
            Ok(StreamMessage::Ping(ping)) => {
                let mut spelling = Vec::new();
                StreamMessage::Ack(Ack { seq: ping.seq, payload: &[] }).encode(&mut spelling);
                Some(spelling)
            }
            _ if up && answer == Answer::Expected => self.view.answer(self.now, body),
            _ => None,
        };
        self.network.traffic.streams += 1;
        self.network.traffic.stream_bytes += body.len() as u64;
        self.watch.sent_message(self.now, 0, to, body);
        self.transcript.add_bytes(body);
        let bytes = answers.as_ref().map_or(0, Vec::len);
        let takes = self.message_takes(bytes.max(body.len())).filter(|_| up);
        match (takes, answers) {
            (Some(after), Some(body)) => self.schedule(after, Planned::Answer { exchange, body }),
            (Some(after), None) => {
                self.schedule(after, Planned::End { exchange, end: ExchangeEnd::Closed });
            }
            (None, _) => {
                self.network.traffic.streams_failed += 1;
                let after = Duration::from_millis(1);
                self.schedule(after, Planned::End { exchange, end: ExchangeEnd::Unreachable });
            }
        }
    }

    fn on_event(&mut self, event: &Event) {
        self.watch.event(self.now, 0, self.now, event);
        if let Event::Completed { request: JOIN, result: Ok(_) } = event {
            self.joined = Some(self.now);
        }
        let Event::Member { change: Change::Failed, member, .. } = event else { return };
        let peer = number(member.address().socket_addr(), self.size.peers);
        let is = peer.and_then(|peer| self.peers.get(peer as usize));
        if is.is_some_and(|is| is.up && is.incarnation <= member.incarnation) {
            self.false_failures += 1;
        }
    }

    fn wait_for_agreement(&mut self) -> Result<Duration, Vec<Disagreement>> {
        let from = self.now;
        let most = self.scenario.calm.unwrap_or(self.config.push_pull_interval * 40);
        loop {
            let found = self.disagreements();
            if found.is_empty() {
                return Ok(self.now.since(from));
            }
            if self.now.since(from) >= most || self.watch.wants_to_stop() {
                return Err(found);
            }
            self.run_until(self.now + CHECK_INTERVAL);
        }
    }

    fn disagreements(&self) -> Vec<Disagreement> {
        let mut found = Vec::new();
        for (number, is) in (0..).zip(&self.peers) {
            let about = name(number);
            let seen = self.node.member(&about);
            let sees_live = seen.as_ref().is_some_and(|member| member.state == State::Alive);
            if sees_live != is.up && found.len() < MOST {
                let sees = seen.map_or("not at all".to_owned(), |seen| seen.state.to_string());
                let truth = if is.up { "up" } else { "down" }.to_owned();
                found.push(Disagreement { viewer: NAME.to_owned(), about, sees, truth });
            }
        }
        found
    }

    fn outcome(self, seed: u64, agreed: Result<Duration, Vec<Disagreement>>) -> Outcome {
        let refused = self.node.counters().refused_in_all();
        let traffic = self.network.traffic;
        let Watch { checks, measures, tape, story, .. } = self.watch;
        let joined = self.joined.map(|at| at.since(Instant::ORIGIN));
        let measured = Measured {
            false_failures: self.false_failures,
            joined_everywhere: Distribution::of(joined.as_slice()),
            missed_joins: u64::from(self.scenario.start == Start::Joining && joined.is_none()),
            ..measures.finish(self.now, refused)
        };
        let events = tape.map(|mut tape| tape.take()).unwrap_or_default();
        let came = RawOutcome {
            events,
            transcript: self.transcript,
            inputs: self.inputs,
            end: self.now,
            traffic,
            measured,
            findings: checks.findings().to_vec(),
            checks: checks.tallies(&traffic),
            story,
        };
        Outcome::of(self.scenario, seed, came, agreed)
    }
}

/// Creates the node, and the view of its peers.
fn views(
    config: &Config,
    size: Size,
    start: Start,
    seeds: [u64; 2],
) -> Result<(Node, SharedView), ScenarioError> {
    let among = |local, seed, members: &[Member]| {
        Node::among(config.clone(), local, seed, Instant::ORIGIN, members)
            .map_err(|error| ScenarioError::Config { what: error.to_string() })
    };
    let peer = |peer| Local::new(name(peer), address(peer).into());
    let announced = |number| among(peer(number), 0, &[]).map(|node| node.local());
    let mut members: Vec<Member> = (0..size.peers).map(announced).collect::<Result<_, _>>()?;
    let local = Local::new(NAME, address_of_node().into());
    let node = if start == Start::Joining {
        among(local, seeds[0], &[])?
    } else {
        let node = among(local, seeds[0], &members)?;
        members.push(node.local());
        node
    };
    Ok((node, SharedView::new(among(peer(0), seeds[1], &members)?, address_of_node())))
}

/// Returns the number that an exchange has at its other end.
const fn at_other_end(exchange: ExchangeId) -> ExchangeId {
    match exchange {
        ExchangeId::Ours(number) => ExchangeId::Theirs(number),
        ExchangeId::Theirs(number) => ExchangeId::Ours(number),
    }
}

fn spelled(message: &Message<'_>) -> Vec<u8> {
    let mut spelling = Vec::new();
    message.encode(&mut spelling);
    spelling
}

fn name(peer: u32) -> String {
    format!("p{peer}")
}

const fn address_of_node() -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), PORT)
}

/// Returns a peer's address, in 11.0.0.0/8.
fn address(peer: u32) -> SocketAddr {
    SocketAddr::new(Ipv4Addr::from(0x0b00_0000 + peer).into(), PORT)
}

fn number(address: SocketAddr, count: u32) -> Option<u32> {
    let std::net::IpAddr::V4(ip) = address.ip() else { return None };
    ip.to_bits().checked_sub(0x0b00_0000).filter(|&number| number < count)
}

fn alive(node: &str, peer: u32, incarnation: Incarnation) -> Alive<'_> {
    let versions = Versions::current(Delegate::SERF, Mark::Mingle);
    Alive { incarnation, node, address: address(peer).into(), meta: &[], versions }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "logarithms of counts are small and not negative; the cast saturates"
)]
fn rounded_up(value: f64) -> u32 {
    libm::ceil(value) as u32
}
