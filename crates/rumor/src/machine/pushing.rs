//! Pushes each change along the tree, and raises an alarm if a part of the tree may miss it.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_reconcile::codec::Reader;
use mingle_reconcile::{Digest, Encoded, Format, MergeError};

use super::{LISTED, Machine};
use crate::links::{Dispatch, LENGTH, Moment, Push, Sender, Step};
use crate::message::{Kind, PUSH_HEAD};
use crate::tree;

/// The least time for an acknowledgement. A busy neighbour is no reason to send more.
const PATIENCE: Duration = Duration::from_millis(100);

impl Machine {
    /// Pushes changes along a tree of the listed peers instead of announcing them, or stops that.
    ///
    /// `own` is the address under which the peers list this node. All of them must understand pushes,
    /// which came with mingle 0.4.
    pub fn set_tree(&mut self, own: Option<SocketAddr>) {
        self.has_new_tree |= std::mem::replace(&mut self.own, own) != own;
    }

    /// Encodes the changes since the last call for the neighbours. Returns `true` if all came from `source`.
    pub(super) fn record(&mut self, source: Option<Sender>) -> bool {
        let lacking = self.replica.take_news();
        if lacking.is_empty() {
            return true;
        }
        // A merge makes writes of its own if a value has lost.
        let is_own = |writer| self.replica.last_writes().any(|own| own.writer == writer);
        let source = source.filter(|_| !lacking.iter().any(|after| is_own(after.writer)));
        let may_push =
            !self.links.is_empty() && self.may_share() && !self.replica.has_evicted(&lacking);
        let room = self.room - PUSH_HEAD - LENGTH;
        let delta = may_push.then(|| self.replica.share_as(Format::V2, &lacking, room)).flatten();
        let (count, delta) = (self.replica.seen().count(), delta.map(Encoded::into_vec));
        self.links.record(Step { count, at: self.now(), source, delta });
        if self.links.has_silent() || self.peers.is_lossy() {
            self.raise_alarm(count);
        }
        source.is_some()
    }

    /// Makes this node announce the writes up to a count, unless it has done so.
    pub(super) fn raise_alarm(&mut self, count: u64) {
        if self.own.is_some() && count > self.announced {
            self.alarm = self.alarm.max(Some(count));
        }
    }

    pub(super) fn push(&mut self) {
        let (now, count) = (self.now(), self.replica.seen().count());
        if std::mem::take(&mut self.has_new_tree) {
            let neighbours = self.own.map(|own| tree::neighbours(own, self.peers.listed()));
            self.links.set(&neighbours.unwrap_or_default(), now);
        }
        self.record(None);
        if self.links.expire(now) {
            self.raise_alarm(count);
        }
        let (room, timeout) = (self.room - PUSH_HEAD, PATIENCE.max(2 * self.pulls.timeout()));
        for (to, dispatch) in self.links.dispatch(Moment { now, count, room, timeout }) {
            match dispatch {
                Dispatch::Offer => self.send(to, LISTED, Kind::Offer),
                Dispatch::Pushes(pushes) => {
                    for Push { after, count, deltas } in pushes {
                        self.send(to, 0, Kind::Push { after, count, deltas: &deltas });
                    }
                }
            }
        }
    }

    pub(super) fn on_offer(&mut self, sender: Sender, theirs: &Digest) {
        self.links.hear(sender);
        // A node that cannot take writes cannot pass them on. Its silence makes the sender announce them.
        if !self.is_behind_for_size() {
            let has_all = self.replica.seen().agrees_with(theirs);
            self.send(sender, 0, Kind::Ack(if has_all { theirs.count() } else { 0 }));
        }
    }

    pub(super) fn on_push(&mut self, sender: Sender, after: u64, count: u64, deltas: &[u8]) {
        let is_next = self.links.hear(sender) >= after;
        if is_next && self.merge_pushed(sender, deltas) {
            self.acknowledge(sender, count);
        } else {
            self.send(sender, 0, Kind::Ack(0));
        }
        self.confirm_stored();
    }

    /// Returns `true` if all deltas are merged.
    fn merge_pushed(&mut self, sender: Sender, deltas: &[u8]) -> bool {
        self.record(None);
        let (reader, before) = (&mut Reader::new(deltas), self.replica.seen().count());
        let deltas = std::iter::from_fn(|| (!reader.rest().is_empty()).then(|| reader.bytes()));
        let deltas: Result<Vec<_>, _> = deltas.collect();
        let result = deltas.map_err(Into::into).and_then(|deltas| self.replica.merge_all(&deltas));
        self.counters.deltas += 1;
        match result {
            Ok(()) => {}
            Err(MergeError::TooLarge) => self.counters.too_large += 1,
            Err(_) => self.counters.invalid += 1,
        }
        if self.record(Some(sender)) {
            self.defer_save(self.replica.seen().count() - before);
        }
        result.is_ok()
    }

    pub(super) fn on_ack(&mut self, sender: Sender, count: u64) {
        if count <= self.replica.seen().count() {
            self.links.acknowledge(sender, count);
        } else {
            self.counters.invalid += 1;
        }
    }

    /// Reports to a peer that this node has all that the peer had at its count.
    pub(super) fn acknowledge(&mut self, sender: Sender, count: u64) {
        self.links.receive(sender, count);
        self.send(sender, 0, Kind::Ack(count));
    }
}
