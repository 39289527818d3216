//! Compares the content with peers that have seen the same writes, and repairs a lasting difference.
//!
//! The repair needs an *audit*: a pull that also asks for writes which this node has seen. Only the
//! nodes that most of their peers contradict make one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use mingle_proto::Instant;
use mingle_reconcile::{Digest, Id, Item, MergeError, Writer};

use super::{LISTED, Machine};
use crate::links::Sender;
use crate::message::{Kind, Message};
use crate::pulls::{Source, Via};
use crate::transfers::Terms;

#[derive(Clone, Debug, Default)]
pub(super) struct Comparison {
    /// The bits in which the hashes of the last peers have differed, the latest first.
    verdicts: VecDeque<(SocketAddr, u64, Instant)>,
    /// The last differences, the latest first.
    sightings: VecDeque<Sighting>,
    /// See [`Repair::moved`](mingle_reconcile::Repair::moved).
    moved: BTreeMap<Writer, (Id, Id)>,
    /// The own writes that no peer may confirm, because they are undecided.
    withdrawn: BTreeSet<Id>,
    undecided: Vec<Arc<Item>>,
    /// The next audit. It must not start while an earlier response of its peer is being handled.
    wanted: Option<Source>,
}

#[derive(Clone, Copy, Debug)]
struct Sighting {
    bits: u64,
    /// The time from which it justifies an audit.
    due: Instant,
    /// The pause after that audit.
    pause: Duration,
}

/// The bits of a hash that cover the entries without a TTL.
const LASTING: u64 = u64::MAX << 32;
const MAX_REMEMBERED: usize = 8;
const MAX_AGE: Duration = Duration::from_secs(30);
/// The time for which a difference must last. It lets other peers answer too.
const PATIENCE: Duration = Duration::from_secs(5);
/// The same for items with a TTL, which expire a little later on some nodes.
const EXPIRY_PATIENCE: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_secs(15);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

impl Comparison {
    /// Returns the write that stands for another one since a repair.
    pub(super) fn successor(&self, id: Id) -> Id {
        self.moved.get(&id.writer).filter(|(first, _)| *first <= id).map_or(id, |&(_, last)| last)
    }

    pub(super) fn is_withdrawn(&self, id: Id) -> bool {
        self.withdrawn.contains(&id)
    }

    /// Notes the hash of a peer. Returns `true` if this node should give way to it.
    fn judge(&mut self, peer: SocketAddr, ours: u64, theirs: u64, now: Instant) -> bool {
        self.verdicts.retain(|&(other, _, at)| other != peer && now.since(at) < MAX_AGE);
        self.verdicts.truncate(MAX_REMEMBERED - 1);
        self.verdicts.push_front((peer, ours ^ theirs, now));
        if ours == theirs {
            return false;
        }
        let is_lasting = (ours ^ theirs) & LASTING != 0;
        let (mask, patience) =
            if is_lasting { (LASTING, PATIENCE) } else { (!LASTING, EXPIRY_PATIENCE) };
        let bits = (ours ^ theirs) & mask;
        let known = self.sightings.iter().position(|sighting| sighting.bits == bits);
        let known = known.and_then(|place| self.sightings.remove(place));
        let mut sighting =
            known.unwrap_or(Sighting { bits, due: now + patience, pause: FIRST_PAUSE });
        let votes = |bits| self.verdicts.iter().filter(|(_, it, _)| it & mask == bits).count();
        let is_outvoted = (votes(bits), theirs & mask) > (votes(0) + 1, ours & mask);
        let gives_way = is_outvoted && now >= sighting.due;
        if gives_way {
            sighting.due = now + sighting.pause;
            sighting.pause = LONGEST_PAUSE.min(2 * sighting.pause);
        }
        self.sightings.truncate(MAX_REMEMBERED - 1);
        self.sightings.push_front(sighting);
        gives_way
    }
}

impl Machine {
    /// Returns the items that repairs have dropped since the last call, without knowing whether they
    /// had been removed. Keep them before the next [`Save`](crate::Save), which lacks them.
    pub fn take_undecided(&mut self) -> Vec<Arc<Item>> {
        std::mem::take(&mut self.comparison.undecided)
    }

    /// Answers a probe.
    pub(super) fn reply(&self, sender: Sender, theirs: &Digest, time: u64) -> Message<'static> {
        let (seen, peer) = (self.replica.seen(), self.directory.get(&sender.0));
        let agrees = seen.agrees_with(theirs);
        let ours = seen.digest(if agrees { 0 } else { LISTED });
        let mut reply = self.message(sender, ours, Kind::Reply(time));
        // Outside a cluster, versions are unknown. Older ones ignore the hash.
        let compares = !self.is_listed_by_peers || peer.is_some_and(|peer| peer.compares);
        if let Some(report) = reply.extension.as_mut().and_then(|it| it.report.as_mut()) {
            report.content = self.replica.content().filter(|_| agrees && compares);
        }
        reply
    }

    pub(super) fn compare_content(&mut self, sender: Sender, digest: &Digest, theirs: Option<u64>) {
        if let Some((ours, theirs)) = self.replica.content().zip(theirs)
            && self.has_transfers
            && self.replica.seen().agrees_with(digest)
            && self.transfers.is_empty()
            && !self.pauses.is_in_doubt()
            && self.comparison.judge(sender.0, ours, theirs, self.replica.now().instant)
        {
            self.audit(sender, digest);
        }
    }

    pub(super) fn is_auditing(&self) -> bool {
        self.comparison.wanted.is_some()
            || self.transfers.iter().any(|it| it.source.is_audit && !it.is_stalled(self.now()))
    }

    pub(super) fn audit(&mut self, (peer, token): Sender, digest: &Digest) {
        let source = Source::new(peer, token, digest.clone(), Via::Stream, self.now());
        self.comparison.wanted = Some(Source { is_audit: true, ..source });
    }

    pub(super) fn start_audit(&mut self) {
        let Some(source) = self.comparison.wanted.take() else { return };
        self.transfers.cancel(|it| it.source.is_audit || it.source.peer == source.peer);
        self.send_cancellations();
        self.start_pull(source, Terms::default());
    }

    /// Merges the answer to an audit.
    pub(super) fn repair(&mut self, delta: &mut dyn Buf, age: Duration) -> Result<(), MergeError> {
        let lost = self.pauses.lost();
        let repair = self.replica.repair(delta, age, lost)?;
        self.end_doubt();
        if repair.differences > 0 || !repair.moved.is_empty() {
            // The waiting deltas describe the replica as it was.
            self.links.withhold_steps();
            self.comparison.verdicts.clear();
        }
        // Even removals alone count, which leave no differing item behind.
        self.counters.repairs += repair.differences.max(repair.moved.len()) as u64;
        self.filter.correct(&repair);
        let comparison = &mut self.comparison;
        comparison.moved.extend(repair.moved.into_iter().map(|moved| (moved.0.writer, moved)));
        let own = repair.undecided.iter().filter(|_| lost.is_some());
        comparison.withdrawn.extend(own.map(|item| item.id));
        comparison.undecided.extend(repair.undecided);
        Ok(())
    }
}
