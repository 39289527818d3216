//! Tags in a node's meta: the byte `ff`, then a MessagePack map (Serf's `encodeTags`).

use std::collections::BTreeMap;

use thiserror::Error;

use crate::MAX_META;
use crate::msgpack::{ReadError, Reader, Writer};

/// The first byte of a meta that contains tags.
const MAGIC: u8 = 0xff;
/// The tag that holds a meta without tags.
const ROLE: &str = "role";

/// Why tags cannot be encoded, which the operator must correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TagsError {
    /// The tags do not fit into a node's meta.
    #[error("the tags take {length} bytes, but the limit is {limit}; shorten or drop some")]
    TooLong {
        /// Encoded length of the tags in bytes.
        length: usize,
        /// Maximum length in bytes: [`MAX_META`].
        limit: usize,
    },
}

/// Encodes tags as meta.
pub fn encode(tags: &BTreeMap<String, String>) -> Result<Vec<u8>, TagsError> {
    let mut meta = vec![MAGIC];
    let mut writer = Writer::new(&mut meta);
    writer.map(tags.len());
    for (name, value) in tags {
        writer.str(name).str(value);
    }
    let (length, limit) = (meta.len(), MAX_META);
    if length > limit { Err(TagsError::TooLong { length, limit }) } else { Ok(meta) }
}

/// Decodes the tags of a meta. As in Serf, a meta without tags becomes the value of the tag "role",
/// even if it is empty. Decoding stops at the first malformed tag. Invalid UTF-8 is replaced.
#[must_use]
pub fn decode(meta: &[u8]) -> BTreeMap<String, String> {
    let Some(encoded) = meta.strip_prefix(&[MAGIC]) else {
        return BTreeMap::from([(ROLE.to_owned(), lossy(meta))]);
    };
    let mut tags = BTreeMap::new();
    let mut reader = Reader::new(encoded);
    let pairs = reader.map().unwrap_or(0);
    for _ in 0..pairs {
        let Ok((name, value)) = pair(&mut reader) else { break };
        tags.insert(name, value);
    }
    tags
}

fn pair(reader: &mut Reader<'_>) -> Result<(String, String), ReadError> {
    Ok((lossy(reader.bytes()?), lossy(reader.bytes()?)))
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
