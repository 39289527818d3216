use std::time::Duration;

use mingle_wire::{Incarnation, SeqNo};
use serde::{Deserialize, Serialize};

use crate::members::MemberKey;
use crate::{Instant, ProbeReport, StreamPing};

/// A running probe of one member: a direct ping, then indirect pings and a ping on a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(crate) target: MemberKey,
    /// The target's incarnation when the probe began. A failure accuses this one, not a newer one.
    pub(crate) incarnation: Incarnation,
    pub(crate) seq: SeqNo,
    pub(crate) sent: Instant,
    pub(crate) phase: Phase,
    /// This node's health score when the probe began.
    pub(crate) health: u32,
    pub(crate) helpers: u32,
    pub(crate) nacks_expected: u32,
    pub(crate) nacks: u32,
    pub(crate) stream: StreamPing,
    /// The longest delay of this node's own timers since the probe began.
    pub(crate) lag: Duration,
    /// `true` if the direct ping could not be sent.
    pub(crate) unsent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The node waits for the ack of its own ping.
    Direct,
    /// Helpers ping the member too, and so may this node, on a stream.
    Indirect,
}

impl Probe {
    pub(crate) fn new(
        target: MemberKey,
        incarnation: Incarnation,
        seq: SeqNo,
        health: u32,
        now: Instant,
    ) -> Self {
        Self {
            target,
            incarnation,
            seq,
            sent: now,
            phase: Phase::Direct,
            health,
            helpers: 0,
            nacks_expected: 0,
            nacks: 0,
            stream: StreamPing::NotTried,
            lag: Duration::ZERO,
            unsent: false,
        }
    }

    /// Returns how much a failure of this probe raises the health score: by the number of missing
    /// nacks, or by 1 if none were expected (memberlist's `probeNode`). Missing nacks suggest that
    /// this node is the one with a problem.
    pub(crate) fn penalty(&self) -> u32 {
        match self.nacks_expected {
            0 => 1,
            expected => expected.saturating_sub(self.nacks),
        }
    }

    pub(crate) fn report(&self, now: Instant) -> ProbeReport {
        ProbeReport {
            waited: now.since(self.sent),
            helpers: self.helpers,
            nacks_expected: self.nacks_expected,
            nacks: self.nacks,
            stream: self.stream,
            health: self.health,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_util::keys;

    #[test]
    fn missing_nacks_raise_the_health_score() {
        let mut probe = Probe::new(keys(1)[0], Incarnation::FIRST, SeqNo(1), 0, Instant::ORIGIN);
        assert_eq!(probe.penalty(), 1);
        probe.nacks_expected = 3;
        assert_eq!(probe.penalty(), 3);
        probe.nacks = 2;
        assert_eq!(probe.penalty(), 1);
        probe.nacks = 3;
        assert_eq!(probe.penalty(), 0);
    }
}
