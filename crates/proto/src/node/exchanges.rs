//! Whole messages on streams: push/pulls, pings and user messages.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{
    Ack, Capabilities, Dead, Incarnation, NodeState, Ping, PushPull, SeqNo, State, StreamMessage,
    memberlist,
};
use serde::{Deserialize, Serialize};

use super::Node;
use super::differences::Excerpt;
use super::writing::Intent;
use crate::detector::Source;
use crate::law::{Belief, Judgement, judge};
use crate::members::{MemberKey, Slot};
use crate::{
    Cause, Content, Counter, Done, Event, ExchangeEnd, ExchangeId, Goodbyes, Hearsay, Instant,
    Refutations, RequestError, RequestId, Sought, StreamPing, Via,
};

/// The maximum number of exchanges that we have open at once.
pub(super) const MAX_EXCHANGES: usize = 1024;

/// The maximum number of members in a view that it lists only because they have left.
const MAX_OLD_GOODBYES: usize = 256;

/// The minimum time between refutations on streams. Without it, a peer that keeps accusing us could
/// make us dial all the time.
const REFUTATION_PAUSE: Duration = Duration::from_secs(1);

/// The reason for dialling a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Purpose {
    Join {
        request: RequestId,
        to: SocketAddr,
    },
    PushPull {
        with: SocketAddr,
    },
    /// To find a missing member or seed.
    Reconnect {
        to: SocketAddr,
        sought: Sought,
    },
    Ping {
        seq: SeqNo,
    },
    /// A ping outside the periodic probe.
    Inquiry {
        seq: SeqNo,
    },
    /// The last attempt to have a goodbye confirmed.
    Goodbye {
        with: MemberKey,
    },
    User {
        request: RequestId,
        to: SocketAddr,
    },
    /// To see whether an observed member accepts connections at all.
    Path {
        to: MemberKey,
    },
    /// Only the checkpoints of mingle 0.5 and earlier have this.
    Compared {
        with: MemberKey,
    },
    /// To learn which buckets differ, in ranges of this depth.
    Sums {
        with: SocketAddr,
        depth: u8,
    },
}

impl Purpose {
    /// Returns whether the exchange is a push/pull that only a node of our cluster may merge.
    pub(super) const fn may_be_rejected(self) -> bool {
        match self {
            Self::Reconnect { sought: Sought::Remembered | Sought::Failed, .. }
            | Self::PushPull { .. }
            | Self::Sums { .. }
            | Self::Goodbye { .. } => true,
            Self::Join { .. }
            | Self::Reconnect { sought: Sought::Seed, .. }
            | Self::Ping { .. }
            | Self::Inquiry { .. }
            | Self::User { .. }
            | Self::Path { .. }
            | Self::Compared { .. } => false,
        }
    }
}

/// The live members in a view, apart from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Others {
    Nobody,
    /// None, but there are dead or left members: this may be the view of a node that is leaving.
    Gone,
    /// Only another node with our name.
    SameName,
    Some,
}

impl Node {
    /// Numbers a new exchange. Returns `None` if too many are open.
    pub(super) fn open(&mut self, purpose: Purpose) -> Option<ExchangeId> {
        if self.exchanges.len() >= MAX_EXCHANGES {
            self.counters.count(Counter::ExchangesRefused);
            return None;
        }
        let number = self.next_exchange;
        self.next_exchange += 1;
        self.exchanges.insert(number, purpose);
        Some(ExchangeId::Ours(number))
    }

    /// Handles the first message on a stream that a peer opened.
    pub(super) fn on_exchange(&mut self, exchange: ExchangeId, from: SocketAddr, body: &[u8]) {
        match memberlist::decode_stream(body) {
            Ok(StreamMessage::Ping(ping)) => self.answer_ping(exchange, &ping),
            Ok(StreamMessage::PushPull(view)) => {
                if !self.reject_stranger(exchange, &view) {
                    self.on_view_request(exchange, from, &view);
                }
            }
            Ok(StreamMessage::Numbered { .. }) if self.names_another(body) => {
                self.counters.count(Counter::ExchangesRefused);
            }
            Ok(StreamMessage::User(payload) | StreamMessage::Numbered { payload, .. }) => {
                self.counters.count(Counter::UserMessagesReceived);
                let payload = payload.to_vec();
                self.emit(Event::UserMessage { from, via: Via::Stream(from), payload });
            }
            Ok(StreamMessage::Ack(_) | StreamMessage::Error(_)) => {
                self.counters.count(Counter::ExchangesRefused);
            }
            Err(reason) => self.counters.refuse(reason),
        }
        self.intents.push_back(Intent::Close { exchange });
    }

    /// Returns whether a user message names another node as its recipient.
    fn names_another(&self, body: &[u8]) -> bool {
        memberlist::parties(body).is_ok_and(|parties| self.is_for_another(parties.recipient))
    }

    /// Answers a ping, unless it is for another name.
    fn answer_ping(&mut self, exchange: ExchangeId, ping: &Ping<'_>) {
        self.counters.count(Counter::StreamPingsReceived);
        if self.is_for_another(ping.node) {
            self.counters.count(Counter::PingsForOthers);
            return;
        }
        if self.is_resting() {
            return;
        }
        let mut message = Vec::new();
        StreamMessage::Ack(Ack { seq: ping.seq, payload: &[] }).encode(&mut message);
        self.intents.push_back(Intent::Reply { exchange, message, content: Content::Whole });
    }

    /// Answers with our view as it was before merging the peer's, like memberlist's `handleConn`.
    pub(super) fn answer_view(
        &mut self,
        exchange: ExchangeId,
        from: SocketAddr,
        view: &PushPull<'_>,
    ) {
        self.counters.count(Counter::PushPullsReceived);
        let mut message = Vec::new();
        self.write_view(view.join, None, Some(view), None, &mut message);
        let content = Content::PushPull { join: view.join };
        self.intents.push_back(Intent::Reply { exchange, message, content });
        // An incompatible view is only counted, because the peer finds the same problem in ours.
        self.merge_view(from, view, None);
    }

    /// Handles the answer to an exchange that we dialled.
    pub(super) fn on_exchange_message(&mut self, exchange: ExchangeId, body: &[u8]) {
        let ExchangeId::Ours(number) = exchange else { return };
        let Some(purpose) = self.exchanges.remove(&number) else { return };
        self.intents.push_back(Intent::Close { exchange });
        let message = memberlist::decode_stream(body);
        if let Err(reason) = message {
            self.counters.refuse(reason);
        }
        if let Ok(StreamMessage::PushPull(view)) = message
            && let Some(name) = view.node().filter(|_| self.checks_recipients())
            && purpose.may_be_rejected()
        {
            return self.on_rejected(exchange, purpose, name, &view);
        }
        if let Ok(StreamMessage::Error(_)) = message {
            self.on_no_ack(purpose);
        }
        match (purpose, message) {
            (
                Purpose::Join { .. } | Purpose::Reconnect { .. } | Purpose::PushPull { .. },
                Ok(StreamMessage::PushPull(view)),
            ) => self.on_view_answer(exchange, purpose, &view),
            (Purpose::Sums { with, depth }, Ok(StreamMessage::PushPull(view))) => {
                self.on_sums_answer(exchange, with, depth, &view);
            }
            (Purpose::Join { request, to }, message) => {
                self.complete(request, Err(no_view(to, message.ok())));
            }
            (Purpose::Reconnect { to, sought }, message) => {
                self.on_reconnected(to, sought, Err(no_view(to, message.ok())));
            }
            (Purpose::Ping { seq }, Ok(StreamMessage::Ack(ack))) if ack.seq == seq => {
                self.on_stream_ping(seq, StreamPing::Answered);
            }
            (Purpose::Inquiry { seq }, Ok(StreamMessage::Ack(ack))) if ack.seq == seq => {
                self.on_inquiry_ack(seq, ack.payload);
            }
            (Purpose::Goodbye { with }, Ok(StreamMessage::PushPull(view))) => {
                self.on_goodbye_view(with, &view);
            }
            (Purpose::Ping { seq }, _) => self.on_stream_ping(seq, StreamPing::Failed),
            (Purpose::Path { to }, Ok(StreamMessage::Ack(_))) => self.on_path_open(to),
            (Purpose::Compared { .. }, _) => {}
            (
                Purpose::PushPull { .. }
                | Purpose::Sums { .. }
                | Purpose::Inquiry { .. }
                | Purpose::Goodbye { .. }
                | Purpose::Path { .. }
                | Purpose::User { .. },
                _,
            ) => {
                self.counters.count(Counter::ExchangesRefused);
            }
        }
    }

    /// Handles a connection that the peer's machine refused.
    pub(super) fn on_connection_refused(&mut self, exchange: ExchangeId) {
        let purpose = match exchange {
            ExchangeId::Ours(number) => self.exchanges.get(&number).copied(),
            ExchangeId::Theirs(_) => None,
        };
        self.on_exchange_ended(exchange, ExchangeEnd::Unreachable);
        if let Some(purpose) = purpose {
            self.on_refused(purpose);
        }
    }

    /// Handles a connection to which the peer's machine did not react.
    pub(super) fn on_connection_unanswered(&mut self, exchange: ExchangeId, end: ExchangeEnd) {
        let ExchangeId::Ours(number) = exchange else { return };
        if let Some(&Purpose::Path { to }) = self.exchanges.get(&number) {
            self.exchanges.remove(&number);
            return self.on_no_connection(to);
        }
        self.on_exchange_ended(exchange, end);
    }

    pub(super) fn on_exchange_ended(&mut self, exchange: ExchangeId, end: ExchangeEnd) {
        let ExchangeId::Ours(number) = exchange else { return };
        let Some(purpose) = self.exchanges.remove(&number) else { return };
        match purpose {
            Purpose::User { request, .. } if end == ExchangeEnd::Closed => {
                self.complete(request, Ok(Done::Sent));
            }
            Purpose::Reconnect { to, sought } => {
                self.on_reconnected(to, sought, Err(RequestError::Exchange { to, end }));
            }
            Purpose::Join { request, to } | Purpose::User { request, to } => {
                self.complete(request, Err(RequestError::Exchange { to, end }));
            }
            Purpose::Ping { seq } => {
                let silent = end == ExchangeEnd::TimedOut;
                let outcome = if silent { StreamPing::Silent } else { StreamPing::Failed };
                self.on_stream_ping(seq, outcome);
            }
            Purpose::Path { to } => self.forget_silence(to),
            Purpose::PushPull { .. }
            | Purpose::Sums { .. }
            | Purpose::Inquiry { .. }
            | Purpose::Goodbye { .. }
            | Purpose::Compared { .. } => {}
        }
        if matches!(end, ExchangeEnd::Closed | ExchangeEnd::Broken) {
            self.on_no_ack(purpose);
        }
    }

    /// Determines which other live members a view contains. Every view includes its sender, so a
    /// view without another member is our own.
    pub(super) fn others_in(&self, view: &PushPull<'_>) -> Others {
        let mut others = Others::Nobody;
        for record in view.records().flatten() {
            let is_ourselves = self.members.find(record.alive.node) == Some(MemberKey::LOCAL);
            if !record.state.is_live() {
                if !is_ourselves && others == Others::Nobody {
                    others = Others::Gone;
                }
                continue;
            }
            if !is_ourselves {
                return Others::Some;
            }
            let port = self.port_or_own(record.alive.address.port);
            if !self.is_at(MemberKey::LOCAL, &record.alive, port) {
                others = Others::SameName;
            }
        }
        others
    }

    /// Sends our view, which includes the refutation, to a node that may not receive our gossip. A
    /// stream is used because the address is not verified.
    pub(super) fn send_refutation(&mut self, to: SocketAddr) {
        let rested = |shown: Instant| self.now.since(shown) >= REFUTATION_PAUSE;
        let due = self.refutation_sent.is_none_or(rested);
        if self.config.rules.refutations == Refutations::Gossiped || !due {
            return;
        }
        self.refutation_sent = Some(self.now);
        match self.members.find_live_at(to) {
            Some(member) => self.exchange_views(member),
            None => self.exchange_whole_views(to),
        };
    }

    /// Applies one record of a peer's view. A member that is dead there is only suspected here, so
    /// that it can refute a verdict from the other side of a partition. One that has left counts as
    /// left.
    pub(super) fn apply_record(&mut self, record: &NodeState<'_>, via: Via) {
        let NodeState { state, alive } = record;
        let incarnation = alive.incarnation;
        match state {
            State::Alive => self.on_alive(alive, via),
            State::Left => {
                let dead = Dead { incarnation, node: alive.node, from: alive.node };
                self.on_dead(&dead, via);
            }
            State::Suspect | State::Dead => {
                let cause = Cause::HeardDown { state: *state };
                match self.members.find(alive.node) {
                    None => self.counters.count(Counter::ClaimsAboutStrangers),
                    Some(MemberKey::LOCAL) => self.on_accused(incarnation, cause, via),
                    Some(key) => self.on_hearsay(key, *state, incarnation, via),
                }
            }
        }
    }

    /// Handles a record that lists a member as suspect or dead.
    fn on_hearsay(&mut self, key: MemberKey, state: State, incarnation: Incarnation, via: Via) {
        if self.is_resting() {
            return self.follow_view(key, state, incarnation, via);
        }
        let held = self.members.get(key).belief();
        let claim = Belief { incarnation, state: State::Suspect };
        let asked = self.config.rules.hearsay == Hearsay::Asked;
        if asked && (held.state, state) == (State::Dead, State::Dead) {
            // Both nodes consider it dead, only at different incarnations.
            return self.counters.count(Counter::ClaimsKnown);
        }
        if asked && (held.state, state) == (State::Left, State::Dead) {
            // A suspicion at the higher incarnation would revive a member that is gone in both views.
            return self.counters.count(Counter::ClaimsKnown);
        }
        let is_verdict = (state, incarnation) == (State::Dead, held.incarnation);
        if is_verdict && self.must_check_verdict(key, Source::View) {
            let (node, local) =
                (self.members.get(key).profile.clone(), self.members.local().profile.clone());
            let verdict = Dead { incarnation, node: node.name(), from: local.name() };
            return self.hold_verdict(key, &verdict, via);
        }
        match judge(self.config.rules.beliefs, held, claim) {
            // After a split, the views of each side list all members of the other side as dead.
            // Accusing them at once would start thousands of suspicions, so ping them first.
            Judgement::Adopt if asked && held.state == State::Alive => {
                self.check_hearsay(key, state, incarnation, via);
            }
            Judgement::Known if asked => self.counters.count(Counter::ClaimsKnown),
            Judgement::Adopt | Judgement::Known | Judgement::Stale => {
                let cause = Cause::HeardDown { state };
                self.accuse(key, incarnation, cause, via, Duration::ZERO);
            }
        }
    }

    /// Returns a node whose versions some live member does not understand (memberlist's
    /// `verifyProtocol`).
    pub(super) fn incompatible(&self, view: &PushPull<'_>) -> Option<std::sync::Arc<str>> {
        let mut understood = self.members.stated().understood();
        let mut stated = BTreeSet::new();
        let mut last = None;
        for record in view.records().flatten() {
            let versions = record.alive.versions;
            if record.state == State::Alive {
                understood.narrow(versions);
            }
            if last.replace(versions) != Some(versions) {
                stated.insert(versions);
            }
        }
        let mut all = stated.into_iter().chain(self.members.stated().all());
        let wrong = all.find(|&versions| !understood.includes(versions))?;
        let theirs = view.records().flatten().find(|record| record.alive.versions == wrong);
        match theirs {
            Some(record) => Some(record.alive.node.into()),
            None => {
                let ours = self.members.iter().find(|slot| slot.profile.versions() == wrong);
                ours.map(|slot| slot.profile.name().into())
            }
        }
    }

    /// Writes our view: this node unless it rests, live members, those that died or left recently,
    /// all others that the peer's view still lists as alive, and old goodbyes. An excerpt leaves out
    /// the other members that it does not cover. `node` is the name for [`PushPull::node`].
    pub(super) fn write_view(
        &self,
        join: bool,
        node: Option<&str>,
        answered: Option<&PushPull<'_>>,
        excerpt: Option<&Excerpt>,
        out: &mut Vec<u8>,
    ) {
        let is_covered = |slot: &Slot| excerpt.is_none_or(|excerpt| excerpt.covers(slot));
        let mut outdated = self.gone_but_alive_in(answered);
        // A node recognises its own view by the lack of other members.
        if excerpt.is_some() || answered.is_none_or(|view| self.others_in(view) == Others::Some) {
            outdated.extend(self.old_goodbyes(is_covered));
        }
        let recent = self.config.gossip_to_the_dead_time;
        let is_included = |(key, slot): &(MemberKey, &Slot)| {
            let is_recent = self.now.since(slot.since()) <= recent;
            let is_news = slot.state.is_live() || is_recent || outdated.contains(key);
            match *key {
                MemberKey::LOCAL => !self.is_resting(),
                _ => is_news && is_covered(slot),
            }
        };
        let included = self.members.entries().filter(is_included);
        let count = u32::try_from(included.clone().count()).unwrap_or(u32::MAX);
        let differences = excerpt.map(|excerpt| &excerpt.head);
        let mut writer = PushPullWriter::with_head(out, join, differences, node, count);
        for (key, slot) in included {
            let alive = slot.profile.alive(slot.incarnation);
            let is_doubted = slot.state == State::Left && self.may_be_back(key, slot);
            let state = if is_doubted { State::Dead } else { slot.state };
            writer.record(&NodeState { state, alive });
        }
        writer.finish();
    }

    /// Returns members that have left, for a peer that was cut off then and considers them dead.
    /// Fingerprints cover only live members, so nothing else would reveal that difference.
    fn old_goodbyes(&self, is_covered: impl Fn(&Slot) -> bool) -> Vec<MemberKey> {
        let left = self.members.gone().saturating_sub(self.members.dead());
        if left == 0 || self.config.rules.goodbyes == Goodbyes::Sent {
            return Vec::new();
        }
        let has_left = |(key, slot): &(MemberKey, &Slot)| {
            slot.state == State::Left && !self.may_be_back(*key, slot) && is_covered(slot)
        };
        let mut keys: Vec<_> = self.members.entries().filter(has_left).map(|it| it.0).collect();
        if keys.len() > MAX_OLD_GOODBYES {
            // Each exchange that we open has the next part.
            let parts = keys.len().div_ceil(MAX_OLD_GOODBYES) as u64;
            let part = usize::try_from(self.next_exchange % parts).unwrap_or(0);
            keys.rotate_left(part * MAX_OLD_GOODBYES);
            keys.truncate(MAX_OLD_GOODBYES);
        }
        keys
    }

    /// Returns whether a member that left long ago may be alive again without our knowledge. A
    /// memberlist node restarts with its old incarnation. Peers that learn that it has left forget
    /// it at once, but it can refute a claim that it is dead.
    fn may_be_back(&self, key: MemberKey, slot: &Slot) -> bool {
        key != MemberKey::LOCAL
            && self.now.since(slot.since()) > self.config.gossip_to_the_dead_time
            && !Capabilities::of(slot.profile.versions()).mingle
    }

    /// Returns the dead and left members that this view lists as alive.
    fn gone_but_alive_in(&self, view: Option<&PushPull<'_>>) -> BTreeSet<MemberKey> {
        let Some(view) = view.filter(|_| self.members.gone() > 0) else { return BTreeSet::new() };
        let live = view.records().flatten().filter(|record| record.state.is_live());
        let known = live.filter_map(|record| self.members.find(record.alive.node));
        known.filter(|&key| !self.members.get(key).state.is_live()).collect()
    }
}

/// Returns the error for an answer that is not a view.
fn no_view(to: SocketAddr, message: Option<StreamMessage<'_>>) -> RequestError {
    match message {
        Some(StreamMessage::Error(text)) => RequestError::Remote { to, text: text.to_owned() },
        Some(
            StreamMessage::PushPull(_)
            | StreamMessage::Ping(_)
            | StreamMessage::Ack(_)
            | StreamMessage::User(_)
            | StreamMessage::Numbered { .. },
        )
        | None => RequestError::Malformed { to },
    }
}
