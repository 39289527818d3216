use std::sync::Arc;

use bytes::Bytes;
use mingle_proto::Instant;

use crate::{Id, Stamp, Writer, mix};

/// An entry of a map, or a message if it has no key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The write that created it.
    pub id: Id,
    /// The time of that write.
    pub stamp: Stamp,
    /// The description of its writer.
    pub origin: Arc<Origin>,
    /// The key of an entry; empty for a message.
    pub key: Arc<str>,
    /// The content.
    pub value: Bytes,
    /// The time at which this replica drops it.
    pub expires: Option<Instant>,
}

impl Item {
    /// The bytes that count for an item besides its key and value, for the memory of indexes.
    pub const OVERHEAD: usize = 256;

    /// Returns the bytes that count against the limit of a replica.
    #[must_use]
    pub fn size(&self) -> usize {
        Self::size_of(&self.key, &self.value)
    }

    /// Returns a hash of all that replicas must agree on. Peers compare these, so it never changes.
    pub(crate) fn checksum(&self) -> u64 {
        let [key, value] = [self.key.as_bytes(), &self.value].map(crc32fast::hash).map(u64::from);
        mix(mix(self.id.hash() ^ self.stamp.0) ^ (key << 32 | value))
    }

    /// Returns an id that a message shares with each copy that a repair has published again. No write
    /// has this id. Files contain it, so it never changes.
    #[must_use]
    pub fn alias(&self) -> Id {
        let origin = self.id.writer.family() | u64::from(crc32fast::hash(&self.value));
        Writer(mix(mix(self.stamp.0) ^ origin)).at(1)
    }

    pub(crate) const fn size_of(key: &str, value: &[u8]) -> usize {
        Self::OVERHEAD + key.len() + value.len()
    }
}

/// Describes a writer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Origin {
    /// The name of the node, at most 255 bytes.
    pub node: Arc<str>,
    /// The name of its messages, at most 255 bytes; empty if it writes entries.
    pub topic: Arc<str>,
}

/// A change of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The key has this new value.
    Put(Arc<Item>),
    /// The key was removed. This was its last value.
    Removed(Arc<Item>),
    /// The time to live of the key is over. This was its last value.
    Expired(Arc<Item>),
    /// A write of this node lost to a later one that was made without knowing it.
    Lost {
        /// The value that is discarded.
        ours: Arc<Item>,
        /// The value that the key has instead.
        winner: Arc<Item>,
    },
}

impl Change {
    /// Returns the entry that was written or is gone.
    #[must_use]
    pub fn item(&self) -> &Item {
        let (Self::Put(item)
        | Self::Removed(item)
        | Self::Expired(item)
        | Self::Lost { ours: item, .. }) = self;
        item
    }
}
