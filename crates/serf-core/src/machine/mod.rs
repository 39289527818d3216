//! The state machine, with a file for each kind of message.

mod asking;
mod events;
mod members;
mod queries;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use mingle_proto::{Instant, Node};

use self::asking::Open;
pub use self::asking::{Question, Reaction, Reply};
use self::members::Own;
pub use self::queries::INTERNAL;
use crate::awaited::Awaited;
use crate::budget::{BYTES, Budget};
use crate::clock::{Clock, FAR_FUTURE};
use crate::coalescer::Coalescer;
use crate::coordinate::Coordinate;
use crate::heard::{Heard, Packets};
use crate::leavers::Leavers;
use crate::message::{EventMessage, Message, is_unmistakable, kind};
use crate::peers::{Peers, is_agent, speaks_serf};
use crate::positions::Positions;
use crate::snapshot::Clocks;
use crate::state::State;
use crate::statuses::Statuses;
use crate::window::Window;

/// The time for which push/pulls still have the state when the last agent is gone. The node that replaces that
/// agent gets the events of its restart from it.
const LINGER: Duration = Duration::from_secs(60);

/// Handles the Serf messages that a mingle node exchanges with the agents in its cluster.
#[derive(Clone, Debug)]
pub struct Serf {
    /// The clock of intents.
    clock: Clock,
    /// The names and payloads of the recent events.
    events: Window<(Vec<u8>, Vec<u8>)>,
    /// The ids of the recent queries.
    queries: Window<u32>,
    /// The times that an earlier run of this node has reached.
    resumed: Option<Clocks>,
    /// The time of the next event in the first state that has arrived, or after those of an earlier run.
    /// Earlier ones are from before this node's time.
    first_event: Option<u64>,
    /// The same for queries, but the later of the two, because nobody waits for old ones.
    first_query: u64,
    /// The times up to which a later run must skip messages, and the last ones that the driver has taken.
    run: Clocks,
    reported: Clocks,
    /// The time at which the recent events would have ended at the pace for agents.
    paced_until: Instant,
    gossiped: Awaited,
    coalescer: Coalescer,
    /// This node's queries by their ids.
    open: BTreeMap<u32, Open>,
    replies: VecDeque<Reply>,
    positions: Positions,
    /// The coordinate in the node's acks.
    in_acks: Option<Coordinate>,
    /// The version of the node's view when it was last searched for agents.
    view: Option<u64>,
    /// The members in that view, once they were needed.
    peers: Option<Peers>,
    /// `true` if a live member has an agent's version bytes. Other applications may use them too.
    has_agents: bool,
    /// `true` once a Serf message or state has arrived, which proves that there are real agents.
    has_received: bool,
    has_merged: bool,
    /// The end of [`LINGER`].
    state_until: Instant,
    /// The states that have arrived since the last call with the node.
    states: Vec<Vec<u8>>,
    /// The events for the gossip since then, whose recipients depend on the node's view.
    unaddressed: Vec<Vec<u8>>,
    own: Own,
    statuses: Statuses,
    leavers: Leavers,
    budget: Budget<Instant, BYTES>,
    counters: Counters,
    /// The members that agents have pruned, until the driver has taken them.
    pruned: VecDeque<Box<str>>,
    /// The same for dead members that have left according to agents.
    forced: VecDeque<Box<str>>,
    heard: VecDeque<Heard>,
    outputs: VecDeque<Packets>,
}

/// The numbers of what has happened to the messages of Serf agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Intents, events, queries and responses that were passed on.
    pub passed_on: u64,
    /// Copies of messages and states that were dropped, because their Lamport time was too old or
    /// impossibly high.
    pub untimely: u64,
    /// Queries that were not answered, because a filter was invalid or too complex.
    pub filters_unread: u64,
    /// Events that were over before a push/pull could bring them.
    pub events_missed: u64,
    /// Events that a later one with the same name has replaced.
    pub events_coalesced: u64,
    /// Responses that were forged, late or copies.
    pub responses_unasked: u64,
}

impl Serf {
    /// Creates the state machine for `node`, which has just started.
    ///
    /// The clock starts at the node's incarnation, which rises with every restart. Serf agents
    /// remember old intents, so new ones need a later time.
    ///
    /// `resumed` is the last [`Heard::Clocks`] of an earlier run. The node then gets the events that it
    /// has missed since. Otherwise it begins with those after its join.
    #[must_use]
    pub fn new(node: &Node, resumed: Option<Clocks>, seed: u64) -> Self {
        let run = resumed.unwrap_or_default();
        Self {
            clock: Clock::new(node.local_incarnation().get().into()),
            events: Window::after(run.event),
            queries: Window::after(run.query),
            resumed,
            first_event: resumed.map(|run| run.event + 1),
            first_query: run.query + 1,
            run,
            reported: run,
            paced_until: Instant::ORIGIN,
            gossiped: Awaited::default(),
            coalescer: Coalescer::default(),
            open: BTreeMap::new(),
            replies: VecDeque::new(),
            positions: Positions::new(seed),
            in_acks: None,
            has_merged: false,
            state_until: Instant::ORIGIN,
            view: None,
            peers: None,
            has_agents: false,
            has_received: false,
            states: Vec::new(),
            unaddressed: Vec::new(),
            own: Own::default(),
            statuses: Statuses::default(),
            leavers: Leavers::default(),
            budget: Budget::default(),
            counters: Counters::default(),
            pruned: VecDeque::new(),
            forced: VecDeque::new(),
            heard: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Handles a user message that the node received. It may belong to another application.
    pub fn receive(&mut self, now: Instant, node: &Node, payload: &[u8]) {
        self.catch_up(now, node);
        // The first event of a new agent can come before the news of that agent.
        if !(self.has_agents || speaks_serf(node.local().versions()) && is_unmistakable(payload)) {
            return;
        }
        let Some(message) = Message::decode(payload) else { return };
        if message.time() >= Some(FAR_FUTURE) {
            self.counters.untimely += 1;
            return;
        }
        self.has_received = true;
        match message {
            Message::Intent(intent) => self.on_intent(now, node, intent, payload),
            Message::Event(event) => self.on_event(now, node, event, payload),
            Message::Query(query) => self.on_query(now, node, &query, payload),
            Message::Relay(relay) => self.on_relay(now, node, relay),
            Message::Response(response) => self.on_response(response),
        }
    }

    /// Handles the payload of a direct ack. It may belong to another application.
    pub fn measured(&mut self, name: &str, rtt: Duration, payload: &[u8]) {
        if let Some(theirs) = Coordinate::decode(payload).filter(|_| self.has_agents) {
            self.has_received = true;
            self.positions.update(name, theirs, rtt);
        }
    }

    /// Returns the payload for the node's acks if it has changed. It is empty without Serf agents.
    pub fn poll_ack_payload(&mut self) -> Option<Vec<u8>> {
        let own = self.has_real_agents().then_some(self.positions.vivaldi.own);
        (std::mem::replace(&mut self.in_acks, own) != own)
            .then(|| own.as_ref().map(Coordinate::encode).unwrap_or_default())
    }

    /// Returns the coordinates of this node and of the members that it has probed, or `None` without Serf agents.
    #[must_use]
    pub fn coordinates(&self, node: &Node) -> Option<BTreeMap<String, Coordinate>> {
        let local = node.local();
        let all = self.positions.others().chain([(local.name(), self.positions.vivaldi.own)]);
        self.has_real_agents().then(|| all.map(|(name, it)| (name.to_owned(), it)).collect())
    }

    /// Returns the Lamport times of the next intent, event and query.
    #[must_use]
    pub fn times(&self) -> [u64; 3] {
        [self.clock, self.events.clock, self.queries.clock].map(Clock::time)
    }

    const fn has_real_agents(&self) -> bool {
        self.has_agents && self.has_received
    }

    /// Handles the application state of a push/pull. It may belong to another application.
    pub fn merge(&mut self, state: &[u8]) {
        if state.first() == Some(&kind::STATE) {
            self.states.push(state.to_vec());
        }
    }

    /// Returns the application state for a push/pull, while a Serf agent is a member. An agent that joins
    /// learns the time from it, without which it would run old events, and others would drop its own.
    pub fn state(&mut self, now: Instant, node: &Node) -> Option<Vec<u8>> {
        self.catch_up(now, node);
        (self.has_real_agents() || now < self.state_until).then(|| {
            let events = self.events.iter().map(|(time, (name, payload))| EventMessage {
                time: *time,
                name,
                payload,
                ..EventMessage::default()
            });
            let intents = self.statuses.to_send(node).collect();
            State { times: self.times(), intents, events: events.collect() }.encode()
        })
    }

    /// Checks for new agents if the node's view has changed, and does what is due.
    pub fn advance(&mut self, now: Instant, node: &Node) {
        self.catch_up(now, node);
        self.leavers.expire(now);
        self.send_own_intents(now, node);
        self.continue_asking(now, node);
        self.deliver_overdue(now);
        self.release_if_due(now);
    }

    /// Returns when [`Serf::advance`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let dues =
            [self.own.due(), self.leavers.next_expiry(), self.gossiped.due(), self.coalescer.due()];
        let at_once = self.unaddressed.first().map(|_| Instant::ORIGIN);
        dues.into_iter()
            .flatten()
            .chain(at_once)
            .chain(self.open.values().map(|open| open.due))
            .min()
    }

    /// Returns the next message to send, or `None` if all have been returned.
    pub fn poll_output(&mut self) -> Option<Packets> {
        self.outputs.pop_front()
    }

    /// Returns the next event or query for the application. Each comes once in a run.
    pub fn poll_heard(&mut self) -> Option<Heard> {
        if std::mem::replace(&mut self.reported, self.run) != self.run {
            return Some(Heard::Clocks(self.run));
        }
        self.heard.pop_front()
    }

    /// Number of queries not answered and messages not passed on because of the rate limit.
    #[must_use]
    pub const fn refused(&self) -> u64 {
        self.budget.refused
    }

    /// Returns the other counters.
    #[must_use]
    pub const fn counters(&self) -> Counters {
        Counters { events_coalesced: self.coalescer.replaced, ..self.counters }
    }

    /// Applies the changes of the node's view, and does what has waited for the node.
    fn catch_up(&mut self, now: Instant, node: &Node) {
        if self.view != Some(node.view_version()) {
            (self.view, self.peers) = (Some(node.view_version()), None);
            let had_agents = self.has_real_agents();
            self.has_agents = speaks_serf(node.local().versions()) && node.versions().any(is_agent);
            if had_agents && !self.has_agents {
                self.state_until = now + LINGER;
            }
        }
        for bytes in std::mem::take(&mut self.states) {
            if let Some(state) =
                State::decode(&bytes).filter(|_| speaks_serf(node.local().versions()))
            {
                self.on_state(now, node, state);
            }
        }
        for event in std::mem::take(&mut self.unaddressed) {
            self.pass_on(now, node, &event);
        }
    }

    /// Merges a state. Nothing in it is passed on, as in Serf's `MergeRemoteState`.
    fn on_state(&mut self, now: Instant, node: &Node, state: State<'_>) {
        let State { mut times, mut intents, mut events } = state;
        let entries = intents.len() + events.len();
        intents.retain(|intent| intent.time < FAR_FUTURE);
        events.retain(|event| event.time < FAR_FUTURE);
        let is_whole =
            entries == intents.len() + events.len() && times.iter().all(|&it| it < FAR_FUTURE);
        self.counters.untimely += u64::from(!is_whole);
        times = times.map(|time| if time < FAR_FUTURE { time } else { 0 });
        self.has_received = true;
        if !std::mem::replace(&mut self.has_merged, true) {
            self.first_query = self.first_query.max(times[2]);
        }
        let first = *self.first_event.get_or_insert(times[1]);
        self.run.event = self.run.event.max(first.saturating_sub(1));
        self.merge_events(now, &events, [first, times[1]]);
        for intent in intents {
            self.merge_intent(now, node, intent);
        }
        let clocks = [&mut self.clock, &mut self.events.clock, &mut self.queries.clock];
        // The state contains the time of the next message, not of the last one.
        clocks.into_iter().zip(times).for_each(|(it, time)| it.witness(time.saturating_sub(1)));
    }

    fn peers(&mut self, node: &Node) -> &Peers {
        self.peers.get_or_insert_with(|| Peers::of(node))
    }

    fn pass_on(&mut self, now: Instant, node: &Node, payload: &[u8]) {
        if self.budget.spend(now, payload.len()) {
            let to = self.peers(node).recipients();
            self.counters.passed_on += 1;
            self.outputs.push_back(Packets { to, payload: payload.to_vec() });
        }
    }
}
