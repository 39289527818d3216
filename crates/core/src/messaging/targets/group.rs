use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use crate::events::Events;
use crate::history::event::{Event, EventKind};
use crate::history::member::Member;
use crate::messaging::Target;
use crate::placement::{self, Placement};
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
    /// The placement on `members`, once it is needed.
    placement: OnceLock<Placement>,
    /// The last result of [`Group::next_placement`].
    reported: Option<Placement>,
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
        let (members, waiting, placement, reported) = Default::default();
        Self { target, local, events, members, waiting, placement, reported }
    }

    /// Waits for the next change. The first ones are the present members. Returns `None` when the
    /// node has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<GroupChange> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Returns the present placement the first time, and then waits until the owners of keys have changed.
    /// Returns `None` when the node has stopped.
    ///
    /// It takes the changes that [`Group::next`] would return, and several of them count as one. Dropping
    /// the future loses nothing.
    pub async fn next_placement(&mut self) -> Option<Placement> {
        poll_fn(|context| {
            while let Poll::Ready(change) = self.poll(context) {
                if change.is_none() {
                    return Poll::Ready(None);
                }
            }
            let placement = Some(self.placement().clone());
            if placement == self.reported {
                return Poll::Pending;
            }
            self.reported.clone_from(&placement);
            Poll::Ready(placement)
        })
        .await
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
                _ => continue,
            }
            self.placement.take();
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
    /// [is leaving](Member::is_leaving) keeps its keys until it has left. [`Group::owners`] has
    /// copies, weights and zones.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Arc<Member>> {
        let key = crc32fast::hash(key.as_ref());
        let members = self.members.values().map(|(member, _)| member);
        let hash =
            |member: &Member| placement::hash(crc32fast::hash(member.name().as_bytes()), key);
        members.max_by_key(|member| (hash(member), member.name()))
    }

    /// Returns `count` members for a key, by weight and in different zones: see [`placement`].
    ///
    /// The first one is the [`Group::owner`], if the weights are equal and no member is leaving.
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Arc<Member>> {
        self.placement().owners(key, count)
    }

    /// Returns the owners of all keys. A clone stays as it is when the group changes.
    #[must_use]
    pub fn placement(&self) -> &Placement {
        self.placement.get_or_init(|| Placement::of(self.iter().map(|(member, _)| member)))
    }
}

impl<T: Default + Unpin> Stream for Group<T> {
    type Item = GroupChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<GroupChange>> {
        self.get_mut().poll(context)
    }
}
