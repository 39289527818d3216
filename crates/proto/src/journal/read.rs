use super::frame::{Found, Tally, split};
use super::{End, Left, MARK, Origin, RELEASES, Record, RecordingError, VERSION};
use crate::{Event, Input, Instant, Node, Output, Room};

/// One segment of a recording. Its entries are only checked as they are replayed.
#[derive(Clone, Debug)]
pub struct Segment<'a> {
    release: Option<&'static str>,
    origin: Origin,
    checkpoint: Placed<'a>,
    entries: Placed<'a>,
}

/// A part of a segment, and its position.
#[derive(Clone, Copy, Debug)]
struct Placed<'a> {
    at: usize,
    bytes: &'a [u8],
}

impl<'a> Segment<'a> {
    /// Reads the header, the origin and the checkpoint of a segment.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not a recording, have another version, are damaged, or end before the
    /// first entry.
    pub fn read(bytes: &'a [u8]) -> Result<Self, RecordingError> {
        let mark = bytes.len().min(MARK.len());
        if bytes[..mark] != MARK[..mark] {
            return Err(RecordingError::Foreign);
        }
        let at = MARK.len() + 1;
        let Some((&found, rest)) = bytes.get(MARK.len()..).and_then(<[u8]>::split_first) else {
            return Err(RecordingError::Empty { at: bytes.len() });
        };
        let release = RELEASES.iter().find(|it| it.0 == found).map(|it| it.1);
        if release.is_none() && found != VERSION {
            return Err(RecordingError::Version { found, known: VERSION });
        }
        let mut rest = Placed { at, bytes: rest };
        let first = rest.next_whole()?;
        let origin = postcard::from_bytes(first.bytes)
            .map_err(|_| RecordingError::Unreadable { at: first.at })?;
        let checkpoint = rest.next_whole()?;
        Ok(Self { release, origin, checkpoint, entries: rest })
    }

    /// Returns where the segment comes from.
    #[must_use]
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the release that wrote the segment, such as `0.4.0`, if that is an earlier one.
    #[must_use]
    pub fn earlier_release(&self) -> Option<&'static str> {
        self.release
    }

    /// Returns the node's checkpoint at the start of the segment. If the segment is continued, the
    /// next one starts with the checkpoint at its end.
    #[must_use]
    pub fn checkpoint(&self) -> &'a [u8] {
        self.checkpoint.bytes
    }

    /// Restores the node from the start of the segment, ready to replay the entries.
    ///
    /// # Errors
    ///
    /// Fails if another build of mingle wrote the checkpoint.
    pub fn replay(&self) -> Result<Replay<'a>, RecordingError> {
        let Placed { at, bytes } = self.checkpoint;
        let node = Node::restore(bytes).map_err(|_| RecordingError::Unreadable { at })?;
        // The fields of another build may decode by chance. Encoding them again shows the
        // difference.
        if self.release.is_none() && node.checkpoint() != bytes {
            return Err(RecordingError::Unreadable { at });
        }
        Ok(Replay {
            node,
            rest: self.entries,
            room: Room::of_packet(USUAL_ROOM),
            buffer: Vec::new(),
            may_differ: self.release.is_some(),
            differs_since: None,
            recorded: Vec::new(),
        })
    }
}

/// The packet size for the last outputs, if the recording ends before it says which one was used.
const USUAL_ROOM: usize = 1400;

impl<'a> Placed<'a> {
    fn next_whole(&mut self) -> Result<Self, RecordingError> {
        let at = self.at;
        match self.next() {
            Found::Frame { content, .. } => Ok(Placed { at, bytes: content }),
            Found::Nothing | Found::Cut => Err(RecordingError::Empty { at: at + self.bytes.len() }),
            Found::Damaged => Err(RecordingError::Damaged { at }),
        }
    }

    /// Reads the frame at the current position, and moves behind it.
    fn next(&mut self) -> Found<'a> {
        let found = split(self.bytes);
        if let Found::Frame { rest, .. } = &found {
            self.at += self.bytes.len() - rest.len();
            self.bytes = rest;
        }
        found
    }

    fn record(&mut self) -> Result<Next<'a>, RecordingError> {
        let at = self.at;
        match self.next() {
            Found::Frame { content, .. } => match postcard::from_bytes(content) {
                Ok(record) => Ok(Next::Record(record)),
                Err(_) => Err(RecordingError::Unreadable { at }),
            },
            Found::Nothing | Found::Cut => Ok(Next::Cut(at)),
            Found::Damaged => Err(RecordingError::Damaged { at }),
        }
    }
}

enum Next<'a> {
    Record(Record<'a>),
    Cut(usize),
}

/// A node that processes its recorded inputs again.
#[derive(Debug)]
pub struct Replay<'a> {
    node: Node,
    rest: Placed<'a>,
    room: Room,
    buffer: Vec<u8>,
    may_differ: bool,
    differs_since: Option<Instant>,
    recorded: Vec<Event>,
}

/// The result of one step of a replay.
#[derive(Debug)]
pub enum Advance<'a> {
    /// The node processed another input.
    Step(Step<'a>),
    /// The segment has ended.
    Ended(Ending),
}

/// One step of a replay.
#[derive(Debug)]
pub struct Step<'a> {
    /// The node's time.
    pub now: Instant,
    /// The input.
    pub input: Input<'a>,
    /// The outputs, with the bytes of packets and stream messages. If the driver passed several
    /// inputs before it asked for outputs, the last of these inputs has them all.
    pub outputs: Vec<(Output, Vec<u8>)>,
    /// The node after this step.
    pub node: &'a Node,
}

/// The end of a segment, complete or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// As intended: it is complete.
    Whole(End),
    /// It is incomplete, because the process died or the file was not fully copied.
    Cut {
        /// The end of the last complete entry.
        at: usize,
    },
}

impl<'a> Replay<'a> {
    /// Returns the node in its current state.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the time from which this program has decided differently from the earlier release that
    /// wrote the segment. The inputs after that time are still the recorded ones.
    #[must_use]
    pub fn differs_since(&self) -> Option<Instant> {
        self.differs_since
    }

    /// Returns the changes of members that the recording node reported in the last step. Recordings
    /// before mingle 0.6 contain none.
    #[must_use]
    pub fn recorded_events(&self) -> &[Event] {
        &self.recorded
    }

    /// Passes the next input to the node, and compares the outputs with the recorded ones.
    ///
    /// # Errors
    ///
    /// Fails if the next entry is damaged, or if this program decides differently from a build of
    /// the same release.
    pub fn advance(&mut self) -> Result<Advance<'_>, RecordingError> {
        let at = self.rest.at;
        let (now, input) = match self.rest.record()? {
            Next::Record(Record::Input { now, input }) => (now, input),
            Next::Record(Record::End(end)) => return Ok(Advance::Ended(Ending::Whole(end))),
            Next::Record(Record::Outputs { .. } | Record::Change { .. }) => {
                return Err(RecordingError::Damaged { at });
            }
            Next::Cut(at) => return Ok(Advance::Ended(Ending::Cut { at })),
        };
        self.node.handle(now, input);
        let outputs = self.outputs(now)?;
        Ok(Advance::Step(Step { now, input, outputs, node: &self.node }))
    }

    /// Returns the outputs before the next input.
    fn outputs(&mut self, now: Instant) -> Result<Vec<(Output, Vec<u8>)>, RecordingError> {
        let mut outputs = Vec::new();
        self.recorded.clear();
        loop {
            let mut behind = self.rest;
            match behind.record() {
                Ok(Next::Record(Record::Outputs { room, count, digest, left })) => {
                    let at = std::mem::replace(&mut self.rest, behind).at;
                    self.room = room.checked().ok_or(RecordingError::Damaged { at })?;
                    let tally = self.poll(count, &mut outputs);
                    let same = (tally.count, tally.digest()) == (count, digest);
                    let more = left == Left::Nothing && self.poll(1, &mut outputs).count > 0;
                    if !same || more {
                        if !self.may_differ {
                            return Err(RecordingError::Differs { at, now });
                        }
                        self.differs_since.get_or_insert(now);
                        self.poll(u32::MAX, &mut outputs);
                    }
                }
                Ok(Next::Record(Record::Change { change, member, evidence })) => {
                    self.rest = behind;
                    self.recorded.push(Event::Member { change, member, evidence });
                }
                Ok(Next::Cut(_)) => {
                    // The process died before it recorded the outputs, so there is nothing to
                    // compare.
                    self.poll(u32::MAX, &mut outputs);
                    return Ok(outputs);
                }
                // The next call to `advance` handles this entry, or reports the error.
                Ok(Next::Record(Record::Input { .. } | Record::End(_))) | Err(_) => {
                    return Ok(outputs);
                }
            }
        }
    }

    /// Takes up to `most` outputs from the node.
    fn poll(&mut self, most: u32, outputs: &mut Vec<(Output, Vec<u8>)>) -> Tally {
        let mut tally = Tally::default();
        while tally.count < most {
            let Some(output) = self.node.poll_output(self.room, &mut self.buffer) else { break };
            tally.add(&output, &self.buffer);
            outputs.push((output, self.buffer.clone()));
        }
        tally
    }
}
