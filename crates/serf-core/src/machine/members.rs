//! Intents: tells the agents that this node joins or leaves, and follows what they say about members.

use std::time::Duration;

use mingle_proto::{Cause, Change, Event, Evidence, Instant, Member, Node, Via};
use mingle_wire::native::Forget;
use mingle_wire::{Capabilities, State};

use super::Serf;
use crate::heard::Packets;
use crate::message::{Intent, IntentKind};
use crate::peers::is_agent;
use crate::statuses::Source;

/// Maximum number of Serf agents that an intent is sent to. They forward it to the others.
const MAX_RECIPIENTS: usize = 256;
/// Number of times that a leave intent is sent, because packets can be lost.
const LEAVE_INTENTS: u32 = 2;
/// Minimum time between two join intents.
pub(super) const MIN_JOIN_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a join intent is repeated, if agents remember an earlier run of this node. One
/// that gets the first while it still lists the node as left makes a later leave intent of it.
pub(super) const REPEAT_AFTER: Duration = Duration::from_secs(3);
/// The lead of an intent over the clock. Agents advance the time of a member that has left with each
/// push/pull between them, and ignore an intent that is not later.
pub(super) const LEAD: u64 = 16;
/// The lead of a leave intent about another member. The gossip of agents can miss this node, so its
/// clock may be several leads behind the intents of that member.
const FORCE_LEAD: u64 = 64 * LEAD;
/// The same for a prune intent, which must also be later than a leave intent from another node.
const PRUNE_LEAD: u64 = 2 * FORCE_LEAD;

/// The intents about this node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Own {
    /// `true` if the agents have been informed that the node is in the cluster.
    is_announced: bool,
    /// The time of the next join intent, if one is scheduled.
    next_join: Option<Instant>,
    /// `true` if a further one follows it.
    repeats: bool,
    /// The time of the last join intent.
    last_join: Option<Instant>,
    leaving: Option<Leaving>,
}

/// Progress of leaving. Agents must receive the leave intent before memberlist's own leave message.
#[derive(Clone, Copy, Debug)]
struct Leaving {
    time: u64,
    /// The time of the next step; `None` once the node may send memberlist's leave message.
    next: Option<Instant>,
    /// The number of times that the intent must still be sent.
    intents: u32,
}

impl Own {
    pub(super) fn due(&self) -> Option<Instant> {
        self.next_join.into_iter().chain(self.leaving.and_then(|leaving| leaving.next)).min()
    }

    fn join_soon(&mut self, now: Instant) {
        let earliest = self.last_join.map_or(now, |joined| joined + MIN_JOIN_INTERVAL).max(now);
        if self.leaving.is_none() {
            self.next_join = Some(self.next_join.map_or(earliest, |due| due.min(earliest)));
        }
    }
}

impl Serf {
    /// Handles an intent. If it claims that this node leaves, a join intent refutes it, as in
    /// Serf's `handleNodeLeaveIntent`.
    pub(super) fn on_intent(
        &mut self,
        now: Instant,
        node: &Node,
        intent: Intent<'_>,
        payload: &[u8],
    ) {
        self.clock.witness(intent.time);
        let is_join = intent.kind == IntentKind::Join;
        if intent.node == node.local().name() {
            if !is_join && intent.time > self.statuses.time(intent.node) {
                self.own.join_soon(now);
            }
        } else if let Some(member) = node.member(intent.node)
            && self.apply(now, &member, intent, Source::Message)
            // A mingle node sends its join intents to the agents itself.
            && !(is_join && Capabilities::of(member.versions()).mingle)
        {
            self.pass_on(now, node, payload);
        }
    }

    /// Handles an intent from the state of a push/pull.
    pub(super) fn merge_intent(&mut self, now: Instant, node: &Node, intent: Intent<'_>) {
        self.clock.witness(intent.time);
        let has_left = intent.kind != IntentKind::Join;
        if intent.node == node.local().name() {
            if has_left || intent.time > self.statuses.time(intent.node) {
                self.own.join_soon(now);
                self.own.repeats = true;
            }
        } else if let Some(member) = node.member(intent.node)
            // The peer may not know yet that the member is back.
            && !(has_left && member.state.is_live())
        {
            self.apply(now, &member, intent, Source::PushPull);
        }
    }

    /// Applies an intent about another member. Returns `false` if it is not the latest.
    fn apply(&mut self, now: Instant, member: &Member, intent: Intent<'_>, source: Source) -> bool {
        if !self.statuses.note(intent, source) {
            return false;
        }
        match (intent.kind, member.state) {
            (IntentKind::Join, _) => self.leavers.stay(intent.node),
            (IntentKind::Prune, State::Dead | State::Left) => {
                self.pruned.push_back(intent.node.into());
            }
            (IntentKind::Leave, State::Dead) => self.forced.push_back(intent.node.into()),
            (_, State::Alive | State::Suspect) if is_agent(member.versions()) => {
                self.leavers.leave(now, intent.node);
            }
            _ => {}
        }
        true
    }

    /// Handles a change of a member that the node has reported.
    pub fn member_changed(&mut self, change: Change, member: &Member) {
        if !member.state.is_live() {
            self.leavers.remove(member.name());
        }
        if change == Change::Reaped {
            self.statuses.remove(member.name());
            self.positions.remove(member.name());
        }
    }

    /// Returns `true` if this member is a Serf agent that has announced that it is leaving.
    #[must_use]
    pub fn is_leaving(&self, name: &str) -> bool {
        self.leavers.contains(name)
    }

    /// Returns the event about the next member for which [`Serf::is_leaving`] has changed.
    pub fn poll_update(&mut self, node: &Node) -> Option<Event> {
        let mut changed = std::iter::from_fn(|| self.leavers.pop_changed());
        let member = changed.find_map(|name| node.member(&name))?;
        let evidence = Evidence {
            incarnation: member.incarnation,
            before: Some(member.state),
            cause: Cause::Announced,
            via: Via::Own,
            last_ack: node.last_ack_age(member.name()),
            lag: Duration::ZERO,
        };
        Some(Event::Member { change: Change::Updated, member, evidence })
    }

    /// Returns the next member that is gone and that an agent has pruned. The node should forget it.
    pub fn poll_pruned(&mut self) -> Option<Box<str>> {
        self.pruned.pop_front()
    }

    /// Returns the next dead member that has left according to an agent (`serf force-leave`). The node
    /// should mark it as left.
    pub fn poll_forced(&mut self) -> Option<Box<str>> {
        self.forced.pop_front()
    }

    /// Asks the agents to list a member as left, if the node does so after an operator's request.
    pub fn force_leave(&mut self, node: &Node, name: &str) {
        if let Some(member) = node.member(name).filter(|member| member.state == State::Left) {
            self.remove(node, IntentKind::Leave, name, member.incarnation.get());
        }
    }

    /// Asks the agents to erase a member that the node has forgotten (`serf force-leave -prune`).
    pub fn prune(&mut self, node: &Node, forget: &Forget<'_>) {
        self.remove(node, IntentKind::Prune, forget.node, forget.incarnation.get());
    }

    fn remove(&mut self, node: &Node, kind: IntentKind, name: &str, incarnation: u32) {
        if self.has_agents {
            // The clock of a mingle node begins at its incarnation.
            self.clock.witness(incarnation.into());
            let lead = if kind == IntentKind::Prune { PRUNE_LEAD } else { FORCE_LEAD };
            let time = self.leading_time(lead);
            self.send(node, Intent { kind, time, node: name });
        }
    }

    /// Informs Serf agents that the node leaves on purpose. Send memberlist's leave message only
    /// after [`Serf::may_send_leave`] returns `true`. That is at once without Serf agents, and
    /// otherwise after two gossip intervals.
    pub fn leave(&mut self, now: Instant, node: &Node) {
        self.advance(now, node);
        if self.own.leaving.is_none() {
            let intents = if self.has_agents { LEAVE_INTENTS } else { 0 };
            let time = self.clock.tick();
            self.own.leaving = Some(Leaving { time, next: Some(now), intents });
            self.own.next_join = None;
            self.advance(now, node);
        }
    }

    /// Returns `true` once the agents have had enough time to receive the leave intent.
    #[must_use]
    pub fn may_send_leave(&self) -> bool {
        self.own.leaving.is_some_and(|leaving| leaving.next.is_none())
    }

    pub(super) fn send_own_intents(&mut self, now: Instant, node: &Node) {
        let has_real_agents = self.has_real_agents();
        if has_real_agents && !self.own.is_announced {
            // The agents may remember that this node left before its restart.
            self.own.join_soon(now);
        }
        self.own.is_announced = has_real_agents;
        if self.own.next_join.is_some_and(|due| due <= now) {
            self.own.next_join =
                std::mem::take(&mut self.own.repeats).then_some(now + REPEAT_AFTER);
            self.own.last_join = Some(now);
            let time = self.leading_time(LEAD);
            self.send(node, Intent { kind: IntentKind::Join, time, node: node.local().name() });
        }
        if let Some(leaving) = self.own.leaving.filter(|it| it.next.is_some_and(|due| due <= now)) {
            self.own.leaving = Some(self.continue_leaving(leaving, now, node));
        }
    }

    fn continue_leaving(&mut self, leaving: Leaving, now: Instant, node: &Node) -> Leaving {
        let Some(intents) = leaving.intents.checked_sub(1) else {
            return Leaving { next: None, ..leaving };
        };
        self.send(
            node,
            Intent { kind: IntentKind::Leave, time: leaving.time, node: node.local().name() },
        );
        Leaving { next: Some(now + node.config().gossip_interval), intents, ..leaving }
    }

    fn leading_time(&mut self, lead: u64) -> u64 {
        let time = self.clock.time() + lead;
        self.clock.witness(time);
        time
    }

    fn send(&mut self, node: &Node, intent: Intent<'_>) {
        if node.member(intent.node).is_some() {
            self.statuses.note(intent, Source::Message);
        }
        let to = Vec::from_iter(self.peers(node).agents().take(MAX_RECIPIENTS));
        if !to.is_empty() {
            self.outputs.push_back(Packets { to, payload: intent.encode() });
        }
    }
}
