//! The connection of a replica to its peers, and the format of resumable transfers.
//!
//! A resumable request begins with [`MARK`] and a [`Position`], which is zero for a new transfer.
//! Only a new transfer continues with the machine's request. The response begins with the position
//! at which it continues, or with zero if the snapshot is gone.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use mingle_reconcile::Encoded;
use mingle_rumor::Pieces;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Core;
use crate::host::runtime::timeout;

/// The connection of a replica to its peers.
pub(crate) trait Link: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Send + Unpin;

    /// Sends a packet, which may get lost.
    fn send(&self, to: SocketAddr, packet: &[u8]);

    /// Notes that the confirmation of a peer is overdue, so packets may be lost.
    fn doubt(&self, _peer: SocketAddr) {}

    /// Opens a stream. `ConnectionRefused` means that the peer's replica has ended.
    fn dial(
        &self,
        to: SocketAddr,
        purpose: Purpose,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Protects a whole request or response, unless the streams do that.
    fn wrap(&self, message: Encoded) -> Encoded {
        message
    }

    fn unwrap(&self, _from: SocketAddr, message: Pieces) -> io::Result<Pieces> {
        Ok(message)
    }

    /// Returns `true` if a peer is unreachable, but is expected to return.
    fn has_missing_peers(&self) -> bool {
        false
    }

    /// Returns `true` if no peer is reachable, and none is about to be found.
    fn is_alone(&self) -> bool {
        false
    }

    /// Passes packets, requests and the list of peers to the machine, until the replica is closed.
    fn listen(self: Arc<Self>, core: &Arc<Core>) -> impl Future<Output = ()> + Send;
}

#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Pull,
    Feed,
}

/// No request of the machine begins like this, because it is too long for a number.
pub(super) const MARK: [u8; 10] = [0xff; 10];
/// The longest interruption after which a transfer can resume.
pub(super) const RETENTION: Duration = Duration::from_secs(300);
/// The time without a byte after which a reader gives up a stream. A new one is faster than the
/// retransmissions of TCP, which back off during an outage.
pub(super) const STALL: Duration = Duration::from_secs(10);

/// A place in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// A random number, or 0 if the source does not retain the response.
    pub(super) snapshot: u64,
    pub(super) total: u64,
    pub(super) offset: u64,
}

impl Position {
    pub(super) const SIZE: usize = 24;

    pub(super) fn encode(self) -> Vec<u8> {
        [self.snapshot, self.total, self.offset].map(u64::to_be_bytes).concat()
    }

    pub(super) fn decode(bytes: &[u8; Self::SIZE]) -> Self {
        let mut bytes = &bytes[..];
        Self { snapshot: bytes.get_u64(), total: bytes.get_u64(), offset: bytes.get_u64() }
    }
}

pub(super) async fn within<T>(
    time: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(time, work).await?
}
