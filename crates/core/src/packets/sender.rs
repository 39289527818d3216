//! Sends single packets from handles directly to the socket. They do not change the node, so its
//! task is not involved.

use std::fmt;
use std::sync::{Arc, Weak};

use crate::error::SendError;
use crate::host;
use crate::host::fill_random;
use crate::packets::buffers::Outbox;
use crate::packets::bundles::Destination;
use crate::packets::sealer::Sealer;
use crate::refusals::Refused;
use crate::stats::{Tallies, Tally};
use crate::transport::{AnyTransport, Transport as _};

/// Sends packets as long as the node runs. The driver owns the transport.
pub(crate) struct PacketSender {
    transport: Weak<AnyTransport>,
    /// The largest packet in bytes, including its envelope.
    pub(crate) packet_size: usize,
}

impl PacketSender {
    pub(crate) fn new(transport: &Arc<AnyTransport>, packet_size: usize) -> Self {
        Self { transport: Arc::downgrade(transport), packet_size }
    }

    /// Returns `true` if each destination costs a connection.
    pub(crate) fn has_connections(&self) -> bool {
        self.transport.upgrade().is_some_and(|transport| transport.has_connections())
    }

    /// Updates the number of packets that the system dropped. It may read files, so another thread
    /// does.
    pub(crate) async fn count_dropped(&self, tallies: &Tallies) {
        let transport = Weak::clone(&self.transport);
        // That thread may start late, and must not keep the sockets open until then.
        let dropped = host::blocking(move || transport.upgrade()?.packets_dropped()).await;
        if let Ok(Some(dropped)) = dropped {
            tallies.set(Tally::DatagramsDropped, dropped);
        }
    }

    /// Returns the hosts that the transport has refused recently.
    pub(crate) fn refused(&self) -> Vec<Refused> {
        self.transport.upgrade().map(|transport| transport.refused()).unwrap_or_default()
    }

    /// Fails if the node has stopped.
    pub(crate) fn check_running(&self) -> Result<(), SendError> {
        if self.transport.strong_count() > 0 { Ok(()) } else { Err(SendError::Stopped) }
    }

    /// Sends the packet that `write` encodes.
    pub(crate) fn send(
        &self,
        sealer: &Sealer,
        tallies: &Tallies,
        (to, checksum): Destination,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendError> {
        let transport = self.transport.upgrade().ok_or(SendError::Stopped)?;
        let sealing = sealer.current();
        Outbox::with(|outbox| {
            outbox.body.clear();
            write(&mut outbox.body);
            let packet = outbox.seal(&sealing.envelope, checksum, &sealing.nonce(fill_random));
            // `sent` counts a failure, and a lost packet is no error.
            let _ = tallies.sent(transport.try_send_to(packet, to), packet.len(), to);
        });
        Ok(())
    }
}

impl fmt::Debug for PacketSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PacketSender")
            .field("packet_size", &self.packet_size)
            .finish_non_exhaustive()
    }
}
