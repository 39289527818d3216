//! The queries of `serf keys`, and their answers.

use mingle_wire::Key;
use mingle_wire::msgpack::{ReadError, Reader, Writer};

use crate::message::{Message, Response, kind};

/// A request about the keys of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRequest {
    /// Decrypt with this key too.
    Install(Key),
    /// Encrypt with this installed key.
    Use(Key),
    /// Remove this key, if it is there.
    Remove(Key),
    /// List the keys.
    List,
}

const INSTALL: &str = "_serf_install-key";
const USE: &str = "_serf_use-key";
const REMOVE: &str = "_serf_remove-key";
const LIST: &str = "_serf_list-keys";

impl KeyRequest {
    /// Reads the name and the payload of a query. Returns `None` for another query, and an error for one
    /// with an invalid key.
    #[doc(hidden)]
    #[must_use]
    pub fn decode(name: &str, payload: &[u8]) -> Option<Result<Self, &'static str>> {
        let change = match name {
            INSTALL => Self::Install,
            USE => Self::Use,
            REMOVE => Self::Remove,
            LIST => return Some(Ok(Self::List)),
            _ => return None,
        };
        Some(key(payload).map(change).ok_or("the key must have 16, 24 or 32 bytes"))
    }

    /// Returns the name and the payload of the query.
    #[doc(hidden)]
    #[must_use]
    pub fn encode(&self) -> (&'static str, Vec<u8>) {
        let (name, key) = match self {
            Self::Install(key) => (INSTALL, key.as_bytes()),
            Self::Use(key) => (USE, key.as_bytes()),
            Self::Remove(key) => (REMOVE, key.as_bytes()),
            Self::List => (LIST, &[][..]),
        };
        let mut payload = vec![kind::KEY_REQUEST];
        Writer::new(&mut payload).map(1).str("Key").bytes(key);
        (name, payload)
    }
}

/// Returns `true` if a user message may be a request about keys or an answer to one, and so have a key.
#[must_use]
pub fn may_have_keys(message: &[u8]) -> bool {
    let is_answer = |message| {
        matches!(
            message,
            Some(Message::Response(Response { answer: Some([kind::KEY_RESPONSE, ..]), .. }))
        )
    };
    match Message::decode(message) {
        Some(Message::Query(query)) => {
            [INSTALL, USE, REMOVE].map(str::as_bytes).contains(&query.name)
        }
        Some(Message::Relay(relay)) => is_answer(Message::decode(relay.response)),
        other => is_answer(other),
    }
}

fn key(payload: &[u8]) -> Option<Key> {
    let (mut reader, mut key) = (Reader::new(payload.strip_prefix(&[kind::KEY_REQUEST])?), &[][..]);
    let read = reader.structure(&["Key"], |reader, field| -> Result<(), ReadError> {
        match field {
            b"Key" => key = reader.bytes()?,
            _ => reader.skip()?,
        }
        Ok(())
    });
    Key::from_bytes(key).ok().filter(|_| read.is_ok())
}

/// The answer to a [`KeyRequest`].
#[derive(Clone, Default, PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "it may have keys")]
pub struct KeyAnswer<'a> {
    /// `true` if the request was carried out.
    pub is_done: bool,
    /// The reason of a failure, or a warning.
    pub message: &'a str,
    /// The keys in base64. The first one encrypts.
    pub keys: Vec<&'a str>,
}

/// The most keys, and the most bytes of a message, that fit into an answer beside any name of a member.
const MAX_KEYS: usize = 11;
const MAX_MESSAGE: usize = 560;
const MIN_MESSAGE: usize = 24;
/// The most keys to read. Serf's limit of 1,024 bytes leaves room for fewer.
const MAX_READ: u32 = 64;

impl<'a> KeyAnswer<'a> {
    /// Returns the payload of the answer. It is cut so that it fits.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let keys = &self.keys[..self.keys.len().min(MAX_KEYS)];
        let message =
            if keys.len() < self.keys.len() { "the list is truncated" } else { self.message };
        let room = MAX_MESSAGE
            - keys.iter().chain(keys.first()).map(|key| key.len()).sum::<usize>().min(MAX_MESSAGE);
        let mut bytes = vec![kind::KEY_RESPONSE];
        let mut writer = Writer::new(&mut bytes);
        writer.map(4).str("Keys");
        let _ = if keys.is_empty() { writer.nil() } else { writer.array(keys.len()) };
        for key in keys {
            writer.str(key);
        }
        writer.str("Message").str(&message[..message.floor_char_boundary(room.max(MIN_MESSAGE))]);
        writer
            .str("PrimaryKey")
            .str(keys.first().map_or("", |it| it))
            .str("Result")
            .bool(self.is_done);
        bytes
    }

    /// Reads the payload of an answer.
    #[must_use]
    pub fn decode(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload.strip_prefix(&[kind::KEY_RESPONSE])?);
        let mut answer = Self::default();
        let read = reader.structure(&["Result", "Message", "Keys"], |reader, field| {
            match field {
                b"Result" => answer.is_done = reader.bool()?,
                b"Message" => answer.message = reader.str()?,
                b"Keys" => {
                    let count = Some(reader.array()?).filter(|&count| count <= MAX_READ);
                    let each = 0..count.ok_or(ReadError::Type)?;
                    answer.keys = each.map(|_| reader.str()).collect::<Result<_, _>>()?;
                }
                _ => reader.skip()?,
            }
            Ok::<_, ReadError>(())
        });
        read.is_ok().then_some(answer)
    }
}
