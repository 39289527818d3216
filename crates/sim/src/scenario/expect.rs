use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::units::optional_duration;

/// The expected results. A scenario passes if all of them are met; results without an expectation
/// are not checked. Times and counts are limits for the worst case in each run, with the terms of
/// [`crate::Measured`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Expect {
    /// `true` if all nodes must agree at the end.
    pub agreement: bool,
    /// Longest time from the end of the faults until all nodes agree.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub agreement_within: Option<Duration>,
    /// Longest time from a crash to its first detection.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub detected_within: Option<Duration>,
    /// Longest time from a crash until no node sees the crashed one live.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub dead_everywhere_within: Option<Duration>,
    /// Longest time from a start until all nodes see the new one live.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub joined_everywhere_within: Option<Duration>,
    /// Longest time that a node takes to leave.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub goodbye_within: Option<Duration>,
    /// Longest time from the beginning of a leave until no node sees the leaving one live.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub left_everywhere_within: Option<Duration>,
    /// Longest time for which a running node that was declared dead is not seen live by all others.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub recovered_within: Option<Duration>,
    /// Maximum number of false failures. One is counted when a node is declared dead although it
    /// runs, no fault affects it, and the node that declares it dead could reach it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_failures: Option<u64>,
    /// Maximum number of times that a running node is declared dead while a fault affects it, such as
    /// a pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures_of_concerned: Option<u64>,
    /// Maximum number of times that running nodes are suspected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicions: Option<u64>,
    /// Maximum number of refutations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refutations: Option<u64>,
    /// Maximum number of times that a node begins to rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rests: Option<u64>,
    /// Minimum number of times that a node begins to rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rests_at_least: Option<u64>,
    /// Maximum number of times that a running node is seen to leave although it stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_goodbyes: Option<u64>,
    /// Maximum number of times that a stopped node is seen alive again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returns_of_the_dead: Option<u64>,
    /// Maximum length of any node's broadcast queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_queue: Option<u64>,
    /// Maximum length of a packet's body in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_packet: Option<u64>,
    /// Minimum number of refused requests. It shows that nothing fails silently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_refused_at_least: Option<u64>,
    /// Minimum number of rejected messages. It shows that hostile input is counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages_refused_at_least: Option<u64>,
    /// Maximum number of bytes in packets and streams that a node sends per second, averaged over
    /// all nodes and the whole run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_node_second: Option<f64>,
    /// A known shortcoming, because of which the scenario fails today. The report states it, and a
    /// scenario that passes nevertheless is an error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortfall: Option<String>,
}

impl Default for Expect {
    fn default() -> Self {
        Self {
            agreement: true,
            agreement_within: None,
            detected_within: None,
            dead_everywhere_within: None,
            joined_everywhere_within: None,
            goodbye_within: None,
            left_everywhere_within: None,
            recovered_within: None,
            false_failures: None,
            failures_of_concerned: None,
            suspicions: None,
            refutations: None,
            rests: None,
            rests_at_least: None,
            false_goodbyes: None,
            returns_of_the_dead: None,
            longest_queue: None,
            largest_packet: None,
            requests_refused_at_least: None,
            messages_refused_at_least: None,
            bytes_per_node_second: None,
            shortfall: None,
        }
    }
}
