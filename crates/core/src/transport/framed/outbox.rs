//! The packets that wait for one peer.

use std::collections::VecDeque;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sync::lock;

/// The queue of one peer. It is short, because late packets are worth nothing.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    packets: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The newest open stream of each origin. A peer only dials again if its stream is broken.
    links: [Option<Link>; 3],
    is_dialling: bool,
    /// `true` if the peer was dialled again for the packets that wait. That happens only once,
    /// because a proxy may close each stream at once.
    is_redialled: bool,
    /// Why and when the last attempt to dial the peer failed.
    failed: Option<(io::ErrorKind, Instant)>,
    is_closed: bool,
}

/// An open stream for packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) origin: Origin,
    /// If both nodes have dialled, both send on the stream with the higher number.
    pub(super) number: u32,
    /// The number of streams that this node had accepted before, or 0 if it has dialled this one.
    pub(super) arrival: u64,
}

/// The way in which a stream was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// This node has dialled it.
    Dialled,
    /// It comes from the peer's address.
    Accepted,
    /// It names the peer's address, and comes from another one, such as that of a proxy. No packets
    /// are sent on it, because any host could take those of a member by naming its address.
    Relayed,
}

/// The result of adding a packet.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pushed {
    /// A stream will carry the packet.
    Waits,
    /// The caller must dial the peer.
    MustDial,
    /// An older packet was dropped, because the peer or the network is too slow.
    Displaced,
    /// The packet was dropped, because the peer could not be dialled a moment ago.
    Unreachable(io::ErrorKind),
}

const MAX_BYTES: usize = 64 << 10;
const MAX_PACKETS: usize = 64;
/// The pause after a failed attempt to dial a peer.
const PAUSE: Duration = Duration::from_millis(500);

impl Outbox {
    pub(super) fn push(&self, packet: &[u8]) -> Pushed {
        let mut queue = lock(&self.queue);
        let has_stream = queue.has_stream();
        if let Some((kind, at)) = queue.failed.filter(|_| !has_stream)
            && at.elapsed() < PAUSE
        {
            return Pushed::Unreachable(kind);
        }
        let mut pushed = if has_stream { Pushed::Waits } else { Pushed::MustDial };
        queue.is_dialling |= !has_stream;
        queue.is_redialled = false;
        while queue.bytes + packet.len() > MAX_BYTES || queue.packets.len() >= MAX_PACKETS {
            let Some(oldest) = queue.packets.pop_front() else { break };
            queue.bytes -= oldest.len();
            if has_stream {
                pushed = Pushed::Displaced;
            }
        }
        queue.bytes += packet.len();
        queue.packets.push_back(packet.to_vec());
        drop(queue);
        self.changed.notify_waiters();
        pushed
    }

    /// Notes that the peer could not be dialled.
    pub(super) fn fail(&self, kind: io::ErrorKind) {
        let mut queue = lock(&self.queue);
        queue.is_dialling = false;
        queue.failed = Some((kind, Instant::now()));
        queue.drop_stranded();
    }

    /// Returns `true` if the last attempt to dial the peer has failed.
    pub(super) fn is_unreachable(&self) -> bool {
        lock(&self.queue).failed.is_some()
    }

    /// Returns `true` if no stream is open or being dialled.
    pub(super) fn is_unconnected(&self) -> bool {
        let queue = lock(&self.queue);
        queue.links.iter().all(Option::is_none) && !queue.is_dialling
    }

    /// Returns `true` if both nodes send on another stream than this one.
    pub(super) fn is_spare(&self, link: Link) -> bool {
        link.origin != Origin::Relayed && lock(&self.queue).carrier() != Some(link)
    }

    /// Notes that a stream is open. Of two with the same origin, the one that arrived first ends.
    /// After a pause many streams wait, and they become open in any order.
    pub(super) fn begin(&self, link: Link) {
        let mut queue = lock(&self.queue);
        queue.is_dialling &= link.origin != Origin::Dialled;
        queue.failed = None;
        let newest = &mut queue.links[link.origin as usize];
        *newest = newest.filter(|other| other.arrival > link.arrival).or(Some(link));
        drop(queue);
        self.changed.notify_waiters();
    }

    /// Notes that a stream ends. Returns `true` if the caller must dial the peer, because packets wait
    /// that no other stream will carry.
    #[must_use]
    pub(super) fn end(&self, link: Link) -> bool {
        let mut queue = lock(&self.queue);
        queue.links[link.origin as usize].take_if(|current| *current == link);
        let is_stranded = !queue.has_stream() && !queue.packets.is_empty();
        let must_dial = is_stranded && !queue.is_redialled && !queue.is_closed;
        queue.is_dialling |= must_dial;
        queue.is_redialled |= must_dial;
        queue.drop_stranded();
        drop(queue);
        self.changed.notify_waiters();
        must_dial
    }

    /// Ends all streams of the peer.
    pub(super) fn close(&self) {
        lock(&self.queue).is_closed = true;
        self.changed.notify_waiters();
    }

    /// Takes all packets, each with its length before it. Waits until there is one for this stream.
    /// Returns `None` once the outbox is closed, or the stream is replaced.
    pub(super) async fn take(&self, link: Link) -> Option<Vec<u8>> {
        loop {
            let changed = self.changed.notified();
            {
                let mut queue = lock(&self.queue);
                if queue.is_closed || queue.links[link.origin as usize] != Some(link) {
                    return None;
                }
                if !queue.packets.is_empty() && queue.carrier() == Some(link) {
                    return Some(queue.take());
                }
            }
            changed.await;
        }
    }
}

impl Queue {
    /// Returns the stream on which packets are sent.
    fn carrier(&self) -> Option<Link> {
        let links = self.links.into_iter().flatten();
        links.filter(|link| link.origin != Origin::Relayed).max_by_key(|link| link.number)
    }

    /// Returns `true` if a stream for sending is open or being dialled.
    fn has_stream(&self) -> bool {
        self.carrier().is_some() || self.is_dialling
    }

    /// Drops the packets if no stream will carry them, because they would be sent much too late.
    fn drop_stranded(&mut self) {
        if !self.has_stream() {
            (self.packets, self.bytes) = Default::default();
        }
    }

    fn take(&mut self) -> Vec<u8> {
        let mut frames = Vec::with_capacity(self.bytes + 2 * self.packets.len());
        self.bytes = 0;
        for packet in std::mem::take(&mut self.packets) {
            let length = u16::try_from(packet.len()).expect("`try_send_to` checks the length");
            frames.extend(length.to_be_bytes());
            frames.extend(packet);
        }
        frames
    }
}
