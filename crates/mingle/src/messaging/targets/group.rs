use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use crate::events::Events;
use crate::history::event::{Event, EventKind};
use crate::history::member::Member;
use crate::messaging::Target;
use crate::shared::Shared;

/// The live members of a target, with a place for the program's own data about each:
/// [`Cluster::group`](crate::Cluster::group).
///
/// The set changes only when you call [`Group::next`], so it always fits the events that you have
/// seen. The group is also a [`Stream`].
#[derive(Debug)]
pub struct Group<T = ()> {
    target: Target,
    local: String,
    events: Events,
    members: BTreeMap<Arc<str>, (Arc<Member>, T)>,
    /// Members that a snapshot added or changed, or left out.
    waiting: VecDeque<GroupChange>,
}

/// A change of a [`Group`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum GroupChange {
    /// A member joined the group.
    Added(Arc<Member>),
    /// The tags, the address or the state of a member changed, or it began to leave.
    Updated(Arc<Member>),
    /// A member left the group, because it failed, left the cluster, or no longer matches.
    Removed(Arc<Member>),
}

impl<T: Default> Group<T> {
    pub(crate) fn new(shared: &Arc<Shared>, target: Target) -> Self {
        let (local, events) = (shared.published.name.clone(), Events::new(shared));
        Self { target, local, events, members: BTreeMap::new(), waiting: VecDeque::new() }
    }

    /// Waits for the next change. The first ones are the present members. Returns `None` when the
    /// node has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<GroupChange> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<GroupChange>> {
        loop {
            if let Some(change) = self.waiting.pop_front() {
                return Poll::Ready(Some(change));
            }
            let Some(Event { kind, .. }) = ready!(Pin::new(&mut self.events).poll_next(context))
            else {
                return Poll::Ready(None);
            };
            match kind {
                EventKind::Snapshot(members) => self.replace(&members),
                EventKind::Member(change) => self.update(&change.member),
                _ => {}
            }
        }
    }

    fn replace(&mut self, members: &[Arc<Member>]) {
        let names: BTreeSet<&str> = members.iter().map(|member| member.name()).collect();
        let gone;
        (self.members, gone) = std::mem::take(&mut self.members)
            .into_iter()
            .partition(|(name, _)| names.contains(&**name));
        self.waiting.extend(gone.into_values().map(|(member, _)| GroupChange::Removed(member)));
        members.iter().for_each(|member| self.update(member));
    }

    fn update(&mut self, member: &Arc<Member>) {
        let name = member.name();
        let is_in = member.state.is_live() && self.target.matches(member, &self.local);
        if !is_in {
            if self.members.remove(name).is_some() {
                self.waiting.push_back(GroupChange::Removed(Arc::clone(member)));
            }
        } else if let Some((known, _)) = self.members.get_mut(name) {
            let shown = |member: &Member| (member.state, member.is_leaving(), member.address());
            let is_new = shown(known) != shown(member) || !known.shows_same_meta(member);
            *known = Arc::clone(member);
            if is_new {
                self.waiting.push_back(GroupChange::Updated(Arc::clone(member)));
            }
        } else {
            self.members.insert(name.into(), (Arc::clone(member), T::default()));
            self.waiting.push_back(GroupChange::Added(Arc::clone(member)));
        }
    }
}

impl<T> Group<T> {
    /// Returns the members, ordered by name, with the program's data.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<Member>, &T)> {
        self.members.values().map(|(member, data)| (member, data))
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns `true` if the group has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the program's data about a member.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&T> {
        self.members.get(name).map(|(_, data)| data)
    }

    /// Returns the program's data about a member, to change it. It is dropped when the member leaves
    /// the group.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut T> {
        self.members.get_mut(name).map(|(_, data)| data)
    }

    /// Returns the member that is responsible for a key. Nodes that see the same members agree, and
    /// when a member joins or leaves, only its own keys move.
    ///
    /// This is a hint: for a moment, two nodes can see different members. A member that
    /// [is leaving](Member::is_leaving) keeps its keys until it has left.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Arc<Member>> {
        let key = crc32fast::hash(key.as_ref());
        let members = self.members.values().map(|(member, _)| member);
        members.max_by_key(|member| (weight(member.name(), key), member.name()))
    }
}

impl<T: Default + Unpin> Stream for Group<T> {
    type Item = GroupChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<GroupChange>> {
        self.get_mut().poll(context)
    }
}

/// Returns the weight of a member for a key: rendezvous hashing. Other versions and other programs
/// must get the same numbers, so it never changes: SplitMix64 of both CRC-32.
fn weight(name: &str, key: u32) -> u64 {
    let name = crc32fast::hash(name.as_bytes());
    mingle_reconcile::mix(u64::from(name) << 32 | u64::from(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spread_evenly_and_stay_where_they_are() {
        let names: Vec<String> = (0..10).map(|n| format!("node-{n}")).collect();
        let owner = |names: &[String], key: u32| {
            let key = crc32fast::hash(&key.to_be_bytes());
            names.iter().max_by_key(|name| weight(name, key)).cloned()
        };
        let owned =
            |name| (0..10_000).filter(|&key| owner(&names, key).as_ref() == Some(name)).count();
        for name in &names {
            assert!((800..1200).contains(&owned(name)), "{name}");
        }
        // Without the last member, only its own keys move.
        let moved = (0..10_000).filter(|&key| owner(&names, key) != owner(&names[..9], key));
        assert_eq!(moved.count(), owned(&names[9]));
        assert_eq!(weight("a", 1), 0x0e10_8936_cab6_b7ea, "every version gets the same number");
    }
}
