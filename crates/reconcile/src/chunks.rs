//! Splits a long delta into short ones.
//!
//! Each is an ordinary delta, so all versions read them. An interval may only name writes that the
//! reader has, so a removal comes after the writes that it removes. Each part repeats its origin,
//! which keeps the part readable if those before it are lost.

use std::collections::{BTreeMap, BTreeSet};

use crate::delta::{self, Span, in_order};
use crate::{Encoded, Format, Id, Replica, Writer};

/// The fewest bytes that an item or an interval takes, besides a key and a value.
const ELEMENT: usize = 4;
/// The fewest bytes that a part takes.
const PART: usize = 14;

/// Encodes all writes after those in `lacking`. Each delta but the last has at least `bytes`.
pub(crate) fn encode(replica: &Replica, lacking: &[Id], bytes: usize) -> Vec<Encoded> {
    let mut splitter = Splitter {
        replica,
        bytes,
        reached: lacking.iter().map(|&after| (after.writer, after)).collect(),
        owed: Vec::new(),
        spans: Vec::new(),
        places: BTreeMap::new(),
        size: 0,
        chunks: Vec::new(),
    };
    for after in lacking {
        let mut goals = vec![replica.seen().last(after.writer)];
        let mut waiting = BTreeSet::from([after.writer]);
        while let Some(&goal) = goals.last() {
            if let Some(needed) = splitter.advance(goal, &waiting) {
                waiting.insert(needed.writer);
                goals.push(needed);
            } else {
                waiting.remove(&goal.writer);
                goals.pop();
            }
        }
    }
    if !splitter.spans.is_empty() {
        splitter.cut();
    }
    splitter.chunks
}

struct Splitter<'a> {
    replica: &'a Replica,
    bytes: usize,
    /// The last write of each writer that is in a chunk, or that the reader has.
    reached: BTreeMap<Writer, Id>,
    /// The writes that the open chunk removes, and must therefore still include.
    owed: Vec<Id>,
    /// The open chunk, the place of each writer in it, and the least size of its encoding.
    spans: Vec<Span>,
    places: BTreeMap<Writer, usize>,
    size: usize,
    chunks: Vec<Encoded>,
}

impl Splitter<'_> {
    /// Adds the writes up to `goal`, or returns a write of another writer that must come first.
    /// The writers in `waiting` cannot come first, which only matters if histories have diverged.
    fn advance(&mut self, goal: Id, waiting: &BTreeSet<Writer>) -> Option<Id> {
        let (replica, after) = (self.replica, self.reached[&goal.writer]);
        let mut items = in_order(replica.after(after), replica.hidden.after(after)).peekable();
        let mut intervals = replica.removed.caused_after(after).peekable();
        loop {
            let next = [items.peek().map(|it| it.id), intervals.peek().map(|it| it.cause)];
            let Some(id) = next.into_iter().flatten().min().filter(|&id| id <= goal) else {
                self.reach(goal, 0);
                return None;
            };
            let item = items.next_if(|item| item.id == id);
            let mut size = item.map_or(0, |item| ELEMENT + item.key.len() + item.value.len());
            while let Some(interval) = intervals.next_if(|interval| interval.cause == id) {
                size += ELEMENT;
                if self.has(interval.last) {
                    continue;
                }
                if !waiting.contains(&interval.last.writer) {
                    self.reach(id.writer.at(id.number - 1), 0);
                    return Some(interval.last);
                }
                self.owed.push(interval.last);
            }
            self.reach(id, size);
        }
    }

    fn has(&self, id: Id) -> bool {
        self.reached.get(&id.writer).is_none_or(|&reached| id <= reached)
    }

    /// Extends the open chunk to a write, which adds `size` bytes.
    fn reach(&mut self, last: Id, size: usize) {
        let after = self.reached[&last.writer];
        if last <= after {
            return;
        }
        self.reached.insert(last.writer, last);
        let place = *self.places.entry(last.writer).or_insert_with(|| {
            self.spans.push(Span { base: last.writer.at(0), after, last });
            self.size += PART;
            self.spans.len() - 1
        });
        self.spans[place].last = last;
        self.size += size;
        while self.owed.last().is_some_and(|&id| self.has(id)) {
            self.owed.pop();
        }
        if self.size >= self.bytes && self.owed.is_empty() {
            self.cut();
        }
    }

    fn cut(&mut self) {
        let chunk = delta::encode_spans(self.replica, self.spans.drain(..), Format::V2, usize::MAX);
        self.chunks.extend(chunk);
        self.places.clear();
        self.size = 0;
    }
}
