use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use mingle::replication::{Id, Item, Now};

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Arc<str>,
    /// The value.
    pub value: Bytes,
    /// The write that set the value.
    pub version: Version,
    /// The name of the member that wrote it.
    pub writer: Arc<str>,
    /// The time of the write, by the writer's clock.
    pub written: SystemTime,
    /// The time to live that was left when the entry was read.
    pub ttl: Option<Duration>,
}

impl Entry {
    pub(crate) fn new(item: &Item, now: Now) -> Self {
        Self {
            key: Arc::clone(&item.key),
            value: item.value.clone(),
            version: Version(item.id),
            writer: Arc::clone(&item.origin.node),
            written: SystemTime::UNIX_EPOCH + Duration::from_millis(item.stamp.millis()),
            ttl: item.expires.map(|at| at.since(now.instant)),
        }
    }
}

/// Identifies a write. It is the same on all members, so its text is a suitable ETag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version(pub(crate) Id);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
