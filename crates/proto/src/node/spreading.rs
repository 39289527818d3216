//! Broadcasts of the application.
//!
//! A node passes a broadcast on to a few members, and gives each of them a part of the remaining
//! members to cover in the same way. A member reports back when its part is done. So each member
//! receives a broadcast once, after a few hops, and its origin learns how many have it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::messaging::Publication;
use mingle_wire::native::{Forget, Native, Part, SPREAD_OVERHEAD, Spread, UrgentClaim};
use mingle_wire::{DecodeError, Receivers};
use serde::{Deserialize, Serialize};

use super::writing::Intent;
use super::{Leaving, Node, forgetting};
use crate::hash_ring::{HashRing, Share};
use crate::members::{MemberKey, Slot};
use crate::rng::Rng;
use crate::seen_broadcasts::{Horizon, SeenBroadcasts};
use crate::timers::Timer;
use crate::{Counter, Done, Event, ExtraCounter, RequestError, RequestId, Room};

/// The number of members to which a node passes a broadcast on.
const FANOUT: usize = 8;
/// The maximum number of broadcasts that a node passes on at the same time.
const MAX_DELIVERIES: usize = 1024;
/// The maximum number of shares that other members work on at the same time.
const MAX_ASSIGNMENTS: usize = 2 * FANOUT * MAX_DELIVERIES;
/// After this many attempts without an answer, other members take over the share.
const TRIES_BEFORE_REROUTE: u32 = 2;
/// After this many attempts, the node gives up on the member. If a fifth of all packets is lost,
/// one member in 16,000 misses the broadcast.
const MAX_TRIES: u32 = 6;
/// The shortest timeout for an answer is `probe_timeout` divided by this.
const MIN_TIMEOUT_SHARE: u32 = 8;

/// The state of all broadcasts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Spreading {
    /// The number of our last broadcast.
    number: Option<u64>,
    last_ticket: u32,
    seen: SeenBroadcasts,
    deliveries: BTreeMap<Requester, Delivery>,
    /// Unfinished shares by their tickets.
    assignments: BTreeMap<u32, Assignment>,
    /// For each version of the second dialect, the members that have at least that version.
    #[serde(skip)]
    rings: [HashRing; 3],
}

/// The origin of a request to pass on a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Requester {
    /// The local application.
    Local(RequestId),
    /// A peer, which gets an answer with this ticket.
    Peer { at: SocketAddr, ticket: u32 },
    /// This node itself, which needs no result. The number is that of the broadcast.
    Node(u64),
}

#[derive(Debug, Serialize, Deserialize)]
struct Broadcast {
    origin: Arc<str>,
    number: u64,
    payload: Arc<[u8]>,
}

/// A broadcast that has not reached all members of its part yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Delivery {
    broadcast: Arc<Broadcast>,
    /// The number of unfinished shares.
    open: u32,
    /// The number of members that have received the broadcast.
    reached: u32,
    /// The number of members at the start.
    of: u32,
}

/// A share of a broadcast that another member works on.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Assignment {
    broadcast: Arc<Broadcast>,
    /// The requester that waits for this share, until other members take it over.
    requester: Option<Requester>,
    /// May be outdated; see [`Node::receiver_of`].
    to: MemberKey,
    at: SocketAddr,
    part: Part,
    count: u32,
    /// The number of attempts without an answer.
    tries: u32,
    /// The timeout of the next attempt.
    timeout: Duration,
    /// `true` once the member has confirmed that it is passing the broadcast on.
    is_accepted: bool,
}

impl Spreading {
    /// Tickets begin at a random number, so that answers to an earlier process do not match.
    pub(super) fn new(seed: u64) -> Self {
        // Peers see this number, so it must not reveal anything about other random decisions.
        let [.., a, b, c, d] = Rng::new(!seed).next().to_be_bytes();
        Self { last_ticket: u32::from_be_bytes([a, b, c, d]), ..Self::default() }
    }
}

impl Node {
    /// Returns the longest payload of a broadcast. It must fit into the smallest packet that any
    /// node may be limited to.
    fn longest_broadcast(&self) -> usize {
        Room::LEAST - SPREAD_OVERHEAD - self.members.local().profile.name().len()
    }

    pub(super) fn broadcast(&mut self, request: RequestId, payload: &[u8]) {
        if let Some(error) = self.broadcast_refusal(payload) {
            return self.complete(request, Err(error));
        }
        let number = self.next_broadcast();
        self.start_requested_broadcast(request, number, payload);
    }

    /// Returns the reason why this payload cannot be broadcast now, if there is one.
    pub(super) fn broadcast_refusal(&self, payload: &[u8]) -> Option<RequestError> {
        let (length, limit) = (payload.len(), self.longest_broadcast());
        if self.leaving != Leaving::No {
            Some(RequestError::Leaving)
        } else if length > limit {
            let remedy = "send it to each member on a stream";
            Some(RequestError::TooLong { length, limit, remedy })
        } else if self.spreading.deliveries.len() >= MAX_DELIVERIES {
            Some(RequestError::TooMany { limit: MAX_DELIVERIES })
        } else {
            None
        }
    }

    /// Starts a broadcast whose end completes a request.
    pub(super) fn start_requested_broadcast(
        &mut self,
        request: RequestId,
        number: u64,
        payload: &[u8],
    ) {
        let of = u32::try_from(self.ring_for(payload).len()).unwrap_or(u32::MAX);
        self.start_broadcast(Requester::Local(request), number, payload, of);
    }

    /// Broadcasts a claim. Gossip carries those that are too long, and those in excess.
    pub(super) fn broadcast_claim(&mut self, payload: &[u8]) {
        let is_allowed = self.leaving == Leaving::No
            && payload.len() <= self.longest_broadcast()
            && self.spreading.deliveries.len() < MAX_DELIVERIES;
        if is_allowed {
            let number = self.next_broadcast();
            self.start_broadcast(Requester::Node(number), number, payload, 0);
        }
    }

    pub(super) fn next_broadcast(&mut self) -> u64 {
        let number = match self.spreading.number {
            Some(last) => last.wrapping_add(1),
            None => self.rng.next(),
        };
        self.spreading.number = Some(number);
        number
    }

    fn start_broadcast(&mut self, requester: Requester, number: u64, payload: &[u8], of: u32) {
        let origin = self.members.local().profile.name().into();
        let first = if self.keeps_neighbours() {
            // The same tree each time finds its connections open, and each origin has another one.
            self.members.local().place()
        } else {
            // A random start spreads the work over all members.
            u32::try_from(self.rng.below(1 << 32)).unwrap_or_default()
        };
        let part = Part { first, last: first.wrapping_sub(1) };
        let broadcast = Broadcast { origin, number, payload: payload.into() };
        self.start_delivery(requester, broadcast, part, of);
    }

    pub(super) fn on_native(&mut self, from: SocketAddr, body: &[u8]) {
        match Native::decode(body) {
            Ok(Native::Spread(spread)) => self.on_spread(from, &spread),
            Ok(Native::Taken { ticket }) => self.on_taken(ticket),
            Ok(Native::Through { ticket, reached }) => {
                self.on_through(ticket, reached, Receivers::read(body));
            }
            Ok(Native::Doubt(doubt)) => self.on_doubt(from, &doubt),
            Err(DecodeError::UnsupportedType) => self.on_opinion(from, body),
            Err(reason) => self.counters.refuse(reason),
        }
    }

    fn on_spread(&mut self, from: SocketAddr, spread: &Spread<'_>) {
        self.counters.count(Counter::BroadcastsReceived);
        let &Spread { ticket, part, origin, number, payload } = spread;
        if self.is_part_of_another(part) {
            return self.counters.count_extra(ExtraCounter::Misaddressed);
        }
        let requester = Requester::Peer { at: from, ticket };
        if self.spreading.deliveries.contains_key(&requester) {
            // The peer has repeated the request, so our confirmation was probably lost.
            return self.send_native(from, Native::Taken { ticket });
        }
        let is_ours = origin == self.members.local().profile.name();
        let broadcast = Broadcast { origin: origin.into(), number, payload: payload.into() };
        let seed = self.members.seed();
        if !is_ours && self.spreading.seen.is_new(origin, number, seed, self.now) {
            if let Some(urgent) = UrgentClaim::of_broadcast(payload) {
                self.on_urgent_claim(from, urgent);
            } else if self.is_timely(origin, number) {
                if let Some(forget) = Forget::of_broadcast(payload) {
                    self.on_forget(from, &forget);
                }
                let (origin, payload) =
                    (Arc::clone(&broadcast.origin), Arc::clone(&broadcast.payload));
                self.emit(Event::Broadcast { origin, number, payload });
            }
        }
        if self.leaving != Leaving::No || self.spreading.deliveries.len() >= MAX_DELIVERIES {
            // Without an answer, the peer gives our part to another member.
            return self.counters.count(Counter::BroadcastsNotPassed);
        }
        self.start_delivery(requester, broadcast, part, 0);
        if self.spreading.deliveries.contains_key(&requester) {
            self.send_native(from, Native::Taken { ticket });
        }
    }

    /// Returns `false` for a broadcast that is so late that the application may have had it before.
    fn is_timely(&mut self, origin: &str, number: u64) -> bool {
        self.members.find(origin).is_none_or(|key| {
            self.horizons.entry(key).or_insert(Horizon::new(self.now)).admit(number, self.now)
        })
    }

    fn start_delivery(&mut self, requester: Requester, broadcast: Broadcast, part: Part, of: u32) {
        let delivery = Delivery { broadcast: Arc::new(broadcast), open: 0, reached: 0, of };
        self.spreading.deliveries.insert(requester, delivery);
        self.distribute(requester, part, None);
        self.finish_delivery(requester);
    }

    /// Gives a part to other members, except to one that did not answer.
    fn distribute(&mut self, requester: Requester, part: Part, silent: Option<MemberKey>) {
        let Some(delivery) = self.spreading.deliveries.get(&requester) else { return };
        let broadcast = Arc::clone(&delivery.broadcast);
        let origin = self.members.find(&broadcast.origin);
        let without: Vec<_> = origin.into_iter().chain(silent).collect();
        for share in self.ring_for(&broadcast.payload).shares(part, FANOUT, &without) {
            self.assign(requester, Arc::clone(&broadcast), share);
        }
    }

    fn assign(&mut self, requester: Requester, broadcast: Arc<Broadcast>, share: Share) {
        if self.spreading.assignments.len() >= MAX_ASSIGNMENTS {
            return self.counters.count(Counter::BroadcastsNotPassed);
        }
        let slot = self.members.get(share.to);
        let most = self.config.probe_timeout;
        let timeout = slot.rtt.timeout().unwrap_or(most).clamp(most / MIN_TIMEOUT_SHARE, most);
        let assignment = Assignment {
            broadcast,
            requester: Some(requester),
            to: share.to,
            at: slot.profile.address().socket_addr(),
            part: share.part,
            count: u32::try_from(share.count).unwrap_or(u32::MAX),
            tries: 0,
            timeout,
            is_accepted: false,
        };
        self.spreading.last_ticket = self.spreading.last_ticket.wrapping_add(1);
        let ticket = self.spreading.last_ticket;
        self.spreading.assignments.insert(ticket, assignment);
        if let Some(delivery) = self.spreading.deliveries.get_mut(&requester) {
            delivery.open += 1;
        }
        self.send_share(ticket);
    }

    fn send_share(&mut self, ticket: u32) {
        let Some(assignment) = self.spreading.assignments.get_mut(&ticket) else { return };
        assignment.tries += 1;
        let Broadcast { origin, number, payload } = &*assignment.broadcast;
        let spread = Spread { ticket, part: assignment.part, origin, number: *number, payload };
        let (to, at) = (assignment.at, self.now + assignment.timeout);
        let mut body = Vec::new();
        Native::Spread(spread).encode(&mut body);
        self.intents.push_back(Intent::Native { to, body });
        self.timers.set(Timer::Spread(ticket), at);
    }

    /// Handles the confirmation that a member is passing its share on. The new timeout leaves time
    /// to replace a silent member at each further hop. The member's result may get lost, so the node
    /// requests it once more before that.
    fn on_taken(&mut self, ticket: u32) {
        let Some(assignment) = self.spreading.assignments.get_mut(&ticket) else {
            return self.counters.count(Counter::AnswersUnasked);
        };
        if std::mem::replace(&mut assignment.is_accepted, true) {
            return;
        }
        let hops = 1 + assignment.count.max(1).ilog2() / FANOUT.ilog2();
        let total = self.config.probe_timeout.saturating_mul(TRIES_BEFORE_REROUTE * hops);
        // Nobody waits for the result of a claim.
        let repeats = UrgentClaim::of_broadcast(&assignment.broadcast.payload).is_none();
        let wait = if repeats { (assignment.timeout * hops).min(total / 2) } else { total };
        assignment.tries = TRIES_BEFORE_REROUTE - u32::from(repeats);
        assignment.timeout = total.saturating_sub(wait);
        self.timers.set(Timer::Spread(ticket), self.now + wait);
    }

    fn on_through(&mut self, ticket: u32, reached: u32, receivers: Receivers) {
        let Some(assignment) = self.spreading.assignments.remove(&ticket) else {
            return self.counters.count(Counter::AnswersUnasked);
        };
        self.timers.cancel(Timer::Spread(ticket));
        let Some(requester) = assignment.requester else { return };
        // A relay that has just started or returned may not know all members of its part. The parts
        // shrink with each round. A typed message has its own fallback, which names each receiver.
        if reached < assignment.count
            && matches!(requester, Requester::Local(_))
            && Publication::of_broadcast(&assignment.broadcast.payload).is_none()
        {
            let relay = self.receiver_of(assignment.to, assignment.part);
            self.distribute(requester, assignment.part, relay);
            return self.finish_share(requester, reached.min(1));
        }
        self.receipts.add(requester, receivers);
        self.finish_share(requester, reached.min(assignment.count));
    }

    /// Handles a member that did not answer, or did not finish its share in time.
    pub(super) fn on_spread_timeout(&mut self, ticket: u32) {
        let is_overloaded = self.is_overloaded() || self.is_starved() || self.has_slow_members();
        let Some(assignment) = self.spreading.assignments.get_mut(&ticket) else { return };
        // A slow member still passes its share on, so each substitute doubles the work below it. Gossip
        // carries the claim too.
        if is_overloaded && UrgentClaim::of_broadcast(&assignment.broadcast.payload).is_some() {
            return self.on_through(ticket, 0, Receivers::default());
        }
        let Assignment { to, part, tries, is_accepted, .. } = *assignment;
        if tries < TRIES_BEFORE_REROUTE {
            return self.send_share(ticket);
        }
        // The member still gets the broadcast, but no part to pass on.
        assignment.part.last = part.first;
        let requester = assignment.requester.take();
        let to = self.receiver_of(to, part);
        if let Some(requester) = requester {
            self.counters.count(Counter::BroadcastsRerouted);
            self.distribute(requester, part, to);
            self.finish_share(requester, u32::from(is_accepted));
        }
        if is_accepted || tries >= MAX_TRIES || !to.is_some_and(|to| self.is_live(to)) {
            self.spreading.assignments.remove(&ticket);
        } else {
            self.retry_later(ticket);
        }
    }

    /// Returns the member that was given a part. If it was reaped and has returned since, it has
    /// another key, and would be reached and counted twice.
    fn receiver_of(&self, key: MemberKey, part: Part) -> Option<MemberKey> {
        let is_first = |slot: &Slot| slot.place() == part.first;
        if self.members.contains(key) && is_first(self.members.get(key)) {
            return Some(key);
        }
        self.members.entries().find(|(_, slot)| is_first(slot)).map(|(key, _)| key)
    }

    fn retry_later(&mut self, ticket: u32) {
        if let Some(assignment) = self.spreading.assignments.get_mut(&ticket) {
            assignment.timeout *= 2;
        }
        self.send_share(ticket);
    }

    fn finish_share(&mut self, requester: Requester, reached: u32) {
        if let Some(delivery) = self.spreading.deliveries.get_mut(&requester) {
            delivery.open -= 1;
            delivery.reached = delivery.reached.saturating_add(reached);
        }
        self.finish_delivery(requester);
    }

    fn finish_delivery(&mut self, requester: Requester) {
        let is_done = |delivery: &Delivery| delivery.open == 0;
        if !self.spreading.deliveries.get(&requester).is_some_and(is_done) {
            return;
        }
        let Some(Delivery { broadcast, reached, of, .. }) =
            self.spreading.deliveries.remove(&requester)
        else {
            return;
        };
        let mut receivers = self.receipts.take(requester);
        match requester {
            Requester::Local(request) => {
                // Members that joined meanwhile may have received it too.
                let of = of.max(reached);
                self.receipts.report(request, receivers);
                self.complete(request, Ok(Done::Broadcast { reached, of }));
            }
            Requester::Peer { at, ticket } => {
                let mut body = Vec::new();
                Native::Through { ticket, reached: reached.saturating_add(1) }.encode(&mut body);
                if self.reports_receivers(&broadcast.payload) {
                    receivers += Receivers::of(self.members.local().profile.name());
                    receivers.append(&mut body);
                }
                self.intents.push_back(Intent::Native { to: at, body });
            }
            Requester::Node(_) => {}
        }
    }

    pub(super) fn send_native(&mut self, to: SocketAddr, what: Native<'_>) {
        let mut body = Vec::new();
        what.encode(&mut body);
        self.intents.push_back(Intent::Native { to, body });
    }

    /// Returns the ring of the members that can pass this broadcast on. Only mingle nodes can. Typed
    /// messages and claims need version 1 of the second dialect, and requests to forget version 2.
    fn ring_for(&mut self, payload: &[u8]) -> &HashRing {
        let is_raw = Publication::of_broadcast(payload).is_none()
            && UrgentClaim::of_broadcast(payload).is_none();
        let is_forget = Forget::of_broadcast(payload).is_some();
        let needed = if is_forget { forgetting::DIALECT } else { u8::from(!is_raw) };
        let ring = &mut self.spreading.rings[usize::from(needed)];
        let build = || {
            let members = self.members.entries().filter(|&(key, slot)| is_in(needed, key, slot));
            HashRing::of(members.map(|(key, slot)| (slot.place(), key)))
        };
        if !ring.is_built() {
            *ring = build();
        }
        debug_assert_eq!(*ring, build(), "a member has changed without an event");
        ring
    }

    /// Keeps the rings up to date, because building one looks at all members.
    pub(super) fn note_broadcast_change(&mut self, key: MemberKey) {
        for (needed, ring) in (0..).zip(&mut self.spreading.rings).filter(|it| it.1.is_built()) {
            let slot = self.members.get(key);
            ring.set((slot.place(), key), is_in(needed, key, slot));
        }
    }
}

/// Returns `true` if a member belongs to the ring for this version of the second dialect.
fn is_in(needed: u8, key: MemberKey, slot: &Slot) -> bool {
    key != MemberKey::LOCAL
        && slot.state.is_live()
        && slot.profile.versions().dialect() >= Some(needed)
}
