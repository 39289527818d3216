use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use mingle_wire::{Envelope, OTHER_CIPHER, OpenError, StreamError};
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
pub(crate) const TARGET: &str = "mingle::refusals";

/// Logs why packets and streams are refused: one line for each remedy and source, at most every ten
/// seconds.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    seen: Mutex<BTreeMap<(&'static str, IpAddr), Seen>>,
}

#[derive(Debug)]
struct Seen {
    logged: Instant,
    /// The last refusal, logged or not.
    last: Instant,
}

/// A host whose packets or streams this node refused recently. Returned by
/// [`crate::Cluster::refused`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refused {
    /// The source address. For packets, anybody can forge it.
    pub from: IpAddr,
    /// The reason and what to change, as one sentence without a full stop.
    pub remedy: &'static str,
    /// `true` if the host has ended the handshake because of this node's certificate. The remedy
    /// then applies to this node.
    pub is_own_fault: bool,
}

impl Refused {
    /// Returns `true` if the host encrypts with a key that this node does not have.
    #[must_use]
    pub fn is_key_mismatch(&self) -> bool {
        remedy(OpenError::Decrypt) == Some(self.remedy)
    }
}

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The time for which a refusal or a name conflict is reported as current. The nodes in question
/// try again more often than this.
pub(crate) const RECENT: Duration = Duration::from_secs(300);
/// The most sources to track. They can be forged, so this also limits the log.
pub(crate) const MAX_SOURCES: usize = 256;
/// The length of the shortest encrypted message, in bytes: its version (1), nonce (12) and tag (16).
const MIN_ENCRYPTED: usize = 29;

impl Refusals {
    pub(crate) fn log_packet(
        &self,
        from: SocketAddr,
        reason: OpenError,
        envelope: &Envelope,
        datagram: &[u8],
    ) {
        debug!(target: TARGET, %from, reason = reason.as_str(), "packet refused");
        // Most packets of other programs have an unknown version too.
        let has_other_cipher =
            reason == OpenError::VersionUnsupported && envelope.has_other_cipher(datagram);
        if let Some(remedy) = remedy(reason).or(has_other_cipher.then_some(CIPHER))
            && self.should_log(remedy, from.ip())
        {
            warn!(target: TARGET, %from, reason = reason.as_str(), "packets are refused: {remedy}");
        }
    }

    pub(crate) fn log_stream(&self, from: SocketAddr, error: StreamError) {
        debug!(target: TARGET, %from, reason = error.as_str(), "stream refused");
        let remedy = match error {
            StreamError::Envelope(OpenError::VersionUnsupported) => Some(CIPHER),
            StreamError::Envelope(reason) => remedy(reason),
            StreamError::RemotePlaintext => remedy(OpenError::NotEncrypted),
            StreamError::RemoteEncrypted => Some(ENCRYPTED),
            StreamError::Truncated
            | StreamError::FrameTooLong
            | StreamError::MessageTooLong
            | StreamError::Message(_) => None,
        };
        if let Some(remedy) = remedy
            && self.should_log(remedy, from.ip())
        {
            warn!(target: TARGET, %from, reason = error.as_str(), "streams are refused: {remedy}");
        }
    }

    /// Logs a stream of another transport.
    pub(crate) fn log_transport(&self, from: SocketAddr, remedy: &'static str) {
        if self.should_log(remedy, from.ip()) {
            warn!(target: TARGET, %from, reason = "transport", "streams are refused: {remedy}");
        }
    }

    /// Logs a stream that has ended because of a name in a certificate.
    pub(crate) fn log_name(&self, peer: SocketAddr, remedy: &'static str, error: &io::Error) {
        if self.should_log(remedy, peer.ip()) {
            warn!(target: TARGET, from = %peer, reason = "name", "streams are refused: {error}");
        }
    }

    /// Logs a packet that could not be decoded on a node without a key. It may be encrypted.
    pub(crate) fn log_undecodable(&self, from: SocketAddr, datagram: &[u8]) {
        let versioned = matches!(datagram.first(), Some(&(0 | 1 | OTHER_CIPHER)));
        if versioned && datagram.len() >= MIN_ENCRYPTED && self.should_log(ENCRYPTED, from.ip()) {
            warn!(
                target: TARGET,
                %from, reason = "encrypted", "packets can't be decoded: {ENCRYPTED}"
            );
        }
    }

    /// Returns the hosts that were refused within [`RECENT`], ordered by remedy and address.
    pub(crate) fn recent(&self) -> Vec<Refused> {
        let now = Instant::now();
        let seen = lock(&self.seen);
        let recent = seen.iter().filter(|(_, seen)| now.duration_since(seen.last) < RECENT);
        let refused = |&(remedy, from)| Refused { from, remedy, is_own_fault: remedy == OWN_NAME };
        recent.map(|(key, _)| refused(key)).collect()
    }

    /// Notes a refusal, and returns `true` if it is time to log it.
    pub(crate) fn should_log(&self, remedy: &'static str, from: IpAddr) -> bool {
        let now = Instant::now();
        let mut seen = lock(&self.seen);
        let is_recent = |seen: &Seen| now.duration_since(seen.logged) < LOG_INTERVAL;
        if let Some(known) = seen.get_mut(&(remedy, from)) {
            known.last = now;
            let is_due = !is_recent(known);
            if is_due {
                known.logged = now;
            }
            return is_due;
        }
        if seen.len() >= MAX_SOURCES {
            seen.retain(|_, seen| is_recent(seen));
        }
        if seen.len() >= MAX_SOURCES {
            return false;
        }
        seen.insert((remedy, from), Seen { logged: now, last: now });
        true
    }
}

/// The cause and the fix for a node whose own certificate lacks its name.
pub(crate) const OWN_NAME: &str = "the peer rejects this node's certificate, because it is not for \
                                   this node's name; issue one with that name as a DNS name";

const ENCRYPTED: &str = "the peer seems to encrypt and this node has no key; if the peer belongs to \
                         another cluster that once used this address, force-leave the old member \
                         there; only if both belong to one cluster, give this node its key";

const CIPHER: &str = "the peer encrypts with a cipher that this node does not accept; give all nodes \
                      the same --cipher, and note that Serf, memberlist and \
                      mingle before 0.3 know only aes-gcm";

/// Returns what the operator can change; `None` if only the authors of the peer's program can help.
fn remedy(reason: OpenError) -> Option<&'static str> {
    match reason {
        OpenError::LabelMismatch => Some(
            "the peer has another label; if it belongs to another cluster that once used this \
             address, force-leave the old member there; only if both belong to one cluster, give \
             them the same label",
        ),
        OpenError::LabelUnexpected => {
            Some("a proxy should have removed the peer's label; check the proxy's settings")
        }
        OpenError::NotEncrypted => Some(
            "the peer does not encrypt and this node requires it; if it belongs to another cluster \
             that once used this address, force-leave the old member there; only if both belong to \
             one cluster, give the peer its key",
        ),
        OpenError::Decrypt => Some(
            "no key of this node decrypts them; if the peer belongs to another cluster that once \
             used this address, force-leave the old member there; only if both belong to one \
             cluster, compare their keys, passphrases, labels and ciphers",
        ),
        OpenError::Empty
        | OpenError::LabelMalformed
        | OpenError::VersionUnsupported
        | OpenError::TooShort
        | OpenError::Padding
        | OpenError::Checksum
        | OpenError::Compression
        | OpenError::Decompress
        | OpenError::DecompressedTooLong
        | OpenError::TooDeep
        | OpenError::Truncated => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_for_each_remedy_and_source() {
        let refusals = Refusals::default();
        let [a, b]: [IpAddr; 2] = ["10.0.0.1".parse().unwrap(), "10.0.0.2".parse().unwrap()];
        assert!(refusals.should_log("decrypt", a));
        assert!(!refusals.should_log("decrypt", a));
        assert!(refusals.should_log("decrypt", b));
        assert!(refusals.should_log("label_mismatch", a));
        let recent = refusals.recent();
        let recent: Vec<_> = recent.iter().map(|refused| (refused.remedy, refused.from)).collect();
        assert_eq!(recent, [("decrypt", a), ("decrypt", b), ("label_mismatch", a)]);
    }

    #[test]
    fn one_line_for_each_cause_whether_in_packets_or_on_streams() {
        let refusals = Refusals::default();
        let from: SocketAddr = "10.0.0.1:7946".parse().unwrap();
        let causes = [
            (OpenError::NotEncrypted, StreamError::RemotePlaintext),
            (OpenError::Decrypt, StreamError::Envelope(OpenError::Decrypt)),
        ];
        for (lines, (in_packet, on_stream)) in (1..).zip(causes) {
            refusals.log_packet(from, in_packet, &Envelope::default(), &[]);
            refusals.log_stream(from, on_stream);
            assert_eq!(lock(&refusals.seen).len(), lines);
        }
        refusals.log_undecodable(from, &[1; MIN_ENCRYPTED]);
        refusals.log_stream(from, StreamError::RemoteEncrypted);
        assert_eq!(lock(&refusals.seen).len(), 3);
    }

    #[test]
    fn forged_sources_do_not_fill_the_log() {
        let refusals = Refusals::default();
        let due = |n: u32| refusals.should_log("decrypt", IpAddr::V4(n.into()));
        assert_eq!((0..10_000).filter(|&n| due(n)).count(), MAX_SOURCES);
    }
}
