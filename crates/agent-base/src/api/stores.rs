//! Stores and their entries.

use serde::{Deserialize, Serialize};

use super::Payload;

/// A store, as this agent has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StoreView {
    /// The name.
    pub name: String,
    /// The number of keys.
    pub keys: usize,
    /// The bytes of keys and values, with 256 more for each entry.
    pub bytes: usize,
    /// The number of bytes at which writes fail.
    pub limit_bytes: usize,
    /// The number of writes by all members so far. It is equal on members that agree.
    pub writes: u64,
    /// The number of other members that have the store and respond, up to 64.
    pub contacts: usize,
    /// `true` if the agent saves the store in its state directory.
    pub saved: bool,
    /// The first sync since the agent started: `searching` until its peers have responded, `receiving`
    /// while it lacks their entries, and then `complete`. An agent without peers keeps searching.
    #[serde(default)]
    pub first_sync: String,
    /// The download that the agent is waiting for; `null` if there is none.
    pub transfer: Option<TransferView>,
    /// The milliseconds for which the agent has known of writes that it still lacks.
    #[serde(default)]
    pub lag_ms: u64,
    /// The prefixes of the keys that a limited token may read; absent for other tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefixes: Option<Vec<String>>,
}

impl StoreView {
    pub const RECEIVING: &str = "receiving";

    pub fn is_receiving(&self) -> bool {
        self.first_sync == Self::RECEIVING
    }
}

/// The progress of a download by the agent, or by the nearby member that fetches for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TransferView {
    /// The bytes that have arrived.
    pub received_bytes: u64,
    /// The size of the download; `null` if it is unknown.
    pub total_bytes: Option<u64>,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EntryView {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Payload,
    /// Identifies the write on all members. In quotes, it is the `ETag` of the value.
    pub version: String,
    /// The name of the member that wrote it.
    pub writer: String,
    /// The time of the write, by the writer's clock.
    pub written: String,
    /// The milliseconds until the entry expires; `null` if it stays.
    pub ttl_ms: Option<u64>,
}

/// The result of a change of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WriteAnswer {
    /// Identifies the write.
    pub version: String,
    /// The number of keys that it removed.
    pub removed: usize,
    /// The names of the members that confirmed it.
    pub holders: Vec<String>,
}

/// The longest body of a [`BatchRequest`], in bytes. The largest entry fits in base64.
pub const MAX_BATCH: usize = 2 << 20;

/// Entries to write, and keys to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BatchRequest {
    /// The entries.
    pub entries: Vec<NewEntry>,
    /// The keys to remove after the entries are written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// An entry to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewEntry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Payload,
    /// The milliseconds until it expires. By default it stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// The effect of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BatchAnswer {
    /// The number of new keys.
    pub added: usize,
    /// The number of keys with another value, or with a TTL.
    pub replaced: usize,
    /// The number of entries that the store has already.
    pub unchanged: usize,
    /// The most bytes by which the store grows.
    pub growth_bytes: usize,
    /// The number of removed keys.
    #[serde(default)]
    pub removed: usize,
}

/// The data of an `entry` event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EntryEvent {
    /// `put`, `ready`, `removed`, `expired`, `lost` or `gap`.
    pub change: String,
    /// The entry that was written, or is gone; `null` for `ready` and `gap`.
    pub entry: Option<EntryView>,
    /// The entry that won; `null` except for `lost`.
    pub winner: Option<EntryView>,
}

/// Returns the prefix under which a key counts when sizes are added up. It extends `parent` to the next
/// slash, or else to the next other separator, or else to the end of the key.
pub fn prefix_of<'a>(key: &'a str, parent: &str) -> &'a str {
    let rest = key.strip_prefix(parent).unwrap_or(key).trim_start_matches('/');
    let end = rest.find('/').or_else(|| rest.find([':', '.', '-', '_']));
    end.map_or(key, |end| &key[..=key.len() - rest.len() + end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_the_next_separator() {
        for (key, parent, prefix) in [
            ("my-app/web/1", "", "my-app/"),
            ("my-app/web/1", "my-app/", "my-app/web/"),
            ("my-app/web/1", "my-app", "my-app/web/"),
            ("/größe/1", "", "/größe/"),
            ("session:17", "", "session:"),
            ("web/colour", "web/", "web/colour"),
            ("/", "", "/"),
        ] {
            assert_eq!(prefix_of(key, parent), prefix);
        }
    }
}
