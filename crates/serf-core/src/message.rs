//! Serf's messages. Each is a type byte followed by a MessagePack map.

use std::time::Duration;

use mingle_wire::msgpack::{ReadError, Reader, Writer};
use mingle_wire::{Address, Ip};

/// The type bytes.
pub(crate) mod kind {
    pub(crate) const LEAVE: u8 = 0;
    pub(crate) const JOIN: u8 = 1;
    pub(crate) const STATE: u8 = 2;
    pub(crate) const EVENT: u8 = 3;
    pub(crate) const QUERY: u8 = 4;
    pub(crate) const RESPONSE: u8 = 5;
    pub(crate) const CONFLICT: u8 = 6;
    pub(crate) const KEY_REQUEST: u8 = 7;
    pub(crate) const KEY_RESPONSE: u8 = 8;
    pub(crate) const RELAY: u8 = 9;
}

/// The most bytes in a message (Serf's `UserEventSizeLimit`).
const MAX_LENGTH: usize = 9 << 10;
/// The flag of a query that asks for an acknowledgement, and of a response that is one.
const ACK: u32 = 1;
/// The flag of a query that receivers do not pass on.
const NO_BROADCAST: u32 = 2;

/// A Serf message that a mingle node handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message<'a> {
    Intent(Intent<'a>),
    Event(EventMessage<'a>),
    Query(QueryMessage<'a>),
    Relay(Relay<'a>),
    Response(Response<'a>),
}

/// Announces that a member joins or leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Intent<'a> {
    /// The kind of intent.
    pub(crate) kind: IntentKind,
    /// The Lamport time of the intent. Only the latest intent about a member counts.
    pub(crate) time: u64,
    /// The member's name.
    pub(crate) node: &'a str,
}

/// The kind of intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IntentKind {
    /// The member is in the cluster. This refutes an older leave intent.
    Join,
    /// The member leaves, or an operator removes it.
    Leave,
    /// An operator removes the member, and agents erase it from their lists.
    Prune,
}

/// A user event. Two with the same time, name and payload are one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EventMessage<'a> {
    pub(crate) time: u64,
    /// A string of Go, which need not be UTF-8.
    pub(crate) name: &'a [u8],
    pub(crate) payload: &'a [u8],
    pub(crate) may_coalesce: bool,
    /// `true` if a mingle node has sent it. Agents ignore the field, and gossip the same bytes.
    pub(crate) is_marked: bool,
}

/// A query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueryMessage<'a> {
    pub(crate) time: u64,
    /// Distinguishes queries with the same time.
    pub(crate) id: u32,
    pub(crate) name: &'a [u8],
    pub(crate) payload: &'a [u8],
    /// The name of the agent that asks.
    pub(crate) from: &'a str,
    pub(crate) respond_to: Address,
    /// A member answers if all of them select it.
    pub(crate) filters: Vec<&'a [u8]>,
    pub(crate) wants_ack: bool,
    pub(crate) is_for_all: bool,
    /// The number of members through which to send each response too.
    pub(crate) relays: u8,
    pub(crate) timeout: Duration,
}

/// A response that another member is to pass on to the agent that has asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relay<'a> {
    pub(crate) to: Address,
    pub(crate) name: &'a str,
    pub(crate) response: &'a [u8],
}

/// The reaction of a member to a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Response<'a> {
    pub(crate) time: u64,
    pub(crate) id: u32,
    pub(crate) from: &'a str,
    /// `None` for an acknowledgement.
    pub(crate) answer: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Decodes a user message. Returns `None` if it is not from Serf or mingle ignores it.
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let (&kind, body) = payload.split_first().filter(|_| payload.len() <= MAX_LENGTH)?;
        let mut reader = Reader::new(body);
        match kind {
            kind::LEAVE => intent(reader, IntentKind::Leave).map(Self::Intent),
            kind::JOIN => intent(reader, IntentKind::Join).map(Self::Intent),
            kind::EVENT => {
                let event = EventMessage::read(&mut reader, &["LTime", "Name", "Payload", "CC"]);
                event.ok().filter(|event| event.time > 0).map(Self::Event)
            }
            kind::QUERY => query(reader).map(Self::Query),
            kind::RELAY => relay(reader).map(Self::Relay),
            kind::RESPONSE => response(reader).map(Self::Response),
            _ => None,
        }
    }

    /// Returns the Lamport time, if it has one.
    pub(crate) const fn time(&self) -> Option<u64> {
        match *self {
            Self::Intent(Intent { time, .. })
            | Self::Event(EventMessage { time, .. })
            | Self::Query(QueryMessage { time, .. }) => Some(time),
            Self::Relay(_) | Self::Response(_) => None,
        }
    }
}

/// Returns `true` if a message begins like an event or a query that Go has encoded. The decoder takes more
/// forms, and another application could use those by chance.
pub(crate) fn is_unmistakable(payload: &[u8]) -> bool {
    [&b"\x03\x84\xa2CC"[..], b"\x04\x8b\xa4Addr"].iter().any(|start| payload.starts_with(start))
}

fn intent(mut reader: Reader<'_>, mut kind: IntentKind) -> Option<Intent<'_>> {
    let (mut time, mut node) = (0, "");
    let fields = ["LTime", "Node", "Prune"];
    let read = reader.structure(&fields, |reader, field| -> Result<(), ReadError> {
        match field {
            b"LTime" => time = reader.u64()?,
            b"Node" => node = reader.str()?,
            b"Prune" if kind == IntentKind::Leave => {
                if reader.bool()? {
                    kind = IntentKind::Prune;
                }
            }
            _ => reader.skip()?,
        }
        Ok(())
    });
    (read.is_ok() && !node.is_empty()).then_some(Intent { kind, time, node })
}

impl<'a> EventMessage<'a> {
    pub(crate) fn read(reader: &mut Reader<'a>, fields: &[&str]) -> Result<Self, ReadError> {
        let mut event = Self::default();
        reader.structure(fields, |reader, field| -> Result<(), ReadError> {
            match field {
                b"LTime" => event.time = reader.u64()?,
                b"Name" => event.name = reader.bytes()?,
                b"Payload" => event.payload = reader.bytes()?,
                b"CC" => event.may_coalesce = reader.bool()?,
                b"Mingle" => event.is_marked = reader.bool()?,
                _ => reader.skip()?,
            }
            Ok(())
        })?;
        Ok(event)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![kind::EVENT];
        let mut writer = Writer::new(&mut bytes);
        writer.map(4 + usize::from(self.is_marked)).str("CC").bool(self.may_coalesce);
        writer.str("LTime").u64(self.time).str("Name").bytes(self.name);
        writer.str("Payload").bytes(self.payload);
        if self.is_marked {
            writer.str("Mingle").bool(true);
        }
        bytes
    }

    /// Returns what tells it from other events with the same time.
    pub(crate) fn identity(&self) -> (Vec<u8>, Vec<u8>) {
        (self.name.into(), self.payload.into())
    }
}

/// The most filters of a query. Serf's limit of 1,024 bytes leaves room for fewer.
const MAX_FILTERS: u32 = 64;

fn query(mut reader: Reader<'_>) -> Option<QueryMessage<'_>> {
    let (mut time, mut id, mut name, mut payload, mut from) = (0, 0, &[][..], &[][..], "");
    let (mut ip, mut port, mut filters, mut flags, mut relays, mut nanos) =
        (None, 0, vec![], 0, 0, 0);
    let read = reader.structure(&QUERY_FIELDS, |reader, field| -> Result<(), ReadError> {
        match field {
            b"Addr" => ip = reader.short()?.as_slice().and_then(Ip::from_bytes),
            b"Filters" => {
                let count = Some(reader.array()?).filter(|&count| count <= MAX_FILTERS);
                let each = 0..count.ok_or(ReadError::Type)?;
                filters = each.map(|_| reader.bytes()).collect::<Result<_, _>>()?;
            }
            b"Flags" => flags = reader.u32()?,
            b"ID" => id = reader.u32()?,
            b"LTime" => time = reader.u64()?,
            b"Name" => name = reader.bytes()?,
            b"Payload" => payload = reader.bytes()?,
            b"Port" => port = reader.u16()?,
            b"RelayFactor" => relays = reader.u8()?,
            b"SourceNode" => from = reader.str()?,
            b"Timeout" => nanos = reader.i64()?,
            _ => reader.skip()?,
        }
        Ok(())
    });
    let respond_to = Address { ip: ip.filter(|_| read.is_ok() && port > 0)?, port };
    let (wants_ack, is_for_all) = (flags & ACK != 0, flags & NO_BROADCAST == 0);
    let timeout = Duration::from_nanos(nanos.try_into().unwrap_or(0));
    Some(QueryMessage {
        time,
        id,
        name,
        payload,
        from,
        respond_to,
        filters,
        wants_ack,
        is_for_all,
        relays,
        timeout,
    })
}

const QUERY_FIELDS: [&str; 11] = [
    "Addr",
    "Filters",
    "Flags",
    "ID",
    "LTime",
    "Name",
    "Payload",
    "Port",
    "RelayFactor",
    "SourceNode",
    "Timeout",
];

impl QueryMessage<'_> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let flags =
            if self.wants_ack { ACK } else { 0 } | if self.is_for_all { 0 } else { NO_BROADCAST };
        let mut bytes = vec![kind::QUERY];
        let mut writer = Writer::new(&mut bytes);
        writer
            .map(QUERY_FIELDS.len())
            .str("Addr")
            .bytes(self.respond_to.ip.as_bytes())
            .str("Filters");
        let _ =
            if self.filters.is_empty() { writer.nil() } else { writer.array(self.filters.len()) };
        for filter in &self.filters {
            writer.bytes(filter);
        }
        writer
            .str("Flags")
            .u64(flags.into())
            .str("ID")
            .u64(self.id.into())
            .str("LTime")
            .u64(self.time);
        writer.str("Name").bytes(self.name).str("Payload").bytes_or_nil(self.payload);
        writer
            .str("Port")
            .u64(self.respond_to.port.into())
            .str("RelayFactor")
            .u64(self.relays.into());
        writer.str("SourceNode").str(self.from);
        writer.str("Timeout").i64(self.timeout.as_nanos().try_into().unwrap_or(i64::MAX));
        bytes
    }
}

fn response(mut reader: Reader<'_>) -> Option<Response<'_>> {
    let (mut response, mut flags, mut payload) = (Response::default(), 0, &[][..]);
    let fields = ["LTime", "ID", "From", "Flags", "Payload"];
    let read = reader.structure(&fields, |reader, field| -> Result<(), ReadError> {
        match field {
            b"Flags" => flags = reader.u32()?,
            b"From" => response.from = reader.str()?,
            b"ID" => response.id = reader.u32()?,
            b"LTime" => response.time = reader.u64()?,
            b"Payload" => payload = reader.bytes()?,
            _ => reader.skip()?,
        }
        Ok(())
    });
    read.is_ok().then_some(Response { answer: (flags & ACK == 0).then_some(payload), ..response })
}

fn relay(mut reader: Reader<'_>) -> Option<Relay<'_>> {
    let (mut ip, mut port, mut name) = (None, 0, "");
    let read = reader.structure(&["DestAddr", "DestName"], |reader, field| match field {
        b"DestAddr" => {
            reader.structure(&["IP", "Port", "Zone"], |reader, field| -> Result<(), ReadError> {
                match field {
                    b"IP" => ip = reader.short()?.as_slice().and_then(Ip::from_bytes),
                    b"Port" => port = reader.u16()?,
                    _ => reader.skip()?,
                }
                Ok(())
            })
        }
        b"DestName" => reader.str().map(|text| name = text),
        _ => reader.skip(),
    });
    let response = Some(reader.rest()).filter(|rest| rest.first() == Some(&kind::RESPONSE));
    Some(Relay {
        to: Address { ip: ip.filter(|_| read.is_ok())?, port },
        name,
        response: response?,
    })
}

impl Intent<'_> {
    /// Encodes the intent as a user message.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, fields) = match self.kind {
            IntentKind::Leave | IntentKind::Prune => (kind::LEAVE, 3),
            IntentKind::Join => (kind::JOIN, 2),
        };
        let mut bytes = vec![kind];
        let mut writer = Writer::new(&mut bytes);
        writer.map(fields).str("LTime").u64(self.time).str("Node").str(self.node);
        if self.kind != IntentKind::Join {
            writer.str("Prune").bool(self.kind == IntentKind::Prune);
        }
        bytes
    }
}

impl Relay<'_> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![kind::RELAY];
        let mut writer = Writer::new(&mut bytes);
        writer.map(2).str("DestAddr").map(3).str("IP").bytes(self.to.ip.as_bytes());
        writer.str("Port").u64(self.to.port.into()).str("Zone").str("");
        writer.str("DestName").str(self.name).raw(self.response);
        bytes
    }
}

impl Response<'_> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut bytes, flags) = (vec![kind::RESPONSE], self.answer.map_or(ACK, |_| 0));
        let mut writer = Writer::new(&mut bytes);
        writer.map(5).str("Flags").u64(flags.into()).str("From").str(self.from);
        writer.str("ID").u64(self.id.into()).str("LTime").u64(self.time).str("Payload");
        match self.answer {
            Some(answer) => writer.bytes(answer),
            None => writer.nil(),
        };
        bytes
    }
}
