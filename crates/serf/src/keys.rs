//! The queries of `serf keys`, and their answers.

use mingle_wire::Key;
use mingle_wire::msgpack::{ReadError, Reader, Writer};

use crate::message::kind;

/// A request of `serf keys` to each member. Answer with [`KeyAnswer::encode`].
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

/// The result of a [`KeyRequest`].
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it may have keys")]
pub enum KeyAnswer<'a> {
    /// The change is made.
    Done,
    /// The keys in base64. The first one encrypts.
    Keys(&'a [String]),
    /// The reason why it has failed.
    Failed(&'a str),
}

impl KeyRequest {
    /// Returns `None` for another query, and an error for one with an invalid key.
    pub(crate) fn decode(name: &str, payload: &[u8]) -> Option<Result<Self, &'static str>> {
        let change = match name {
            "_serf_install-key" => Self::Install,
            "_serf_use-key" => Self::Use,
            "_serf_remove-key" => Self::Remove,
            "_serf_list-keys" => return Some(Ok(Self::List)),
            _ => return None,
        };
        Some(key(payload).map(change).ok_or("the key must have 16, 24 or 32 bytes"))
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

/// The most keys, and the most bytes of a reason, that fit into an answer beside any name of a member.
const MAX_KEYS: usize = 12;
const MAX_REASON: usize = 600;

impl KeyAnswer<'_> {
    /// Returns the payload of the answer. It is cut so that it fits.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let (keys, message) = match self {
            Self::Done => (&[][..], ""),
            Self::Keys(keys) if keys.len() > MAX_KEYS => {
                (&keys[..MAX_KEYS], "the list is truncated")
            }
            Self::Keys(keys) => (keys, ""),
            Self::Failed(reason) => (&[][..], &reason[..reason.floor_char_boundary(MAX_REASON)]),
        };
        let mut bytes = vec![kind::KEY_RESPONSE];
        let mut writer = Writer::new(&mut bytes);
        writer.map(4).str("Keys");
        let _ = if keys.is_empty() { writer.nil() } else { writer.array(keys.len()) };
        for key in keys {
            writer.str(key);
        }
        writer.str("Message").str(message).str("PrimaryKey").str(keys.first().map_or("", |it| it));
        writer.str("Result").bool(!matches!(self, Self::Failed(_)));
        bytes
    }
}
