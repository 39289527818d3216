//! A flapping node stays out of the cluster until its network has worked for a while.
//!
//! Only a member can raise its own incarnation, so it alone can keep itself out of every view, those
//! of Go nodes included. While it rests it refutes nothing, answers no ping, and sends no claim but
//! its withdrawal. It goes on probing, and follows the views of others.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::{Dead, Incarnation, Message, State};
use serde::{Deserialize, Serialize};

use super::writing::Intent;
use super::{Leaving, Node};
use crate::broadcasts::Broadcasts;
use crate::law::Belief;
use crate::members::MemberKey;
use crate::timers::Timer;
use crate::{Cause, Change, Counter, Instant, Rest, RestReason, Via};

/// Deaths and rests count for so many times `rest_time`, and no rest needs a longer calm.
pub(super) const MEMORY: u32 = 10;
/// In a smaller cluster, too few members could tell whose fault it is, and each one is needed.
const SMALLEST_CLUSTER: usize = 5;
/// So many questions in a row without an answer end a calm, and so do most of the last sixteen.
const MISSED_IN_A_ROW: u32 = 4;

/// The present rest, and what is left of the last one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Rests {
    present: Option<Resting>,
    /// The end of the last rest, and the calm that it needed.
    last: Option<(Instant, Duration)>,
    /// `true` while the application needs this node in the cluster.
    is_forbidden: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Resting {
    rest: Rest,
    /// The time of the next question.
    next: Instant,
    /// The number of the last question, until it is answered.
    asked: Option<u32>,
    /// `true` if that question went to the member that had answered last.
    is_repeated: bool,
    /// One bit for each of the last questions, set if it got no answer.
    missed: u16,
    /// One bit for each of the last answers, set if its member was not well.
    unwell: u8,
    /// The number of questions since the last answer. A clock would count a pause as silence.
    unanswered: u32,
    /// The sender of the last answer.
    witness: SocketAddr,
}

impl Node {
    /// The accuser's name in the verdict with which a resting node withdraws itself. No member can
    /// have this name, and all versions of mingle and memberlist accept it.
    pub const WITHDRAWN: &'static str = "";

    /// Returns the rest of this node, if it stays out of the cluster because it flapped.
    #[must_use]
    pub fn rest(&self) -> Option<Rest> {
        self.rests.present.as_ref().map(|resting| resting.rest)
    }

    pub(super) fn is_resting(&self) -> bool {
        self.rests.present.is_some()
    }

    pub(super) fn may_rest(&self) -> bool {
        self.has_observers()
            && !self.config.rest_time.is_zero()
            && !self.rests.is_forbidden
            && self.leaving == Leaving::No
            && self.members.live() >= SMALLEST_CLUSTER
    }

    pub(super) fn allow_rest(&mut self, is_allowed: bool) {
        self.rests.is_forbidden = !is_allowed;
    }

    /// Withdraws this node. The verdict has a new incarnation, so that it beats every refutation
    /// that is still under way, and reaches members that consider the node dead already.
    pub(super) fn begin_rest(&mut self, reason: RestReason, witness: SocketAddr) {
        let (now, first) = (self.now, self.config.rest_time);
        let longest = first.saturating_mul(MEMORY);
        let relapse = self.rests.last.filter(|&(ended, _)| now.since(ended) <= longest);
        let needs = relapse.map_or(first, |(_, needed)| needed.saturating_mul(2).min(longest));
        let before = self.local_incarnation();
        let evidence = self.evidence(MemberKey::LOCAL, before, withdrawal(), Via::Packet(witness));
        let incarnation = before.next();
        self.raise_incarnation(incarnation);
        self.emit_change(Change::Renewed, MemberKey::LOCAL, evidence);
        let local = self.members.local().profile.clone();
        let dead = Dead { incarnation, node: local.name(), from: Self::WITHDRAWN };
        self.spread_at_once(Message::Dead(dead), false);
        self.counters.count(Counter::Rests);
        let rest = Rest { reason, since: now, calm_since: now, needs };
        self.rests.present = Some(Resting {
            rest,
            next: now,
            asked: None,
            is_repeated: false,
            missed: 0,
            unwell: 0,
            unanswered: 0,
            witness,
        });
    }

    /// Does the work of a resting node at the end of a step, when all claims of the step are known.
    pub(super) fn tend_rest(&mut self) {
        let Some(resting) = &self.rests.present else { return };
        if self.now >= resting.next {
            self.check_connection();
        }
        let Some(Resting { rest, unwell, unanswered, .. }) = self.rests.present else { return };
        let silence = self.config.probe_interval.saturating_mul(unanswered.saturating_sub(1));
        if self.leaving != Leaving::No || silence >= rest.needs {
            // Without answers, nothing shows that the fault is still this node's. It announces
            // nothing, because it may be deaf, and asks again when it hears of its death.
            self.stop_resting();
        } else if self.now.since(rest.calm_since) >= rest.needs
            || unwell.count_ones() > u8::BITS / 2
            || !self.may_rest()
        {
            self.end_rest();
        } else if !self.broadcasts.is_empty() {
            self.broadcasts = Broadcasts::default();
            self.duplicates.clear();
        }
    }

    /// Asks one more member, after looking at the answers so far. If a random one was silent, it asks
    /// one that has answered: its view may list members that all others have long forgotten.
    fn check_connection(&mut self) {
        let Some(resting) = &mut self.rests.present else { return };
        resting.is_repeated = resting.asked.is_some() && !resting.is_repeated;
        let known = resting.is_repeated.then_some(resting.witness);
        let witness = known.or_else(|| self.pick_witnesses(1).pop());
        let asked = witness.map(|witness| self.ask_opinion(witness));
        if let Some(to) = witness {
            self.repeat_withdrawal(to);
        }
        let (now, interval) = (self.now, self.config.probe_interval);
        let Some(resting) = &mut self.rests.present else { return };
        let is_missed = std::mem::replace(&mut resting.asked, asked).is_some();
        resting.missed = resting.missed << 1 | u16::from(is_missed);
        resting.unanswered = resting.unanswered.saturating_add(1);
        let was_paused = now.since(resting.next) > interval;
        if resting.missed.trailing_ones() >= MISSED_IN_A_ROW
            || resting.missed.count_ones() > u16::BITS / 2
            || was_paused
        {
            resting.rest.calm_since = now;
        }
        resting.next = now + interval;
        self.timers.set(Timer::Rest, resting.next);
    }

    /// The first withdrawal is a few packets of a node that loses most. Without it, the others take
    /// the rest for a crash.
    fn repeat_withdrawal(&mut self, to: SocketAddr) {
        let (incarnation, node) = (self.local_incarnation(), self.members.local().profile.name());
        let mut claim = Vec::new();
        Message::Dead(Dead { incarnation, node, from: Self::WITHDRAWN }).encode(&mut claim);
        self.intents.push_back(Intent::Correction { to, claim });
    }

    pub(super) fn on_rest_answer(&mut self, from: SocketAddr, number: u32, is_well: bool) {
        if let Some(resting) = self.rests.present.as_mut().filter(|it| it.asked == Some(number)) {
            resting.asked = None;
            resting.unwell = resting.unwell << 1 | u8::from(!is_well);
            (resting.unanswered, resting.witness) = (0, from);
        }
    }

    /// Returns to the cluster because an operator wants it, and forgets that the node flapped.
    pub(super) fn cut_rest_short(&mut self) {
        if self.is_resting() {
            self.end_rest();
            (self.rests.last, self.flapping.died) = (None, None);
        }
    }

    /// Returns to the cluster, by refuting the withdrawal.
    fn end_rest(&mut self) {
        if let Some(witness) = self.stop_resting() {
            self.refute(self.local_incarnation(), withdrawal(), Via::Packet(witness));
        }
    }

    /// Returns the address of the member that answered last.
    fn stop_resting(&mut self) -> Option<SocketAddr> {
        let resting = self.rests.present.take()?;
        self.timers.cancel(Timer::Rest);
        self.rests.last = Some((self.now, resting.rest.needs));
        self.flapping.died = Some(self.now);
        Some(resting.witness)
    }

    /// Believes a death in a peer's view. The pings of a resting node could not verify it.
    pub(super) fn follow_view(
        &mut self,
        key: MemberKey,
        state: State,
        incarnation: Incarnation,
        via: Via,
    ) {
        let held = self.members.get(key).belief();
        if state == State::Dead && held.state.is_live() && (Belief { incarnation, state }) > held {
            let evidence = self.evidence(key, incarnation, Cause::HeardDown { state }, via);
            let local = self.members.local().profile.clone();
            self.declare(key, state, incarnation, local.name(), evidence);
        }
    }

    /// Returns the fingerprint that members have if they agree with this node.
    pub(super) fn expected_fingerprint(&self) -> u64 {
        if self.is_resting() {
            self.members.fingerprint_of_others()
        } else {
            self.members.fingerprint()
        }
    }
}

fn withdrawal() -> Cause {
    Cause::Declared { by: Node::WITHDRAWN.into() }
}
