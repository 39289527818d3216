//! Reacts to delays of this node's own timers. On an overloaded machine, answers are late too, and
//! each accusation would add to the load of all members.

use std::time::Duration;

use mingle_wire::Incarnation;

use super::{Leaving, Node};
use crate::detector::Load;
use crate::members::MemberKey;
use crate::probe::Probe;
use crate::timers::Timer;
use crate::{Counter, Gossip, Lateness};

/// Shorter delays are the normal inaccuracy of timers.
const MIN_LAG: Duration = Duration::from_millis(20);
/// The health score from which a node counts as overloaded. One pause or one lost answer gives less.
const OVERLOADED: u32 = 3;

impl Node {
    /// Records how late our timers fired. A long pause counts against our own health.
    pub(super) fn note_lag(&mut self, lag: Duration) {
        if lag < MIN_LAG {
            return;
        }
        if let Some(probe) = &mut self.probe {
            probe.lag = probe.lag.max(lag);
        }
        for suspicion in self.suspicions.values_mut() {
            suspicion.note_lag(lag, self.now);
        }
        if lag > self.config.probe_interval {
            self.counters.count(Counter::LateWakeups);
            self.flapping.woke = Some(self.now);
        }
        if self.config.rules.lateness == Lateness::DoubtsItself && lag > self.tolerated_lag() {
            self.compensate_for_pause(lag);
        }
        self.delays.note(lag, self.now, &self.config);
    }

    /// Notes that a member has announced itself, before that ends its suspicion.
    pub(super) fn note_refutation(&mut self, key: MemberKey, claimed: Incarnation) {
        let Some(suspicion) = self.suspicions.get(&key) else { return };
        let steps = claimed.get().saturating_sub(self.members.get(key).incarnation.get());
        let after = self.now.since(suspicion.started);
        self.late_refutations.note(key, (after, steps), self.now, &self.config);
    }

    pub(super) fn load(&self) -> Load {
        let (signs, shortest) =
            ((&self.delays, &self.late_refutations), || self.suspicion_bounds().min);
        Load::assess(signs, self.members.live(), shortest, &self.config)
    }

    /// Returns whether several members have recently been silent for a while, although they were alive.
    pub(super) fn has_slow_members(&self) -> bool {
        self.load().of_others >= Some(self.now)
    }

    /// Returns whether this node keeps waiting for a CPU. Members often share the cause, so a
    /// response that misses its timeout is then probably late, and not lost.
    #[must_use]
    pub fn is_starved(&self) -> bool {
        self.delays.starved_until(&self.config) >= Some(self.now)
    }

    /// Returns the longest delay that leaves a probe enough time. It grows with the health score,
    /// as that time does, so a node that is always late still finishes probes.
    fn tolerated_lag(&self) -> Duration {
        let interval = self.config.probe_interval;
        let probe_time = interval.saturating_mul(self.awareness.score() + 1);
        (probe_time / self.config.awareness_max_multiplier).max(interval / 4)
    }

    /// Gives other members the benefit of the doubt after a pause of this process. Their answers
    /// may have arrived while it could not read them, so their silence proves nothing.
    fn compensate_for_pause(&mut self, slept: Duration) {
        let has_run =
            |probe: &Probe| self.now.since(probe.sent) >= slept + self.config.probe_interval;
        if self.probe.as_ref().is_some_and(has_run) {
            // A poor health score can make a probe longer than the time between two pauses.
            if let Some(deadline) = self.timers.deadline(Timer::ProbeDeadline) {
                let soonest = self.now + self.config.probe_timeout;
                self.timers.set(Timer::ProbeDeadline, soonest.max(deadline + slept));
            }
        } else if let Some(probe) = self.probe.take() {
            self.counters.count(Counter::ProbesVoided);
            self.timers.cancel(Timer::ProbeTimeout);
            self.timers.cancel(Timer::ProbeDeadline);
            // Regular delays could otherwise hit the same member in each round.
            self.probe_again = Some(probe.target);
        }
        self.worsen_health(1);
        self.pause_surveys();
        for suspicion in self.suspicions.values_mut() {
            suspicion.grant(slept, self.now);
            // An answer to the last ping may be lost as well, so each suspect gets another one.
            suspicion.asked = None;
        }
        self.last_pings.clear();
        let suspects: Vec<MemberKey> = self.suspicions.keys().copied().collect();
        for key in suspects {
            self.timers.cancel(Timer::Suspicion(key));
            self.schedule_suspicion(key);
        }
    }

    /// Returns whether answers have been late so often that a missing one probably says nothing about
    /// its sender. Anything that only makes claims faster would then make them slower.
    pub(super) fn is_overloaded(&self) -> bool {
        self.awareness.score() >= OVERLOADED
    }

    /// Returns the time until the next round of gossip. Fewer and fuller packets leave CPU time for
    /// the members that have fallen behind, whose accusations would keep gossip going.
    pub(super) fn gossip_pause(&self) -> Duration {
        let usual = self.config.gossip_interval;
        let is_slowed = self.is_starved()
            && self.config.rules.gossip == Gossip::Adaptive
            && self.leaving == Leaving::No;
        if is_slowed { usual.max(self.config.probe_interval) } else { usual }
    }

    /// Returns whether the tick of gossip that is due comes so late that the processors are full.
    /// A goodbye does not count, because it must be sent before the process ends.
    pub(super) fn is_gossip_late(&self) -> bool {
        self.now.since(self.next_gossip) > (self.config.gossip_interval / 4).max(MIN_LAG)
            && self.config.rules.gossip == Gossip::Adaptive
            && self.leaving == Leaving::No
    }
}
