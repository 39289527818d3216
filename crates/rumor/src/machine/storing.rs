//! The file, and the two things that wait for it: confirmations and deliveries.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_reconcile::{Id, Salvage};

use super::{LISTED, Machine};
use crate::links::Sender;
use crate::message::Kind;
use crate::{Cursor, Delivery, Pieces, RestoreError, Save, SharedSave, journal};

/// The most requests for confirmation that wait. Peers repeat those that are dropped.
const MAX_OWED: usize = 1024;
/// The longest time for which pushed writes stay unsaved. A sync costs more than all else that a write needs.
const DEFERRAL: Duration = Duration::from_secs(5);

/// The file.
impl Machine {
    /// Makes a new machine use a file, and restores its content if it exists.
    pub fn open_file(&mut self, content: Option<&[u8]>) -> Result<(), RestoreError> {
        self.open_file_pieces(content.map(|content| content.to_vec().into()))
    }

    /// Opens a file like [`Machine::open_file`], and frees the content while it is read.
    pub fn open_file_pieces(&mut self, content: Option<Pieces>) -> Result<(), RestoreError> {
        let journal = self.journal.insert(Default::default());
        content.map_or(Ok(()), |file| journal.restore(file, &mut self.replica, &mut self.filter))
    }

    /// Reads what is intact in a corrupt file, and returns the number of unreadable bytes. The writes
    /// after the damage wait for [`Machine::adopt_salvage`].
    pub fn salvage(&mut self, file: &[u8]) -> usize {
        journal::salvage(file, &self.replica, &mut self.filter, &mut self.salvage)
    }

    /// Returns `true` while salvaged writes wait that no peer has sent.
    #[must_use]
    pub fn has_salvage(&self) -> bool {
        self.replica.lacks(&self.salvage)
    }

    /// Repeats those writes. Call it only after pulling from every peer that may have them.
    pub fn adopt_salvage(&mut self) {
        let outline = self.salvage.outline();
        self.replica.adopt(std::mem::take(&mut self.salvage));
        self.loss = self.replica.lacks(&outline).then_some(outline);
    }

    /// Reads a corrupt file that an earlier run has adopted, for [`Machine::has_made_up_loss`].
    pub fn recall_loss(&mut self, file: &[u8]) {
        let mut salvage = Salvage::default();
        journal::salvage(file, &self.replica, &mut self.filter, &mut salvage);
        self.loss = self.replica.lacks(&salvage).then(|| salvage.outline());
    }

    /// Returns `true` if the writes of the corrupt file are saved again, because a peer had them after
    /// all, such as a member that had left.
    #[must_use]
    pub fn has_made_up_loss(&self) -> bool {
        self.loss
            .as_ref()
            .zip(self.journal.as_ref())
            .is_some_and(|(it, file)| it.is_within(file.saved()))
    }

    /// Returns the number of bytes at the end of the opened file that a crash had left incomplete.
    #[must_use]
    pub fn torn_bytes(&self) -> usize {
        self.journal.as_ref().map_or(0, |journal| journal.torn())
    }

    /// Returns the length of the file after the last [`Save`]; `None` if the next one replaces it.
    #[must_use]
    pub fn file_length(&self) -> Option<usize> {
        self.journal.as_ref()?.length()
    }

    /// Returns `true` if [`Machine::poll_save`] has something to write.
    #[must_use]
    pub fn must_save(&self) -> bool {
        let may_wait = |&(_, until): &_| self.owed.is_empty() && self.now() < until;
        let deferred = self.deferred.filter(may_wait).map_or(0, |(writes, _)| writes);
        self.journal.as_ref().is_some_and(|it| it.is_due(&self.replica, &self.filter, deferred))
    }

    /// Lets the last writes wait for a later save, unless a confirmation or a delivery needs one.
    pub(super) fn defer_save(&mut self, writes: u64) {
        if writes > 0 && self.journal.is_some() {
            self.deferred.get_or_insert((0, self.now() + DEFERRAL)).0 += writes;
        }
    }

    /// Returns `false` while an entry with a corrected stamp is not stored. After a crash, the disk would
    /// have the old copy and a peer the new one. Removing the old copy would then leave the new one.
    /// Also returns `false` while recent writes may have reused numbers.
    pub(super) fn may_share(&self) -> bool {
        !self.pauses.is_in_doubt() && self.replica.restamped().is_none_or(|id| self.is_stored(id))
    }

    /// Returns the next bytes for the file. Pass the result to [`Machine::handle_saved`].
    pub fn poll_save(&mut self) -> Option<Save> {
        let SharedSave { bytes, replaces, .. } = self.poll_save_shared()?;
        Some(Save { bytes: bytes.into_vec(), replaces })
    }

    /// Returns the next bytes like [`Machine::poll_save`], without copying keys and values.
    pub fn poll_save_shared(&mut self) -> Option<SharedSave> {
        let is_due = self.must_save();
        let journal = self.journal.as_mut().filter(|_| is_due)?;
        self.deferred = None;
        Some(journal.begin(&self.replica, &mut self.filter))
    }

    /// Handles the result of writing and syncing a [`Save`].
    pub fn handle_saved<E>(&mut self, result: &Result<(), E>) {
        let Some(journal) = &mut self.journal else { return };
        match result {
            Ok(()) => journal.succeeded(&mut self.filter),
            Err(_) => journal.failed(&mut self.filter),
        }
        self.confirm_stored();
    }

    /// Returns `true` if the write is in the file, or in memory if there is no file.
    #[must_use]
    pub fn is_stored(&self, id: Id) -> bool {
        let id = self.comparison.successor(id);
        self.journal.as_ref().map_or(self.replica.seen(), |journal| journal.saved()).contains(id)
    }
}

/// Confirmations.
impl Machine {
    /// Asks a peer to confirm a write when it has stored it. The packet may get lost.
    pub fn request_confirmation(&mut self, peer: SocketAddr, id: Id) {
        let id = self.comparison.successor(id);
        self.confirmed.entry(id.writer).or_default();
        let last = self.to_ask.entry((peer, id.writer)).or_insert(id);
        *last = id.max(*last);
    }

    /// Announces the latest writes to a peer that gossip has not reached yet.
    pub fn announce_to(&mut self, peer: SocketAddr) {
        self.to_inform.insert(peer);
    }

    /// Sends one packet for many waiting writes. A confirmation covers all earlier ones of its writer.
    pub(super) fn ask(&mut self) {
        for peer in std::mem::take(&mut self.to_inform) {
            self.send((peer, 0), LISTED, Kind::News);
        }
        for ((peer, _), id) in std::mem::take(&mut self.to_ask) {
            self.send((peer, 0), 0, Kind::Confirm(id));
        }
    }

    /// Returns the peers that have confirmed a write, sorted by address.
    pub fn holders(&self, id: Id) -> impl Iterator<Item = SocketAddr> {
        let (is_held, id) = (!self.comparison.is_withdrawn(id), self.comparison.successor(id));
        let all = self.confirmed.get(&id.writer).filter(|_| is_held).into_iter().flatten();
        all.filter(move |&(_, &last)| last >= id.number).map(|(&peer, _)| peer)
    }

    pub(super) fn on_confirm(&mut self, sender: Sender, id: Id) {
        if self.is_stored(id) {
            return self.send(sender, 0, Kind::Held(id));
        }
        self.owed.retain(|&other| other != (sender, id));
        if self.owed.len() == MAX_OWED {
            self.owed.pop_front();
            self.counters.confirmations_dropped += 1;
        }
        self.owed.push_back((sender, id));
    }

    pub(super) fn confirm_stored(&mut self) {
        for (sender, id) in std::mem::take(&mut self.owed) {
            if self.is_stored(id) {
                self.send(sender, 0, Kind::Held(id));
            } else {
                self.owed.push_back((sender, id));
            }
        }
    }

    pub(super) fn on_held(&mut self, peer: SocketAddr, id: Id) {
        if self.pauses.is_in_doubt() {
            return;
        }
        // Outside a cluster, the only peers may be those that list this node.
        let has_room = self.confirmed.get(&id.writer).is_some_and(|it| it.len() < MAX_OWED);
        let is_peer = self.peers.is_listed(peer) || (!self.is_listed_by_peers && has_room);
        let is_plausible = is_peer && self.replica.seen().contains(id);
        match self.confirmed.get_mut(&id.writer).filter(|_| is_plausible) {
            Some(holders) => {
                let last = holders.entry(peer).or_default();
                *last = id.number.max(*last);
            }
            None => self.counters.invalid += 1,
        }
    }
}

/// Deliveries.
impl Machine {
    /// Returns a cursor before the first message of a topic that no subscriber has received.
    #[must_use]
    pub fn subscribe(&self, topic: &str) -> Cursor {
        self.filter.cursor(topic)
    }

    /// Returns the next message or gap. With a file, each message first waits for a [`Save`].
    pub fn poll_delivery(&mut self, cursor: &mut Cursor) -> Option<Delivery> {
        let delivery = self.filter.peek(cursor, &self.replica)?;
        if self.journal.is_some() && delivery.message.is_ok() && !self.filter.reserve(delivery.id) {
            return None;
        }
        self.filter.deliver(cursor, delivery.id);
        Some(delivery)
    }

    /// Returns the number of stored messages that no subscriber has received.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.filter.pending(&self.replica)
    }

    /// Prepares the last [`Save`]s of an orderly stop. No delivery may follow.
    pub fn close(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.close();
        }
        self.filter.close();
    }
}
