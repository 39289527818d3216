use super::{MAX_NODES, MAX_USER_MESSAGE, MAX_USER_STATE, kind, short};
use crate::msgpack::{ReadError, Reader, Short};
use crate::{
    Ack, Address, Alive, Dead, DecodeError, Incarnation, IndirectPing, Ip, MAX_META, MAX_NAME,
    Message, Nack, NodeState, Parties, Ping, PushPull, SECOND_DIALECT, SeqNo, Source, State,
    StreamMessage, Suspect, Versions,
};

/// Returns the state that a bare message claims for a member, judged by its first byte, or `None`
/// if it is not a claim. For a member that left, this is [`State::Dead`].
#[must_use]
pub fn claimed(part: &[u8]) -> Option<State> {
    match *part.first()? {
        kind::ALIVE | kind::SHORT_ALIVE => Some(State::Alive),
        kind::SUSPECT => Some(State::Suspect),
        kind::DEAD | kind::SHORT_DEAD => Some(State::Dead),
        _ => None,
    }
}

/// Decodes one bare message of a packet. Like Go, it ignores bytes after the message.
pub fn decode_message(part: &[u8]) -> Result<Message<'_>, DecodeError> {
    let (&kind, body) = part.split_first().ok_or(DecodeError::EmptyMessage)?;
    let reader = Reader::new(body);
    match kind {
        kind::PING => ping(reader).map(Message::Ping),
        kind::INDIRECT_PING => indirect_ping(reader).map(Message::IndirectPing),
        kind::ACK => ack(reader).map(Message::Ack),
        kind::SUSPECT => suspect(reader).map(Message::Suspect),
        kind::ALIVE => alive(reader).map(Message::Alive),
        kind::DEAD => dead(reader).map(Message::Dead),
        kind::USER => Ok(Message::User(body)),
        kind::NACK => nack(reader).map(Message::Nack),
        kind::SHORT_PING => short::ping(body).map(Message::Ping),
        kind::SHORT_ACK => short::ack(body).map(Message::Ack),
        kind::SHORT_ALIVE => short::alive(body).map(Message::Alive),
        kind::SHORT_DEAD => short::dead(body).map(Message::Dead),
        kind::COMPOUND | kind::COMPRESS => Err(DecodeError::Nested),
        _ => Err(DecodeError::UnsupportedType),
    }
}

/// Decodes one complete stream message, including the payload after its head.
///
/// Only the structure of push/pull records is checked. [`PushPull::records`] decodes them.
pub fn decode_stream(body: &[u8]) -> Result<StreamMessage<'_>, DecodeError> {
    let (&kind, rest) = body.split_first().ok_or(DecodeError::EmptyMessage)?;
    let reader = Reader::new(rest);
    match kind {
        kind::PING => ping(reader).map(StreamMessage::Ping),
        kind::ACK => ack(reader).map(StreamMessage::Ack),
        kind::PUSH_PULL => push_pull(reader).map(StreamMessage::PushPull),
        kind::USER => user_message(reader),
        SECOND_DIALECT => match user_message(reader)? {
            numbered @ StreamMessage::Numbered { .. } => Ok(numbered),
            _ => Err(DecodeError::Malformed),
        },
        kind::ERROR => error(reader).map(StreamMessage::Error),
        _ => Err(DecodeError::UnsupportedType),
    }
}

const PING: &[&str] = &["SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode"];

fn ping(reader: Reader<'_>) -> Result<Ping<'_>, DecodeError> {
    usual(reader, usual_ping, any_ping)
}

/// Tries the fast path for the usual encoding first. Both decoders give the same result for it.
fn usual<'a, T: PartialEq + std::fmt::Debug>(
    reader: Reader<'a>,
    usual: impl FnOnce(Reader<'a>) -> Option<T>,
    any: impl FnOnce(Reader<'a>) -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let Some(message) = usual(reader) else { return any(reader) };
    debug_assert_eq!(any(reader).as_ref(), Ok(&message), "both decoders agree");
    Ok(message)
}

/// Fast path for pings as Go and mingle encode them: all fields, sorted by name. Returns `None` for
/// any other encoding, which is left to [`any_ping`].
fn usual_ping(mut reader: Reader<'_>) -> Option<Ping<'_>> {
    reader.literal(b"\x85\xa4Node")?;
    let node = name(&mut reader).ok()?;
    reader.literal(b"\xa5SeqNo")?;
    let seq = SeqNo(reader.u32().ok()?);
    reader.literal(b"\xaaSourceAddr")?;
    let ip = usual_ip(&mut reader)?;
    reader.literal(b"\xaaSourceNode")?;
    let source = name(&mut reader).ok()?;
    reader.literal(b"\xaaSourcePort")?;
    let port = reader.u16().ok()?;
    let address = (port > 0).then_some(Address { ip, port });
    Some(Ping { seq, node, source: Source { address, node: source } })
}

fn usual_ip(reader: &mut Reader<'_>) -> Option<Ip> {
    match reader.chunk()? {
        [0xa4] => reader.chunk().map(Ip::V4),
        [0xb0] => reader.chunk().map(Ip::V6),
        _ => None,
    }
}

fn any_ping(mut reader: Reader<'_>) -> Result<Ping<'_>, DecodeError> {
    let mut seq = SeqNo(0);
    let mut node = "";
    let mut source = SourceFields::default();
    reader.structure(PING, |reader, field| {
        match field {
            b"SeqNo" => seq = SeqNo(reader.u32()?),
            b"Node" => node = name(reader)?,
            _ => source.read(reader, field)?,
        }
        Ok::<_, DecodeError>(())
    })?;
    Ok(Ping { seq, node, source: source.finish()? })
}

const INDIRECT_PING: &[&str] =
    &["SeqNo", "Target", "Port", "Node", "Nack", "SourceAddr", "SourcePort", "SourceNode"];

fn indirect_ping(mut reader: Reader<'_>) -> Result<IndirectPing<'_>, DecodeError> {
    let mut seq = SeqNo(0);
    let mut target = Short::default();
    let mut port = 0;
    let mut node = "";
    let mut nack = false;
    let mut source = SourceFields::default();
    reader.structure(INDIRECT_PING, |reader, field| {
        match field {
            b"SeqNo" => seq = SeqNo(reader.u32()?),
            b"Target" => target = reader.short()?,
            b"Port" => port = reader.u16()?,
            b"Node" => node = name(reader)?,
            b"Nack" => nack = reader.bool()?,
            _ => source.read(reader, field)?,
        }
        Ok::<_, DecodeError>(())
    })?;
    let target = Address { ip: ip(target)?, port };
    Ok(IndirectPing { seq, target, node, nack, source: source.finish()? })
}

/// The three fields that describe the sender of a ping. Each may be missing.
#[derive(Default)]
struct SourceFields<'a> {
    address: Short,
    port: u16,
    node: &'a str,
}

impl<'a> SourceFields<'a> {
    fn read(&mut self, reader: &mut Reader<'a>, field: &[u8]) -> Result<(), DecodeError> {
        match field {
            b"SourceAddr" => self.address = reader.short()?,
            b"SourcePort" => self.port = reader.u16()?,
            b"SourceNode" => self.node = name(reader)?,
            _ => reader.skip()?,
        }
        Ok(())
    }

    fn finish(self) -> Result<Source<'a>, DecodeError> {
        let absent = self.port == 0 || self.address == Short::default();
        let ip = if absent { None } else { Some(ip(self.address)?) };
        Ok(Source { address: ip.map(|ip| Address { ip, port: self.port }), node: self.node })
    }
}

fn ack(mut reader: Reader<'_>) -> Result<Ack<'_>, DecodeError> {
    let mut ack = Ack { seq: SeqNo(0), payload: &[] };
    reader.structure(&["SeqNo", "Payload"], |reader, field| {
        match field {
            b"SeqNo" => ack.seq = SeqNo(reader.u32()?),
            b"Payload" => ack.payload = reader.bytes()?,
            _ => reader.skip()?,
        }
        Ok::<_, ReadError>(())
    })?;
    Ok(ack)
}

fn nack(mut reader: Reader<'_>) -> Result<Nack, DecodeError> {
    let mut nack = Nack { seq: SeqNo(0) };
    reader.structure(&["SeqNo"], |reader, field| {
        match field {
            b"SeqNo" => nack.seq = SeqNo(reader.u32()?),
            _ => reader.skip()?,
        }
        Ok::<_, ReadError>(())
    })?;
    Ok(nack)
}

fn suspect(reader: Reader<'_>) -> Result<Suspect<'_>, DecodeError> {
    let Verdict { incarnation, node, from } = verdict(reader)?;
    Ok(Suspect { incarnation, node, from })
}

fn dead(reader: Reader<'_>) -> Result<Dead<'_>, DecodeError> {
    let Verdict { incarnation, node, from } = verdict(reader)?;
    Ok(Dead { incarnation, node, from })
}

#[derive(Debug, PartialEq)]
struct Verdict<'a> {
    incarnation: Incarnation,
    node: &'a str,
    from: &'a str,
}

fn verdict(reader: Reader<'_>) -> Result<Verdict<'_>, DecodeError> {
    usual(reader, usual_verdict, any_verdict)
}

/// Fast path, like [`usual_ping`].
fn usual_verdict(mut reader: Reader<'_>) -> Option<Verdict<'_>> {
    reader.literal(b"\x83\xa4From")?;
    let from = name(&mut reader).ok()?;
    reader.literal(b"\xabIncarnation")?;
    let incarnation = Incarnation::new(reader.u32().ok()?)?;
    reader.literal(b"\xa4Node")?;
    let node = present(name(&mut reader).ok()?).ok()?;
    Some(Verdict { incarnation, node, from })
}

fn any_verdict(mut reader: Reader<'_>) -> Result<Verdict<'_>, DecodeError> {
    let mut number = 0;
    let mut node = "";
    let mut from = "";
    reader.structure(&["Incarnation", "Node", "From"], |reader, field| {
        match field {
            b"Incarnation" => number = reader.u32()?,
            b"Node" => node = name(reader)?,
            b"From" => from = name(reader)?,
            _ => reader.skip()?,
        }
        Ok::<_, DecodeError>(())
    })?;
    Ok(Verdict { incarnation: incarnation(number)?, node: present(node)?, from })
}

const ALIVE: &[&str] = &["Incarnation", "Node", "Addr", "Port", "Meta", "Vsn"];

fn alive(reader: Reader<'_>) -> Result<Alive<'_>, DecodeError> {
    usual(reader, usual_alive, any_alive)
}

/// Fast path, like [`usual_ping`].
fn usual_alive(mut reader: Reader<'_>) -> Option<Alive<'_>> {
    reader.literal(b"\x86\xa4Addr")?;
    let ip = usual_ip(&mut reader)?;
    reader.literal(b"\xabIncarnation")?;
    let incarnation = Incarnation::new(reader.u32().ok()?)?;
    reader.literal(b"\xa4Meta")?;
    let meta = meta(&mut reader).ok()?;
    reader.literal(b"\xa4Node")?;
    let node = present(name(&mut reader).ok()?).ok()?;
    reader.literal(b"\xa4Port")?;
    let address = Address { ip, port: reader.u16().ok()? };
    reader.literal(b"\xa3Vsn\xa6")?;
    let versions = Versions(reader.chunk()?);
    Some(Alive { incarnation, node, address, meta, versions })
}

fn any_alive(mut reader: Reader<'_>) -> Result<Alive<'_>, DecodeError> {
    let mut fields = AliveFields::default();
    reader.structure(ALIVE, |reader, field| match field {
        b"Node" => fields.read_name(reader),
        _ => fields.read(reader, field),
    })?;
    fields.finish()
}

const NODE_STATE: &[&str] = &["Name", "Addr", "Port", "Meta", "Incarnation", "State", "Vsn"];

/// Decodes one record of a push/pull and advances the reader past it.
pub(super) fn node_state<'a>(reader: &mut Reader<'a>) -> Result<NodeState<'a>, DecodeError> {
    let Some((record, behind)) = usual_node_state(*reader) else { return any_node_state(reader) };
    debug_assert_eq!(any_node_state(&mut { *reader }).as_ref(), Ok(&record), "both decoders agree");
    *reader = behind;
    Ok(record)
}

/// Fast path, like [`usual_ping`].
fn usual_node_state(reader: Reader<'_>) -> Option<(NodeState<'_>, Reader<'_>)> {
    let (fields, behind) = usual_record(reader)?;
    let alive = Alive {
        incarnation: Incarnation::new(fields.incarnation)?,
        node: present(bounded_name(str::from_utf8(fields.name).ok()?).ok()?).ok()?,
        address: Address { ip: fields.ip, port: fields.port },
        meta: bounded_meta(fields.meta).ok()?,
        versions: Versions(fields.versions),
    };
    Some((NodeState { state: state(fields.state).ok()?, alive }, behind))
}

/// The decoded fields of a record, before their values are checked.
struct Record<'a> {
    ip: Ip,
    incarnation: u32,
    meta: &'a [u8],
    name: &'a [u8],
    port: u16,
    state: i64,
    versions: [u8; 6],
}

/// Decodes a record in the usual encoding. Also returns the reader after it.
fn usual_record(mut reader: Reader<'_>) -> Option<(Record<'_>, Reader<'_>)> {
    reader.literal(b"\x87\xa4Addr")?;
    let ip = usual_ip(&mut reader)?;
    reader.literal(b"\xabIncarnation")?;
    let incarnation = reader.u32().ok()?;
    reader.literal(b"\xa4Meta")?;
    let meta = reader.bytes().ok()?;
    reader.literal(b"\xa4Name")?;
    let name = reader.bytes().ok()?;
    reader.literal(b"\xa4Port")?;
    let port = reader.u16().ok()?;
    reader.literal(b"\xa5State")?;
    let state = reader.i64().ok()?;
    reader.literal(b"\xa3Vsn\xa6")?;
    let versions = reader.chunk()?;
    Some((Record { ip, incarnation, meta, name, port, state, versions }, reader))
}

fn any_node_state<'a>(reader: &mut Reader<'a>) -> Result<NodeState<'a>, DecodeError> {
    let mut fields = AliveFields::default();
    let mut number = 0;
    reader.structure(NODE_STATE, |reader, field| match field {
        b"Name" => fields.read_name(reader),
        b"State" => {
            number = reader.i64()?;
            Ok(())
        }
        _ => fields.read(reader, field),
    })?;
    Ok(NodeState { state: state(number)?, alive: fields.finish()? })
}

/// The fields that an alive message and a push/pull record have in common.
#[derive(Default)]
struct AliveFields<'a> {
    incarnation: u32,
    node: &'a str,
    address: Short,
    port: u16,
    meta: &'a [u8],
    versions: Short,
}

impl<'a> AliveFields<'a> {
    fn read_name(&mut self, reader: &mut Reader<'a>) -> Result<(), DecodeError> {
        self.node = name(reader)?;
        Ok(())
    }

    fn read(&mut self, reader: &mut Reader<'a>, field: &[u8]) -> Result<(), DecodeError> {
        match field {
            b"Incarnation" => self.incarnation = reader.u32()?,
            b"Addr" => self.address = reader.short()?,
            b"Port" => self.port = reader.u16()?,
            b"Meta" => self.meta = meta(reader)?,
            b"Vsn" => self.versions = reader.short()?,
            _ => reader.skip()?,
        }
        Ok(())
    }

    fn finish(self) -> Result<Alive<'a>, DecodeError> {
        Ok(Alive {
            incarnation: incarnation(self.incarnation)?,
            node: present(self.node)?,
            address: Address { ip: ip(self.address)?, port: self.port },
            meta: self.meta,
            versions: versions(self.versions)?,
        })
    }
}

fn push_pull(mut reader: Reader<'_>) -> Result<PushPull<'_>, DecodeError> {
    let head = push_pull_head(&mut reader)?;
    let start = reader.rest();
    for _ in 0..head.nodes {
        // Decoding a usual record is faster than skipping it value by value.
        match usual_record(reader) {
            Some((_, behind)) => reader = behind,
            None => reader.skip()?,
        }
    }
    let tail = reader.rest();
    let records = start.get(..start.len() - tail.len()).ok_or(DecodeError::Truncated)?;
    let user_state = tail.get(..head.user_state).ok_or(DecodeError::Truncated)?;
    let PushPullHead { join, nodes, differences, node, .. } = head;
    Ok(PushPull { join, nodes, differences, node, records, user_state })
}

/// The head of a push/pull (memberlist's `pushPullHeader`), within `MAX_NODES` and
/// `MAX_USER_STATE`.
pub(super) struct PushPullHead<'a> {
    pub(super) join: bool,
    pub(super) nodes: u32,
    pub(super) user_state: usize,
    differences: &'a [u8],
    node: Option<&'a str>,
}

pub(super) fn push_pull_head<'a>(reader: &mut Reader<'a>) -> Result<PushPullHead<'a>, DecodeError> {
    let mut head =
        PushPullHead { join: false, nodes: 0, user_state: 0, differences: &[], node: None };
    reader.structure(&["Nodes", "UserStateLen", "Join"], |reader, field| {
        match field {
            b"Nodes" => head.nodes = node_count(reader)?,
            b"UserStateLen" => head.user_state = length(reader, MAX_USER_STATE)?,
            b"Join" => head.join = reader.bool()?,
            b"Differences" => head.differences = reader.bytes()?,
            b"Node" => head.node = Some(name(reader)?),
            _ => reader.skip()?,
        }
        Ok::<_, DecodeError>(())
    })?;
    Ok(head)
}

fn node_count(reader: &mut Reader<'_>) -> Result<u32, DecodeError> {
    let count = u64::try_from(reader.i64()?).map_err(|_| DecodeError::Malformed)?;
    let count = u32::try_from(count).map_err(|_| DecodeError::TooManyNodes)?;
    if count <= MAX_NODES { Ok(count) } else { Err(DecodeError::TooManyNodes) }
}

fn length(reader: &mut Reader<'_>, limit: usize) -> Result<usize, DecodeError> {
    let length = u64::try_from(reader.i64()?).map_err(|_| DecodeError::Malformed)?;
    let length = usize::try_from(length).map_err(|_| DecodeError::TooLong)?;
    if length <= limit { Ok(length) } else { Err(DecodeError::TooLong) }
}

fn user_message(mut reader: Reader<'_>) -> Result<StreamMessage<'_>, DecodeError> {
    let UserMessageHead { length, number, .. } = user_message_head(&mut reader)?;
    let payload = reader.rest().get(..length).ok_or(DecodeError::Truncated)?;
    Ok(match number {
        None => StreamMessage::User(payload),
        Some(number) => StreamMessage::Numbered { number, payload },
    })
}

/// Decodes the names in the head of an application message on a stream. Both are empty if the
/// sender did not state them, or if `body` is another kind of message.
pub fn parties(body: &[u8]) -> Result<Parties<'_>, DecodeError> {
    match body.split_first() {
        Some((&(kind::USER | SECOND_DIALECT), rest)) => {
            Ok(user_message_head(&mut Reader::new(rest))?.parties)
        }
        _ => Ok(Parties::default()),
    }
}

/// The head of an application message on a stream.
pub(super) struct UserMessageHead<'a> {
    pub(super) length: usize,
    number: Option<SeqNo>,
    parties: Parties<'a>,
}

pub(super) fn user_message_head<'a>(
    reader: &mut Reader<'a>,
) -> Result<UserMessageHead<'a>, DecodeError> {
    let mut head = UserMessageHead { length: 0, number: None, parties: Parties::default() };
    reader.structure(&["UserMsgLen", "Number", "Node", "SourceNode"], |reader, field| {
        match field {
            b"UserMsgLen" => head.length = length(reader, MAX_USER_MESSAGE)?,
            b"Number" => head.number = Some(SeqNo(reader.u32()?)),
            b"Node" => head.parties.recipient = name(reader)?,
            b"SourceNode" => head.parties.sender = name(reader)?,
            _ => reader.skip()?,
        }
        Ok::<_, DecodeError>(())
    })?;
    Ok(head)
}

fn error(mut reader: Reader<'_>) -> Result<&str, DecodeError> {
    let mut text = "";
    reader.structure(&["Error"], |reader, field| {
        match field {
            b"Error" => text = reader.str()?,
            _ => reader.skip()?,
        }
        Ok::<_, ReadError>(())
    })?;
    Ok(text)
}

/// The wrapper of compressed data (memberlist's `compress`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Compressed<'a> {
    /// 0 is LZW, the only known algorithm.
    pub(crate) algorithm: u8,
    pub(crate) buffer: &'a [u8],
}

/// Decodes the wrapper of compressed data. `body` is the message without its type byte.
pub(crate) fn compressed(body: &[u8]) -> Result<Compressed<'_>, ReadError> {
    let mut compressed = Compressed { algorithm: 0, buffer: &[] };
    Reader::new(body).structure(&["Algo", "Buf"], |reader, field| {
        match field {
            b"Algo" => compressed.algorithm = reader.u8()?,
            b"Buf" => compressed.buffer = reader.bytes()?,
            _ => reader.skip()?,
        }
        Ok::<_, ReadError>(())
    })?;
    Ok(compressed)
}

/// Reads a name, which may be empty.
#[inline]
fn name<'a>(reader: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    bounded_name(reader.str()?)
}

#[inline]
pub(super) fn bounded_name(name: &str) -> Result<&str, DecodeError> {
    if name.len() <= MAX_NAME { Ok(name) } else { Err(DecodeError::NameTooLong) }
}

fn present(name: &str) -> Result<&str, DecodeError> {
    if name.is_empty() { Err(DecodeError::EmptyName) } else { Ok(name) }
}

#[inline]
fn meta<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    bounded_meta(reader.bytes()?)
}

#[inline]
pub(super) fn bounded_meta(meta: &[u8]) -> Result<&[u8], DecodeError> {
    if meta.len() <= MAX_META { Ok(meta) } else { Err(DecodeError::MetaTooLong) }
}

pub(super) fn incarnation(number: u32) -> Result<Incarnation, DecodeError> {
    Incarnation::new(number).ok_or(DecodeError::Incarnation)
}

fn ip(bytes: Short) -> Result<Ip, DecodeError> {
    bytes.as_slice().and_then(Ip::from_bytes).ok_or(DecodeError::AddressLength)
}

fn versions(bytes: Short) -> Result<Versions, DecodeError> {
    let bytes = bytes.as_slice().and_then(|bytes| bytes.try_into().ok());
    bytes.map(Versions).ok_or(DecodeError::VersionsLength)
}

fn state(number: i64) -> Result<State, DecodeError> {
    match number {
        0 => Ok(State::Alive),
        1 => Ok(State::Suspect),
        2 => Ok(State::Dead),
        3 => Ok(State::Left),
        _ => Err(DecodeError::StateUnknown),
    }
}
