use std::time::Duration;

use serde::Serialize;

/// The measurements of one world. Times are in seconds of simulated time, and `null` if nothing of
/// the kind happened.
///
/// First detection, full dissemination and false positives are counted as in the Lifeguard paper
/// (Dadgar, Phillips, Currey 2017, section V). A false positive is counted each time that a node
/// which is up is declared dead in another node's view. One wrong verdict therefore counts once for
/// every node that believes it.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Measured {
    /// Hours that all nodes together were up. Rates refer to this time.
    pub node_hours: f64,
    /// The number of times that a healthy node was declared dead. The node was up, no fault
    /// concerned it, and no cut concerned the observer.
    ///
    /// A fault concerns a node while it lasts, and afterwards for as long as a probe and a
    /// suspicion may take. Cuts (`partition`, `link`) concern the nodes on the smaller side, or all
    /// nodes if no side is the largest. Other faults concern the nodes that they name.
    pub false_failures: u64,
    /// The part of [`Self::false_failures`] in the views of nodes that a fault concerned, such as
    /// slow or paused ones. The rest is Lifeguard's "false positives at healthy members".
    pub false_failures_at_concerned: u64,
    /// The number of times that a node that was up was declared dead while a fault concerned it, or
    /// in the view of a node that a cut concerned. These verdicts are wrong, but have a reason.
    pub failures_of_concerned: u64,
    /// The number of times that a node that was up was declared dead at an incarnation of an
    /// earlier process. That process had indeed ended, but the news came late.
    pub late_failures: u64,
    /// The nodes whose suspicions expired and led to false failures, with or without a reason: the
    /// ten with the most.
    pub false_verdicts_by: Vec<Times>,
    /// The number of times that a node was seen to leave although it was up and stayed.
    pub false_goodbyes: u64,
    /// Suspicions after a failed probe, about nodes that were up and that no fault concerned.
    pub suspicions: u64,
    /// Suspicions after a failed probe, about nodes that were up and that a fault concerned, or by
    /// nodes that a cut concerned.
    pub suspicions_of_concerned: u64,
    /// The number of times that nodes refuted an accusation with a higher incarnation.
    pub refutations: u64,
    /// The number of times that a node began to rest.
    pub rests: u64,
    /// The number of processes that ended without leaving the cluster.
    pub crashes: u64,
    /// Time from a crash until the first other node declares the member dead.
    pub detected: Distribution,
    /// Time from a crash until no node that is up sees the member live.
    pub dead_everywhere: Distribution,
    /// Crashes that some nodes still had not noticed at the end.
    pub missed_deaths: u64,
    /// Crashed nodes that were back before all others had noticed.
    pub overtaken: u64,
    /// The number of times that a node that was down was seen alive again. The observer had seen it
    /// as dead or left before, or no node saw it live any longer.
    pub returns_of_the_dead: u64,
    /// Time from a start until all nodes that are up see this process live.
    pub joined_everywhere: Distribution,
    /// Starts that some nodes still had not noticed at the end.
    pub missed_joins: u64,
    /// Time from the command to leave until the node reports that its goodbye has been sent.
    pub goodbye: Distribution,
    /// Time from the command to leave until no node that is up sees the member live.
    pub left_everywhere: Distribution,
    /// Goodbyes that some nodes still had not noticed at the end.
    pub missed_goodbyes: u64,
    /// Time from the moment that a node that is up is first seen as dead or left until all others
    /// that are up see it live again.
    pub recovered: Distribution,
    /// Nodes that are up and were seen as dead or left, and that some nodes still do not see live
    /// at the end.
    pub unrecovered: u64,
    /// Packets that a node sends per second, on average.
    pub packets_per_node_second: f64,
    /// Bytes that a node sends per second, on average: bodies of packets and stream messages,
    /// without envelopes and headers.
    pub bytes_per_node_second: f64,
    /// Bytes per second of the node that sends most.
    pub busiest_bytes_per_second: f64,
    /// The largest number of claims in any node's queue.
    pub longest_queue: u64,
    /// The node with the longest queue.
    pub longest_queue_of: String,
    /// The size of the largest packet's body, in bytes.
    pub largest_packet: u64,
    /// The size of the largest stream message, in bytes.
    pub largest_message: u64,
    /// The mean health score of all nodes over the whole time. 0 is healthy.
    pub health: f64,
    /// The worst health score of any node.
    pub worst_health: u32,
    /// Commands that nodes refused with an error.
    pub requests_refused: u64,
    /// Messages that nodes refused, and datagrams that their envelopes refused.
    pub messages_refused: u64,
}

/// The number of times that a node did something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Times {
    /// The node's name.
    pub node: String,
    /// The number of times.
    pub times: u64,
}

/// The distribution of several durations, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Distribution {
    /// The number of durations.
    pub count: u64,
    /// The median.
    pub median: Option<f64>,
    /// The 99th percentile.
    pub p99: Option<f64>,
    /// The longest duration.
    pub longest: Option<f64>,
}

impl Distribution {
    pub(crate) fn of(times: &[Duration]) -> Self {
        let mut sorted = times.to_vec();
        sorted.sort_unstable();
        // Nearest rank: the smallest value that at least `percent` of all values do not exceed.
        let at = |percent: usize| {
            let rank = (sorted.len() * percent).div_ceil(100);
            sorted.get(rank.max(1) - 1).map(Duration::as_secs_f64)
        };
        Self { count: sorted.len() as u64, median: at(50), p99: at(99), longest: at(100) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let times: Vec<Duration> = (1..=200).rev().map(Duration::from_secs).collect();
        let distribution = Distribution::of(&times);
        assert_eq!(distribution.median, Some(100.0));
        assert_eq!((distribution.p99, distribution.longest), (Some(198.0), Some(200.0)));
        assert_eq!(Distribution::of(&[]), Distribution::default());
        let one = Distribution::of(&[Duration::from_secs(3)]);
        assert_eq!((one.count, one.median, one.longest), (1, Some(3.0), Some(3.0)));
    }
}
