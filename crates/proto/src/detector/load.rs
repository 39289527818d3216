//! Assesses whether missing responses are probably just late: because this node lacks CPU time, or
//! because other members do.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::members::MemberKey;
use crate::{Config, Instant, Lateness};

/// A node is starved if its last three long delays fall within this many probe intervals.
const STARVED_WITHIN: u32 = 20;
/// A late refutation counts for this many times the shortest suspicion.
const MEMORY: u32 = 3;
/// A slow member raises its incarnation in a few single steps. A restarted one takes it from the
/// clock, and was silent because it was down.
const MOST_STEPS: u32 = 8;
/// Among more live members than this, a few always miss the stronger signs of an overload.
const SMALL_CLUSTER: usize = 16;

/// The times at which this node's timers were late.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Delays {
    /// The last delays above a quarter of the probe interval, the latest first.
    long: [Option<Instant>; 3],
    /// The last delay above a tenth of the probe interval.
    last: Option<Instant>,
}

impl Delays {
    pub(crate) fn note(&mut self, lag: Duration, now: Instant, config: &Config) {
        if lag > config.probe_interval / 4 {
            let [latest, earlier, _] = self.long;
            self.long = [Some(now), latest, earlier];
        }
        if lag > config.probe_interval / 10 {
            self.last = Some(now);
        }
    }

    /// Returns the time until which the node counts as starved.
    pub(crate) fn starved_until(&self, config: &Config) -> Option<Instant> {
        let third = self.long[2].filter(|_| is_watched(config))?;
        Some(third + config.probe_interval.saturating_mul(STARVED_WITHIN))
    }
}

/// The last two members that refuted late, the latest first. One alone may be flapping.
///
/// Every node times a suspicion, and the first verdict spreads to all. Even an overloaded cluster has
/// some node whose timers are on time, and only refutations reveal the overload to that node.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LateRefutations([Option<(MemberKey, Instant)>; 2]);

impl LateRefutations {
    /// Notes that a suspect has raised its incarnation by `steps`, `after` its suspicion began.
    pub(crate) fn note(
        &mut self,
        member: MemberKey,
        (after, steps): (Duration, u32),
        now: Instant,
        config: &Config,
    ) {
        if after > config.probe_interval && steps <= MOST_STEPS {
            let [latest, earlier] = self.0;
            let other = latest.filter(|&(other, _)| other != member).or(earlier);
            self.0 = [Some((member, now)), other];
        }
    }
}

/// The time until which each sign of an overload counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// This node's timers are late.
    pub(crate) own: Option<Instant>,
    /// Several members were silent for a while, although they were alive.
    pub(crate) of_others: Option<Instant>,
}

impl Load {
    /// `shortest` returns the length of the shortest suspicion.
    pub(crate) fn assess(
        (delays, refutations): (&Delays, &LateRefutations),
        live: usize,
        shortest: impl Fn() -> Duration,
        config: &Config,
    ) -> Self {
        if !is_watched(config) {
            return Self::default();
        }
        // One short delay is enough here, because it only matters if no other node is on time either.
        let late = delays.last.filter(|_| live > SMALL_CLUSTER).map(|at| at + shortest());
        Self {
            own: delays.starved_until(config).max(late),
            of_others: refutations.0[1].map(|(_, at)| at + shortest().saturating_mul(MEMORY)),
        }
    }
}

fn is_watched(config: &Config) -> bool {
    config.has_observers() && config.rules.lateness == Lateness::DoubtsItself
}
