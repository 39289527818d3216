//! Failures of connections that an operator can mend, in words.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io, iter};

use tracing::{debug, warn};

use crate::refusals::{Refusals, Refused, TARGET};

/// The cause of a failed connection, and what to change.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "tls"), expect(unreachable_pub, reason = "only TLS exports it"))]
pub struct Explained {
    /// The words that are the same for all peers. The log is limited for each of them.
    remedy: &'static str,
    /// The whole message, if it has more details.
    text: Option<String>,
    /// See [`Refused::is_own_fault`].
    is_own_fault: bool,
}

impl Explained {
    pub(crate) const fn new(remedy: &'static str) -> Self {
        Self { remedy, text: None, is_own_fault: false }
    }

    /// Creates an error for a peer that refuses this node's certificate.
    pub(crate) const fn own_fault(remedy: &'static str) -> Self {
        Self { remedy, text: None, is_own_fault: true }
    }

    /// Creates an error whose message has details about one peer.
    pub(super) const fn with_text(remedy: &'static str, text: String) -> Self {
        Self { remedy, text: Some(text), is_own_fault: false }
    }

    /// Returns the words that are the same for all peers.
    pub(crate) const fn remedy(&self) -> &'static str {
        self.remedy
    }

    /// Wraps the words in an error of this kind.
    pub(crate) fn into_error(self, kind: io::ErrorKind) -> io::Error {
        io::Error::new(kind, self)
    }

    /// Finds the words in an error or in its causes.
    pub(crate) fn of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        // The source of an `io::Error` skips the error that it wraps.
        let cause = |&error: &&'a (dyn Error + 'static)| match error.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => error.source(),
        };
        iter::successors(Some(error), cause).find_map(|error| error.downcast_ref())
    }
}

impl fmt::Display for Explained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text.as_deref().unwrap_or(self.remedy))
    }
}

impl Error for Explained {}

/// Recognises another transport by the first bytes of a stream. No message begins like them.
pub(crate) const fn other_transport(first: &[u8]) -> Option<&'static str> {
    match first {
        // A record of TLS with an alert or a handshake.
        [0x15 | 0x16, 0x03, ..] => {
            Some("the peer uses TLS, and this node does not; give all members the same transport")
        }
        [b'm', b'g', b'l', ..] => Some(
            "the peer uses the transport tcp, and this node does not; give all members the same \
             transport",
        ),
        [b'H', b'T', b'T', b'P', ..] => Some(
            "the peer responds with HTTP; use its port for gossip, or the transport websocket if \
             the other members use it",
        ),
        _ => None,
    }
}

/// Counts and logs the failed connections of a transport.
#[derive(Debug, Default)]
pub(super) struct Failures {
    refused: AtomicU64,
    /// The hosts that this node has refused.
    hosts: Refusals,
    /// The hosts that have dialled, and then refused this node's certificate.
    refusers: Refusals,
    /// All other causes. They are logged without regard to the peer, because a fault of this node
    /// fails the connections to all members.
    others: Refusals,
}

impl Failures {
    /// Notes a connection that a peer opened, and that did not become part of the cluster.
    pub(super) fn refuse(&self, from: SocketAddr, error: &io::Error) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        let is_due = |it: &Explained| {
            let hosts = if it.is_own_fault { &self.refusers } else { &self.hosts };
            let list = if from.ip().is_unspecified() { &self.others } else { hosts };
            list.should_log(it.remedy, from.ip())
        };
        if Explained::of(error).is_some_and(is_due) {
            warn!(target: TARGET, %from, reason = "handshake", "streams are refused: {error}");
        } else {
            debug!(target: TARGET, %from, %error, "rejected a connection");
        }
    }

    /// Notes a connection that could not be opened, or that has failed since.
    pub(super) fn fail(&self, peer: SocketAddr, error: &io::Error) {
        let is_due =
            |it: &Explained| self.others.should_log(it.remedy, Ipv4Addr::UNSPECIFIED.into());
        if Explained::of(error).is_some_and(is_due) {
            warn!(target: TARGET, %peer, "a connection has failed: {error}");
        } else {
            debug!(target: TARGET, %peer, %error, "a connection has failed");
        }
    }

    /// See [`Transport::streams_refused`](super::Transport::streams_refused).
    pub(super) fn count(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// See [`Transport::refused`](super::Transport::refused).
    pub(super) fn hosts(&self) -> Vec<Refused> {
        let refusers = self.refusers.recent().into_iter();
        let refusers = refusers.map(|host| Refused { is_own_fault: true, ..host });
        self.hosts.recent().into_iter().chain(refusers).collect()
    }
}
