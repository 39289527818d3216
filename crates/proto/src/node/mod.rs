//! The state machine, with one concern per file. Its components are independent of each other.

mod agreement;
mod claims;
mod clones;
mod closed_ports;
mod commands;
mod corrections;
mod differences;
mod exchanges;
mod flapping;
mod forgetting;
mod gossip;
mod inquiries;
mod joining;
mod lateness;
mod leaving;
mod links;
mod neighbours;
mod observers;
mod opinions;
mod origins;
mod packets;
mod probing;
mod receipts;
mod reconnecting;
mod remembered;
mod resting;
mod silences;
mod spreading;
mod strangers;
mod surprises;
mod surveys;
mod suspects;
mod urgent;
mod views;
mod writing;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::{Alive, Incarnation, SeqNo, Versions};
use serde::{Deserialize, Serialize};

use crate::awareness::Awareness;
use crate::broadcasts::Broadcasts;
use crate::detector::{Delays, LateRefutations};
use crate::duplicate_filter::DuplicateFilter;
use crate::members::{MemberKey, Members};
use crate::probe::Probe;
use crate::rng::Rng;
use crate::seeds::Seeds;
use crate::seen_broadcasts::Horizon;
use crate::suspicion::Suspicion;
use crate::timers::{Activity, Timer, Timers};
use crate::token_bucket::TokenBucket;
use crate::tombstones::Tombstones;
use crate::{
    Cause, Change, Config, ConfigError, Counters, Event, Evidence, Input, Instant, Local, Member,
    Output, Profile, Room,
};

use clones::Clones;
use closed_ports::ClosedPorts;
use corrections::Corrections;
use exchanges::Purpose;
use flapping::Flapping;
use inquiries::{Inquiry, NameConflict};
use joining::Comparison;
use leaving::Leaving;
use links::Link;
use neighbours::Neighbours;
use observers::Observing;
use opinions::Wellness;
use origins::Origin;
use packets::Relay;
use receipts::Receipts;
use remembered::Remembered;
use resting::Rests;
use silences::Silences;
use spreading::Spreading;
use surprises::Surprises;
use surveys::Surveys;
use views::PendingView;
use writing::Intent;

/// One participant of the protocol, as a state machine without I/O or a clock of its own.
///
/// A driver passes each input to [`Node::handle`], then calls [`Node::poll_output`] until it
/// returns `None` and carries out each output. It passes [`Input::Timeout`] at the time that
/// [`Node::poll_timeout`] returns; an extra timeout does no harm.
///
/// ```
/// use mingle_proto::{Config, Input, Instant, Local, Node, Room};
///
/// let local = Local::new("web-1", "10.0.0.1:7946".parse::<std::net::SocketAddr>()?.into());
/// let mut node = Node::new(Config::lan(), local, 42, Instant::ORIGIN)?;
/// let mut buffer = Vec::new();
/// let at = node.poll_timeout().expect("a node always waits for something");
/// node.handle(at, Input::Timeout);
/// while let Some(output) = node.poll_output(Room::of_packet(1400), &mut buffer) {
///     println!("{output:?} with {} bytes", buffer.len());
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    config: Config,
    bind_port: u16,
    now: Instant,
    rng: Rng,
    members: Members,
    tombstones: Tombstones,
    timers: Timers,
    /// The time of the next gossip tick. Its timer is set only if the tick has something to do.
    next_gossip: Instant,
    awareness: Awareness,
    broadcasts: Broadcasts,
    #[serde(skip)]
    duplicates: DuplicateFilter,
    probe: Option<Probe>,
    probe_due: bool,
    /// The member to probe next, ahead of the usual order.
    probe_again: Option<MemberKey>,
    accusation_budget: TokenBucket<8>,
    links: BTreeMap<MemberKey, Link>,
    /// Not part of checkpoints, because no decision depends on it.
    #[serde(skip)]
    origins: BTreeMap<MemberKey, Origin>,
    suspicions: BTreeMap<MemberKey, Suspicion>,
    relays: BTreeMap<SeqNo, Relay>,
    exchanges: BTreeMap<u64, Purpose>,
    next_exchange: u64,
    inquiries: BTreeMap<SeqNo, Inquiry>,
    /// Pings that give suspects a last chance to answer.
    last_pings: BTreeMap<SeqNo, MemberKey>,
    inquiry_seq: u32,
    /// Members whose name two nodes answer to, and the time when this was found.
    contested: BTreeMap<MemberKey, Instant>,
    name_conflict: Option<NameConflict>,
    /// `true` once a node has announced us at our own address. Until then, others may know another
    /// node by our name.
    is_known_to_others: bool,
    seq: SeqNo,
    leaving: Leaving,
    ack_payload: Vec<u8>,
    corrections: Corrections,
    /// The time at which we last sent a refutation to one node directly.
    refutation_sent: Option<Instant>,
    seeds: Seeds,
    /// The next pause between attempts to reach missing members and seeds.
    reconnect_pause: Duration,
    /// The time of the last change to the view.
    changed: Instant,
    /// The last exchange of views because of a disagreement: its time, our view version then, and
    /// the pause before the next one.
    reconciled: Option<(Instant, u64, Duration)>,
    /// Compares our view with those of others after a join.
    comparison: Option<Comparison>,
    /// The number of acks in a row that reported our view.
    matching_acks: u32,
    /// The number of periodic exchanges skipped in a row.
    skipped_exchanges: u32,
    /// `true` once a peer has sent application state along with its view.
    user_states: bool,
    spreading: Spreading,
    /// Checkpoints append this and the fields up to `receipts` separately.
    #[serde(skip)]
    pub(crate) observing: Observing,
    #[serde(skip)]
    pub(crate) closed_ports: ClosedPorts,
    /// Limits the claims that are broadcast.
    #[serde(skip)]
    pub(crate) urgent_budget: TokenBucket<10>,
    /// `None` unless each peer costs a connection.
    #[serde(skip)]
    pub(crate) neighbours: Option<Box<Neighbours>>,
    /// Large views that are being merged.
    #[serde(skip)]
    pub(crate) views: VecDeque<PendingView>,
    #[serde(skip)]
    pub(crate) surprises: Surprises,
    #[serde(skip)]
    pub(crate) silences: Silences,
    #[serde(skip)]
    pub(crate) surveys: Surveys,
    #[serde(skip)]
    pub(crate) clones: Clones,
    #[serde(skip)]
    pub(crate) late_refutations: LateRefutations,
    #[serde(skip)]
    pub(crate) delays: Delays,
    #[serde(skip)]
    pub(crate) wellness: Wellness,
    #[serde(skip)]
    pub(crate) flapping: Flapping,
    #[serde(skip)]
    pub(crate) rests: Rests,
    #[serde(skip)]
    pub(crate) remembered: Remembered,
    #[serde(skip)]
    pub(crate) receipts: Receipts,
    #[serde(skip)]
    pub(crate) horizons: BTreeMap<MemberKey, Horizon>,
    /// Always empty when a checkpoint is taken.
    #[serde(skip)]
    intents: VecDeque<Intent>,
    view_version: u64,
    counters: Counters,
    #[serde(skip)]
    scratch: Scratch,
}

/// Buffers that are reused to save allocations.
#[derive(Clone, Debug, Default)]
struct Scratch {
    message: Vec<u8>,
    payload: Vec<u8>,
    chosen: Vec<MemberKey>,
}

impl Node {
    /// Creates a node that knows only itself.
    ///
    /// # Errors
    ///
    /// Returns the first invalid setting in `config` or `local`.
    pub fn new(config: Config, local: Local, seed: u64, now: Instant) -> Result<Self, ConfigError> {
        config.check().and(local.check())?;
        let Local { name, address, bind_port, meta, versions, incarnation } = local;
        let alive = Alive { incarnation, node: &name, address, meta: &meta, versions };
        let mut rng = Rng::new(seed);
        let mut node = Self {
            bind_port,
            now,
            members: Members::new(Profile::of(&alive, address.port), incarnation, rng.next(), now),
            tombstones: Tombstones::default(),
            timers: Timers::default(),
            next_gossip: now,
            awareness: Awareness::new(config.awareness_max_multiplier),
            broadcasts: Broadcasts::default(),
            duplicates: DuplicateFilter::default(),
            probe: None,
            probe_due: false,
            probe_again: None,
            accusation_budget: TokenBucket::new(now),
            links: BTreeMap::new(),
            origins: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            relays: BTreeMap::new(),
            exchanges: BTreeMap::new(),
            next_exchange: 0,
            inquiries: BTreeMap::new(),
            last_pings: BTreeMap::new(),
            inquiry_seq: 0,
            contested: BTreeMap::new(),
            name_conflict: None,
            is_known_to_others: false,
            seq: SeqNo(0),
            leaving: Leaving::No,
            ack_payload: Vec::new(),
            corrections: Corrections::default(),
            refutation_sent: None,
            seeds: Seeds::default(),
            reconnect_pause: config.probe_interval,
            changed: now,
            reconciled: None,
            comparison: None,
            matching_acks: 0,
            skipped_exchanges: 0,
            user_states: false,
            spreading: Spreading::new(seed),
            observing: Observing::default(),
            closed_ports: ClosedPorts::default(),
            urgent_budget: TokenBucket::new(now),
            neighbours: None,
            views: VecDeque::new(),
            surprises: Surprises::default(),
            silences: Silences::default(),
            surveys: Surveys::default(),
            clones: Clones::default(),
            late_refutations: LateRefutations::default(),
            delays: Delays::default(),
            wellness: Wellness::default(),
            flapping: Flapping::default(),
            rests: Rests::default(),
            remembered: Remembered::default(),
            receipts: Receipts::default(),
            horizons: BTreeMap::new(),
            intents: VecDeque::new(),
            view_version: 0,
            counters: Counters::default(),
            scratch: Scratch::default(),
            rng,
            config,
        };
        node.start();
        Ok(node)
    }

    /// Creates a node that already knows these live members. Their profiles are shared, not copied.
    ///
    /// Use it to simulate large clusters, where every node would otherwise announce itself first.
    ///
    /// # Errors
    ///
    /// The same as for [`Node::new`].
    pub fn among<'m>(
        config: Config,
        local: Local,
        seed: u64,
        now: Instant,
        members: impl IntoIterator<Item = &'m Member>,
    ) -> Result<Self, ConfigError> {
        let mut node = Self::new(config, local, seed, now)?;
        // The other members know this node already.
        node.broadcasts.remove(MemberKey::LOCAL);
        let members = members.into_iter();
        node.members.reserve(members.size_hint().0.min(node.config.max_members as usize));
        for member in members {
            let is_new = node.members.find_bytes(member.profile.name_bytes()).is_none();
            if is_new && node.members.len() < node.config.max_members as usize {
                let (profile, incarnation) = (member.profile.clone(), member.incarnation);
                node.members.insert(profile, incarnation, now, &mut node.rng);
            }
        }
        node.schedule_push_pull();
        Ok(node)
    }

    /// Announces the node and starts its periodic work, each part after a random delay, so that
    /// nodes that start together do not send at the same moments.
    fn start(&mut self) {
        self.queue_alive(MemberKey::LOCAL);
        let probe_at = self.after_random_part(self.config.probe_interval);
        self.timers.set(Timer::Probe, probe_at);
        self.next_gossip = self.after_random_part(self.config.gossip_interval);
        self.schedule_gossip();
        self.schedule_push_pull();
    }

    fn schedule_push_pull(&mut self) {
        if !self.config.push_pull_interval.is_zero() {
            let at = self.after_random_part(self.push_pull_interval());
            self.timers.set(Timer::PushPull, at);
        }
    }

    fn after_random_part(&mut self, interval: Duration) -> Instant {
        let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX).max(1);
        self.now + Duration::from_nanos(self.rng.below(nanos))
    }

    /// Processes one input at the time `now`, which must not be earlier than in previous calls.
    ///
    /// Timers fire only on [`Input::Timeout`].
    ///
    /// # Panics
    ///
    /// Data from peers never causes a panic.
    pub fn handle(&mut self, now: Instant, input: Input<'_>) {
        self.advance(now);
        if let Input::Packet { .. } | Input::Exchange { .. } | Input::ExchangeMessage { .. } = input
        {
            self.look_for_hidden_death();
        }
        match input {
            Input::Packet { from, received, body } => self.on_packet(from, received, body),
            Input::Exchange { exchange, from, body } => self.on_exchange(exchange, from, body),
            Input::ExchangeMessage { exchange, body } => self.on_exchange_message(exchange, body),
            Input::ExchangeEnded { exchange, end } => self.on_exchange_ended(exchange, end),
            Input::ConnectionRefused { exchange } => self.on_connection_refused(exchange),
            Input::ConnectionUnanswered { exchange, end } => {
                self.on_connection_unanswered(exchange, end);
            }
            Input::SendFailed { to, kind } => self.on_send_failed(to, kind),
            Input::Timeout => self.on_timeout(),
            Input::Command(command) => self.on_command(command),
        }
        self.finish_step();
        // A check reads all members, and wrong derived state stays wrong. So larger views are checked
        // less often, at times that follow from the inputs alone.
        #[cfg(debug_assertions)]
        if self.members.len() <= MAX_CHECKED_MEMBERS
            && self.now.as_nanos().is_multiple_of(self.members.len() as u64 / 16 + 1)
        {
            self.check();
        }
    }

    /// Does what depends on the whole of an input.
    fn finish_step(&mut self) {
        self.conclude_consultation();
        self.tend_rest();
        self.find_neighbours();
        self.schedule_gossip();
    }

    /// Advances the time, and excludes members that died or left long ago from the cluster size.
    fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.forget_reported_receivers();
        self.members.expire_recent(self.now, self.config.gossip_to_the_dead_time);
    }

    /// Derives the state that a checkpoint leaves out.
    pub(crate) fn resume(&mut self) {
        self.members.count_all();
        self.restore_suspicions();
        self.advance(self.now);
    }

    fn on_timeout(&mut self) {
        let due = self.timers.next().unwrap_or(self.now);
        self.note_lag(self.now.since(due));
        // A timer that is set by another one fires in this call only if it is already due.
        for _ in 0..MAX_TIMERS_AT_ONCE {
            let Some(timer) = self.timers.pop(self.now) else { return };
            self.fire(timer);
        }
    }

    /// Returns when [`Node::handle_timeout_of`] next has work for this activity.
    #[must_use]
    pub fn poll_timeout_of(&self, activity: Activity) -> Option<Instant> {
        self.timers.next_of(activity).map(|(at, _)| at)
    }

    /// Fires only the timers of one activity. Simulations use this for processes whose threads
    /// stall one by one; drivers pass [`Input::Timeout`] instead.
    pub fn handle_timeout_of(&mut self, now: Instant, activity: Activity) {
        self.advance(now);
        for _ in 0..MAX_TIMERS_AT_ONCE {
            let next = self.timers.next_of(activity).filter(|&(at, _)| at <= self.now);
            let Some((_, timer)) = next else { break };
            self.timers.cancel(timer);
            self.fire(timer);
        }
        self.finish_step();
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Probe => self.on_probe_tick(),
            Timer::ProbeTimeout => self.on_probe_timeout(),
            Timer::ProbeDeadline => self.on_probe_deadline(),
            Timer::Relay(seq) => self.on_relay_timeout(seq),
            Timer::Inquiry(seq) => self.on_inquiry_timeout(seq),
            Timer::Suspicion(key) => self.on_suspicion_timeout(key),
            Timer::Gossip => self.on_gossip_tick(),
            Timer::PushPull => self.on_push_pull_tick(),
            Timer::Leave => self.on_leave_timeout(),
            Timer::Reap(key) => self.reap(key, Cause::Expired),
            Timer::Tombstone => self.on_tombstone_timeout(),
            Timer::Reconnect => self.on_reconnect_tick(),
            Timer::Compare => self.on_compare_tick(),
            Timer::Spread(ticket) => self.on_spread_timeout(ticket),
            Timer::View => self.merge_piece(),
            Timer::Seeds => self.recheck_seeds(),
            Timer::Silence(key) => self.schedule_suspicion(key),
            Timer::Rest => self.on_rest_timeout(),
            Timer::Survey => self.on_survey_timeout(),
        }
    }

    /// Returns the next action for the driver, or `None` when all have been returned.
    ///
    /// Packets and stream messages replace the contents of `buffer`. Packets are written only now,
    /// with as many queued claims as fit into `room`.
    pub fn poll_output(&mut self, room: Room, buffer: &mut Vec<u8>) -> Option<Output> {
        loop {
            let Some(intent) = self.intents.pop_front() else {
                if self.intents.capacity() > MAX_SPARE_INTENTS {
                    self.intents = VecDeque::new();
                }
                return None;
            };
            if let Some(output) = self.write(intent, room, buffer) {
                return Some(output);
            }
        }
    }

    /// Returns when the node needs the next [`Input::Timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Returns all known members in any state, including the local node, in a deterministic order.
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        self.members.iter().map(|slot| Member {
            profile: slot.profile.clone(),
            state: slot.state,
            incarnation: slot.incarnation,
            since: slot.since(),
        })
    }

    /// Returns the member with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Member> {
        self.members.find(name).map(|key| self.members.member(key))
    }

    /// Returns the smoothed round-trip time of direct pings to this member at its current address
    /// (RFC 6298, section 2), accurate to 1/2048.
    #[must_use]
    pub fn rtt(&self, name: &str) -> Option<Duration> {
        self.members.get(self.members.find(name)?).rtt.smoothed()
    }

    /// Returns the time since this member last answered one of our pings.
    #[must_use]
    pub fn last_ack_age(&self, name: &str) -> Option<Duration> {
        self.members.get(self.members.find(name)?).last_ack_age(self.now)
    }

    /// Returns the local node as a member.
    #[must_use]
    pub fn local(&self) -> Member {
        self.members.member(MemberKey::LOCAL)
    }

    /// Returns the incarnation of the local node.
    #[must_use]
    pub fn local_incarnation(&self) -> Incarnation {
        self.members.local().incarnation
    }

    /// Returns the address of another node that recently answered to our name.
    #[must_use]
    pub fn name_conflict(&self) -> Option<SocketAddr> {
        self.current_name_conflict().map(|conflict| conflict.at)
    }

    /// Returns `true` during a name conflict in which the other members know only the other node.
    #[must_use]
    pub fn has_lost_name(&self) -> bool {
        self.name_conflict().is_some() && !self.is_known_to_others && self.members.live_others() > 0
    }

    /// The released name of [`Node::name_conflict`].
    #[doc(hidden)]
    #[must_use]
    pub fn namesake(&self) -> Option<SocketAddr> {
        self.name_conflict()
    }

    /// Returns the number of known members in any state, including the local node.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Returns the number of alive and suspect members, with the local node unless it has left.
    #[must_use]
    pub fn live_count(&self) -> usize {
        self.members.live()
    }

    /// Returns the distinct version bytes of all members that count towards the cluster size.
    pub fn versions(&self) -> impl Iterator<Item = Versions> + '_ {
        self.members.stated().all()
    }

    /// Returns the number of members under suspicion.
    #[must_use]
    pub fn suspected(&self) -> usize {
        self.suspicions.len()
    }

    /// Returns how many times the view has changed.
    #[must_use]
    pub fn view_version(&self) -> u64 {
        self.view_version
    }

    /// Returns a hash of the live members with their incarnations and profiles. It is equal on
    /// nodes with equal views; different views collide with a probability of 1 in 2^64.
    #[must_use]
    pub fn view_fingerprint(&self) -> u64 {
        self.members.fingerprint()
    }

    /// Returns the health score; 0 is healthy.
    #[must_use]
    pub fn health(&self) -> u32 {
        self.awareness.score()
    }

    /// Returns the number of claims that wait to be gossiped.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.broadcasts.len()
    }

    /// Returns the number of tombstones, for reaped members and unknown nodes that are dead.
    #[must_use]
    pub fn buried(&self) -> usize {
        self.tombstones.len()
    }

    /// Returns the number of exchanges that we have dialled or are about to dial.
    #[must_use]
    pub fn open_exchanges(&self) -> usize {
        self.exchanges.len()
    }

    /// Returns whether a large view is being merged. Drivers should not pass another one meanwhile.
    #[must_use]
    pub fn is_taking_view(&self) -> bool {
        !self.views.is_empty()
    }

    /// Returns the event counters.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.intents.is_empty()
    }

    fn emit(&mut self, event: Event) {
        self.intents.push_back(Intent::Event(Box::new(event)));
    }

    fn emit_change(&mut self, change: Change, key: MemberKey, evidence: Evidence) {
        self.view_version += 1;
        self.changed = self.now;
        self.note_broadcast_change(key);
        if !matches!(change, Change::Renewed | Change::Reaped) {
            self.note_ring_change(key);
        }
        if change != Change::Renewed {
            self.note_neighbour_change(key);
        }
        match change {
            Change::Joined => self.compare_under_backlog(),
            Change::Failed => self.watch_for_outage(),
            _ => {}
        }
        if matches!(change, Change::Joined | Change::Left | Change::Reaped) {
            self.closed_ports.forget_ended(key);
        }
        let member = self.members.member(key);
        self.emit(Event::Member { change, member, evidence });
    }

    fn improve_health(&mut self) {
        if self.awareness.better() {
            self.emit(Event::Health { score: self.awareness.score() });
        }
    }

    fn worsen_health(&mut self, by: u32) {
        if self.awareness.worse(by) {
            self.emit(Event::Health { score: self.awareness.score() });
        }
    }

    fn next_seq(&mut self) -> SeqNo {
        self.seq = SeqNo(self.seq.0.wrapping_add(1));
        self.seq
    }

    /// Checks derived state against its source.
    #[cfg(debug_assertions)]
    fn check(&self) {
        self.members.check();
        self.check_neighbours();
        for &key in self.suspicions.keys() {
            assert_eq!(self.members.get(key).state, mingle_wire::State::Suspect);
            let deadline = self.timers.deadline(Timer::Suspicion(key));
            assert!(deadline.is_some(), "every suspicion has a timer");
        }
        let suspects = self.members.iter().filter(|s| s.state == mingle_wire::State::Suspect);
        assert_eq!(suspects.count(), self.suspicions.len(), "every suspect has a suspicion");
        assert!(self.members.len() <= self.config.max_members as usize);
        assert!(self.relays.len() <= packets::MAX_RELAYS);
        assert!(self.exchanges.len() <= exchanges::MAX_EXCHANGES);
        assert!(self.inquiries.len() <= inquiries::MAX_INQUIRIES);
        assert!(self.last_pings.len() <= self.suspicions.len());
    }
}

/// Above this number of members, the checks would take most of the time of a debug build.
#[cfg(debug_assertions)]
const MAX_CHECKED_MEMBERS: usize = 300;
/// A merged view creates about one intent per member, so a larger queue is freed when it is empty.
const MAX_SPARE_INTENTS: usize = 16;
/// Limits the work of one call after a long pause. The other due timers fire in the next calls.
const MAX_TIMERS_AT_ONCE: usize = 10_000;
