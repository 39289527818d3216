//! The queries of `serf keys`, and their answers.

use mingle_wire::msgpack::{ReadError, Reader, Writer};
use mingle_wire::{Key, KeyError, Keyring};

use crate::message::{Message, Response, kind};

/// A request about the keys of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyRequest {
    /// Decrypt with this key too.
    Install(Key),
    /// Encrypt with this installed key.
    Use(Key),
    /// The same, but only on a member that has no other keys than those with these fingerprints. Another key
    /// shows that a later rotation has begun, which may remove this one. Serf agents ignore the condition.
    UseAmong(Key, Vec<u32>),
    /// Remove this key, if it is there.
    Remove(Key),
    /// List the keys.
    List,
}

/// The reason why a member does not carry out a [`KeyRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyRefusal {
    /// The keyring does not allow the change.
    #[error(transparent)]
    Keyring(#[from] KeyError),
    /// The condition of [`KeyRequest::UseAmong`] does not hold.
    #[error(
        "it has a key that this rotation does not know, so another member is changing the keys too"
    )]
    Overtaken,
}

const INSTALL: &str = "_serf_install-key";
const USE: &str = "_serf_use-key";
const REMOVE: &str = "_serf_remove-key";
const LIST: &str = "_serf_list-keys";

impl KeyRequest {
    /// Changes a keyring as the request says. To repeat that changes nothing.
    ///
    /// # Errors
    ///
    /// Fails if the member must refuse the request. The keyring is unchanged then.
    pub fn apply(&self, ring: &mut Keyring) -> Result<(), KeyRefusal> {
        match self {
            Self::Install(key) => ring.add(key.clone())?,
            Self::UseAmong(_, known)
                if ring.iter().any(|it| !known.contains(&it.fingerprint())) =>
            {
                return Err(KeyRefusal::Overtaken);
            }
            Self::Use(key) | Self::UseAmong(key, _) => ring.use_key(key)?,
            Self::Remove(key) => ring.remove(key)?,
            Self::List => {}
        }
        Ok(())
    }

    /// Reads the name and the payload of a query. Returns `None` for another query, and an error for one
    /// with an invalid key.
    #[doc(hidden)]
    #[must_use]
    pub fn decode(name: &str, payload: &[u8]) -> Option<Result<Self, &'static str>> {
        let request = match name {
            INSTALL => fields(payload).map(|(key, _)| Self::Install(key)),
            USE => fields(payload).map(|(key, known)| {
                if known.is_empty() { Self::Use(key) } else { Self::UseAmong(key, known) }
            }),
            REMOVE => fields(payload).map(|(key, _)| Self::Remove(key)),
            LIST => Some(Self::List),
            _ => return None,
        };
        Some(request.ok_or("the key must have 16, 24 or 32 bytes"))
    }

    /// Returns the name and the payload of the query.
    #[doc(hidden)]
    #[must_use]
    pub fn encode(&self) -> (&'static str, Vec<u8>) {
        let (name, key) = match self {
            Self::Install(key) => (INSTALL, key.as_bytes()),
            Self::Use(key) | Self::UseAmong(key, _) => (USE, key.as_bytes()),
            Self::Remove(key) => (REMOVE, key.as_bytes()),
            Self::List => (LIST, &[][..]),
        };
        let mut payload = vec![kind::KEY_REQUEST];
        let mut writer = Writer::new(&mut payload);
        if let Self::UseAmong(_, known) = self {
            let known = Vec::from_iter(known.iter().flat_map(|it| it.to_be_bytes()));
            writer.map(2).str("Among").bytes(&known);
        } else {
            writer.map(1);
        }
        writer.str("Key").bytes(key);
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

/// Returns the key of a request, and the fingerprints of its condition.
fn fields(payload: &[u8]) -> Option<(Key, Vec<u32>)> {
    let mut reader = Reader::new(payload.strip_prefix(&[kind::KEY_REQUEST])?);
    let (mut key, mut known) = (&[][..], &[][..]);
    let read = reader.structure(&["Key"], |reader, field| -> Result<(), ReadError> {
        match field {
            b"Key" => key = reader.bytes()?,
            b"Among" => known = reader.bytes()?,
            _ => reader.skip()?,
        }
        Ok(())
    });
    let known = known.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect();
    Some((read.ok().and_then(|()| Key::from_bytes(key).ok())?, known))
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

/// The beginning of Serf's message for a list that does not fit into an answer.
const TRUNCATED: &str = "truncated key list response";

impl<'a> KeyAnswer<'a> {
    /// Returns `true` if the member has more keys than these.
    #[must_use]
    pub fn is_truncated(&self) -> bool {
        self.message.starts_with(TRUNCATED)
    }

    /// Returns the payload of the answer. It drops keys or the end of the message to fit into `room` bytes.
    #[must_use]
    pub fn encode(&self, room: usize) -> Vec<u8> {
        let (mut keys, mut message) = (&self.keys[..], self.message);
        loop {
            let bytes = Self::write(self.is_done, message, keys);
            match (bytes.len().saturating_sub(room), keys) {
                (1.., [first @ .., _]) => (keys, message) = (first, TRUNCATED),
                (excess @ 1.., []) if !message.is_empty() => {
                    let end = message.len().saturating_sub(excess);
                    message =
                        (0..=end).rev().find_map(|end| message.get(..end)).unwrap_or_default();
                }
                _ => return bytes,
            }
        }
    }

    fn write(is_done: bool, message: &str, keys: &[&str]) -> Vec<u8> {
        let mut bytes = vec![kind::KEY_RESPONSE];
        let mut writer = Writer::new(&mut bytes);
        writer.map(4).str("Keys");
        let _ = if keys.is_empty() { writer.nil() } else { writer.array(keys.len()) };
        for key in keys {
            writer.str(key);
        }
        writer.str("Message").str(message);
        writer.str("PrimaryKey").str(keys.first().map_or("", |it| it)).str("Result").bool(is_done);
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
                    let count = usize::try_from(reader.array()?).ok();
                    let count = count.filter(|&count| count <= Keyring::MAX_KEYS);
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
