//! Reacts to delays of this node's own timers. On an overloaded machine, answers are late too, and
//! each accusation would add to the load of all members.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Leaving, Node};
use crate::members::MemberKey;
use crate::timers::Timer;
use crate::{Counter, Gossip, Instant, Lateness};

/// Shorter delays are the normal inaccuracy of timers.
const MIN_LAG: Duration = Duration::from_millis(20);
/// The health score from which a node counts as overloaded. One pause or one lost answer gives less.
const OVERLOADED: u32 = 3;
/// A node is starved if its last three delays fall within this many probe intervals.
const STARVED_WITHIN: u32 = 20;

/// The times at which our timers were late.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Delays {
    /// The last delays above a quarter of the probe interval, the latest first.
    long: [Option<Instant>; 3],
    /// The last delay above a tenth of the probe interval.
    last: Option<Instant>,
}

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
        }
        if self.config.rules.lateness == Lateness::DoubtsItself && lag > self.tolerated_lag() {
            self.compensate_for_pause(lag);
        }
        if lag > self.config.probe_interval / 4 {
            let [latest, earlier, _] = self.delays.long;
            self.delays.long = [Some(self.now), latest, earlier];
        }
        if lag > self.config.probe_interval / 10 {
            self.delays.last = Some(self.now);
        }
    }

    /// Returns whether this node has waited for a CPU within the length of the shortest suspicion.
    pub(super) fn was_late(&self) -> bool {
        self.delays.last.is_some_and(|at| self.now.since(at) <= self.suspicion_bounds().min)
            && self.has_observers()
            && self.config.rules.lateness == Lateness::DoubtsItself
    }

    /// Returns whether this node keeps waiting for a CPU. Members often share the cause, so a
    /// response that misses its timeout is then probably late, and not lost.
    pub(super) fn is_starved(&self) -> bool {
        let window = || self.config.probe_interval.saturating_mul(STARVED_WITHIN);
        self.delays.long[2].is_some_and(|at| self.now.since(at) <= window())
            && self.has_observers()
            && self.config.rules.lateness == Lateness::DoubtsItself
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
        if let Some(probe) = self.probe.take() {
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
            self.forget_silence(key);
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
