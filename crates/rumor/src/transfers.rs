//! The pulls that run on streams: which ones may run together, and which ones to cancel.
//!
//! Two peers often have the same writes, and a node cannot tell that from their digests. A second
//! transfer therefore starts only if it is probably different, or as a *rival* to a slow one.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::Seen;

use crate::directory::Distances;
use crate::pulls::Source;

/// The state of a download, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The bytes received so far.
    pub received: u64,
    /// The size of the download. Peers before mingle 0.5 do not announce it.
    pub total: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    /// The oldest comes first.
    running: Vec<Transfer>,
    /// The period in which their speeds are compared.
    period: Option<(Instant, Duration)>,
    /// The peers whose streams the driver must close.
    pub(crate) cancelled: Vec<SocketAddr>,
}

#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) source: Source,
    pub(crate) terms: Terms,
    pub(crate) progress: Progress,
    pub(crate) began: Instant,
    /// The time of the first response, before which the peer has encoded the delta.
    pub(crate) answered: Option<Instant>,
    /// `true` if nearby peers have been told to wait for it.
    pub(crate) is_shared: bool,
    /// `true` if its source has left or failed. It may still resume.
    pub(crate) is_orphaned: bool,
    moved: Instant,
    /// The time that the stream needs to open and to gain speed.
    startup: Duration,
    /// The bytes received in this period.
    gain: u64,
    /// `true` if it needs more than [`SLOW`] at the speed of the last period.
    is_slow: bool,
    /// The earliest time for a rival while it moves.
    rival_at: Instant,
}

/// The conditions under which a transfer starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms {
    /// The most bytes, because a longer delta would probably repeat a running one.
    pub(crate) limit: Option<u64>,
    /// The transfers that it probably repeats.
    rivals: Vec<SocketAddr>,
}

/// Each can buffer a delta of the longest size.
const MAX_RUNNING: usize = 3;
/// The time without a byte after which other peers get their turn.
pub(crate) const STALL: Duration = Duration::from_secs(5);
/// The remaining time above which a faster source is worth looking for.
const SLOW: Duration = Duration::from_secs(60);
/// The time for which other transfers simply wait.
const BRIEF: Duration = Duration::from_secs(1);
const PERIOD: Duration = Duration::from_secs(2);
/// A rival continues if it is this many times as fast.
const MUCH_FASTER: u64 = 4;
/// The speed, in bytes per second, below which a transfer must not take the last place.
const TRICKLE: u64 = 4096;

impl Transfer {
    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        now.since(self.moved) >= self.startup + if self.is_orphaned { BRIEF } else { STALL }
    }

    /// Returns `true` if it has run for more than a moment, and is not about to end.
    pub(crate) fn is_lengthy(&self, now: Instant) -> bool {
        let age = now.since(self.began);
        age >= BRIEF && self.outlasts(2 * BRIEF, (self.progress.received, age))
    }

    /// Returns `true` if the rest takes longer than `time` at this speed.
    fn outlasts(&self, time: Duration, (bytes, per): (u64, Duration)) -> bool {
        let total = self.progress.total.unwrap_or(u64::MAX);
        let rest = u128::from(total.saturating_sub(self.progress.received));
        rest * per.as_millis() > u128::from(bytes) * time.as_millis()
    }
}

impl Transfers {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Transfer> {
        self.running.iter()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    pub(crate) fn get(&self, peer: SocketAddr) -> Option<&Transfer> {
        self.iter().find(|it| it.source.peer == peer)
    }

    pub(crate) fn get_mut(&mut self, peer: SocketAddr) -> Option<&mut Transfer> {
        self.running.iter_mut().find(|it| it.source.peer == peer)
    }

    /// Returns the terms for a new transfer of more than `size` bytes; `None` if it must wait.
    pub(crate) fn admit(
        &self,
        source: &Source,
        size: u64,
        distances: Distances<'_>,
        now: Instant,
    ) -> Option<Terms> {
        let mut terms = Terms::default();
        for other in &self.running {
            let peer = other.source.peer;
            let is_closer = distances.is_closer(source.peer, peer)
                && (distances.is_in_other_zone(peer) || other.is_lengthy(now));
            if is_closer || (source.is_branch && other.source.is_branch) {
                continue;
            }
            if other.is_stalled(now) || (other.is_slow && now >= other.rival_at) {
                terms.rivals.push(peer);
            } else {
                let limit = (other.progress.total? / 4).min(terms.limit.unwrap_or(u64::MAX));
                terms.limit = Some((size < limit && other.is_lengthy(now)).then_some(limit)?);
            }
        }
        (self.running.len() < MAX_RUNNING).then_some(terms)
    }

    pub(crate) fn start(&mut self, source: Source, terms: Terms, rtt: Duration, now: Instant) {
        for other in self.running.iter_mut().filter(|it| terms.rivals.contains(&it.source.peer)) {
            // A rival on the same link takes bandwidth, so rivals become rarer.
            other.rival_at = now + (4 * now.since(other.began)).min(5 * SLOW);
        }
        let needs_period = self.running.is_empty() || !terms.rivals.is_empty();
        self.running.push(Transfer {
            source,
            terms,
            progress: Progress::default(),
            began: now,
            answered: None,
            is_shared: false,
            is_orphaned: false,
            moved: now,
            startup: 6 * rtt,
            gain: 0,
            is_slow: false,
            rival_at: now + STALL + 12 * rtt,
        });
        if needs_period {
            self.begin_period(now);
        }
    }

    fn begin_period(&mut self, now: Instant) {
        self.running.iter_mut().for_each(|transfer| transfer.gain = 0);
        self.period = self.iter().map(|it| (now, PERIOD + it.startup)).max();
    }

    pub(crate) fn advance(&mut self, peer: SocketAddr, progress: Progress, now: Instant) {
        let Some(transfer) = self.get_mut(peer) else { return };
        transfer.answered.get_or_insert(now);
        if let gain @ 1.. = progress.received.saturating_sub(transfer.progress.received) {
            (transfer.gain, transfer.moved) = (transfer.gain + gain, now);
        }
        transfer.progress = progress;
    }

    /// Compares the speeds at the end of a period.
    pub(crate) fn judge(&mut self, now: Instant) {
        let Some((start, _)) = self.period.filter(|&(start, length)| now >= start + length) else {
            return;
        };
        let time = now.since(start);
        for transfer in &mut self.running {
            transfer.is_slow = transfer.outlasts(SLOW, (transfer.gain, time));
        }
        if let Some(loser) = self.beaten().or_else(|| self.obstacle(time)) {
            self.cancel(|it| it.source.peer == loser);
        }
        self.begin_period(now);
    }

    /// Returns the one of two rivals that is behind and not much faster. The leader always continues,
    /// so no sequence of rivals can undo progress.
    fn beaten(&self) -> Option<SocketAddr> {
        self.iter().find_map(|newer| {
            newer.terms.rivals.iter().filter_map(|&peer| self.get(peer)).find_map(|older| {
                let has_overtaken = newer.progress.received > older.progress.received;
                let (leader, other) = if has_overtaken { (newer, older) } else { (older, newer) };
                // On a shared link, a rival is only fast because it takes the leader's bandwidth.
                let is_beaten =
                    !leader.is_slow || other.gain < leader.gain.saturating_mul(MUCH_FASTER);
                is_beaten.then_some(other.source.peer)
            })
        })
    }

    /// Returns a transfer that hardly moves, if there is no place for another one.
    fn obstacle(&self, time: Duration) -> Option<SocketAddr> {
        let most = self.iter().max_by_key(|it| it.progress.received)?.source.peer;
        let slowest = self.iter().filter(|it| it.source.peer != most).min_by_key(|it| it.gain)?;
        let is_obstacle =
            self.running.len() == MAX_RUNNING && slowest.gain < TRICKLE * time.as_secs();
        is_obstacle.then_some(slowest.source.peer)
    }

    pub(crate) fn finish(&mut self, peer: SocketAddr) -> Option<Transfer> {
        let place = self.iter().position(|it| it.source.peer == peer)?;
        self.running.iter_mut().for_each(|it| it.terms.rivals.retain(|&rival| rival != peer));
        Some(self.running.remove(place))
    }

    /// Cancels the transfers whose writes have arrived with a finished one.
    pub(crate) fn supersede(&mut self, done: &Transfer, seen: &Seen, now: Instant) {
        let is_rival = |other: &Transfer| done.terms.rivals.contains(&other.source.peer);
        for other in self.running.iter_mut().filter(|other| is_rival(other)) {
            other.rival_at = now;
        }
        // A digest can hide missing writes, so the sizes must match too.
        self.cancel(|other| {
            !seen.is_behind(&other.source.digest)
                && other.progress.total.unwrap_or(0) / 2 <= done.progress.received
                && (is_rival(other) || !other.source.is_branch)
        });
    }

    /// Cancels the transfers that were interrupted long ago, and whose writes have arrived otherwise.
    pub(crate) fn drop_obsolete(&mut self, seen: &Seen, now: Instant) {
        self.cancel(|it| now.since(it.moved) > SLOW && !seen.is_behind(&it.source.digest));
    }

    pub(crate) fn cancel(&mut self, is_meant: impl Fn(&Transfer) -> bool) {
        for peer in Vec::from_iter(self.iter().filter(|it| is_meant(it)).map(|it| it.source.peer)) {
            self.finish(peer);
            self.cancelled.push(peer);
        }
    }
}
