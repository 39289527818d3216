//! A machine refuses connections to a port on which no process listens. So a member that refuses
//! two observers, and answers no packet, has ended. It only gets the time for a restart. A paused
//! process is not affected, because its machine still accepts connections for it. Neither is a
//! member behind a firewall, which has refused connections while it answered packets.
//!
//! A port counts as closed too if another node has taken the address. That node ends a connection
//! without an ack, because the ping names another member, or because it cannot decrypt the ping.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Capabilities, SeqNo};
use serde::{Deserialize, Serialize};

use super::Node;
use super::exchanges::Purpose;
use super::inquiries::Question;
use super::writing::Intent;
use crate::detector::silence_tolerance;
use crate::members::MemberKey;
use crate::suspicion::Suspicion;
use crate::timers::Timer;
use crate::{Counter, Instant};

/// The number of pings that look for a running process behind a closed port. One could get lost.
pub(super) const PINGS_AFTER_REFUSAL: usize = 3;
/// The most members that a node connects to at one probe tick.
const EXPLORED: usize = 4;
/// The pause between two attempts to connect to an observed member that never accepted one.
const RETRY: Duration = Duration::from_secs(60);

/// The ports of members, as far as this node knows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClosedPorts {
    /// The last attempt to connect to each observed member.
    paths: BTreeMap<MemberKey, Path>,
    /// The suspects whose machines refuse connections.
    refusals: BTreeMap<MemberKey, Refusal>,
    /// The members that were declared dead because of refusals.
    ended: BTreeSet<MemberKey>,
    /// The observed members that refused a connection, and then answered a packet. Checkpoints
    /// append it separately.
    #[serde(skip)]
    pub(crate) firewalled: BTreeSet<MemberKey>,
}

impl ClosedPorts {
    pub(super) fn note_ended(&mut self, key: MemberKey) {
        self.ended.insert(key);
    }

    pub(super) fn forget_ended(&mut self, key: MemberKey) {
        self.ended.remove(&key);
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Path {
    to: SocketAddr,
    tried: Instant,
    /// `true` if the member answered on the stream.
    is_open: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Refusal {
    /// `true` if this node was refused.
    is_ours: bool,
    /// The other observers that were refused.
    by: BTreeSet<Arc<str>>,
    /// Only the checkpoints of mingle 0.5 and earlier use this.
    others: u32,
    /// `true` if the machine refused again, shortly before the verdict.
    is_repeated: bool,
    /// The lengths of a suspicion that an earlier release had shortened. Only its checkpoints have them.
    usual: Option<(Duration, Duration)>,
}

impl Node {
    /// Returns whether this member was declared dead because its machine refused connections, which
    /// means that its process had ended.
    #[must_use]
    pub fn port_closed(&self, name: &str) -> bool {
        self.members.find(name).is_some_and(|key| self.closed_ports.ended.contains(&key))
    }

    /// Connects once to each member that this node observes, to a few at each call. That shows
    /// whether a later failure to connect means anything.
    pub(super) fn explore_paths(&mut self) {
        let is_needed =
            !self.config.restart_grace.is_zero() || silence_tolerance(&self.config).is_some();
        if !self.has_observers() || !is_needed {
            return;
        }
        let is_unknown = |&&key: &&MemberKey| {
            let slot = self.members.get(key);
            let to = slot.profile.address().socket_addr();
            let path = self.closed_ports.paths.get(&key).filter(|path| path.to == to);
            let is_due = |path: &Path| !path.is_open && self.now.since(path.tried) >= RETRY;
            Capabilities::of(slot.profile.versions()).stream_ping && path.is_none_or(is_due)
        };
        let observed = self.observing.members().iter().filter(|&&key| self.is_live(key));
        let unknown: Vec<_> = observed.filter(is_unknown).take(EXPLORED).copied().collect();
        for key in unknown {
            let to = self.members.get(key).profile.address().socket_addr();
            let path = Path { to, tried: self.now, is_open: false };
            self.closed_ports.paths.insert(key, path);
            self.try_port(key, Purpose::Path { to: key });
        }
        if !self.closed_ports.refusals.is_empty() {
            self.retry_unconfirmed();
        }
    }

    /// Connects again to a few suspects whose closed port no other observer has confirmed.
    fn retry_unconfirmed(&mut self) {
        let refused = self.closed_ports.refusals.keys().copied();
        let unconfirmed: Vec<_> =
            refused.filter(|&key| self.lacks_confirmation(key)).take(EXPLORED).collect();
        for key in unconfirmed {
            self.try_port(key, Purpose::Path { to: key });
        }
    }

    fn lacks_confirmation(&self, key: MemberKey) -> bool {
        // Other accusers do not count: they may have ended, or may not have tried the port.
        let is_overdue = |it: &Suspicion| self.now.since(it.started) >= self.config.probe_timeout;
        self.has_observers()
            && !self.is_resting()
            && self.was_refused(key)
            && !self.has_ended(key)
            && !self.suspects_firewall(key)
            && self.suspicions.get(&key).is_some_and(is_overdue)
    }

    pub(super) fn try_port(&mut self, target: MemberKey, purpose: Purpose) {
        if self.config.stream_pings
            && let Some(exchange) = self.open(purpose)
        {
            let to = self.members.get(target).profile.address().socket_addr();
            let (deadline, seq) = (self.now + self.config.probe_timeout, self.next_inquiry());
            self.intents.push_back(Intent::StreamPing { exchange, to, deadline, target, seq });
        }
    }

    /// Notes that a member has answered on a stream.
    pub(super) fn on_path_open(&mut self, key: MemberKey) {
        self.note_response();
        if let Some(path) = self.closed_ports.paths.get_mut(&key) {
            path.is_open = true;
        }
        self.closed_ports.firewalled.remove(&key);
        self.forget_silence(key);
    }

    /// Returns whether this node observes the member, and has had an answer on a stream from its
    /// present address.
    pub(super) fn was_open(&self, key: MemberKey) -> bool {
        let to = self.members.get(key).profile.address().socket_addr();
        self.closed_ports.paths.get(&key).is_some_and(|path| path.is_open && path.to == to)
    }

    /// Returns whether this node observes the member, and has tried to connect to it.
    pub(super) fn has_tried_path(&self, key: MemberKey) -> bool {
        self.closed_ports.paths.contains_key(&key)
    }

    /// Lets the next probe tick connect again to a member that has announced itself. It may have been
    /// down at the last attempt.
    pub(super) fn forget_failed_path(&mut self, key: MemberKey) {
        if self.has_tried_path(key)
            && !self.was_open(key)
            && !self.closed_ports.firewalled.contains(&key)
        {
            self.closed_ports.paths.remove(&key);
        }
    }

    pub(super) fn keep_paths_to_observed(&mut self) {
        let observed = self.observing.members();
        self.closed_ports.paths.retain(|key, _| observed.contains(key));
        self.closed_ports.firewalled.retain(|key| observed.contains(key));
    }

    /// Pings a member that has never accepted a connection, to tell a firewall from a crash.
    fn on_path_refused(&mut self, key: MemberKey) {
        if self.has_observers()
            && self.is_live(key)
            && !self.was_open(key)
            && let Some(seq) = self.inquire(key, Question::Firewall)
        {
            (0..PINGS_AFTER_REFUSAL).for_each(|_| self.ping_without_claims(key, seq));
        }
    }

    /// Returns whether this node observes the member, and can expect its port to be open. In a
    /// changing cluster, a member often ends before its newest observers have connected to it.
    fn should_be_open(&mut self, key: MemberKey) -> bool {
        if self.was_open(key) || !self.has_observers() {
            return self.was_open(key);
        }
        self.find_observed();
        self.observing.members().contains(&key) && !self.closed_ports.firewalled.contains(&key)
    }

    /// Handles a machine that refused a connection for this purpose.
    pub(super) fn on_refused(&mut self, purpose: Purpose) {
        match purpose {
            Purpose::Ping { seq } => self.on_probe_refused(seq),
            Purpose::Inquiry { seq } => self.on_inquiry_refused(seq),
            Purpose::Path { to } if self.lacks_confirmation(to) => self.introduce_suspect(to),
            Purpose::Path { to } => self.on_path_refused(to),
            _ => {}
        }
    }

    /// Handles a peer that accepted the connection for this purpose, and ended it without an ack.
    pub(super) fn on_no_ack(&mut self, purpose: Purpose) {
        if self.has_observers() {
            self.on_refused(purpose);
        }
    }

    fn on_inquiry_refused(&mut self, seq: SeqNo) {
        if self.on_survey_refused(seq) {
            return;
        }
        if let Some(&key) = self.last_pings.get(&seq) {
            if let Some(refusal) = self.closed_ports.refusals.get_mut(&key) {
                refusal.is_repeated = true;
            }
            return self.schedule_suspicion(key);
        }
        let Some(about) = self.refuse_inquiry(seq) else { return };
        let Some(ends) = self.timers.deadline(Timer::Inquiry(seq)) else { return };
        if self.note_refused(about) {
            // An answer by packet takes about as long as the refusal.
            let took = self.config.probe_timeout.saturating_sub(ends.since(self.now));
            let wait = (took * 3).max(self.config.probe_timeout / Self::MIN_TIMEOUT_SHARE);
            self.timers.set(Timer::Inquiry(seq), ends.min(self.now + wait));
        }
    }

    /// Notes that a member refused this node, and tries a few others, because it may be a firewall.
    /// Returns `false` if this says nothing about the member.
    pub(super) fn note_refused(&mut self, key: MemberKey) -> bool {
        if !self.should_be_open(key) || !self.trusts_refusals() || !self.is_live(key) {
            return false;
        }
        if !self.was_refused(key) {
            self.accept_refusal(key);
            self.start_survey(key);
        }
        true
    }

    fn trusts_refusals(&self) -> bool {
        self.has_observers() && !self.config.restart_grace.is_zero()
    }

    /// Records this node's own evidence that the port of a member is closed.
    pub(super) fn accept_refusal(&mut self, key: MemberKey) {
        if self.trusts_refusals() && !self.was_refused(key) {
            self.closed_ports.refusals.entry(key).or_default().is_ours = true;
            self.counters.count(Counter::PortsClosed);
        }
    }

    pub(super) fn note_refused_elsewhere(&mut self, key: MemberKey, by: &str) {
        let refusal = self.closed_ports.refusals.entry(key).or_default();
        if refusal.by.len() < MOST_NAMES {
            refusal.by.insert(by.into());
        }
        self.schedule_suspicion(key);
    }

    /// Returns whether the member's machine has refused a connection of this node.
    pub(super) fn was_refused(&self, key: MemberKey) -> bool {
        self.closed_ports.refusals.get(&key).is_some_and(|refusal| refusal.is_ours)
    }

    /// Returns whether the refusals prove that the member's process has ended.
    pub(super) fn has_ended(&self, key: MemberKey) -> bool {
        self.closed_ports.refusals.get(&key).is_some_and(|refusal| {
            refusal.is_ours
                && !self.suspects_firewall(key)
                && (!refusal.by.is_empty() || self.count_other_observers(key) == 0)
        })
    }

    pub(super) fn schedule_refused(&mut self) {
        let suspects: Vec<_> = self.closed_ports.refusals.keys().copied().collect();
        for key in suspects {
            self.schedule_suspicion(key);
        }
    }

    /// Connects once more before the verdict. A port that accepts connections again belongs to a
    /// process that has restarted, or to another program.
    pub(super) fn try_port_again(&mut self, key: MemberKey, seq: SeqNo) {
        if let Some(refusal) = self.closed_ports.refusals.get_mut(&key) {
            refusal.is_repeated = false;
            self.inquire_on_stream(key, seq);
        }
    }

    /// Returns whether the machine has refused the connection of the last check too.
    pub(super) fn is_refusal_repeated(&self, key: MemberKey) -> bool {
        self.closed_ports.refusals.get(&key).is_some_and(|refusal| refusal.is_repeated)
    }

    pub(super) fn forget_refusals(&mut self, key: MemberKey) {
        self.closed_ports.refusals.remove(&key);
    }

    /// Undoes the way in which mingle 0.5 shortened suspicions.
    pub(super) fn restore_suspicions(&mut self) {
        for (key, refusal) in &mut self.closed_ports.refusals {
            if let Some((usual, suspicion)) = refusal.usual.take().zip(self.suspicions.get_mut(key))
            {
                suspicion.restore_lengths(usual);
            }
        }
    }
}

/// The most observers whose names are kept.
const MOST_NAMES: usize = 4;
