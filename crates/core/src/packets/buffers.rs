//! Buffers for packets. A node needs them only while its task runs, so all nodes on a thread share
//! one set. That saves memory, and the buffers stay in the processor's cache.

use std::cell::Cell;
use std::thread::LocalKey;

use mingle_wire::{Checksum, Envelope, Nonce, Scratch};

/// Buffers to receive datagrams and parts of streams, and to open packets.
pub(crate) struct Inbox {
    pub(crate) received: Vec<u8>,
    pub(crate) scratch: Scratch,
}

/// Buffers to write messages and to seal packets.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) body: Vec<u8>,
    packet: Vec<u8>,
    scratch: Scratch,
}

/// One byte more than the longest datagram.
const LARGEST_DATAGRAM: usize = 65_536;

/// The buffers of a thread while they are not in use.
type Spare<T> = Cell<Option<Box<T>>>;

thread_local! {
    static INBOX: Spare<Inbox> = const { Cell::new(None) };
    static OUTBOX: Spare<Outbox> = const { Cell::new(None) };
}

/// Runs `work` with the thread's buffers. A nested call gets separate ones, for example if a
/// subscriber of the log sends a message while a packet is being written.
fn with_buffers<T: Default, R>(
    spare: &'static LocalKey<Spare<T>>,
    work: impl FnOnce(&mut T) -> R,
) -> R {
    let mut buffers = spare.take().unwrap_or_default();
    let result = work(&mut buffers);
    spare.set(Some(buffers));
    result
}

impl Default for Inbox {
    fn default() -> Self {
        Self { received: vec![0; LARGEST_DATAGRAM], scratch: Scratch::default() }
    }
}

impl Inbox {
    /// Runs `work` with the thread's buffers, which may have old content.
    pub(crate) fn with<R>(work: impl FnOnce(&mut Self) -> R) -> R {
        with_buffers(&INBOX, work)
    }
}

impl Outbox {
    /// Runs `work` with the thread's buffers, which may have old content.
    pub(crate) fn with<R>(work: impl FnOnce(&mut Self) -> R) -> R {
        with_buffers(&OUTBOX, work)
    }

    /// Seals the body, and returns the packet.
    pub(crate) fn seal(&mut self, envelope: &Envelope, checksum: Checksum, nonce: &Nonce) -> &[u8] {
        self.packet.clear();
        envelope.seal_packet_with(&self.body, checksum, nonce, &mut self.scratch, &mut self.packet);
        &self.packet
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This happens when a subscriber of the log sends each line through the node.
    #[test]
    fn nested_calls_get_separate_buffers() {
        Outbox::with(|outbox| {
            outbox.body = b"first".to_vec();
            Outbox::with(|other| other.body = b"second".to_vec());
            assert_eq!(outbox.body, b"first");
        });
        Inbox::with(|_| Inbox::with(|other| assert_eq!(other.received.len(), LARGEST_DATAGRAM)));
    }
}
