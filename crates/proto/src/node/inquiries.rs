//! Pings outside the periodic probe. They check a claim with the member that it is about, or have a
//! goodbye confirmed.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::memberlist::ViewNote;
use mingle_wire::{Alive, Capabilities, Incarnation, SeqNo, State};
use serde::{Deserialize, Serialize};

use super::exchanges::Purpose;
use super::writing::Intent;
use super::{Leaving, Node, opinions};
use crate::members::{MemberKey, Slot};
use crate::timers::Timer;
use crate::{Cause, Counter, Instant, Profile, Via};

/// The maximum number of open inquiries. Last pings to suspects are not included, because each
/// suspicion has at most one.
pub(super) const MAX_INQUIRIES: usize = 256;
/// The time for which a conflict counts as confirmed, without new pings to the two nodes.
const CONFLICT_PAUSE: Duration = Duration::from_secs(30);

/// The minimum time for which a node that answered to our name counts as alive. The next claim
/// about it, which comes with a push/pull at the latest, causes a new ping.
const NAME_CONFLICT_TTL: Duration = Duration::from_secs(120);

/// Another node that answers to our name.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct NameConflict {
    pub(super) at: SocketAddr,
    answered: Instant,
}

/// A ping outside the periodic probe, and the question that its answer decides.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Inquiry {
    /// The member in question: this node itself if another one claims its name.
    about: MemberKey,
    question: Question,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Question {
    /// A claim with a higher incarnation places the member at another address. Is it still at the
    /// old one?
    StillThere { claimed: Profile, incarnation: Incarnation, via: Via },
    /// A peer's view lists the member as suspect or dead. Does it answer?
    Hearsay { state: State, incarnation: Incarnation, via: Via },
    /// We are leaving. Has the member received our goodbye?
    Goodbye,
    /// We have joined. Which view does the member have?
    View,
    /// A claim places our name at another address. Does a node with our name answer there?
    OurName { at: SocketAddr, incarnation: Incarnation, via: Via },
    /// Only the checkpoints of mingle 0.5 and earlier have this question.
    Silent,
    /// The node at this address had the name of the member. Is it still running?
    Clone { at: SocketAddr, is_closed: bool },
    /// The member has refused our first connection. Does it answer packets?
    Firewall,
}

impl Node {
    /// Returns a new number in the upper half of the range. Probes and relays use the lower half.
    pub(super) fn next_inquiry(&mut self) -> SeqNo {
        self.inquiry_seq = self.inquiry_seq.wrapping_add(1);
        SeqNo(self.inquiry_seq | Self::INQUIRIES)
    }

    /// The bit that distinguishes the sequence numbers of inquiries from those of probes.
    pub const INQUIRIES: u32 = 1 << 31;

    /// Registers an inquiry. Returns `None` and counts a refusal if too many are open.
    pub(super) fn inquire(&mut self, about: MemberKey, question: Question) -> Option<SeqNo> {
        if self.inquiries.len() >= MAX_INQUIRIES {
            self.counters.count(Counter::InquiriesRefused);
            return None;
        }
        self.counters.count(Counter::Inquiries);
        let seq = self.next_inquiry();
        self.timers.set(Timer::Inquiry(seq), self.now + self.config.probe_timeout);
        self.inquiries.insert(seq, Inquiry { about, question });
        Some(seq)
    }

    /// Returns the member that an open inquiry is about.
    pub(super) fn inquired(&self, seq: SeqNo) -> Option<MemberKey> {
        self.inquiries.get(&seq).map(|inquiry| inquiry.about).or_else(|| self.surveyed(seq))
    }

    /// Notes that the connection of an inquiry was refused. Returns the member if the question is
    /// whether it is alive.
    pub(super) fn refuse_inquiry(&mut self, seq: SeqNo) -> Option<MemberKey> {
        let Inquiry { about, question } = self.inquiries.get_mut(&seq)?;
        let Question::Clone { at, is_closed } = question else {
            return matches!(question, Question::Hearsay { .. }).then_some(*about);
        };
        *is_closed = true;
        let at = *at;
        if *about == MemberKey::LOCAL {
            self.ping_clone(at, seq);
        }
        None
    }

    fn is_asked(&self, about: MemberKey, alike: impl Fn(&Question) -> bool) -> bool {
        self.inquiries.values().any(|inquiry| inquiry.about == about && alike(&inquiry.question))
    }

    /// Checks a claim with a higher incarnation that places a live member at another address. A
    /// node that is leaving does not check.
    pub(super) fn challenge(&mut self, key: MemberKey, alive: &Alive<'_>, port: u16, via: Via) {
        if self.leaving != Leaving::No {
            return self.counters.count(Counter::NewsOfLeaver);
        }
        let now = self.now;
        let is_contested = |at: &Instant| now.since(*at) < CONFLICT_PAUSE;
        if self.contested.get(&key).is_some_and(is_contested) {
            return self.conflict(key, alive, port);
        }
        if self.is_asked(key, |question| matches!(question, Question::StillThere { .. })) {
            return;
        }
        let (claimed, incarnation) = (Profile::of(alive, port), alive.incarnation);
        let Some(seq) = self.inquire(key, Question::StillThere { claimed, incarnation, via })
        else {
            // The refusal is counted, and says nothing about the claim.
            return;
        };
        // If the member stays silent, it loses its name to the new address. So try every path to
        // it: a packet, helpers and a stream.
        self.intents.push_back(Intent::Inquiry { to: key, seq, accused_at: None });
        self.inquire_through_helpers(key, seq);
        self.inquire_on_stream(key, seq);
    }

    /// Repeats an inquiry on a stream, in case packets are lost.
    pub(super) fn inquire_on_stream(&mut self, target: MemberKey, seq: SeqNo) {
        let profile = &self.members.get(target).profile;
        let to = profile.address().socket_addr();
        let understands = Capabilities::of(profile.versions()).stream_ping;
        if self.config.stream_pings
            && understands
            && let Some(exchange) = self.open(Purpose::Inquiry { seq })
        {
            let deadline = self.now + self.config.probe_timeout;
            self.intents.push_back(Intent::StreamPing { exchange, to, deadline, target, seq });
        }
    }

    /// Drops the inquiries about a member that is being reaped.
    pub(super) fn forget_inquiries(&mut self, key: MemberKey) {
        self.contested.remove(&key);
        self.forget_clones(key);
        self.forget_surveyed(key);
        let timers = &mut self.timers;
        self.inquiries.retain(|&seq, inquiry| {
            let stays = inquiry.about != key;
            if !stays {
                timers.cancel(Timer::Inquiry(seq));
            }
            stays
        });
    }

    /// Drops all inquiries, because a node that is leaving no longer needs the answers.
    pub(super) fn forget_all_inquiries(&mut self) {
        for (seq, _) in std::mem::take(&mut self.inquiries) {
            self.timers.cancel(Timer::Inquiry(seq));
        }
    }

    /// Asks helpers to ping the member as well. One answer by any path is enough.
    fn inquire_through_helpers(&mut self, target: MemberKey, seq: SeqNo) {
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let pass = |key, slot: &Slot| key != target && slot.state == State::Alive;
        let helpers = self.config.indirect_checks as usize;
        self.members.pick(&mut self.rng, helpers, pass, &mut chosen);
        for &helper in &chosen {
            self.intents.push_back(Intent::IndirectPing { helper, target, seq, nack: false });
        }
        self.scratch.chosen = chosen;
    }

    /// Pings the node that is said to have our name at another address.
    pub(super) fn check_our_name(&mut self, alive: &Alive<'_>, port: u16, via: Via) {
        let now = self.now;
        let is_contested = |at: &Instant| now.since(*at) < CONFLICT_PAUSE;
        let at = mingle_wire::Address { port, ..alive.address }.socket_addr();
        let is_same = |question: &Question| matches!(question, Question::OurName { .. });
        if self.contested.get(&MemberKey::LOCAL).is_some_and(is_contested)
            || self.is_asked(MemberKey::LOCAL, is_same)
        {
            return;
        }
        let incarnation = alive.incarnation;
        let question = Question::OurName { at, incarnation, via };
        if let Some(seq) = self.inquire(MemberKey::LOCAL, question) {
            let name = self.members.local().profile.name().into();
            self.intents.push_back(Intent::RelayPing { to: at, seq, node: name });
        }
    }

    /// Returns the other node with our name, unless it last answered too long ago.
    pub(super) fn current_name_conflict(&self) -> Option<NameConflict> {
        // This runs for each packet, so it computes nothing unless there is a conflict.
        self.name_conflict.filter(|conflict| {
            let lasting = NAME_CONFLICT_TTL.max(self.push_pull_interval().saturating_mul(4));
            self.now.since(conflict.answered) < lasting
        })
    }

    /// Ends the conflict with an address that no longer answers, or moves it to another clone.
    pub(super) fn replace_name_conflict(&mut self, at: SocketAddr, other: Option<SocketAddr>) {
        if let Some(conflict) = self.name_conflict.filter(|conflict| conflict.at == at) {
            self.name_conflict = other.map(|at| NameConflict { at, ..conflict });
        }
    }

    /// Pings a member that a peer's view lists as suspect or dead while we consider it alive. The
    /// ping includes that claim, so that the member can refute it. We accuse it only if it is
    /// silent. Returns the number of the ping, if one was sent.
    pub(super) fn check_hearsay(
        &mut self,
        key: MemberKey,
        state: State,
        incarnation: Incarnation,
        via: Via,
    ) -> Option<SeqNo> {
        if self.is_asked(key, |question| matches!(question, Question::Hearsay { .. })) {
            return None;
        }
        let seq = self.inquire(key, Question::Hearsay { state, incarnation, via })?;
        self.ping_with_hearsay(key, seq, state, incarnation);
        Some(seq)
    }

    /// Pings a member, with the claim about it that a peer's view makes.
    pub(super) fn ping_with_hearsay(
        &mut self,
        key: MemberKey,
        seq: SeqNo,
        state: State,
        incarnation: Incarnation,
    ) {
        // A member that may flap must not take the news of its death for a mere accusation.
        let may_rest =
            self.members.get(key).profile.versions().dialect() >= Some(opinions::DIALECT);
        self.intents.push_back(if state == State::Dead && may_rest {
            Intent::Verdict { to: key, seq, incarnation }
        } else {
            Intent::Inquiry { to: key, seq, accused_at: Some(incarnation) }
        });
    }

    /// Pings a suspect one last time before it is declared dead.
    pub(super) fn send_last_ping(&mut self, key: MemberKey) -> SeqNo {
        self.counters.count(Counter::Inquiries);
        let seq = self.next_inquiry();
        self.last_pings.insert(seq, key);
        let incarnation = self.members.get(key).incarnation;
        self.intents.push_back(Intent::Inquiry { to: key, seq, accused_at: Some(incarnation) });
        seq
    }

    /// Sends our goodbye to one member together with a ping. The ack confirms both, also from Go
    /// nodes.
    pub(super) fn send_goodbye(&mut self, key: MemberKey) {
        if let Some(seq) = self.inquire(key, Question::Goodbye) {
            self.intents.push_back(Intent::Goodbye { to: key, seq });
        }
    }

    /// Handles an ack if it answers an inquiry, and returns whether it does.
    pub(super) fn on_inquiry_ack(&mut self, seq: SeqNo, payload: &[u8]) -> bool {
        if self.on_survey_ack(seq) {
            self.note_response();
            return true;
        }
        if let Some(key) = self.last_pings.remove(&seq) {
            self.note_response();
            self.reconcile_with_suspect(key);
            self.extend_suspicion(key);
            return true;
        }
        let Some(Inquiry { about, question }) = self.inquiries.remove(&seq) else {
            return self.on_held_ack(seq);
        };
        self.timers.cancel(Timer::Inquiry(seq));
        match question {
            Question::StillThere { claimed, .. } => {
                self.members.record_contact(about, self.now);
                self.contested.insert(about, self.now);
                self.conflict_with(about, claimed.address());
            }
            Question::Hearsay { .. } | Question::Silent => {
                self.members.record_contact(about, self.now);
            }
            Question::Clone { .. } => {}
            Question::Firewall => {
                self.members.record_contact(about, self.now);
                self.closed_ports.firewalled.insert(about);
            }
            Question::Goodbye => self.on_goodbye_confirmed(about),
            Question::View => {
                self.members.record_contact(about, self.now);
                self.on_compared(about, ViewNote::split(payload).1);
            }
            Question::OurName { at, .. } => {
                self.contested.insert(MemberKey::LOCAL, self.now);
                self.name_conflict = Some(NameConflict { at, answered: self.now });
                self.conflict_with(MemberKey::LOCAL, at.into());
            }
        }
        true
    }

    /// Handles an inquiry without an answer.
    pub(super) fn on_inquiry_timeout(&mut self, seq: SeqNo) {
        let Some(Inquiry { about, question }) = self.inquiries.remove(&seq) else {
            return self.on_held_timeout(seq);
        };
        match question {
            Question::StillThere { claimed, incarnation, via } => {
                self.supersede(about, &claimed, incarnation, via);
            }
            Question::Hearsay { .. } if self.is_resting() => {}
            Question::Hearsay { state, incarnation, via } => {
                let cause = Cause::HeardDown { state };
                self.accuse(about, incarnation, cause, via, Duration::ZERO);
                self.share_doubt(about, incarnation);
                self.schedule_suspicion(about);
                if self.suspicions.len() > 1 {
                    self.start_survey(about);
                }
            }
            Question::Clone { at, is_closed: true } => self.on_clone_closed(about, at),
            Question::Clone { is_closed: false, .. } | Question::Firewall | Question::Silent => {}
            Question::Goodbye => self.on_goodbye_unanswered(),
            // The comparison of views has a timer of its own.
            Question::View => {}
            Question::OurName { at, incarnation, via } => {
                self.replace_name_conflict(at, None);
                // No node answers there, so the claim is about an earlier process of this node.
                self.on_accused(incarnation, Cause::Announced, via);
            }
        }
    }
}
