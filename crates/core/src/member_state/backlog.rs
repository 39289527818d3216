//! The updates that a watch has not returned yet.
//!
//! Updates of one member are merged. A backlog therefore needs no limit and has no gaps: it is never
//! larger than the states that the watch last saw, plus the current or last keys of those members.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::task::Waker;

use super::Value;
use super::entries::{Changes, Entries};

/// A change of one member's state, limited to the keys with the watched prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Update {
    /// The name of the owner.
    pub member: String,
    /// A random number that changes when the owner restarts, but not after a false failure.
    pub run: u64,
    /// What happened.
    pub kind: UpdateKind,
}

/// The kinds of [`Update`]. For each member, `Appeared` comes first, and again after each `Gone`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpdateKind {
    /// The state became visible, with these keys. There may be none.
    Appeared(BTreeMap<String, Value>),
    /// These keys changed together. `None` means that the key was removed.
    Changed(BTreeMap<String, Option<Value>>),
    /// The whole state disappeared. If the member left, its last changes come before this.
    Gone(Departure),
}

/// The reason why a member's state disappeared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// The member left the cluster.
    Left,
    /// The member was declared dead.
    Failed,
    /// The member restarted before it was declared dead.
    Restarted,
    /// The member dropped its last [`MemberState`](super::MemberState).
    Closed,
}

#[derive(Default)]
pub(super) struct Backlog {
    prefix: String,
    members: BTreeMap<String, Pending>,
    /// The member of the last update. Members take turns, so that a busy one hides no other.
    last: String,
    pub(super) waker: Option<Waker>,
}

#[derive(Default)]
struct Pending {
    gone: Option<(u64, Departure)>,
    /// The last changes of a member that has left.
    last: Changes,
    has_appeared: bool,
    /// The values that the watch last saw, where they differ from the present ones.
    seen: Changes,
}

impl Backlog {
    pub(super) fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    pub(super) fn appeared(&mut self, member: &str) {
        self.edit(member, |pending| pending.has_appeared = true);
    }

    pub(super) fn changed(
        &mut self,
        member: &str,
        key: &str,
        old: Option<&Value>,
        new: Option<&Value>,
    ) {
        if key.starts_with(&self.prefix) {
            self.edit(member, |Pending { has_appeared, seen, .. }| {
                if !*has_appeared
                    && seen.entry(key.to_owned()).or_insert_with(|| old.cloned()).as_ref() == new
                {
                    seen.remove(key);
                }
            });
        }
    }

    pub(super) fn gone(&mut self, member: &str, (run, entries): (u64, &Entries), why: Departure) {
        self.edit(member, |pending| {
            if !std::mem::take(&mut pending.has_appeared) {
                pending.gone = Some((run, why));
                let unread = std::mem::take(&mut pending.seen);
                if why == Departure::Left {
                    pending.last = present(unread, entries);
                }
            }
        });
    }

    fn edit(&mut self, member: &str, change: impl FnOnce(&mut Pending)) {
        let pending = self.members.entry(member.to_owned()).or_default();
        change(pending);
        if pending.gone.is_none() && !pending.has_appeared && pending.seen.is_empty() {
            self.members.remove(member);
        } else {
            self.wake();
        }
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns the next update. `state_of` returns the run and the entries of a visible member.
    pub(super) fn pop<'a>(
        &mut self,
        state_of: impl Fn(&str) -> Option<(u64, &'a Entries)>,
    ) -> Option<Update> {
        let later = self.members.range::<str, _>((Bound::Excluded(&*self.last), Bound::Unbounded));
        self.last = later.chain(&self.members).next()?.0.clone();
        let (member, pending) = self.members.remove_entry(&self.last)?;
        if let Some((run, why)) = pending.gone {
            if !pending.last.is_empty() {
                let Pending { last, .. } = pending;
                self.members.insert(member.clone(), Pending { last: Changes::new(), ..pending });
                return Some(Update { member, run, kind: UpdateKind::Changed(last) });
            }
            if pending.has_appeared {
                self.appeared(&member);
            }
            return Some(Update { member, run, kind: UpdateKind::Gone(why) });
        }
        let (run, entries) = state_of(&member)?;
        let kind = if pending.has_appeared {
            UpdateKind::Appeared(entries.list(&self.prefix))
        } else {
            UpdateKind::Changed(present(pending.seen, entries))
        };
        Some(Update { member, run, kind })
    }
}

/// Replaces the values of the changed keys with the present ones.
fn present(mut changes: Changes, entries: &Entries) -> Changes {
    for (key, value) in &mut changes {
        *value = entries.get(key).cloned();
    }
    changes
}
