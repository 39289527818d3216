//! Decides from which peer to pull next.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::{Digest, Replica};

/// The peers that are ahead. They take turns, so one whose digests lie cannot starve the others.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    waiting: VecDeque<Source>,
    /// The only running pull, with its deadline.
    running: Option<(Source, Instant)>,
    /// The smoothed round trip time to all peers, and its mean deviation (RFC 6298).
    rtt: Option<(Duration, Duration)>,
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    Packet,
    Stream,
}

const MAX_WAITING: usize = 8;
const MAX_TRIES: u32 = 6;
/// The number of missing writes above which a delta is not expected to fit into a packet.
const MANY: u64 = 64;
/// The time after which the next pull starts, although a stream may still deliver its delta.
const STREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for packets until a round trip has been measured.
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_TIMEOUT: Duration = Duration::from_secs(2);
/// The least margin of a timeout, for the resolution of timers.
const MARGIN: Duration = Duration::from_millis(1);
/// The pause after a delta that was too large. Each attempt costs the peer a whole transfer.
const AVOIDANCE: Duration = Duration::from_secs(60);

impl Pulls {
    pub(crate) fn offer(&mut self, source: Source) {
        if let Some(known) = self.waiting.iter_mut().find(|known| known.peer == source.peer) {
            (known.token, known.digest, known.size) = (source.token, source.digest, source.size);
        } else {
            // Keep the latest offer, because it may be the only one with the last write.
            self.waiting.truncate(MAX_WAITING - 1);
            self.waiting.push_back(source);
        }
    }

    /// Starts the next pull, unless one is running. A packet can list `most` writers.
    pub(crate) fn start(&mut self, replica: &Replica, most: usize) -> Option<Source> {
        let (now, seen) = (replica.now().instant, replica.seen());
        if let Some((source, _)) = self.running.take_if(|(_, deadline)| *deadline <= now) {
            self.retry_later(source);
        }
        if self.running.is_some() {
            return None;
        }
        self.waiting.retain(|source| source.tries < MAX_TRIES && seen.is_behind(&source.digest));
        if let Some(refusal) = self.refusal.filter(|refusal| now < refusal.until) {
            let may_fit = |size: u64| {
                size <= replica.hard_limit() as u64 && together(size, replica) < refusal.size
            };
            (self.waiting)
                .retain(|it| it.digest.count() < refusal.writes || it.size.is_some_and(may_fit));
        }
        let mut source = self.waiting.pop_front()?;
        let is_far_ahead = source.digest.count().saturating_sub(seen.count()) > MANY;
        let is_too_long = source.must_list.is_some() && seen.writers() > most;
        // A path that drops long packets still lets a stream through.
        if is_far_ahead || is_too_long || source.tries == MAX_TRIES - 1 {
            source.via = Via::Stream;
        }
        let timeout = match source.via {
            Via::Packet => (self.timeout() * (1 << (source.tries / 2))).min(MAX_TIMEOUT),
            Via::Stream => STREAM_TIMEOUT,
        };
        source.tries += 1;
        self.running = Some((source.clone(), now + timeout));
        Some(source)
    }

    fn retry_later(&mut self, source: Source) {
        if let Some(known) = self.waiting.iter_mut().find(|known| known.peer == source.peer) {
            known.tries = source.tries;
        } else if source.via == Via::Packet {
            self.waiting.push_back(source);
        }
    }

    /// Ends the running pull if it went to this peer in this way.
    pub(crate) fn finish(&mut self, peer: SocketAddr, via: Via) -> Option<Source> {
        let is_meant = |source: &Source| source.peer == peer && source.via == via;
        self.running.take_if(|(source, _)| is_meant(source)).map(|(source, _)| source)
    }

    /// Makes this the next pull.
    pub(crate) fn repeat(&mut self, source: Source) {
        self.waiting.retain(|known| known.peer != source.peer);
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

    pub(crate) fn measured(&mut self, rtt: Duration) {
        let rtt = rtt.min(MAX_TIMEOUT);
        self.rtt = Some(self.rtt.map_or((rtt, rtt / 4), |(mean, deviation)| {
            ((mean * 7 + rtt) / 8, (deviation * 3 + mean.abs_diff(rtt)) / 4)
        }));
    }

    /// Returns the mean round trip, or zero before the first.
    pub(crate) fn round_trip(&self) -> Duration {
        self.rtt.unwrap_or_default().0
    }

    /// Returns a tighter timeout than that of TCP, because a needless retry costs only two packets.
    pub(crate) fn timeout(&self) -> Duration {
        self.rtt.map_or(FIRST_TIMEOUT, |(mean, deviation)| mean + (deviation * 2).max(MARGIN))
    }
}

fn together(size: u64, replica: &Replica) -> u64 {
    size.saturating_add(replica.stored_bytes() as u64)
}
