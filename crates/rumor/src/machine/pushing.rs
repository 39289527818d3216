//! Pushes each change along the tree, and raises an alarm if a part of the tree may miss it.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_reconcile::codec::{Malformed, Reader};
use mingle_reconcile::{Digest, Encoded, Format, MergeError};

use super::{LISTED, Machine, Output};
use crate::directory::Distances;
use crate::feed::MAX_DELTA;
use crate::links::{Dispatch, Moment, PREFIX, Push, Sender, Step};
use crate::message::{Kind, PUSH_HEAD, Report};

/// The least time for an acknowledgement. A busy neighbour is no reason to send more.
const PATIENCE: Duration = Duration::from_millis(100);
/// The same for another zone. With the retry, it outlasts a queue that has just filled up.
const ZONE_PATIENCE: Duration = Duration::from_millis(300);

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
        let has_receiver = self.links.peers().any(|peer| source.is_none_or(|it| it.0 != peer));
        let may_push = has_receiver && self.may_share() && !self.replica.has_evicted(&lacking);
        let room = if self.has_chosen_tree { MAX_DELTA } else { self.room - PUSH_HEAD - PREFIX };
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
        self.update_tree();
        self.record(None);
        if self.links.expire(now) || self.has_dead_feed() {
            self.raise_alarm(count);
        }
        let distances = Distances { directory: &self.directory, own: self.zone, usual: self.rtt };
        let timeout = |peer| {
            let least = if distances.is_in_other_zone(peer) { ZONE_PATIENCE } else { PATIENCE };
            least.max(2 * distances.timeout(peer))
        };
        let moment = Moment { now, count, room: self.room - PUSH_HEAD };
        for (to, dispatch) in self.links.dispatch(moment, timeout) {
            match dispatch {
                Dispatch::Offer => self.send(to, LISTED, Kind::Offer),
                Dispatch::Pushes(all) => {
                    self.send_pushes(to, all, |to, bytes| Output::Packet { to, bytes });
                }
                Dispatch::Feed(all) => {
                    self.send_pushes(to, all, |to, bytes| Output::Feed { to, bytes });
                }
                Dispatch::EndFeed => self.outputs.push_back(Output::EndFeed { to: to.0 }),
            }
        }
    }

    fn send_pushes(
        &mut self,
        to: Sender,
        pushes: Vec<Push>,
        output: fn(SocketAddr, Vec<u8>) -> Output,
    ) {
        for Push { after, count, deltas } in pushes {
            let kind = Kind::Push { after, count, deltas: &deltas, has_ages: self.has_chosen_tree };
            let bytes = self.encode(to, self.replica.seen().digest(0), kind);
            self.outputs.push_back(output(to.0, bytes));
        }
    }

    /// Returns `false` if the offer needs no pull, because the sender has missed an acknowledgement
    /// after which it may be able to push.
    pub(super) fn on_offer(
        &mut self,
        sender: Sender,
        theirs: &Digest,
        report: Option<Report>,
    ) -> bool {
        let received = self.links.hear(sender);
        let acknowledged = report.and_then(|report| report.acknowledged);
        // A node that cannot take writes cannot pass them on. Its silence makes the sender announce them.
        if !self.is_behind_for_size() {
            let has_all = self.replica.seen().agrees_with(theirs);
            let known = acknowledged.map_or(0, |_| received);
            self.send(sender, 0, Kind::Ack(if has_all { theirs.count() } else { known }));
        }
        acknowledged.is_none_or(|count| received <= count && received < theirs.count())
    }

    /// Returns `true` if this node or the sender of a push may have been reverted to a snapshot. The
    /// removals of one would then hit the entries that the other has under the same numbers.
    pub(super) fn may_reuse(&self, delay: Duration, deltas: &[u8], has_ages: bool) -> bool {
        let overlaps = |all: Vec<_>| all.first().is_some_and(|&(_, it)| self.replica.overlaps(it));
        self.pauses.is_in_doubt()
            || (!delay.is_zero() && unpack(deltas, has_ages).is_ok_and(overlaps))
    }

    /// Refuses a push and the rest of its flight, so that the sender makes an offer.
    pub(super) fn refuse_push(&mut self, sender: Sender) {
        self.links.forget_received(sender);
        self.send(sender, 0, Kind::Ack(0));
    }

    /// Returns `true` if the push is merged.
    pub(super) fn on_push(
        &mut self,
        sender: Sender,
        (after, count): (u64, u64),
        deltas: (&[u8], bool),
        delay: Duration,
    ) -> bool {
        let is_next = self.links.hear(sender) >= after;
        let is_merged = is_next && self.merge_pushed(sender, deltas, delay);
        if is_merged {
            self.acknowledge(sender, count);
        } else {
            self.send(sender, 0, Kind::Ack(0));
        }
        self.confirm_stored();
        is_merged
    }

    /// Returns `true` if all deltas are merged. The `delay` may only mean that the sender's clock was
    /// set back, so it shortens no TTL. If it matters, this node pulls instead.
    fn merge_pushed(
        &mut self,
        sender: Sender,
        (deltas, has_ages): (&[u8], bool),
        delay: Duration,
    ) -> bool {
        self.record(None);
        let before = self.replica.seen().count();
        let deltas = unpack(deltas, has_ages).map_err(Into::into);
        let result = deltas.and_then(|deltas| self.replica.merge_delayed(deltas, delay));
        self.counters.deltas += 1;
        match result {
            Ok(_) => {}
            Err(MergeError::TooLarge) => self.counters.too_large += 1,
            Err(_) => self.counters.invalid += 1,
        }
        if self.record(Some(sender)) {
            self.defer_save(self.replica.seen().count() - before);
        }
        result == Ok(true)
    }

    pub(super) fn on_ack(&mut self, sender: Sender, count: u64) {
        if count > self.replica.seen().count() {
            self.counters.invalid += 1;
        } else if let Some(rtt) = self.links.acknowledge(sender, count, self.now()) {
            self.note_round_trip(sender.0, rtt);
        }
    }

    /// Reports to a peer that this node has all that the peer had at its count.
    pub(super) fn acknowledge(&mut self, sender: Sender, count: u64) {
        self.links.receive(sender, count);
        self.send(sender, 0, Kind::Ack(count));
    }
}

/// Returns the deltas of a push with their ages.
fn unpack(deltas: &[u8], has_ages: bool) -> Result<Vec<(Duration, &[u8])>, Malformed> {
    let (mut reader, mut all) = (Reader::new(deltas), Vec::new());
    while !reader.rest().is_empty() {
        let age = if has_ages { reader.number()? } else { 0 };
        all.push((Duration::from_millis(age), reader.bytes()?));
    }
    Ok(all)
}
