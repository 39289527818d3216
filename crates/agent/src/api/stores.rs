//! Stores and their entries.

use serde::{Deserialize, Serialize};

use super::Payload;

/// A store, as this agent has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct StoreView {
    /// The name.
    pub(crate) name: String,
    /// The number of keys.
    pub(crate) keys: usize,
    /// The bytes of keys and values, with 256 more for each entry.
    pub(crate) bytes: usize,
    /// The number of bytes at which writes fail.
    pub(crate) limit_bytes: usize,
    /// The number of writes by all members so far. It is equal on members that agree.
    pub(crate) writes: u64,
    /// The number of other members that have the store and respond, up to 64.
    pub(crate) contacts: usize,
    /// `true` if the agent saves the store in its state directory.
    pub(crate) saved: bool,
    /// The first sync since the agent started: `searching` until its peers have responded, `receiving`
    /// while it lacks their entries, and then `complete`. An agent without peers keeps searching.
    #[serde(default)]
    pub(crate) first_sync: String,
    /// The download that the agent is waiting for; `null` if there is none.
    pub(crate) transfer: Option<TransferView>,
    /// The milliseconds for which the agent has known of writes that it still lacks.
    #[serde(default)]
    pub(crate) lag_ms: u64,
}

impl StoreView {
    pub(crate) const RECEIVING: &str = "receiving";

    pub(crate) fn is_receiving(&self) -> bool {
        self.first_sync == Self::RECEIVING
    }
}

/// The progress of a download by the agent, or by the nearby member that fetches for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct TransferView {
    /// The bytes that have arrived.
    pub(crate) received_bytes: u64,
    /// The size of the download; `null` if it is unknown.
    pub(crate) total_bytes: Option<u64>,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct EntryView {
    /// The key.
    pub(crate) key: String,
    /// The value.
    pub(crate) value: Payload,
    /// Identifies the write on all members. In quotes, it is the `ETag` of the value.
    pub(crate) version: String,
    /// The name of the member that wrote it.
    pub(crate) writer: String,
    /// The time of the write, by the writer's clock.
    pub(crate) written: String,
    /// The milliseconds until the entry expires; `null` if it stays.
    pub(crate) ttl_ms: Option<u64>,
}

/// The result of a change of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct WriteAnswer {
    /// Identifies the write.
    pub(crate) version: String,
    /// The number of keys that it removed.
    pub(crate) removed: usize,
    /// The names of the members that confirmed it.
    pub(crate) holders: Vec<String>,
}

/// The longest body of a [`BatchRequest`], in bytes. The largest entry fits in base64.
pub(crate) const MAX_BATCH: usize = 2 << 20;

/// Entries to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct BatchRequest {
    /// The entries.
    pub(crate) entries: Vec<NewEntry>,
}

/// An entry to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewEntry {
    /// The key.
    pub(crate) key: String,
    /// The value.
    pub(crate) value: Payload,
    /// The milliseconds until it expires. By default it stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_ms: Option<u64>,
}

/// The effect of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct BatchAnswer {
    /// The number of new keys.
    pub(crate) added: usize,
    /// The number of keys with another value, or with a TTL.
    pub(crate) replaced: usize,
    /// The number of entries that the store has already.
    pub(crate) unchanged: usize,
    /// The most bytes by which the store grows.
    pub(crate) growth_bytes: usize,
}

/// The data of an `entry` event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct EntryEvent {
    /// `put`, `ready`, `removed`, `expired`, `lost` or `gap`.
    pub(crate) change: String,
    /// The entry that was written, or is gone; `null` for `ready` and `gap`.
    pub(crate) entry: Option<EntryView>,
    /// The entry that won; `null` except for `lost`.
    pub(crate) winner: Option<EntryView>,
}
