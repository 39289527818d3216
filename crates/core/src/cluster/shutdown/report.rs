//! The result of a shutdown.

use std::fmt;
use std::sync::Arc;

use crate::error::LeaveError;

/// The result of [`Cluster::shutdown`](crate::Cluster::shutdown).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The steps that did not finish.
    pub unfinished: Vec<Unfinished>,
    /// Up to three members that have acknowledged the leave.
    pub confirmed: Vec<Arc<str>>,
}

impl Report {
    /// Returns `true` if every step has finished.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.unfinished.is_empty()
    }
}

/// A step of a shutdown that was not confirmed in time. It may still have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unfinished {
    /// Some members may have kept sending work to this node.
    Draining {
        /// The live members that did not confirm the announcement, ordered by name.
        members: Vec<Arc<str>>,
    },
    /// The future of [`Shutdown::finish`](super::Shutdown::finish) was dropped before it completed.
    Application,
    /// Request handlers were still running.
    Requests {
        /// The number of requests without a response.
        count: usize,
    },
    /// Some callers may not have received their responses.
    Responses {
        /// The callers, ordered by name.
        members: Vec<Arc<str>>,
    },
    /// No member that stays has confirmed the last writes. A node with a state directory sends them
    /// after its next start.
    Writes {
        /// The name of the replica, such as `store.default`, or `kept` for retained messages.
        replica: String,
    },
    /// Some locks may stay held until their TTL expires.
    Locks,
    /// Some received events may not have reached their [listeners](crate::serf::Serf::listen).
    Events,
    /// Other members may see this node as failed instead of left.
    Leave(LeaveError),
    /// Some readers may not have received the last changes of this node's [state](crate::member_state).
    MemberState {
        /// The readers, ordered by name.
        members: Vec<Arc<str>>,
    },
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, rest)) = self.unfinished.split_first() else {
            return f.write_str("the shutdown is complete");
        };
        write!(f, "the shutdown is incomplete: {first}")?;
        rest.iter().try_for_each(|step| write!(f, "; {step}"))
    }
}

impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Draining { members } => {
                write!(f, "{} did not confirm that this member is draining", list(members))
            }
            Self::Application => f.write_str("the application did not finish its work"),
            Self::Requests { count: 1 } => f.write_str("1 request was still running"),
            Self::Requests { count } => write!(f, "{count} requests were still running"),
            Self::Responses { members } => {
                write!(f, "responses may not have reached {}", list(members))
            }
            Self::Writes { replica } => {
                write!(f, "no remaining member confirmed the last writes to {replica}")
            }
            Self::Locks => f.write_str("locks may stay held until their TTL expires"),
            Self::Events => f.write_str("received events may not have reached their listeners"),
            Self::Leave(error) => error.fmt(f),
            Self::MemberState { members } => {
                write!(f, "the last member state may not have reached {}", list(members))
            }
        }
    }
}

/// Quotes the first few names, which peers have chosen.
fn list(names: &[Arc<str>]) -> String {
    let shown = Vec::from_iter(names.iter().take(3).map(|name| format!("{name:?}")));
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
