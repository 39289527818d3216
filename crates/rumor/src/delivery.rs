//! Delivers each message once, in the order of its publisher.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mingle_reconcile::{Id, Item, Repair, Replica, Writer};

/// The position of one subscriber among the messages of a topic.
#[derive(Debug)]
pub struct Cursor {
    topic: Arc<str>,
    /// The last number that was delivered or skipped, by writer.
    positions: BTreeMap<Writer, u64>,
    /// The count of seen writes up to which there is nothing left to deliver.
    checked: u64,
    /// The writer whose next message waits for the disk.
    waiting: Option<Writer>,
    /// The last delivery, until the subscriber returns for the next one.
    in_progress: Option<Id>,
    /// The number of [`Filter::corrections`] that its positions account for.
    corrections: usize,
}

/// The next step of a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The message, or the last one of a gap.
    pub id: Id,
    /// The message, or the length of a gap.
    pub message: Result<Arc<Item>, u64>,
}

/// The duplicate filter: how far the messages of each writer were delivered.
///
/// With a file, a message is *reserved* on the disk before it is delivered, so that no later run
/// delivers it again. If the run ends before the message is *done*, the next run reports a gap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    marks: BTreeMap<Writer, Mark>,
    unsaved: BTreeSet<Writer>,
    /// The effects of repairs. A cursor that has passed the first id of a pair moves to the second.
    corrections: Vec<(Id, Id)>,
}

/// The last numbers of one writer that have reached each stage.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    /// Reserved by an earlier run, or delivered before a repair replaced messages.
    inherited: u64,
    reserved: u64,
    /// Reserved, and on the disk.
    saved: u64,
    delivered: u64,
    done: u64,
}

/// The part of a [`Mark`] that is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredMark {
    pub(crate) reserved: Id,
    pub(crate) done: u64,
}

impl Filter {
    /// Returns a cursor before the first message that no subscriber has received.
    pub(crate) fn cursor(&self, topic: &str) -> Cursor {
        let positions = self.marks.iter().map(|(&writer, mark)| (writer, mark.delivered)).collect();
        let (topic, corrections) = (topic.into(), self.corrections.len());
        Cursor { topic, positions, checked: 0, waiting: None, in_progress: None, corrections }
    }

    /// Remembers the withdrawn messages that were delivered, by their aliases. The messages that have
    /// taken their numbers are too late for the order, so they become a gap.
    pub(crate) fn correct(&mut self, repair: &Repair) {
        for &(id, alias) in &repair.withdrawn {
            let mark = self.marks.get(&id.writer).copied().unwrap_or_default();
            if mark.delivered.max(mark.inherited) >= id.number {
                let known = self.marks.entry(alias.writer).or_default();
                (known.reserved, known.delivered, known.done) = (1, 1, 1);
                known.inherited |= u64::from(mark.inherited >= id.number);
                self.unsaved.insert(alias.writer);
                self.corrections.push((id, alias));
            }
        }
        for &id in &repair.replaced {
            let mark = self.marks.get_mut(&id.writer);
            if let Some(mark) = mark.filter(|mark| mark.delivered >= id.number) {
                mark.inherited = mark.inherited.max(mark.delivered);
                (mark.delivered, mark.done) = (id.number - 1, mark.done.min(id.number - 1));
                self.unsaved.insert(id.writer);
                self.corrections.push((id, id.writer.at(mark.delivered)));
            }
        }
    }

    /// Returns the number of stored messages that no subscriber has received.
    pub(crate) fn pending(&self, replica: &Replica) -> usize {
        let pending = |(_, last): (u64, Id)| {
            let mark = self.marks.get(&last.writer).copied().unwrap_or_default();
            replica.after(last.writer.at(mark.delivered.max(mark.inherited))).count()
        };
        replica.seen().since(0).map(pending).sum()
    }

    /// Returns the next message or gap, without moving the cursor past it.
    pub(crate) fn peek(&mut self, cursor: &mut Cursor, replica: &Replica) -> Option<Delivery> {
        for &(passed, next) in &self.corrections[cursor.corrections..] {
            if cursor.position(passed.writer) >= passed.number {
                cursor.positions.insert(next.writer, next.number);
                cursor.in_progress.take_if(|id| id.writer == next.writer);
                cursor.checked = 0;
            }
        }
        cursor.corrections = self.corrections.len();
        loop {
            let next = self.next(cursor, replica)?;
            let is_passed = |id: Id| self.passed(cursor, id.writer) >= id.number;
            if !next.message.as_ref().is_ok_and(|it| replica.other_ids(it).any(is_passed)) {
                return Some(next);
            }
            self.reserve(next.id);
            self.deliver(cursor, next.id);
        }
    }

    /// Returns the last number of a writer that a cursor can no longer deliver.
    fn passed(&self, cursor: &Cursor, writer: Writer) -> u64 {
        cursor.position(writer).max(self.marks.get(&writer).map_or(0, |mark| mark.inherited))
    }

    /// Does the same as [`Filter::peek`], but also returns the copies that a repair has made.
    fn next(&mut self, cursor: &mut Cursor, replica: &Replica) -> Option<Delivery> {
        if let Some(id) = cursor.in_progress.take() {
            let mark = self.marks.entry(id.writer).or_default();
            mark.done = mark.done.max(id.number);
            self.unsaved.insert(id.writer);
        }
        let writer = cursor.waiting.or_else(|| cursor.next_writer(replica))?;
        cursor.waiting = Some(writer);
        let position = cursor.position(writer);
        let id = match replica.after(writer.at(self.passed(cursor, writer))).next() {
            Some(item) if item.id.number == position + 1 => {
                return Some(Delivery { id: item.id, message: Ok(Arc::clone(item)) });
            }
            Some(item) => writer.at(item.id.number - 1),
            None => replica.seen().last(writer),
        };
        Some(Delivery { id, message: Err(id.number - position) })
    }

    /// Reserves a message. Returns `true` when the reservation is on the disk.
    pub(crate) fn reserve(&mut self, id: Id) -> bool {
        let mark = self.marks.entry(id.writer).or_default();
        if mark.reserved < id.number {
            mark.reserved = id.number;
            self.unsaved.insert(id.writer);
        }
        mark.saved >= id.number
    }

    /// Moves the cursor past the result of [`Filter::peek`].
    pub(crate) fn deliver(&mut self, cursor: &mut Cursor, id: Id) {
        let mark = self.marks.entry(id.writer).or_default();
        mark.delivered = mark.delivered.max(id.number);
        cursor.positions.insert(id.writer, id.number);
        (cursor.waiting, cursor.in_progress) = (None, Some(id));
    }

    /// Ends all reservations, so that the next run continues without a gap.
    pub(crate) fn close(&mut self) {
        for (&writer, mark) in &mut self.marks {
            let closed = (mark.delivered.max(mark.inherited), mark.delivered);
            if (mark.reserved, mark.done) != closed {
                (mark.reserved, mark.done) = closed;
                self.unsaved.insert(writer);
            }
        }
    }

    pub(crate) fn has_unsaved(&self) -> bool {
        !self.unsaved.is_empty()
    }

    pub(crate) fn mark_all_unsaved(&mut self) {
        self.unsaved.extend(self.marks.keys());
    }

    pub(crate) fn take_unsaved(&mut self) -> Vec<StoredMark> {
        let stored = |writer: Writer| {
            let Mark { reserved, done, .. } = self.marks[&writer];
            StoredMark { reserved: writer.at(reserved), done }
        };
        std::mem::take(&mut self.unsaved).into_iter().map(stored).collect()
    }

    pub(crate) fn saved(&mut self, StoredMark { reserved, .. }: StoredMark) {
        self.marks.entry(reserved.writer).or_default().saved = reserved.number;
    }

    /// Restores a mark, unless a later one is known.
    pub(crate) fn raise(&mut self, mark: StoredMark) {
        let known = self.marks.get(&mark.reserved.writer).map(|it| (it.reserved, it.done));
        if known < Some((mark.reserved.number, mark.done)) {
            self.restore(mark);
        }
    }

    pub(crate) fn restore(&mut self, StoredMark { reserved, done }: StoredMark) {
        let Id { writer, number, .. } = reserved;
        let mark =
            Mark { inherited: number, reserved: number, saved: number, delivered: done, done };
        self.marks.insert(writer, mark);
    }
}

impl Cursor {
    fn position(&self, writer: Writer) -> u64 {
        self.positions.get(&writer).copied().unwrap_or(0)
    }

    /// Returns the writer with undelivered messages that has been quiet for the longest time.
    fn next_writer(&mut self, replica: &Replica) -> Option<Writer> {
        for (count, last) in replica.seen().since(self.checked) {
            let is_ours = replica.origin(last.writer).is_some_and(|it| it.topic == self.topic);
            if is_ours && self.position(last.writer) < last.number {
                return Some(last.writer);
            }
            self.checked = count;
        }
        None
    }
}
