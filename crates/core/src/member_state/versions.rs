//! Remembers when this node's keys changed, so that readers receive only the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::entries::Entries;
use super::messages::{Delta, encode};

/// The number of records beyond one for each existing key.
const SPARE: usize = 1024;

#[derive(Default)]
pub(super) struct Versions {
    commits: u64,
    /// The last change of each key, including removals.
    by_key: BTreeMap<Arc<str>, u64>,
    by_version: BTreeSet<(u64, Arc<str>)>,
    /// The newest forgotten change. A reader without it needs the whole state.
    forgotten: u64,
    /// The last delta and its base. Most readers need the same one.
    cached: Option<(u64, Bytes)>,
}

impl Versions {
    pub(super) const fn current(&self) -> u64 {
        self.commits + 1
    }

    /// Records a commit that has resulted in these entries.
    pub(super) fn commit(&mut self, keys: impl Iterator<Item = Arc<str>>, entries: &Entries) {
        (self.commits, self.cached) = (self.commits + 1, None);
        for key in keys {
            if let Some((key, version)) = self.by_key.remove_entry(&key) {
                self.by_version.remove(&(version, key));
            }
            self.by_key.insert(Arc::clone(&key), self.current());
            self.by_version.insert((self.current(), key));
        }
        while self.by_key.len() > entries.len() + SPARE
            && let Some((version, key)) = self.by_version.pop_first()
        {
            self.by_key.remove(&key);
            self.forgotten = version;
        }
    }

    /// Returns the encoded delta for a reader that has version `base`, unless it exceeds `limit` bytes.
    pub(super) fn delta(&mut self, entries: &Entries, base: u64, limit: usize) -> Option<Bytes> {
        let base = if (self.forgotten..=self.current()).contains(&base) { base } else { 0 };
        if self.cached.as_ref().is_none_or(|cached| cached.0 != base) {
            self.cached = Some((base, self.encode(entries, base, limit)?.into()));
        }
        self.cached.as_ref().map(|cached| cached.1.clone()).filter(|bytes| bytes.len() <= limit)
    }

    fn encode(&self, entries: &Entries, base: u64, mut limit: usize) -> Option<Vec<u8>> {
        let keys: &mut dyn Iterator<Item = &str> = match base {
            0 => &mut entries.keys(),
            _ => &mut self.by_version.range((base + 1, Arc::from(""))..).map(|(_, key)| &**key),
        };
        let mut changes = Vec::new();
        for key in keys {
            let value = entries.get(key).map(|value| &**value);
            limit = limit.checked_sub(key.len() + value.map_or(0, <[u8]>::len))?;
            changes.push((key, value));
        }
        Some(encode(&Delta { base, version: self.current(), changes }))
    }
}
