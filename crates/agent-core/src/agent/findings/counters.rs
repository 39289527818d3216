//! Findings about counters that have risen in the last minutes.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use mingle::Stats;
use mingle::sync::lock;

use super::Kind;
use crate::api::findings::Finding;
use crate::settings::transport::Transport;

/// The values of [`WATCHED`] in each of the last minutes, the oldest first.
pub struct Counters(Mutex<VecDeque<Sample>>);

type Sample = [u64; 6];

pub(super) const INTERVAL: Duration = Duration::from_secs(60);
const SAMPLES: usize = 5;

/// Counters with the same cause, and the rise of their sum that is no chance.
struct Watched {
    counters: &'static [&'static str],
    rise: u64,
    kind: Kind,
    what: &'static str,
    remedy: &'static str,
}

const UNSENT: &[&str] = &["datagrams_unsent"];

static WATCHED: [Watched; 6] = [
    Watched {
        counters: &["datagrams_dropped"],
        rise: 10,
        kind: Kind::PacketsDropped,
        what: "the kernel dropped packets because the receive buffer was full",
        remedy: "Raise net.core.rmem_max, restart the agent, and check its CPU load.",
    },
    Watched {
        counters: UNSENT,
        rise: 10,
        kind: Kind::PacketsDropped,
        what: "the kernel failed to send packets",
        remedy: "Check the firewall and the routes.",
    },
    Watched {
        counters: &["accept_errors"],
        rise: 10,
        kind: Kind::PacketsDropped,
        what: "the agent could not accept connections",
        remedy: "Raise LimitNOFILE or \"ulimit -n\", and restart the agent.",
    },
    Watched {
        counters: &["streams_over_budget", "dials_refused", "relays_refused", "inquiries_refused"],
        rise: 10,
        kind: Kind::PacketsDropped,
        what: "peers sent more than the agent can handle",
        remedy: "Check the CPU load, and block hosts that are not members.",
    },
    Watched {
        counters: &["members_refused", "tombstones_dropped", "reaped_early", "seeds_refused"],
        rise: 1,
        kind: Kind::LimitReached,
        what: "the member list reached a limit",
        remedy: "Look for unknown names in \"mingle members\", and block the node that sends them.",
    },
    Watched {
        counters: &["late_wakeups"],
        rise: 3,
        kind: Kind::Overloaded,
        what: "the agent was repeatedly paused for longer than a probe interval",
        remedy: "Check the CPU load, the CPU limit and the free memory.",
    },
];

/// A single failed probe raises the health score too, for a few seconds.
const UNWELL: u64 = 3;

impl Default for Counters {
    fn default() -> Self {
        Self(Mutex::new([Sample::default()].into()))
    }
}

impl Counters {
    pub(super) fn note(&self, stats: &Stats) {
        self.add(sample(stats));
    }

    fn add(&self, sample: Sample) {
        let mut samples = lock(&self.0);
        if samples.len() == SAMPLES {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    pub(super) fn findings(&self, stats: &Stats, transport: &Transport) -> Vec<Finding> {
        let unwell = (stats.get("health_score").unwrap_or_default() >= UNWELL).then(|| {
            if stats.get("starved") == Some(1) {
                return Kind::Overloaded.here(
                    "The agent lacks CPU time, so it responds late and detects failures slowly.",
                    "Check the CPU load, the CPU limit and the free memory.",
                );
            }
            Kind::Overloaded.here(
                "The agent's timers are late or its probes fail, so it detects failures slowly.",
                "Run \"mingle why\", and check the CPU load and the network.",
            )
        });
        // Other transports also count the packets for a member that has just failed.
        let risen =
            self.risen(sample(stats)).filter(|it| transport.is_udp() || it.counters != UNSENT);
        let finding = |Watched { kind, what, remedy, .. }: &Watched| {
            kind.here(format!("In the last {SAMPLES} minutes, {what}."), *remedy)
        };
        risen.map(finding).chain(unwell).collect()
    }

    fn risen(&self, now: Sample) -> impl Iterator<Item = &'static Watched> {
        let before = lock(&self.0).front().copied().unwrap_or_default();
        let rises = now.into_iter().zip(before).map(|(now, before)| now.saturating_sub(before));
        let risen = WATCHED.iter().zip(rises).filter(|(watched, rise)| *rise >= watched.rise);
        risen.map(|(watched, _)| watched)
    }
}

fn sample(stats: &Stats) -> Sample {
    WATCHED.each_ref().map(|it| it.counters.iter().filter_map(|name| stats.get(name)).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_watched_counters_exist() {
        let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let stats = cluster.stats().await;
        for name in WATCHED.iter().flat_map(|watched| watched.counters) {
            assert_eq!(stats.get(name), Some(0), "{name}");
        }
    }

    #[test]
    fn a_rise_counts_for_five_minutes() {
        let (counters, risen) = (Counters::default(), [10, 9, 0, 0, 0, 0]);
        for _ in 0..SAMPLES {
            assert_eq!(counters.risen(risen).count(), 1);
            counters.add(risen);
        }
        assert_eq!(counters.risen(risen).count(), 0);
    }
}
