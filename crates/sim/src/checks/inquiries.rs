//! A node pings a member and waits `probe_timeout` for the answer before it believes a peer that
//! the member is gone, or lets its suspicion expire. Otherwise outdated reports and lost packets
//! would remove live members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_proto::{Cause, Change, Config, Evidence, Hearsay, Instant, Node, StreamPing, Verdicts};
use mingle_wire::{Message, SeqNo, State};

use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::verdicts::Case;

/// Inquiries: pings that do not belong to a probe.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    /// Unanswered inquiries, by (observer, sequence number).
    open: BTreeMap<(u32, SeqNo), Inquiry>,
    /// The nodes that have received an ack since they last sent a round of pings.
    has_response: BTreeSet<u32>,
    /// The inquiries that the node sends in this step.
    sent: Vec<Sent>,
    /// The members of which the input of this step says more than a verdict: that their port is
    /// closed, or that they have announced themselves since.
    explained: Vec<NameId>,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    seq: SeqNo,
    about: NameId,
    /// `true` if the ping asks for the receipt of a goodbye, and not whether its target is alive.
    is_goodbye: bool,
    accuses: bool,
}

/// The target of an inquiry that was answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acked {
    pub(super) about: NameId,
    /// `true` if the ping came with an accusation. Only such a ping can be the last one of a suspicion.
    pub(super) accuses: bool,
}

/// The member that an inquiry is about, and when it was sent.
#[derive(Clone, Copy, Debug)]
struct Inquiry {
    about: NameId,
    at: Instant,
    /// The time of the first ping with this number. A survey repeats it in each round.
    first: Instant,
    pings: u32,
    accuses: bool,
}

/// The time for which an unanswered inquiry is remembered.
const RETENTION: Duration = Duration::from_secs(600);

/// Returns whether a sequence number belongs to an inquiry.
pub(super) fn is_inquiry(seq: SeqNo) -> bool {
    seq.0 & Node::INQUIRIES != 0
}

impl Inquiries {
    pub(super) fn stopped(&mut self, host: u32) {
        self.open.retain(|&(of, _), _| of != host);
    }

    /// Records inquiries among the messages that a node sends. `first` is the packet's first
    /// message.
    pub(super) fn sent(&mut self, names: &mut Names, first: &Message<'_>, message: &Message<'_>) {
        match (first, message) {
            (_, Message::Ping(ping)) if is_inquiry(ping.seq) => {
                let about = names.id(ping.node);
                self.sent.push(Sent { seq: ping.seq, about, is_goodbye: false, accuses: false });
            }
            (Message::Ping(ping), Message::Suspect(claim)) if claim.node == ping.node => {
                let same = self.sent.last_mut().filter(|sent| sent.seq == ping.seq);
                same.into_iter().for_each(|sent| sent.accuses = true);
            }
            (Message::Ping(ping), Message::Dead(claim)) if claim.node == ping.source.node => {
                let same = self.sent.last_mut().filter(|sent| sent.seq == ping.seq);
                same.into_iter().for_each(|sent| sent.is_goodbye = true);
            }
            _ => {}
        }
    }

    /// Records a received claim.
    pub(super) fn received(&mut self, names: &mut Names, message: &Message<'_>, port_closed: bool) {
        match message {
            Message::Alive(claim) => self.explained.push(names.id(claim.node)),
            Message::Dead(claim) if port_closed => self.explained.push(names.id(claim.node)),
            _ => {}
        }
    }

    /// Handles an ack, and returns the member if the ack answers an inquiry.
    pub(super) fn acked(&mut self, host: u32, message: &Message<'_>) -> Option<Acked> {
        let Message::Ack(ack) = message else { return None };
        self.has_response.insert(host);
        self.open
            .remove(&(host, ack.seq))
            .map(|Inquiry { about, accuses, .. }| Acked { about, accuses })
    }

    /// Returns whether the member has not answered a ping with an accusation from this node.
    pub(super) fn is_accusing(&self, host: u32, about: NameId) -> bool {
        let mut of_host = self.open.range((host, SeqNo(0))..=(host, SeqNo(u32::MAX)));
        of_host.any(|(_, inquiry)| inquiry.about == about && inquiry.accuses)
    }

    /// Returns whether a survey justifies this accusation: the member has missed enough rounds of
    /// pings, and another member has responded in the last one.
    pub(super) fn is_surveyed(
        &self,
        config: &Config,
        (host, about): (u32, NameId),
        evidence: &Evidence,
        shown: Instant,
    ) -> bool {
        let Cause::ProbeFailed(report) = &evidence.cause else { return false };
        let rounds = if report.stream == StreamPing::Failed { 2 } else { 6 };
        let mut of_host = self.open.range((host, SeqNo(0))..=(host, SeqNo(u32::MAX)));
        self.has_response.contains(&host)
            && report.waited >= config.probe_timeout * rounds
            && of_host.any(|(_, it)| {
                it.about == about && it.pings >= rounds && shown.since(it.first) == report.waited
            })
    }

    pub(super) fn member_changed(
        &self,
        results: &mut Results,
        config: &Config,
        case: Case<'_>,
        is_resting: bool,
    ) {
        let Case { host, about, change, member, evidence, shown, .. } = case;
        let must_ping = match (&evidence.cause, change) {
            (Cause::SuspicionExpired { .. }, Change::Failed) => {
                config.rules.verdicts == Verdicts::Asked
            }
            (Cause::Superseded { .. }, Change::Failed) => true,
            (Cause::HeardDown { .. }, Change::Failed) => !is_resting,
            (Cause::HeardDown { .. }, Change::Suspected) => {
                config.rules.hearsay == Hearsay::Asked && evidence.before == Some(State::Alive)
            }
            (Cause::Declared { by }, Change::Failed) => {
                config.rules.hearsay == Hearsay::Asked
                    && evidence.before == Some(State::Alive)
                    && **by != *Node::WITHDRAWN
                    && !self.explained.contains(&about)
            }
            _ => return,
        };
        let is_silent = |(&(of, _), inquiry): (&(u32, SeqNo), &Inquiry)| {
            let waited = shown.since(inquiry.at);
            of == host && inquiry.about == about && waited >= config.probe_timeout
        };
        let of_host = self.open.range((host, SeqNo(0))..=(host, SeqNo(u32::MAX)));
        let was_pinged = !must_ping || of_host.into_iter().any(is_silent);
        results.check(Checker::Inquiries, was_pinged, || {
            let (name, wait) = (member.name(), config.probe_timeout);
            format!(
                "{name} {}: {}; expected an unanswered ping at least {wait:?} before",
                change.as_str(),
                evidence.cause
            )
        });
    }

    /// Ends the step, and returns the members that the node pinged with an accusation.
    pub(super) fn handled(&mut self, host: u32, shown: Instant) -> Vec<NameId> {
        self.explained.clear();
        if !self.sent.is_empty() {
            self.open.retain(|&(of, _), inquiry| of != host || shown.since(inquiry.at) < RETENTION);
        }
        let members = self.sent.drain(..).filter_map(|Sent { seq, about, is_goodbye, accuses }| {
            let new = Inquiry { about, at: shown, first: shown, pings: 0, accuses };
            let inquiry = self.open.entry((host, seq)).or_insert(new);
            if inquiry.at != shown {
                self.has_response.remove(&host);
            }
            (inquiry.at, inquiry.pings) = (shown, inquiry.pings + 1);
            (accuses && !is_goodbye).then_some(about)
        });
        members.collect()
    }
}
