use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Incarnation, SeqNo};
use serde::{Deserialize, Serialize};

use crate::{Config, Confirmations, Instant, formulas};

/// A running suspicion of a member. Every new accuser makes it shorter (Lifeguard, section IV-B).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Suspicion {
    /// The accused incarnation.
    pub(crate) incarnation: Incarnation,
    /// The time when the suspicion began.
    pub(crate) started: Instant,
    /// The longest delay of this node's own timers since then.
    pub(crate) lag: Duration,
    accusers: Vec<Arc<str>>,
    wanted: u32,
    min: Duration,
    max: Duration,
    granted: Duration,
    /// The time and the number of the last ping to the suspect before it is declared dead.
    pub(crate) asked: Option<(Instant, SeqNo)>,
    /// `true` once the accusation was repeated because no other member had confirmed it.
    is_retold: bool,
}

/// The first accuser, and up to three confirmations as in the Lifeguard paper.
const USUAL_ACCUSERS: usize = 4;

/// The limits of a suspicion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The number of confirmations that shorten it to `min`.
    pub(crate) wanted: u32,
    /// The shortest duration.
    pub(crate) min: Duration,
    /// The longest duration.
    pub(crate) max: Duration,
}

impl Bounds {
    /// Returns the limits in a cluster of `n` members.
    pub(crate) fn of(config: &Config, n: usize) -> Self {
        let mult = config.suspicion_mult;
        let usual = formulas::suspicion_min(mult, n, config.probe_interval);
        // A process that is paused gets at least as long as a machine that is frozen.
        let min = config.pause_tolerance.unwrap_or(usual);
        let min = min.max(config.silence_tolerance.unwrap_or_default());
        let max = usual.saturating_mul(config.suspicion_max_timeout_mult).max(min);
        let wanted = match config.rules.confirmations {
            Confirmations::FromMult => mult.saturating_sub(2),
            Confirmations::Three => 3,
            Confirmations::Ignored => 0,
        };
        Self { wanted: formulas::confirmations_wanted(wanted, n), min, max }
    }
}

impl Suspicion {
    pub(crate) fn new(
        incarnation: Incarnation,
        accuser: Arc<str>,
        bounds: Bounds,
        now: Instant,
    ) -> Self {
        let Bounds { wanted, min, max } = bounds;
        let mut accusers = Vec::with_capacity(USUAL_ACCUSERS);
        accusers.push(accuser);
        Self {
            incarnation,
            started: now,
            lag: Duration::ZERO,
            accusers,
            wanted,
            min,
            max,
            granted: Duration::ZERO,
            asked: None,
            is_retold: false,
        }
    }

    /// Returns whether another accuser counts: a new one, while confirmations are still wanted.
    pub(crate) fn wants(&self, accuser: &str) -> bool {
        self.confirmations() < self.wanted && self.accusers.iter().all(|a| **a != *accuser)
    }

    /// Adds an accuser that counts.
    pub(crate) fn confirm(&mut self, accuser: &str) {
        debug_assert!(self.wants(accuser));
        self.accusers.push(accuser.into());
    }

    /// Records a delay of this node's own timers, as far as it fell into the suspicion.
    pub(crate) fn note_lag(&mut self, lag: Duration, now: Instant) {
        self.lag = self.lag.max(lag.min(now.since(self.started)));
    }

    /// Extends the suspicion by the time that this node slept, because it could not receive a
    /// refutation. A suspicion that began after the node woke up is not extended.
    pub(crate) fn grant(&mut self, slept: Duration, now: Instant) {
        let missed = slept.min(now.since(self.started));
        self.granted = self.granted.saturating_add(missed);
    }

    /// Restores the shortest and the longest length, which mingle 0.5 replaced for a closed port.
    pub(crate) fn restore_lengths(&mut self, lengths: (Duration, Duration)) {
        (self.min, self.max) = lengths;
    }

    /// Extends the suspicion by its minimum, because the suspect answered.
    pub(crate) fn extend(&mut self, now: Instant) {
        self.asked = None;
        let ends = now + self.min;
        self.granted = self.granted.saturating_add(ends.since(self.deadline()));
    }

    /// Returns whether the accusation should be repeated: no other member has confirmed it,
    /// although some could have, and it was not repeated yet.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.wanted > 0 && self.confirmations() == 0 && !self.is_retold
    }

    /// Extends the suspicion by its minimum, because the accusation is being repeated.
    pub(crate) fn repeat(&mut self, now: Instant) {
        self.is_retold = true;
        self.extend(now);
    }

    /// Returns whether further accusers would not shorten the suspicion.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmations() >= self.wanted
    }

    /// Returns the time when the suspicion would expire with this length, or with its minimum if that is less.
    pub(crate) fn after(&self, length: Duration) -> Instant {
        self.started + length.min(self.min) + self.granted
    }

    pub(crate) const fn shortest(&self) -> Duration {
        self.min
    }

    /// Returns the time when the suspicion would expire without any confirmation.
    pub(crate) fn latest(&self) -> Instant {
        self.started + self.max + self.granted
    }

    /// Returns the time when the suspicion expires.
    pub(crate) fn deadline(&self) -> Instant {
        let total =
            formulas::suspicion_total(self.confirmations(), self.wanted, self.min, self.max);
        self.started + total + self.granted
    }

    /// Returns the accusers that count, the first one first.
    pub(crate) fn accusers(&self) -> &[Arc<str>] {
        &self.accusers
    }

    fn confirmations(&self) -> u32 {
        u32::try_from(self.accusers.len()).unwrap_or(u32::MAX).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suspicion() -> Suspicion {
        let (min, max) = (Duration::from_secs(4), Duration::from_secs(24));
        let bounds = Bounds { wanted: 2, min, max };
        Suspicion::new(Incarnation::FIRST, "a".into(), bounds, Instant::ORIGIN)
    }

    #[test]
    fn each_new_accuser_shortens_it_down_to_its_minimum() {
        let mut suspicion = suspicion();
        assert_eq!(suspicion.deadline(), Instant::from_millis(24_000));
        suspicion.confirm("b");
        assert_eq!(suspicion.deadline(), Instant::from_millis(11_381));
        suspicion.confirm("c");
        assert_eq!(suspicion.deadline(), Instant::from_millis(4_000));
    }

    #[test]
    fn the_first_accuser_repeated_names_and_superfluous_ones_do_not_count() {
        let mut suspicion = suspicion();
        assert!(!suspicion.wants("a"));
        assert!(suspicion.wants("b"));
        suspicion.confirm("b");
        assert!(!suspicion.wants("b"));
        suspicion.confirm("c");
        assert!(!suspicion.wants("d"));
        assert_eq!(suspicion.accusers().len(), 3);
    }

    #[test]
    fn time_that_its_holder_slept_comes_on_top_as_far_as_it_ran_by_then() {
        let slept = Duration::from_secs(30);
        for (now, deadline) in [(100_000, 54_000), (30_000, 54_000), (1_000, 25_000), (0, 24_000)] {
            let (mut suspicion, now) = (suspicion(), Instant::from_millis(now));
            suspicion.grant(slept, now);
            assert_eq!(suspicion.deadline(), Instant::from_millis(deadline));
            suspicion.note_lag(slept, now);
            assert_eq!(suspicion.lag, slept.min(now.since(Instant::ORIGIN)));
        }
    }
}
