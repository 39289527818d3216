use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_proto::Instant;

/// The time for which a leave intent counts. An agent sends its goodbye within 5 s by default. If it
/// is still there after this time, the intent was false and its refutation was lost.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// The live Serf agents with a recent leave intent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leavers {
    until: BTreeMap<Box<str>, Instant>,
    /// The earliest time at which an entry may expire.
    next_expiry: Option<Instant>,
    /// The agents that have begun or stopped leaving, until the driver has taken them.
    changed: BTreeSet<Box<str>>,
}

impl Leavers {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.until.contains_key(name)
    }

    pub(crate) fn leave(&mut self, now: Instant, name: &str) {
        if self.until.insert(name.into(), now + PATIENCE).is_none() {
            self.changed.insert(name.into());
        }
        self.next_expiry.get_or_insert(now + PATIENCE);
    }

    pub(crate) fn stay(&mut self, name: &str) {
        self.changed.extend(self.until.remove_entry(name).map(|(name, _)| name));
    }

    /// Drops an agent that is gone.
    pub(crate) fn remove(&mut self, name: &str) {
        self.until.remove(name);
        self.changed.remove(name);
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        if self.next_expiry.is_none_or(|expiry| expiry > now) {
            return;
        }
        let expired = self.until.iter().filter(|(_, until)| **until <= now);
        self.changed.extend(expired.map(|(name, _)| name.clone()));
        self.until.retain(|_, until| *until > now);
        self.next_expiry = self.until.values().min().copied();
    }

    pub(crate) const fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    pub(crate) fn pop_changed(&mut self) -> Option<Box<str>> {
        self.changed.pop_first()
    }
}
