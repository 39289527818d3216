//! Holds a verdict that the [detector](crate::detector) does not trust, until the member has had a
//! chance to refute it.

use std::collections::BTreeMap;
use std::sync::Arc;

use mingle_wire::{Dead, Incarnation, SeqNo, State};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::detector::{self, Source, Standing, Trust};
use crate::law::{Belief, Judgement, judge};
use crate::members::MemberKey;
use crate::timers::Timer;
use crate::{Cause, Counter, Via};

/// The verdicts that are being checked, at most one for each member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Surprises {
    held: BTreeMap<MemberKey, Verdict>,
    pings: BTreeMap<SeqNo, MemberKey>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    incarnation: Incarnation,
    by: Arc<str>,
    via: Via,
    ping: SeqNo,
}

impl Node {
    /// Returns whether a verdict about this member must be checked first.
    pub(super) fn must_check_verdict(&self, key: MemberKey, source: Source) -> bool {
        let standing = match self.suspicions.get(&key) {
            Some(suspicion) => Standing::Suspect(self.now.since(suspicion.started)),
            None if self.members.get(key).state == State::Alive => Standing::Alive,
            None => Standing::Gone,
        };
        detector::trust(source, standing, &self.config) == Trust::Check
    }

    /// Pings the member, with a claim that it can refute.
    pub(super) fn hold_verdict(&mut self, key: MemberKey, dead: &Dead<'_>, via: Via) {
        let incarnation = dead.incarnation;
        if self.surprises.held.get(&key).is_some_and(|held| held.incarnation >= incarnation) {
            return self.counters.count(Counter::ClaimsKnown);
        }
        self.take_verdict(key);
        self.counters.count(Counter::VerdictsHeld);
        let ping = self.next_inquiry();
        self.surprises.held.insert(key, Verdict { incarnation, by: dead.from.into(), via, ping });
        self.surprises.pings.insert(ping, key);
        self.timers.set(Timer::Inquiry(ping), self.now + self.config.probe_timeout);
        // A view shows that the verdict has taken effect. A packet may be the word of one sick node.
        let state = if matches!(via, Via::Stream(_)) { State::Dead } else { State::Suspect };
        self.ping_with_hearsay(key, ping, state, incarnation);
    }

    /// Drops the verdict if this ack answers its ping, and returns whether it does.
    pub(super) fn on_held_ack(&mut self, seq: SeqNo) -> bool {
        let Some(&key) = self.surprises.pings.get(&seq) else { return false };
        self.members.record_contact(key, self.now);
        self.take_verdict(key);
        true
    }

    /// Believes the verdict if this is its ping.
    pub(super) fn on_held_timeout(&mut self, seq: SeqNo) {
        if let Some(&key) = self.surprises.pings.get(&seq) {
            self.release_verdict(key);
        }
    }

    /// Believes a held verdict at once, because the member has returned at another address. Nodes
    /// pass on a move as these two claims.
    pub(super) fn on_return_elsewhere(&mut self, key: MemberKey, incarnation: Incarnation) {
        if self.surprises.held.get(&key).is_some_and(|held| held.incarnation < incarnation) {
            self.release_verdict(key);
        }
    }

    /// Applies the held verdict by the law of beliefs, so a refutation in the meantime beats it.
    fn release_verdict(&mut self, key: MemberKey) {
        let Some(Verdict { incarnation, by, via, .. }) = self.take_verdict(key) else { return };
        let (held, state) = (self.members.get(key).belief(), State::Dead);
        if judge(self.config.rules.beliefs, held, Belief { incarnation, state }) == Judgement::Adopt
        {
            // A view does not say whose suspicion has expired.
            let cause = match via {
                Via::Stream(_) => Cause::HeardDown { state },
                _ => Cause::Declared { by: Arc::clone(&by) },
            };
            let evidence = self.evidence(key, incarnation, cause, via);
            self.declare(key, state, incarnation, &by, evidence);
        }
    }

    pub(super) fn take_verdict(&mut self, key: MemberKey) -> Option<Verdict> {
        let verdict = self.surprises.held.remove(&key)?;
        self.surprises.pings.remove(&verdict.ping);
        self.timers.cancel(Timer::Inquiry(verdict.ping));
        Some(verdict)
    }
}
