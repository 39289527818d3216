//! The peers that are ahead, and the pull that runs in packets.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::{Digest, Replica};

use crate::directory::MAX_RTT;

#[derive(Clone, Debug, Default)]
pub(crate) struct Pulls {
    waiting: VecDeque<Source>,
    /// The only pull in a packet, with its deadline.
    running: Option<(Source, Instant)>,
    refusal: Option<Refusal>,
}

/// The last delta that was too large.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    /// The number of writes of its sender.
    writes: u64,
    /// The bytes that both nodes stored together.
    size: u64,
    /// Peers with as many writes are not asked before this time, unless the size has shrunk.
    until: Instant,
}

/// A peer that has writes that this node lacks.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) peer: SocketAddr,
    pub(crate) token: u64,
    pub(crate) digest: Digest,
    /// The bytes that it stores, if it has announced them.
    pub(crate) size: Option<u64>,
    pub(crate) via: Via,
    /// The number of writers that the pull must list, because fewer were ambiguous.
    pub(crate) must_list: Option<usize>,
    pub(crate) tries: u32,
    /// The time since which it waits for its turn.
    pub(crate) since: Instant,
    /// The earliest times for a pull in a packet and on a stream.
    pub(crate) ready: Instant,
    pub(crate) stream_ready: Instant,
    /// A limit at which it has rejected a pull.
    pub(crate) exceeds: u64,
    /// `true` if it is pulled even if its digest shows nothing new.
    pub(crate) is_needed: bool,
    /// `true` if its first sync was complete.
    pub(crate) is_synced: bool,
    /// `true` for the offer of a neighbour in another zone, whose news no other neighbour has.
    pub(crate) is_branch: bool,
    /// `true` if the pull also asks for writes that this node has seen, to compare them.
    pub(crate) is_audit: bool,
}

impl Source {
    pub(crate) const fn new(
        peer: SocketAddr,
        token: u64,
        digest: Digest,
        via: Via,
        now: Instant,
    ) -> Self {
        Self {
            peer,
            token,
            digest,
            size: None,
            via,
            must_list: None,
            tries: 0,
            since: now,
            ready: now,
            stream_ready: now,
            exceeds: 0,
            is_needed: false,
            is_synced: false,
            is_branch: false,
            is_audit: false,
        }
    }

    pub(crate) const fn due(&self) -> Instant {
        match self.via {
            Via::Packet => self.ready,
            Via::Stream => self.stream_ready,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    Packet,
    Stream,
}

const MAX_WAITING: usize = 8;
/// The limit with the sources that are needed, such as the neighbours of a hub.
const MAX_NEEDED: usize = 256;
const MAX_TRIES: u32 = 6;
/// The number of missing writes above which a delta is not expected to fit into a packet.
const MANY: u64 = 64;
/// The pause after a delta that was too large. Each attempt costs the peer a whole transfer.
const AVOIDANCE: Duration = Duration::from_secs(60);

impl Pulls {
    pub(crate) fn offer(&mut self, source: Source, now: Instant) {
        let Some(known) = self.waiting.iter_mut().find(|known| known.peer == source.peer) else {
            // Keep the latest offer, because it may be the only one with the last write.
            if self.waiting().filter(|it| !it.is_needed).count() >= MAX_WAITING
                && let Some(last) = self.waiting.iter().rposition(|it| !it.is_needed)
            {
                self.waiting.remove(last);
            }
            self.waiting.truncate(MAX_NEEDED - 1);
            return self.waiting.push_back(source);
        };
        // A delayed pull keeps its first digest, so it is dropped when the tree has brought those writes.
        if source.stream_ready <= now || known.token != source.token {
            known.digest = source.digest;
        }
        (known.token, known.size, known.is_synced) = (source.token, source.size, source.is_synced);
        known.ready = known.ready.min(source.ready);
        known.stream_ready = known.stream_ready.min(source.stream_ready);
        known.is_needed |= source.is_needed;
        known.is_branch |= source.is_branch;
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Source> {
        self.waiting.iter()
    }

    pub(crate) fn take(&mut self, peer: SocketAddr) -> Option<Source> {
        self.waiting.remove(self.waiting.iter().position(|source| source.peer == peer)?)
    }

    pub(crate) fn postpone(&mut self, peer: SocketAddr, until: Instant) {
        for source in self.waiting.iter_mut().filter(|source| source.peer == peer) {
            source.stream_ready = source.stream_ready.max(until);
        }
    }

    /// Pulls from these peers only if their digests show something new.
    pub(crate) fn release(&mut self, is_meant: impl Fn(SocketAddr) -> bool) {
        self.waiting.iter_mut().for_each(|source| source.is_needed &= !is_meant(source.peer));
    }

    /// Drops the useless sources, and chooses a way for each of the others. A packet can list `most` writers.
    pub(crate) fn update(&mut self, replica: &Replica, most: usize) {
        let (now, seen) = (replica.now().instant, replica.seen());
        if let Some((source, _)) = self.running.take_if(|(_, deadline)| *deadline <= now) {
            self.retry_later(Source { since: now, ..source });
        }
        self.waiting
            .retain(|it| it.tries < MAX_TRIES && (it.is_needed || seen.is_behind(&it.digest)));
        if let Some(refusal) = self.refusal.filter(|refusal| now < refusal.until) {
            let may_fit = |size: u64| {
                size <= replica.hard_limit() as u64 && together(size, replica) < refusal.size
            };
            (self.waiting)
                .retain(|it| it.digest.count() < refusal.writes || it.size.is_some_and(may_fit));
        }
        for source in self.waiting.iter_mut().filter(|source| source.ready <= now) {
            let is_far_ahead = source.digest.count().saturating_sub(seen.count()) > MANY;
            let is_too_long = source.must_list.is_some() && seen.writers() > most;
            // A path that drops long packets still lets a stream through.
            if is_far_ahead || is_too_long || source.tries == MAX_TRIES - 1 {
                source.via = Via::Stream;
            }
        }
    }

    /// Starts a pull in a packet. `timeout` is that of the first try.
    pub(crate) fn start(&mut self, mut source: Source, now: Instant, timeout: Duration) {
        let timeout = (timeout * (1 << (source.tries / 2))).min(MAX_RTT);
        source.tries += 1;
        self.running = Some((source, now + timeout));
    }

    fn retry_later(&mut self, source: Source) {
        if let Some(known) = self.waiting.iter_mut().find(|known| known.peer == source.peer) {
            known.tries = source.tries;
            known.stream_ready = known.stream_ready.min(source.stream_ready);
            known.is_needed |= source.is_needed;
            known.is_branch |= source.is_branch;
        } else {
            self.waiting.push_back(source);
        }
    }

    /// Ends the running pull if it went to this peer.
    pub(crate) fn finish(&mut self, peer: SocketAddr) -> Option<Source> {
        self.running.take_if(|(source, _)| source.peer == peer).map(|(source, _)| source)
    }

    /// Queues a pull again. It keeps its turn.
    pub(crate) fn repeat(&mut self, mut source: Source) {
        if let Some(later) = self.take(source.peer) {
            source.stream_ready = source.stream_ready.min(later.stream_ready);
            source.is_needed |= later.is_needed;
            source.is_branch |= later.is_branch;
        }
        self.waiting.push_front(source);
    }

    /// Pauses all pulls from peers that have as many `writes` as one whose delta was too large.
    pub(crate) fn refused(&mut self, writes: u64, size: Option<u64>, replica: &Replica) {
        let size = together(size.unwrap_or(u64::MAX), replica);
        self.refusal = Some(Refusal { writes, size, until: replica.now().instant + AVOIDANCE });
    }

    /// Notes that this node has all writes of a peer that has this many.
    pub(crate) fn caught_up(&mut self, writes: u64) {
        self.refusal.take_if(|refusal| refusal.writes <= writes);
    }

    /// Returns the number of writes of the peer whose delta was too large.
    pub(crate) fn refused_writes(&self) -> Option<u64> {
        self.refusal.map(|refusal| refusal.writes)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_none() && self.waiting.is_empty()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.running.as_ref().map(|&(_, deadline)| deadline)
    }
}

fn together(size: u64, replica: &Replica) -> u64 {
    size.saturating_add(replica.stored_bytes() as u64)
}

#[cfg(test)]
mod tests {
    use mingle_reconcile::Now;

    use super::*;

    #[test]
    fn a_late_pull_keeps_its_right_to_a_stream() {
        let (now, replica) = (Instant::ORIGIN, Replica::new("a", 1, 1 << 20, Now::ORIGIN));
        let source = Source::new(([10, 0, 0, 1], 1).into(), 1, Digest::default(), Via::Packet, now);
        let (offer, mut pulls) = (Source { is_needed: true, ..source.clone() }, Pulls::default());
        pulls.start(offer, now, Duration::ZERO);
        pulls.offer(Source { stream_ready: now + AVOIDANCE, ..source }, now);
        pulls.update(&replica, 10);
        assert_eq!(Vec::from_iter(pulls.waiting().map(|it| it.stream_ready)), [now]);
    }
}
