use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use super::{Directory, PeerIdentity};

/// Opens and accepts streams of bytes. [`Framed`](super::Framed) makes a complete
/// [`Transport`](super::Transport) of it.
///
/// Implement it to run a cluster over an overlay, a tunnel or a proxy. `examples/overlay.rs` does
/// that.
pub trait Dialer: Send + Sync + 'static {
    /// A stream that was accepted, before its handshake.
    type Incoming: Send + 'static;
    /// A reliable stream of bytes.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Returns the local address. Peers dial its port.
    fn local_addr(&self) -> SocketAddr;

    /// Accepts a stream, and returns it with the peer's IP address. The port does not matter.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Incoming, SocketAddr)>> + Send;

    /// Completes an accepted stream. This runs for many streams at once, and has 5 s for each.
    fn handshake(
        &self,
        incoming: Self::Incoming,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Opens a stream to a peer.
    fn dial(&self, to: SocketAddr) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// See [`Transport::refuses_only_if_closed`](super::Transport::refuses_only_if_closed).
    fn refuses_only_if_closed(&self) -> bool {
        false
    }

    /// See [`Transport::connects_to_paused`](super::Transport::connects_to_paused).
    fn connects_to_paused(&self) -> bool {
        false
    }

    /// See [`Transport::is_encrypted`](super::Transport::is_encrypted).
    fn is_encrypted(&self) -> bool {
        false
    }

    /// See [`Transport::directory`](super::Transport::directory).
    fn directory(&self) -> Option<Arc<dyn Directory>> {
        None
    }

    /// See [`Transport::peer_identity`](super::Transport::peer_identity).
    fn peer_identity(&self, _stream: &Self::Stream) -> Option<PeerIdentity> {
        None
    }

    /// Checks that an open stream leads to the member at this address. Returns `false` if no member
    /// is known there yet: then the stream is good for joining, but not for packets. `Framed` asks for
    /// each stream that it has dialled or accepted, except for accepted streams that the node checks
    /// with [`Dialer::peer_identity`].
    ///
    /// # Errors
    ///
    /// Fails if another member is there. The stream is closed then.
    fn verify(&self, _stream: &Self::Stream, _peer: SocketAddr) -> io::Result<bool> {
        Ok(true)
    }
}
