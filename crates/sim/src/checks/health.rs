//! The health score follows from answers, nacks, refutations and the node's own delays (Lifeguard,
//! section IV-A). It scales the probe interval, so a wrong score makes a node accuse others too
//! early or too late.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::{Config, Instant, Lateness, Node};

use super::lags::WORTH_NOTING;
use super::results::{Checker, Results};

/// The health score that a node should have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Health(u32);

/// The outcome of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeOutcome {
    /// The target answered, directly or by way of a helper or a stream.
    Answered,
    /// The target did not answer.
    Failed { nacks_promised: u32, nacks: u32 },
    /// The outcome cannot be observed from outside.
    Unknown,
}

impl Health {
    pub(super) fn of(node: &Node) -> Self {
        Self(node.health())
    }

    pub(super) fn score(self) -> u32 {
        self.0
    }

    /// Raises the score, up to its maximum.
    pub(super) fn worse(&mut self, config: &Config, by: u32) {
        let worst = config.awareness_max_multiplier.saturating_sub(1);
        self.0 = self.0.saturating_add(by).min(worst);
    }

    /// Applies the outcome of a probe. An answer lowers the score by 1. A failure raises it by the
    /// number of missing nacks, or by 1 if none were promised.
    pub(super) fn probed(&mut self, config: &Config, node: &Node, outcome: ProbeOutcome) {
        match outcome {
            ProbeOutcome::Answered => self.0 = self.0.saturating_sub(1),
            ProbeOutcome::Failed { nacks_promised: 0, .. } => self.worse(config, 1),
            ProbeOutcome::Failed { nacks_promised, nacks } => {
                self.worse(config, nacks_promised.saturating_sub(nacks));
            }
            ProbeOutcome::Unknown => *self = Self::of(node),
        }
    }

    pub(super) fn check(self, results: &mut Results, node: &Node) {
        let (is, must) = (node.health(), self.0);
        results.check(Checker::Health, is == must, || {
            format!("the node has a health score of {is}; expected {must} from its probes")
        });
    }
}

/// The times at which each node was recently late by over a quarter of a probe interval.
#[derive(Debug, Default)]
pub(super) struct Delays(BTreeMap<u32, Vec<Instant>>);

impl Delays {
    pub(super) fn started(&mut self, host: u32) {
        self.0.remove(&host);
    }

    /// Notes the delay of a step, and returns the time until which the node counts as starved.
    pub(super) fn handled(
        &mut self,
        config: &Config,
        host: u32,
        lag: Duration,
        shown: Instant,
    ) -> Option<Instant> {
        if lag >= WORTH_NOTING && lag > config.probe_interval / 4 {
            self.0.entry(host).or_default().push(shown);
        }
        let (times, window) = (self.0.get_mut(&host)?, config.probe_interval.saturating_mul(20));
        times.retain(|&at| shown.since(at) <= window);
        let counts = config.has_observers() && config.rules.lateness == Lateness::DoubtsItself;
        times.iter().nth_back(2).filter(|_| counts).map(|&third| third + window)
    }
}
