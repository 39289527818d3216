//! The visible states of all members, including this node, and the watches that follow them.

use std::collections::BTreeMap;

use super::backlog::Backlog;
use super::entries::{Changes, Entries};
use super::messages::Stamp;
use super::{Departure, Error, Update, Value};

#[derive(Default)]
pub(super) struct Table {
    states: BTreeMap<Box<str>, (Stamp, Entries)>,
    weight: usize,
    pub(super) watches: BTreeMap<u64, Backlog>,
}

impl Table {
    pub(super) fn members(&self) -> impl Iterator<Item = &str> {
        self.states.keys().map(|name| &**name)
    }

    pub(super) fn entries(&self, member: &str) -> Option<&Entries> {
        self.states.get(member).map(|(_, entries)| entries)
    }

    pub(super) const fn weight(&self) -> usize {
        self.weight
    }

    /// Returns each member's keys with this prefix.
    pub(super) fn snapshot(&self, prefix: &str) -> BTreeMap<String, BTreeMap<String, Value>> {
        self.states.iter().map(|(name, (_, it))| (name.to_string(), it.list(prefix))).collect()
    }

    /// Returns 0 if the member's state is not visible.
    pub(super) fn version(&self, member: &str) -> u64 {
        self.states.get(member).map_or(0, |(stamp, _)| stamp.version)
    }

    /// Applies all changes or none. A state can shrink even if the total is above `limit`.
    pub(super) fn apply(
        &mut self,
        member: &str,
        stamp: Stamp,
        changes: &Changes,
        limit: usize,
    ) -> Result<(), Error> {
        let empty = Entries::default();
        let before = self.entries(member).unwrap_or(&empty);
        let weight = self.weight + before.check(changes)? - before.weight();
        if weight > limit.max(self.weight) {
            return Err(Error::ClusterFull(weight));
        }
        let state = self.states.entry(member.into()).or_insert_with(|| {
            self.watches.values_mut().for_each(|watch| watch.appeared(member));
            (stamp, empty)
        });
        (self.weight, state.0) = (weight, stamp);
        for (key, new) in changes {
            let old = state.1.set(key, new.clone());
            for watch in self.watches.values_mut() {
                watch.changed(member, key, old.as_ref(), new.as_ref());
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, member: &str, why: Departure) {
        if let Some((stamp, entries)) = self.states.remove(member) {
            self.weight -= entries.weight();
            for watch in self.watches.values_mut() {
                watch.gone(member, (stamp.run, &entries), why);
            }
        }
    }

    pub(super) fn watch(&mut self, prefix: String) -> u64 {
        let mut backlog = Backlog::new(prefix);
        self.members().for_each(|member| backlog.appeared(member));
        let id = self.watches.last_key_value().map_or(0, |(id, _)| id + 1);
        self.watches.insert(id, backlog);
        id
    }

    pub(super) fn next_update(&mut self, watch: u64) -> Option<Update> {
        let state_of = |member: &str| self.states.get(member).map(|it| (it.0.run, &it.1));
        self.watches.get_mut(&watch)?.pop(state_of)
    }
}
