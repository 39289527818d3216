use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Instant;

/// The time in which a node stays out of the cluster, because it kept failing and returning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rest {
    /// The reason for it.
    pub reason: RestReason,
    /// The time when it began.
    pub since: Instant,
    /// The time since which other members have answered this node.
    pub calm_since: Instant,
    /// The length that this calm must reach before the node returns.
    pub needs: Duration,
}

/// Why a node rests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RestReason {
    /// The cluster declared it dead twice in a short time, while the others were well.
    Deaths,
    /// It was accused again and again, and most of its packets got no answer.
    Loss,
}

impl RestReason {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Deaths => "deaths",
            Self::Loss => "loss",
        }
    }
}

impl fmt::Display for RestReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deaths => "it was declared dead again soon after it had returned",
            Self::Loss => "it was accused again and again, and most of its packets get lost",
        })
    }
}
