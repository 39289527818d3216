//! Estimates how many messages the whole cluster has encrypted with a key, over all restarts.
//!
//! A sum of the agents' own counters would miss Serf agents, embedding programs and replaced machines.
//! But all members probe at the same rate, so each agent can estimate the probes of the whole cluster
//! from its own. Other traffic can come from a single member, so each agent counts only its own.

use std::collections::BTreeMap;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use super::Kind;
use crate::api::findings::Finding;
use crate::output;

/// The most messages that one key may encrypt with short random nonces (NIST SP 800-38D, 8.3).
const LIMIT: u64 = 1 << 32;

/// The use of one key, as far as one agent knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wear {
    /// The estimated pings and acks of all members.
    pub(crate) probes: u64,
    /// All other messages of this agent.
    pub(crate) other: u64,
}

impl Wear {
    /// Adds the messages that the agent has encrypted in a period that had time for `probes` pings and acks.
    pub(super) fn add(&mut self, sealed: u64, probes: u64, members: u64) {
        let probes = probes.min(sealed);
        self.probes = self.probes.saturating_add(probes.saturating_mul(members));
        self.other = self.other.saturating_add(sealed - probes);
    }

    /// Combines what two agents know. Both have estimated the same probes.
    pub(crate) fn merge(self, with: Self) -> Self {
        Self { probes: self.probes.max(with.probes), other: self.other.saturating_add(with.other) }
    }

    /// Warns at half of the limit, which leaves as much time as has passed since the last rotation.
    pub(crate) fn finding(
        self,
        key: &str,
        members: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Option<Finding> {
        let messages = self.probes.saturating_add(self.other);
        (messages >= LIMIT / 2).then(|| {
            Kind::KeyWearingOut.about(
                members,
                format!(
                    "The key {} has encrypted about {} % of the messages that are safe with AES-GCM.",
                    output::cell(key),
                    messages.saturating_mul(100) / LIMIT
                ),
                "Run \"mingle keys rotate\". Without Serf agents, you can also switch --cipher to \
                 xchacha20-poly1305, whose keys never wear out.",
            )
        })
    }
}

/// The use of the installed keys, by their fingerprint.
#[derive(Default)]
pub struct KeyWear(pub(super) Mutex<Keys>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Keys {
    pub(super) keys: BTreeMap<String, Wear>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_idle_cluster_is_warned_with_half_of_the_time_left() {
        const DAY: u64 = 2 * 86_400;
        for members in [3, 20, 100] {
            let (mut wear, mut days) = (Wear::default(), 0);
            while wear.finding("k", ["a"]).is_none() {
                wear.add(DAY, DAY, members);
                days += 1;
            }
            assert_eq!(days, (LIMIT / 2).div_ceil(DAY * members));
        }
    }

    #[test]
    fn the_traffic_of_a_busy_agent_is_not_taken_for_that_of_all() {
        let [mut busy, mut idle] = [Wear::default(); 2];
        busy.add(1_000_020, 20, 100);
        idle.add(20, 20, 100);
        assert_eq!(busy.merge(idle), Wear { probes: 2000, other: 1_000_000 });
    }
}
