//! Serf's messages. Each is a type byte followed by a MessagePack map.

use mingle_proto::Member;
use mingle_wire::memberlist::tags;
use mingle_wire::msgpack::{ReadError, Reader, Writer};
use mingle_wire::{Address, Ip, State};

/// The type bytes.
mod kind {
    pub(super) const LEAVE: u8 = 0;
    pub(super) const JOIN: u8 = 1;
    pub(super) const STATE: u8 = 2;
    pub(super) const QUERY: u8 = 4;
    pub(super) const RESPONSE: u8 = 5;
    pub(super) const CONFLICT: u8 = 6;
}

/// A Serf message that a mingle node handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Message<'a> {
    /// A member joins or leaves.
    Intent(Intent<'a>),
    /// An agent sends a query to all members.
    Query(Query<'a>),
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

/// A query to all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Query<'a> {
    /// The Lamport time of the query.
    pub(crate) time: u64,
    /// Distinguishes queries with the same time.
    pub(crate) id: u32,
    /// The name of the query, which defines its meaning.
    pub(crate) name: &'a str,
    /// The payload of the query.
    pub(crate) payload: &'a [u8],
    /// The address for responses.
    pub(crate) respond_to: Address,
    /// Number of filters that restrict which members should answer.
    pub(crate) filters: u32,
}

impl<'a> Message<'a> {
    /// Decodes a user message. Returns `None` if it is not from Serf or mingle ignores it.
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let (&kind, body) = payload.split_first()?;
        let reader = Reader::new(body);
        match kind {
            kind::LEAVE => intent(reader, IntentKind::Leave).map(Self::Intent),
            kind::JOIN => intent(reader, IntentKind::Join).map(Self::Intent),
            kind::QUERY => query(reader).map(Self::Query),
            _ => None,
        }
    }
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

fn query(mut reader: Reader<'_>) -> Option<Query<'_>> {
    let (mut time, mut id, mut name, mut payload) = (0, 0, "", &[][..]);
    let (mut ip, mut port, mut filters) = (None, 0, 0);
    let read = reader.structure(&QUERY_FIELDS, |reader, field| -> Result<(), ReadError> {
        match field {
            b"Addr" => ip = reader.short()?.as_slice().and_then(Ip::from_bytes),
            b"Filters" => {
                filters = reader.array()?;
                reader.skip_many(filters.into())?;
            }
            b"ID" => id = reader.u32()?,
            b"LTime" => time = reader.u64()?,
            b"Name" => name = reader.str()?,
            b"Payload" => payload = reader.bytes()?,
            b"Port" => port = reader.u16()?,
            _ => reader.skip()?,
        }
        Ok(())
    });
    let respond_to = Address { ip: ip.filter(|_| read.is_ok() && port > 0)?, port };
    Some(Query { time, id, name, payload, respond_to, filters })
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

/// Returns the Lamport time of members from the state that Serf adds to a push/pull
/// (`messagePushPull`), or `None` if the state belongs to another application.
pub(crate) fn time_in_state(state: &[u8]) -> Option<u64> {
    let body = state.strip_prefix(&[kind::STATE])?;
    let mut time = None;
    let fields = ["EventLTime", "Events", "LTime"];
    let read = Reader::new(body).structure(&fields, |reader, field| -> Result<(), ReadError> {
        match field {
            b"LTime" => time = Some(reader.u64()?),
            _ => reader.skip()?,
        }
        Ok(())
    });
    time.filter(|_| read.is_ok())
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

/// The response to a query about a name, which describes the member with that name (Serf's
/// `handleConflict`).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConflictResponse<'a> {
    /// The query.
    pub(crate) query: Query<'a>,
    /// The name of the node that answers.
    pub(crate) from: &'a str,
    /// The member, according to that node.
    pub(crate) member: &'a Member,
}

/// Maximum length of a response in bytes: the default of Serf's `QueryResponseSizeLimit`.
const MAX_RESPONSE: usize = 1024;

impl ConflictResponse<'_> {
    /// Encodes the response as a user message, without the tags if they would make it too long.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let profile = &self.member.profile;
        let whole = self.with_tags(profile.meta());
        if whole.len() <= MAX_RESPONSE { whole } else { self.with_tags(&NO_TAGS) }
    }

    fn with_tags(&self, meta: &[u8]) -> Vec<u8> {
        let mut bytes = vec![kind::RESPONSE];
        let mut writer = Writer::new(&mut bytes);
        writer.map(5).str("Flags").u64(0).str("From").str(self.from);
        writer.str("ID").u64(self.query.id.into()).str("LTime").u64(self.query.time);
        writer.str("Payload").bytes(&encode_member(self.member, meta));
        bytes
    }
}

/// The meta of a node without tags.
const NO_TAGS: [u8; 2] = [0xff, 0x80];

fn encode_member(member: &Member, meta: &[u8]) -> Vec<u8> {
    let (address, [pmin, pmax, pcur, dmin, dmax, dcur]) =
        (member.address(), member.versions().0.map(u64::from));
    // The numbers of Serf's `MemberStatus`.
    let status = match member.state {
        State::Alive | State::Suspect => 1,
        State::Left => 3,
        State::Dead => 4,
    };
    let mut bytes = vec![kind::CONFLICT];
    let mut writer = Writer::new(&mut bytes);
    writer.map(11).str("Addr").bytes(address.ip.as_bytes());
    writer.str("DelegateCur").u64(dcur).str("DelegateMax").u64(dmax).str("DelegateMin").u64(dmin);
    writer.str("Name").str(member.name()).str("Port").u64(address.port.into());
    writer.str("ProtocolCur").u64(pcur).str("ProtocolMax").u64(pmax).str("ProtocolMin").u64(pmin);
    writer.str("Status").u64(status);
    let tags = tags::decode(meta);
    writer.str("Tags").map(tags.len());
    for (name, value) in &tags {
        writer.str(name).str(value);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::SocketAddr;
    use std::path::Path;

    use mingle_proto::{Config, Instant, Local, Node};
    use mingle_wire::{Envelope, Key, Keyring, Scratch, StreamMessage, Versions, memberlist};

    use super::*;

    /// Returns the last user message in a packet captured from real Serf agents.
    fn captured(file: &str) -> Vec<u8> {
        let key = |first: u8| Key::from_bytes(&(first..first + 32).collect::<Vec<_>>()).unwrap();
        let keyring =
            Keyring::new(if file.starts_with("enc") { vec![key(0), key(32)] } else { vec![] });
        let envelope = Envelope { keyring, ..Envelope::default() };
        let mut payload = Vec::new();
        let opened = envelope.open_packet(
            &vector(&format!("serf/{file}")),
            &mut Scratch::default(),
            |body| {
                for message in memberlist::messages(body) {
                    if let Ok(mingle_wire::Message::User(user)) = message {
                        payload = user.to_vec();
                    }
                }
            },
        );
        assert_eq!(opened.unwrap().refused, 0, "{file}");
        payload
    }

    fn vector(file: &str) -> Vec<u8> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../wire/vectors");
        std::fs::read(folder.join(file)).unwrap()
    }

    #[test]
    fn captured_intents_decode_and_encode_to_the_same_bytes() {
        for (file, kind) in [
            ("crc-join.bin", IntentKind::Join),
            ("crc-leave.bin", IntentKind::Leave),
            ("crc-leave-prune.bin", IntentKind::Prune),
        ] {
            let payload = captured(file);
            let Some(Message::Intent(intent)) = Message::decode(&payload) else { panic!("{file}") };
            assert_eq!(intent.kind, kind);
            assert!(intent.node.starts_with("node-") && intent.time > 0, "{intent:?}");
            assert_eq!(intent.encode(), payload, "{file}");
        }
    }

    #[test]
    fn captured_queries_decode() {
        let payload = captured("enc32-query-conflict.bin");
        let Some(Message::Query(query)) = Message::decode(&payload) else { panic!() };
        assert_eq!((query.name, query.filters), ("_serf_conflict", 0));
        assert!(query.payload.starts_with(b"node-"), "{query:?}");
        let payload = captured("crc-query-filters-relay.bin");
        let Some(Message::Query(query)) = Message::decode(&payload) else { panic!() };
        assert_eq!((query.name, query.filters, query.time), ("uptime", 2, 2));
        assert_eq!(query.respond_to.to_string(), "127.0.0.1:17946");
    }

    /// Creates a member as other nodes see it.
    fn member(name: &str, port: u16, meta: &[u8], versions: [u8; 6]) -> Member {
        let address = SocketAddr::from(([127, 0, 0, 1], port)).into();
        let (meta, versions) = (meta.to_vec(), Versions(versions));
        let local = Local { meta, versions, ..Local::new(name, address) };
        Node::new(Config::lan(), local, 0, Instant::ORIGIN).unwrap().local()
    }

    #[test]
    fn answers_match_those_of_a_serf_agent() {
        let expected = captured("enc32-conflictresponse.bin");
        let tags = BTreeMap::from(
            [("role", "db"), ("dc", "e")].map(|(k, v)| (k.to_owned(), v.to_owned())),
        );
        let meta = tags::encode(&tags).unwrap();
        let member = member("node-b", 17947, &meta, [1, 5, 2, 2, 5, 5]);
        let respond_to = member.address();
        let query =
            Query { time: 9, id: 1_412_858_337, name: "", payload: &[], respond_to, filters: 0 };
        let response = ConflictResponse { query, from: "node-a", member: &member }.encode();
        // Go writes tags in random order.
        let split = |bytes: &[u8]| {
            let at = bytes.windows(4).position(|four| four == b"Tags").unwrap() + 4;
            let meta = [&[0xff], &bytes[at..]].concat();
            (bytes[..at].to_vec(), tags::decode(&meta))
        };
        assert_eq!(split(&response), split(&expected));
        assert_eq!(response.len(), expected.len());
    }

    #[test]
    fn an_answer_that_is_too_long_omits_the_tags() {
        let name = "n".repeat(255);
        let tags = BTreeMap::from([("t".to_owned(), "x".repeat(500))]);
        let long = member(&name, 1, &tags::encode(&tags).unwrap(), [1, 5, 2, 2, 5, 5]);
        let respond_to = long.address();
        let query = Query { time: 1, id: 1, name: "", payload: &[], respond_to, filters: 0 };
        let response = ConflictResponse { query, from: &name, member: &long }.encode();
        assert!(
            response.len() <= MAX_RESPONSE && response.ends_with(b"Tags\x80"),
            "{}",
            response.len()
        );
    }

    #[test]
    fn the_lamport_time_is_read_from_a_captured_push_pull() {
        let stream = vector("stream/pushpull-periodic-with-events.bin");
        let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(&stream) else {
            panic!()
        };
        assert!(time_in_state(view.user_state).is_some_and(|time| time > 0));
        assert_eq!(time_in_state(b"\x02something else"), None);
        assert_eq!(time_in_state(b""), None);
    }

    #[test]
    fn messages_of_other_applications_are_ignored() {
        for payload in
            [&b""[..], b"\0", b"\0\xc0", b"\x01hello", b"\x04\x80", b"hello", b"\x04\xc0"]
        {
            assert_eq!(Message::decode(payload), None, "{payload:?}");
        }
    }
}
