//! The members that are not in the view: reaped ones, those from before a restart, and those that only peers know.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::member::Member;

/// The most absent members to remember, and the most that have left.
pub(crate) const MAX_ENTRIES: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Roll {
    entries: BTreeMap<Arc<str>, Entry>,
    /// The names of the absent members, and of those that have left, the oldest first.
    order: [VecDeque<Arc<str>>; 2],
}

/// The last knowledge about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: Incarnation,
    /// `true` if it has left or was removed. The entry then keeps peers that missed that from bringing it back.
    pub(crate) has_left: bool,
}

/// Entries with the names of their members.
pub(crate) type Entries = Vec<(Arc<str>, Entry)>;

impl Entry {
    pub(crate) fn of(member: &Member) -> Self {
        Self {
            address: member.address(),
            incarnation: member.incarnation,
            has_left: member.state == State::Left,
        }
    }
}

impl Roll {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn get(&self, name: &str) -> Option<Entry> {
        self.entries.get(name).copied()
    }

    /// Takes an entry if it is newer by the law of beliefs. Returns `true` if it was.
    pub(crate) fn merge(&mut self, name: &str, entry: Entry) -> bool {
        let rank = |entry: Entry| (entry.incarnation, entry.has_left);
        if self.get(name).map(rank) >= Some(rank(entry)) {
            return false;
        }
        self.remove(name);
        let (name, order) = (Arc::<str>::from(name), &mut self.order[usize::from(entry.has_left)]);
        if order.len() >= MAX_ENTRIES
            && let Some(oldest) = order.pop_front()
        {
            self.entries.remove(&oldest);
            if !entry.has_left {
                warn!(
                    member = &*oldest,
                    "too many members are absent, so this one no longer counts; remove those that are gone with force-leave"
                );
            }
        }
        order.push_back(Arc::clone(&name));
        self.entries.insert(name, entry);
        true
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if let Some((name, entry)) = self.entries.remove_entry(name) {
            self.order[usize::from(entry.has_left)].retain(|other| !Arc::ptr_eq(other, &name));
        }
        if self.entries.is_empty() {
            // After a restart it has had all members.
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(incarnation: u32, has_left: bool) -> Entry {
        Entry {
            address: ([10, 0, 0, 1], 1).into(),
            incarnation: Incarnation::new(incarnation).unwrap(),
            has_left,
        }
    }

    #[test]
    fn only_a_later_run_brings_back_a_member_that_has_left() {
        let mut roll = Roll::default();
        let merged = [(5, false), (4, true), (5, true), (5, false), (6, false)]
            .map(|(number, has_left)| roll.merge("a", entry(number, has_left)));
        assert_eq!(merged, [true, false, true, false, true]);
    }

    #[test]
    fn members_that_leave_do_not_push_out_an_absent_one() {
        let mut roll = Roll::default();
        roll.merge("absent", entry(1, false));
        (0..2 * MAX_ENTRIES).for_each(|number| _ = roll.merge(&number.to_string(), entry(1, true)));
        assert_eq!(
            (roll.get("absent"), roll.iter().count()),
            (Some(entry(1, false)), MAX_ENTRIES + 1)
        );
    }
}
