//! The keys and values of one member.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::{Error, MAX_KEY, MAX_STATE, Value};

/// The memory for a key besides its bytes and those of its value.
const OVERHEAD: usize = 64;

/// New values by key. `None` removes the key.
pub(super) type Changes = BTreeMap<String, Option<Value>>;

#[derive(Default)]
pub(super) struct Entries {
    values: BTreeMap<Box<str>, Value>,
    bytes: usize,
}

fn size(key: &str, value: Option<&Value>) -> usize {
    value.map_or(0, |value| key.len() + value.len())
}

impl Entries {
    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(|key| &**key)
    }

    pub(super) fn list(&self, prefix: &str) -> BTreeMap<String, Value> {
        let from = self.values.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let matching = from.take_while(|(key, _)| key.starts_with(prefix));
        matching.map(|(key, value)| (key.to_string(), value.clone())).collect()
    }

    /// Returns the share of [`MAX_TOTAL`](super::MAX_TOTAL) that the entries take.
    pub(super) fn weight(&self) -> usize {
        self.bytes + OVERHEAD * self.len()
    }

    /// Checks the limits of one member, and returns the weight after these changes.
    pub(super) fn check(&self, changes: &Changes) -> Result<usize, Error> {
        let (mut bytes, mut keys) = (self.bytes, self.len());
        for (key, new) in changes {
            if !(1..=MAX_KEY).contains(&key.len()) {
                return Err(Error::KeyLength(key.len()));
            }
            let old = self.get(key);
            bytes = bytes + size(key, new.as_ref()) - size(key, old);
            keys = keys + usize::from(new.is_some()) - usize::from(old.is_some());
        }
        if bytes > MAX_STATE { Err(Error::StateFull(bytes)) } else { Ok(bytes + OVERHEAD * keys) }
    }

    /// Returns the previous value.
    pub(super) fn set(&mut self, key: &str, value: Option<Value>) -> Option<Value> {
        self.bytes += size(key, value.as_ref());
        let old = match value {
            Some(value) => self.values.insert(key.into(), value),
            None => self.values.remove(key),
        };
        self.bytes -= size(key, old.as_ref());
        old
    }
}
