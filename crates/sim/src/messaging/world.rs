use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mingle_messaging::{Attempt, Seen};
use mingle_proto::Instant;

use super::faults::Deed;
use super::ledger::{CallId, Ledger};
use super::plan::Plan;
use super::publishing::{Copy, Passing, PassingId, Piece, PublicationId, Receiving, Sending};
use super::requests::Request;
use super::sessions::Session;
use super::streams::{End, StreamId, Streams};
use super::subscribers::{Arrival, Subscriber};
use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::swarm::Summary;

pub(super) type HostId = usize;

/// The names of the messages. A request can cause another one with the next name, so that subscribers
/// never wait for each other in a circle.
pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Hosts, their streams, and everything that will happen.
#[derive(Debug)]
pub(super) struct MessageWorld {
    pub(super) now: Instant,
    pub(super) rng: Rng,
    pub(super) plan: Plan,
    pub(super) hosts: Vec<Host>,
    pub(super) streams: Streams,
    pub(super) sessions: BTreeMap<StreamId, Session>,
    pub(super) requests: Vec<Request>,
    pub(super) passing: BTreeMap<PassingId, Passing>,
    pub(super) next_passing: PassingId,
    pub(super) sending: BTreeMap<StreamId, Sending>,
    pub(super) receiving: BTreeMap<StreamId, Receiving>,
    /// Pairs of hosts that cannot reach each other while the faults last.
    pub(super) blocked: BTreeSet<[HostId; 2]>,
    pub(super) are_faults_over: bool,
    pub(super) ledger: Ledger,
    /// A line for everything that happens, if there is a reader.
    pub(super) story: Option<Vec<String>>,
    agenda: Agenda<Instant, Event>,
}

#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: Arc<str>,
    /// The number of processes that ended before this one.
    pub(super) run: u32,
    pub(super) is_up: bool,
    /// The time of the last start or crash.
    pub(super) since: Instant,
    /// `true` if the machine does not even refuse streams.
    pub(super) is_silent: bool,
    pub(super) sessions: BTreeMap<HostId, StreamId>,
    pub(super) subscribers: [Option<Subscriber>; NAMES.len()],
    pub(super) copies: BTreeMap<PublicationId, Copy>,
    pub(super) seen: Seen,
}

/// Something that happens at a certain time.
#[derive(Debug)]
pub(super) enum Event {
    Deed(Deed),
    /// The listener has answered, or cannot.
    Dialled(StreamId),
    Arrived(End, Parcel),
    /// A host notices that its stream is broken.
    Broken(End),
    /// The task of a session has something to do.
    Woken(End),
    /// A subscriber is done with a request.
    Worked(HostId, u32, Arrival),
    /// A caller loses interest.
    Abandoned(CallId),
    /// The pause before an attempt is over.
    Attempt(PassingId, Attempt),
    /// A publisher wants to know the result so far.
    Impatient(PassingId),
    /// An interrupted publication does not continue.
    Forgotten(HostId, u32, PublicationId),
}

/// Something that arrives at once.
#[derive(Debug)]
pub(super) enum Parcel {
    /// The other side has closed the stream.
    End,
    /// Frames of a session.
    Record(Vec<u8>),
    /// A piece of a publication.
    Piece(Piece),
}

impl Parcel {
    fn length(&self) -> usize {
        match self {
            Self::End => 0,
            Self::Record(record) => record.len(),
            Self::Piece(piece) => piece.length(),
        }
    }
}

impl MessageWorld {
    /// Draws a world from a seed.
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let plan = Plan::draw(&mut rng);
        let mut world = Self::new(plan, rng);
        world.plan_deeds();
        world
    }

    pub(super) fn new(plan: Plan, mut rng: Rng) -> Self {
        let host = |number| Host {
            name: format!("n{number}").into(),
            run: 0,
            is_up: true,
            since: Instant::ORIGIN,
            is_silent: false,
            sessions: BTreeMap::new(),
            subscribers: NAMES.map(|_| Subscriber::draw(&plan, &mut rng)),
            copies: BTreeMap::new(),
            seen: Seen::default(),
        };
        let hosts = (0..plan.hosts).map(host).collect();
        Self {
            now: Instant::ORIGIN,
            streams: Streams::new(plan.hosts, plan.latency, plan.bandwidth),
            rng,
            plan,
            hosts,
            sessions: BTreeMap::new(),
            requests: Vec::new(),
            passing: BTreeMap::new(),
            next_passing: 0,
            sending: BTreeMap::new(),
            receiving: BTreeMap::new(),
            blocked: BTreeSet::new(),
            are_faults_over: false,
            ledger: Ledger::default(),
            story: None,
            agenda: Agenda::default(),
        }
    }

    pub(super) fn result(self) -> Summary {
        let simulated = self.now.since(Instant::ORIGIN);
        let (calls, publications) = (self.ledger.calls.len(), self.ledger.publications.len());
        let counts = [("calls", calls), ("publications", publications)];
        Summary { simulated, counts, trouble: self.ledger.trouble }
    }

    pub(super) fn schedule(&mut self, after: Duration, event: Event) {
        self.schedule_at(self.now + after, event);
    }

    pub(super) fn schedule_at(&mut self, at: Instant, event: Event) {
        self.agenda.add(at, event);
    }

    /// Adds a line to the story if there is one.
    pub(super) fn narrate(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.story.is_none() {
            return;
        }
        let millis = self.now.since(Instant::ORIGIN).as_secs_f64() * 1e3;
        let line = format!("{millis:>12.3} ms  {}", line(self));
        self.story.get_or_insert_default().push(line);
    }

    /// Runs until nothing is left to do, or until a promise is broken.
    pub(super) fn run(&mut self) {
        while self.ledger.trouble.is_none() {
            if !self.step() {
                self.ledger.finish(self.now);
                break;
            }
        }
        if let Some(trouble) = self.ledger.trouble.clone() {
            self.narrate(|_| format!("FAILED ({}): {}", trouble.checker, trouble.what));
        }
    }

    /// Lets the next event happen. Returns `false` if nothing is left.
    pub(super) fn step(&mut self) -> bool {
        let Some((at, event)) = self.agenda.pop() else { return false };
        self.now = at;
        self.happen(event);
        true
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Deed(deed) => self.carry_out(deed),
            Event::Dialled(stream) => self.on_dialled(stream),
            Event::Arrived(end, parcel) => self.on_arrived(end, parcel),
            Event::Broken(end) => self.on_broken(end),
            Event::Woken(end) => self.serve(end),
            Event::Worked(host, run, arrival) => self.on_worked(host, run, arrival),
            Event::Abandoned(call) => self.abandon(call),
            Event::Attempt(passing, attempt) => self.begin_attempt(passing, attempt),
            Event::Impatient(passing) => self.on_impatient(passing),
            Event::Forgotten(host, run, publication) => self.forget_copy(host, run, publication),
        }
    }

    /// Opens a stream. It is ready, or broken, some time later.
    pub(super) fn dial(&mut self, from: HostId, to: HostId) -> StreamId {
        let stream = self.streams.add(from, to);
        // TCP needs a round trip, and the first message and its answer another one.
        let takes = self.streams.round_trip(&mut self.rng) + self.streams.round_trip(&mut self.rng);
        self.schedule(takes, Event::Dialled(stream));
        stream
    }

    fn on_dialled(&mut self, stream: StreamId) {
        let (dialer, listener) = (End::dialer(stream), End::listener(stream));
        if !self.streams.is_open(dialer) {
            return;
        }
        let (from, to) = (self.streams.host(dialer), self.streams.host(listener));
        if self.is_blocked(from, to) || !self.hosts[to].is_up && self.hosts[to].is_silent {
            let limit = self.on_silence(stream);
            return self.schedule(limit, Event::Broken(dialer));
        }
        if !self.hosts[to].is_up {
            return self.on_broken(dialer);
        }
        self.streams.set_open(listener, true);
        if self.sessions.contains_key(&stream) {
            self.on_session_open(stream);
        } else {
            self.on_transfer_open(stream);
        }
    }

    pub(super) fn is_blocked(&self, a: HostId, b: HostId) -> bool {
        !self.are_faults_over && self.blocked.contains(&[a.min(b), a.max(b)])
    }

    pub(super) fn transmit(&mut self, from: End, parcel: Parcel) {
        let at = self.streams.send(self.now, &mut self.rng, from, parcel.length());
        self.schedule_at(at, Event::Arrived(from.peer(), parcel));
    }

    fn on_arrived(&mut self, end: End, parcel: Parcel) {
        if self.streams.is_cut(end.peer(), self.now) || !self.streams.is_open(end) {
            return;
        }
        let length = parcel.length();
        match parcel {
            Parcel::End => return self.on_broken(end),
            Parcel::Record(record) => return self.on_record(end, record),
            Parcel::Piece(piece) => self.on_piece(end, piece),
        }
        self.has_read(end, length);
    }

    /// Notes that a host has read bytes, so that the other side can send more.
    pub(super) fn has_read(&mut self, end: End, bytes: usize) {
        self.streams.read(end.peer(), bytes);
        if self.sessions.contains_key(&end.stream) {
            self.serve(end.peer());
        } else {
            self.send_chunks(end.stream);
        }
    }

    /// Closes one end of a stream. The other side notices when it has read everything.
    pub(super) fn close(&mut self, end: End) {
        if self.streams.is_open(end) {
            self.streams.set_open(end, false);
            self.transmit(end, Parcel::End);
        }
    }

    fn on_broken(&mut self, end: End) {
        if !self.streams.is_open(end) {
            return;
        }
        self.narrate(|world| {
            let [here, there] =
                [end, end.peer()].map(|end| &world.hosts[world.streams.host(end)].name);
            format!("{here}: stream {} with {there} is broken", end.stream)
        });
        self.close(end);
        let is_dialer = end == End::dialer(end.stream);
        match (self.sessions.contains_key(&end.stream), is_dialer) {
            (true, true) => self.on_session_closed(end.stream),
            // Requests that have arrived are carried out nevertheless.
            (true, false) => {}
            (false, true) => self.on_sending_broken(end.stream),
            (false, false) => self.on_receiving_broken(end.stream),
        }
    }
}
