use super::frame::{Tally, append, append_raw};
use super::{End, Left, MARK, Origin, Record, VERSION};
use crate::{Event, Input, Instant, Node, Output, Room};

/// Encodes a recording. The driver takes the bytes and stores them in order.
///
/// It must report every step: call [`Journal::input`] before each [`Node::handle`],
/// [`Journal::output`] after each [`Node::poll_output`] that returned an output, and
/// [`Journal::drained`] after each that returned `None`.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    bytes: Vec<u8>,
    /// The outputs since the last record, and the packet size that they were written for.
    polled: Option<(Room, Tally)>,
}

impl Journal {
    /// Creates a journal without a segment. Call [`Journal::begin`] next.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether a segment can begin now. A node with pending outputs has no checkpoint.
    #[must_use]
    pub fn can_begin(node: &Node) -> bool {
        !node.has_outputs()
    }

    /// Begins a segment. Take the bytes of the previous one first, because the new one is appended.
    ///
    /// # Panics
    ///
    /// Panics if the node has pending outputs.
    pub fn begin(&mut self, origin: &Origin, node: &Node) {
        self.polled = None;
        self.bytes.extend_from_slice(&MARK);
        self.bytes.push(VERSION);
        append(&mut self.bytes, origin);
        append_raw(&mut self.bytes, &node.checkpoint());
    }

    /// Records the next input of the node.
    pub fn input(&mut self, now: Instant, input: &Input<'_>) {
        self.close(Left::Unknown);
        append(&mut self.bytes, &Record::Input { now, input: *input });
    }

    /// Records an output. `room` and `body` are what [`Node::poll_output`] received and filled.
    pub fn output(&mut self, room: Room, output: &Output, body: &[u8]) {
        if self.polled.is_some_and(|(before, _)| before != room) {
            self.close(Left::Unknown);
        }
        let (_, tally) = self.polled.get_or_insert_with(|| (room, Tally::default()));
        tally.add(output, body);
        if let Output::Event(Event::Member { change, member, evidence }) = output {
            let (change, member, evidence) = (*change, member.clone(), evidence.clone());
            append(&mut self.bytes, &Record::Change { change, member, evidence });
        }
    }

    /// Records that the node had no further outputs.
    pub fn drained(&mut self, room: Room) {
        self.polled.get_or_insert_with(|| (room, Tally::default()));
        self.close(Left::Nothing);
    }

    /// Ends the segment.
    pub fn end(&mut self, end: End) {
        self.close(Left::Unknown);
        append(&mut self.bytes, &Record::End(end));
    }

    /// Returns the number of bytes that [`Journal::take`] would return.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes since the last call.
    #[must_use]
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }

    fn close(&mut self, left: Left) {
        let Some((room, tally)) = self.polled.take() else { return };
        let (count, digest) = (tally.count, tally.digest());
        append(&mut self.bytes, &Record::Outputs { room, count, digest, left });
    }
}
