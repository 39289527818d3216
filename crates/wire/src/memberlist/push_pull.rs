use serde::{Deserialize, Serialize};

use super::decode::node_state;
use super::encode::{optional_fields, start, write_optional_fields};
use super::kind;
use crate::differences::Differences;
use crate::msgpack::{Reader, Writer};
use crate::{DecodeError, NodeState};

/// Decodes the records of a push/pull one by one. Their structure must have been checked. An
/// invalid record yields an error and does not affect the others.
pub(crate) fn records(
    records: &[u8],
    count: u32,
) -> impl Iterator<Item = Result<NodeState<'_>, DecodeError>> {
    let mut reader = Reader::new(records);
    (0..count).map(move |_| next(&mut reader))
}

fn next<'a>(reader: &mut Reader<'a>) -> Result<NodeState<'a>, DecodeError> {
    let mut behind = *reader;
    let record = node_state(&mut behind);
    match record {
        Ok(_) => *reader = behind,
        Err(_) => reader.skip()?,
    }
    record
}

/// The encoded records of a push/pull, stored to be decoded later.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Records {
    bytes: Vec<u8>,
    /// Number of bytes already decoded.
    read: usize,
    left: u32,
}

impl Records {
    pub(crate) fn new(records: &[u8], count: u32) -> Self {
        Self { bytes: records.to_vec(), read: 0, left: count }
    }

    /// Returns the next record, or an error if it is invalid. Returns `None` after the last one.
    pub fn next_record(&mut self) -> Option<Result<NodeState<'_>, DecodeError>> {
        self.left = self.left.checked_sub(1)?;
        let mut reader = Reader::new(self.bytes.get(self.read..).unwrap_or_default());
        let record = next(&mut reader);
        self.read = self.bytes.len() - reader.rest().len();
        Some(record)
    }
}

/// Writes a push/pull record by record.
///
/// The length of the application's state always takes four bytes, which every node accepts, so that
/// [`append_user_state`] can fill it in later. Apart from that the encoding is the same as that of
/// [`crate::StreamMessage::encode`].
#[derive(Debug)]
pub struct PushPullWriter<'a> {
    writer: Writer<'a>,
    missing: u32,
}

impl<'a> PushPullWriter<'a> {
    /// Begins a message with `nodes` records at the end of `out`.
    #[must_use]
    pub fn new(out: &'a mut Vec<u8>, join: bool, nodes: u32) -> Self {
        Self::with_head(out, join, None, None, nodes)
    }

    /// Begins a step of an exchange of differences, with `nodes` records.
    #[must_use]
    pub fn of_differences(out: &'a mut Vec<u8>, differences: &Differences, nodes: u32) -> Self {
        Self::with_head(out, false, Some(differences), None, nodes)
    }

    /// Begins a message with any of the fields of the second dialect: a step of an exchange of
    /// differences, and the name for [`crate::PushPull::node`].
    #[must_use]
    pub fn with_head(
        out: &'a mut Vec<u8>,
        join: bool,
        differences: Option<&Differences>,
        node: Option<&str>,
        nodes: u32,
    ) -> Self {
        let differences = differences.map(Differences::encode).unwrap_or_default();
        let mut writer = start(out, kind::PUSH_PULL);
        writer.map(3 + optional_fields(&differences, node));
        writer.str("Join").bool(join).str("Nodes").u64(nodes.into());
        writer.str("UserStateLen").raw(&[FIXED_U32]).raw(&[0; 4]);
        write_optional_fields(&differences, node, &mut writer);
        Self { writer, missing: nodes }
    }

    /// Appends one record.
    ///
    /// # Panics
    ///
    /// Panics if there are more records than announced.
    pub fn record(&mut self, record: &NodeState<'_>) {
        self.missing = self.missing.checked_sub(1).expect("as many records as announced");
        record.encode(&mut self.writer);
    }

    /// Ends the message.
    ///
    /// # Panics
    ///
    /// Panics if there are fewer records than announced.
    pub fn finish(self) {
        assert_eq!(self.missing, 0, "as many records as announced");
    }
}

/// The MessagePack marker of a four-byte unsigned integer.
const FIXED_U32: u8 = 0xce;

/// Appends the application's state to a message written by [`PushPullWriter`]. `message` must
/// contain nothing else. Repeated calls append to the same state.
///
/// # Panics
///
/// Panics if `message` does not start with such a push/pull.
pub fn append_user_state(message: &mut Vec<u8>, state: &[u8]) {
    let place = length_place(message).expect("the message was written by PushPullWriter");
    let length = message.get_mut(place..place + 4).expect("four bytes of length");
    let so_far = u32::from_be_bytes((&*length).try_into().expect("four bytes of length"));
    let more = u32::try_from(state.len()).expect("the state is shorter than 4 GiB");
    let total = so_far.checked_add(more).expect("the state is shorter than 4 GiB");
    length.copy_from_slice(&total.to_be_bytes());
    message.extend_from_slice(state);
}

fn length_place(message: &[u8]) -> Option<usize> {
    let mut reader = Reader::new(message.strip_prefix(&[kind::PUSH_PULL])?);
    reader.map().ok()?;
    // Skips Join and Nodes with their values, then the key UserStateLen.
    reader.skip_many(5).ok()?;
    let (&marker, rest) = reader.rest().split_first()?;
    (marker == FIXED_U32).then_some(message.len() - rest.len())
}
