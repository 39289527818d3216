//! The packets that wait for the node.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::sync::lock;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    queue: Mutex<Queue>,
    arrived: Notify,
    dropped: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    packets: VecDeque<(SocketAddr, Vec<u8>)>,
    bytes: usize,
}

/// As for the receive buffer of a UDP socket.
const MAX_BYTES: usize = 2 << 20;
/// The memory that a packet takes besides its content.
const OVERHEAD: usize = 64;

impl Inbox {
    pub(super) fn push(&self, from: SocketAddr, packet: Vec<u8>) {
        let mut queue = lock(&self.queue);
        if queue.bytes >= MAX_BYTES {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        queue.bytes += packet.len() + OVERHEAD;
        queue.packets.push_back((from, packet));
        drop(queue);
        self.arrived.notify_one();
    }

    /// See [`Transport::try_recv_from`](super::Transport::try_recv_from).
    pub(super) fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut queue = lock(&self.queue);
        let (from, packet) = queue.packets.pop_front().ok_or(io::ErrorKind::WouldBlock)?;
        queue.bytes -= packet.len() + OVERHEAD;
        drop(queue);
        let length = packet.len().min(buffer.len());
        buffer[..length].copy_from_slice(&packet[..length]);
        Ok((length, from))
    }

    /// Waits until there is a packet.
    pub(super) async fn readable(&self) {
        loop {
            let arrived = self.arrived.notified();
            if !lock(&self.queue).packets.is_empty() {
                return;
            }
            arrived.await;
        }
    }

    /// Returns the number of packets that found no room.
    pub(super) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}
