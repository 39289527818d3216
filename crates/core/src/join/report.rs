use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::RequestError;
use mingle_wire::StreamError;

use crate::addresses::join_address::ResolveError;
use crate::host::sockets::permission_hint;

/// The result of a join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "if no address answered, the node is still alone: check `succeeded`"]
pub struct JoinReport {
    /// One result for each text that was given, in the same order.
    pub targets: Vec<JoinTarget>,
}

/// The result for one text that was given to a join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinTarget {
    /// The text.
    pub given: String,
    /// One attempt for each address that the text stands for, or the error of the lookup.
    pub result: Result<Vec<JoinAttempt>, ResolveError>,
}

/// An attempt to join at one address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinAttempt {
    /// The address.
    pub address: SocketAddr,
    /// The number of live members in the peer's view.
    pub result: Result<u32, JoinError>,
}

/// The reason a join at one address failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The peer can't be reached.
    #[error(
        "can't reach it: {kind}; check that an agent with the same transport listens there, and that no firewall blocks it{}",
        permission_hint(*.kind)
    )]
    Unreachable {
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The transport could not open a stream.
    #[error("can't reach it: {reason}")]
    Transport {
        /// The reason and the remedy.
        reason: Arc<str>,
    },
    /// The peer closed the stream instead of answering.
    #[error(
        "it closed the stream without a response; a node of another cluster may have this \
         address; otherwise compare the keys, ciphers, labels and transports of both nodes"
    )]
    Unanswered,
    /// The peer answered with an error.
    #[error("it rejected the join: {text:?}")]
    Remote {
        /// The peer's error message.
        text: String,
    },
    /// This node refused the peer's answer.
    #[error("its response was rejected: {reason}")]
    Refused {
        /// The reason.
        reason: StreamError,
    },
    /// The node refused the request, or the exchange failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// A node of another cluster is at the last address of a missing member. Only automatic
    /// reconnection reports this, because a join merges the clusters.
    #[error(
        "the address now belongs to {name:?}, a node of another cluster, so the clusters stay \
         separate; if the member is permanently gone, remove it with force-leave"
    )]
    Stranger {
        /// The name of that node.
        name: Arc<str>,
    },
}

/// The most bytes to store of a peer's error message.
const MAX_TEXT: usize = 256;

impl JoinError {
    /// Returns the error with the peer's message cut at [`MAX_TEXT`] bytes.
    pub(crate) fn cut_off(&self) -> Self {
        match self {
            Self::Remote { text } => {
                let end = (0..=MAX_TEXT).rfind(|&end| text.is_char_boundary(end)).unwrap_or(0);
                Self::Remote { text: text[..end].to_owned() }
            }
            Self::Unreachable { .. }
            | Self::Transport { .. }
            | Self::Unanswered
            | Self::Refused { .. }
            | Self::Request(_)
            | Self::Stranger { .. }
            | Self::Stopped => self.clone(),
        }
    }
}

impl JoinReport {
    /// Returns `true` if at least one address answered, which is enough to be in the cluster.
    #[must_use]
    pub fn succeeded(&self) -> bool {
        self.contacted() > 0
    }

    /// Returns the number of addresses that answered.
    #[must_use]
    pub fn contacted(&self) -> usize {
        let results = self.targets.iter().filter_map(|target| target.result.as_ref().ok());
        results.flatten().filter(|attempt| attempt.result.is_ok()).count()
    }
}

impl JoinReport {
    /// Returns `true` if another attempt is pointless, because this node has left or stopped.
    pub(crate) fn is_over(&self) -> bool {
        let results = self.targets.iter().filter_map(|target| target.result.as_ref().ok());
        results.flatten().any(|attempt| {
            matches!(
                attempt.result,
                Err(JoinError::Stopped | JoinError::Request(RequestError::Leaving))
            )
        })
    }
}

/// Writes one line for each address.
impl fmt::Display for JoinReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for target in &self.targets {
            match &target.result {
                Err(error) => write!(f, "{separator}{:?}: {error}", target.given)?,
                Ok(attempts) => {
                    for JoinAttempt { address, result } in attempts {
                        write!(f, "{separator}{:?} at {address}: ", target.given)?;
                        match result {
                            Ok(1) => f.write_str("joined, 1 live member there")?,
                            Ok(members) => write!(f, "joined, {members} live members there")?,
                            Err(error) => write!(f, "{error}")?,
                        }
                        separator = "\n";
                    }
                }
            }
            separator = "\n";
        }
        Ok(())
    }
}
