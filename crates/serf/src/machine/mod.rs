//! The state machine. `members` handles intents, and `messages` events and queries.

mod members;
mod messages;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use mingle_proto::{Instant, Node};

use self::members::Own;
use crate::budget::Budget;
use crate::clock::{Clock, FAR_FUTURE};
use crate::heard::{Heard, Packets};
use crate::leavers::Leavers;
use crate::message::{EventMessage, Message, kind};
use crate::peers::{Peers, is_agent, speaks_serf};
use crate::state::State;
use crate::statuses::Statuses;
use crate::window::Window;

/// Handles the Serf messages that a mingle node exchanges with the agents in its cluster.
#[derive(Clone, Debug)]
pub struct Serf {
    /// The clock of intents.
    clock: Clock,
    /// The names and payloads of the recent events.
    events: Window<(Vec<u8>, Vec<u8>)>,
    /// The ids of the recent queries.
    queries: Window<u32>,
    /// The Lamport times of the next event and query in the first state that has arrived. Earlier ones
    /// are from before this node's time.
    first_times: Option<[u64; 2]>,
    /// The version of the node's view when it was last searched for agents.
    view: Option<u64>,
    /// The members in that view, once they were needed.
    peers: Option<Peers>,
    /// `true` if a live member has an agent's version bytes. Other applications may use them too.
    has_agents: bool,
    /// `true` once a Serf message or state has arrived, which proves that there are real agents.
    has_received: bool,
    /// The states that have arrived since the last call with the node.
    states: Vec<Vec<u8>>,
    own: Own,
    statuses: Statuses,
    leavers: Leavers,
    budget: Budget,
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
}

impl Serf {
    /// Creates the state machine for `node`, which has just started.
    ///
    /// The clock starts at the node's incarnation, which rises with every restart. Serf agents
    /// remember old intents, so new ones need a later time.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self {
            clock: Clock::new(node.local_incarnation().get().into()),
            events: Window::new(),
            queries: Window::new(),
            first_times: None,
            view: None,
            peers: None,
            has_agents: false,
            has_received: false,
            states: Vec::new(),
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
        if !self.has_agents {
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
        }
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
        (self.has_agents && self.has_received).then(|| {
            let times = [self.clock, self.events.clock, self.queries.clock].map(Clock::time);
            let events = self.events.iter().map(|(time, (name, payload))| EventMessage {
                time: *time,
                name,
                payload,
            });
            let intents = self.statuses.to_send(node).collect();
            State { times, intents, events: events.collect() }.encode()
        })
    }

    /// Checks for new agents if the node's view has changed, and sends the intents that are due.
    pub fn advance(&mut self, now: Instant, node: &Node) {
        self.catch_up(now, node);
        self.leavers.expire(now);
        self.send_own_intents(now, node);
    }

    /// Returns when [`Serf::advance`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.own.due().into_iter().chain(self.leavers.next_expiry()).min()
    }

    /// Returns the next message to send, or `None` if all have been returned.
    pub fn poll_output(&mut self) -> Option<Packets> {
        self.outputs.pop_front()
    }

    /// Returns the next event or query for the application. Each comes once in a run.
    pub fn poll_heard(&mut self) -> Option<Heard> {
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
        self.counters
    }

    /// Applies the changes of the node's view, and the states that have arrived.
    fn catch_up(&mut self, now: Instant, node: &Node) {
        if self.view != Some(node.view_version()) {
            (self.view, self.peers) = (Some(node.view_version()), None);
            self.has_agents = speaks_serf(node.local().versions()) && node.versions().any(is_agent);
            self.statuses.tidy(node);
        }
        for bytes in std::mem::take(&mut self.states) {
            if let Some(state) =
                State::decode(&bytes).filter(|_| speaks_serf(node.local().versions()))
            {
                self.on_state(now, node, state);
            }
        }
    }

    /// Merges a state. Nothing in it is passed on, as in Serf's `MergeRemoteState`.
    fn on_state(&mut self, now: Instant, node: &Node, State { times, intents, events }: State<'_>) {
        let inner = intents.iter().map(|it| it.time).chain(events.iter().map(|it| it.time));
        if inner.chain(times).any(|time| time >= FAR_FUTURE) {
            self.counters.untimely += 1;
            return;
        }
        self.has_received = true;
        let [first_event, _] = *self.first_times.get_or_insert([times[1], times[2]]);
        for event in events {
            self.note_event(event, event.time >= first_event);
        }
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
