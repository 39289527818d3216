//! Connects a replica to peers with a transport and keys of its own.
//!
//! A stream carries one sealed packet of any length in each direction.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_reconcile::Encoded;
use mingle_rumor::Pieces;
use mingle_wire::native::Replicated;
use mingle_wire::{Checksum, Scratch};

use super::peers;
use crate::disk::files::FileLock;
use crate::host::fill_random;
use crate::host::runtime::{sleep, timeout};
use crate::packets::buffers::Inbox;
use crate::packets::sealer::Sealing;
use crate::refusals::Refusals;
use crate::registry::peers::Peers;
use crate::replication::{Core, Link, Purpose, Server, Uploads, read_request};
use crate::transport::{AnyStream, AnyTransport, Transport};

pub(super) struct Sockets {
    transport: AnyTransport,
    sealing: Arc<Sealing>,
    /// The name of the replica.
    name: String,
    peers: Arc<Peers>,
    refusals: Refusals,
    /// The lock of the replica's file, which must last as long as its task.
    _lock: Option<FileLock>,
}

/// The pause after an error of a socket, which may fail again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// It covers a TLS handshake with a retransmission at the longest supported round trip.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

impl Sockets {
    pub(super) fn new(
        transport: impl Transport,
        sealing: Arc<Sealing>,
        name: &str,
        peers: Arc<Peers>,
        lock: Option<FileLock>,
    ) -> Self {
        let (transport, name) = (AnyTransport::new(transport), name.to_owned());
        Self { transport, sealing, name, peers, refusals: Refusals::default(), _lock: lock }
    }

    fn seal(&self, body: &[u8]) -> Vec<u8> {
        let (mut plain, mut sealed) = (Vec::new(), Vec::new());
        let port = self.transport.local_addr().port().to_string();
        Replicated::new(&self.name, &port, body).encode(&mut plain);
        let (nonce, scratch) = (self.sealing.nonce(fill_random), &mut Scratch::default());
        self.sealing.envelope.seal_packet_with(&plain, Checksum::Add, &nonce, scratch, &mut sealed);
        sealed
    }

    /// Returns the body, and the port at which its sender listens.
    fn open(&self, from: SocketAddr, sealed: &[u8]) -> Option<(Vec<u8>, u16)> {
        let (envelope, mut found) = (&self.sealing.envelope, None);
        let opened = envelope.open_packet(sealed, &mut Scratch::default(), |plain| {
            let packet = Replicated::decode(plain).filter(|packet| packet.replica == self.name);
            found = packet.and_then(|it| Some((it.body.to_vec(), it.sender.parse().ok()?)));
        });
        if let Err(reason) = opened {
            self.refusals.log_packet(from, reason, envelope, sealed);
        }
        found
    }

    async fn receive(&self, core: &Core) {
        loop {
            tokio::task::coop::consume_budget().await;
            let received = self.transport.readable().await.and_then(|()| {
                Inbox::with(|Inbox { received, .. }| {
                    let (length, from) = self.transport.try_recv_from(received)?;
                    Ok((from, self.open(from, &received[..length])))
                })
            });
            match received {
                Ok((from, Some((body, _)))) => core.input().machine.handle_packet(from, &body),
                Ok((_, None)) => core.lock().refused += 1,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => sleep(ERROR_PAUSE).await,
            }
        }
    }

    async fn accept(self: &Arc<Self>, core: &Arc<Core>, server: &mut Server) {
        loop {
            let Ok(accepted) = self.transport.accept().await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            let uploads = Arc::clone(&server.uploads);
            server.serve(Arc::clone(self).answer(Arc::clone(core), accepted, uploads));
        }
    }

    async fn answer(
        self: Arc<Self>,
        core: Arc<Core>,
        (mut stream, mut from): (AnyStream, SocketAddr),
        uploads: Arc<Uploads>,
    ) -> io::Result<()> {
        let sealed = read_request(&mut stream).await;
        let Some((request, port)) = sealed.ok().and_then(|sealed| self.open(from, &sealed)) else {
            core.lock().refused += 1;
            return Ok(());
        };
        from.set_port(port);
        uploads.respond(&*self, from, request, stream).await
    }
}

impl Link for Sockets {
    type Stream = AnyStream;

    fn send(&self, to: SocketAddr, packet: &[u8]) {
        // The protocol repairs lost packets.
        let _ = self.transport.try_send_to(&self.seal(packet), to);
    }

    async fn dial(&self, to: SocketAddr, _: Purpose) -> io::Result<AnyStream> {
        timeout(DIAL_TIMEOUT, self.transport.dial(to)).await?
    }

    fn wrap(&self, message: Encoded) -> Encoded {
        self.seal(&message.into_vec()).into()
    }

    fn unwrap(&self, from: SocketAddr, message: Pieces) -> io::Result<Pieces> {
        Ok(self.open(from, &message.into_vec()).ok_or(io::ErrorKind::InvalidData)?.0.into())
    }

    async fn listen(self: Arc<Self>, core: &Arc<Core>) {
        let mut server = Server::new(core);
        tokio::select! {
            () = core.closed() => {}
            () = peers::follow(&self.peers, core, self.transport.local_addr()) => {}
            () = self.receive(core) => {}
            () = self.accept(core, &mut server) => {}
        }
        server.stop().await;
    }
}
