//! The subscriptions and types of mingle 0.1, as thin adapters over [`Event`].

use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use futures_core::Stream;
use mingle_proto::{Change, Evidence, LinkKind};
use mingle_wire::Incarnation;

use super::subscription::{Step, Synced};
use crate::history::event::{Attempt, Conflict, Event, EventKind, LinkChange, MemberChange};
use crate::history::member::Member;
use crate::history::timeline::Snapshot;
use crate::queues::fanout::{Covered, Queue, Queued, Select, Subscription};
use crate::shared::Shared;
use crate::stats::Tally;
use crate::user_messages::Pong;

/// Events in the form of mingle 0.1: [`Cluster::decisions`](crate::Cluster::decisions).
pub type Decisions = Subscription<Decision>;
/// Events other than changes of members, in the form of mingle 0.1:
/// [`Cluster::notices`](crate::Cluster::notices).
pub type Notices = Subscription<Notice>;

/// One step of a [`Watch`].
#[derive(Clone, Debug)]
pub enum Update {
    /// All members. The first item, and the one after each gap.
    Snapshot(Snapshot),
    /// One change. Its version is one above that of the item before it.
    Diff(Diff),
    /// The subscriber was too slow, and changes were dropped. A snapshot follows.
    Gap {
        /// The number of dropped changes.
        missed: u64,
    },
}

/// One change of one member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Diff {
    /// The number of membership changes up to and including this one.
    pub version: u64,
    /// The kind of change.
    pub change: Change,
    /// The member after the change.
    pub member: Arc<Member>,
    /// The reason for the change, and the way this node learned of it.
    pub evidence: Arc<Evidence>,
    /// The time of the change, by this machine's clock.
    pub at: SystemTime,
}

impl Diff {
    /// Returns the same change as a [`Decision`].
    #[must_use]
    pub fn decision(&self) -> Decision {
        let (member, evidence) = (Arc::clone(&self.member), Arc::clone(&self.evidence));
        let change = MemberChange { change: self.change, member, evidence };
        Decision { what: Decided::Member(change), at: self.at, first: self.at, times: 1 }
    }
}

impl Queued for Diff {
    const MISSED: Tally = Tally::WatchChangesMissed;
}

impl Covered for Diff {
    fn is_covered(&self) -> bool {
        true
    }
}

impl Select<Event> for Diff {
    fn select(event: &Event) -> Option<Self> {
        let EventKind::Member(MemberChange { change, member, evidence }) = event.kind.clone()
        else {
            return None;
        };
        Some(Self { version: event.version, change, member, evidence, at: event.at })
    }
}

/// A subscription to changes of members, which begins with a snapshot of all members.
/// [`crate::Events`] has the other events too.
#[derive(Debug)]
pub struct Watch(Synced<Diff>);

impl Watch {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self(Synced::new(shared))
    }

    /// Waits for the next item. Returns `None` when the node has stopped and everything was read.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Update> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Watch {
    type Item = Update;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(ready!(self.0.poll(context)).map(|step| match step {
            Step::Snapshot(snapshot) => Update::Snapshot(snapshot),
            Step::Gap { missed } => Update::Gap { missed },
            Step::Item(diff) => Update::Diff(diff),
        }))
    }
}

/// An event in the form of mingle 0.1. [`Event`] replaces it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Decision {
    /// The kind of event, with its details.
    pub what: Decided,
    /// The time of the event. For a repeated event, the last time.
    pub at: SystemTime,
    /// The first time of a repeated event; equal to `at` for any other.
    pub first: SystemTime,
    /// The number of times it happened.
    pub times: u64,
}

impl Decision {
    /// Converts an event; `None` for kinds that mingle 0.1 did not have.
    pub(crate) fn of(event: &Event) -> Option<Self> {
        let Event { at, first, times, .. } = *event;
        let what = match event.kind.clone() {
            EventKind::Member(change) => Decided::Member(change),
            EventKind::Conflict(conflict) => Decided::Conflict(conflict),
            EventKind::Refuted { incarnation, evidence } => {
                Decided::Refuted { incarnation, evidence }
            }
            EventKind::Health { before, score } => Decided::Health { before, score },
            EventKind::Late { by } => Decided::Late { by },
            EventKind::Reconnect(attempt) => Decided::Reconnect(attempt),
            EventKind::LinkDegraded(change) => Decided::LinkDegraded(change),
            EventKind::LinkRestored(change) => Decided::LinkRestored(change),
            _ => return None,
        };
        Some(Self { what, at, first, times })
    }
}

impl Queued for Decision {
    const MISSED: Tally = Tally::DecisionsMissed;
}

impl Select<Event> for Decision {
    fn select(event: &Event) -> Option<Self> {
        Self::of(event)
    }
}

/// The kind of a [`Decision`], with its details. [`EventKind`] explains each.
#[derive(Clone, Debug)]
pub enum Decided {
    /// [`EventKind::Member`]
    Member(MemberChange),
    /// [`EventKind::Conflict`]
    Conflict(Box<Conflict>),
    /// [`EventKind::Refuted`]
    Refuted {
        /// This node's new incarnation.
        incarnation: Incarnation,
        /// The claim that was refuted.
        evidence: Arc<Evidence>,
    },
    /// [`EventKind::Health`]
    Health {
        /// The score before.
        before: u32,
        /// The score now; 0 is healthy.
        score: u32,
    },
    /// [`EventKind::Late`]
    Late {
        /// The longest delay.
        by: Duration,
    },
    /// [`EventKind::Reconnect`]
    Reconnect(Box<Attempt>),
    /// [`EventKind::LinkDegraded`]
    LinkDegraded(Box<LinkChange>),
    /// [`EventKind::LinkRestored`]
    LinkRestored(Box<LinkChange>),
}

/// The kind of a [`Decision`], without its details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecisionKind {
    /// [`EventKind::Member`]
    Member,
    /// [`EventKind::Conflict`]
    Conflict,
    /// [`EventKind::Refuted`]
    Refuted,
    /// [`EventKind::Health`]
    Health,
    /// [`EventKind::Late`]
    Late,
    /// [`EventKind::Reconnect`]
    Reconnect,
    /// [`EventKind::LinkDegraded`]
    LinkDegraded,
    /// [`EventKind::LinkRestored`]
    LinkRestored,
}

impl DecisionKind {
    /// Returns a stable word for the kind, in snake case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Conflict => "conflict",
            Self::Refuted => "refuted",
            Self::Health => "health",
            Self::Late => "late",
            Self::Reconnect => "reconnect",
            Self::LinkDegraded => "link_degraded",
            Self::LinkRestored => "link_restored",
        }
    }
}

impl Decided {
    /// Returns the kind without its details.
    #[must_use]
    pub const fn kind(&self) -> DecisionKind {
        match self {
            Self::Member(_) => DecisionKind::Member,
            Self::Conflict(_) => DecisionKind::Conflict,
            Self::Refuted { .. } => DecisionKind::Refuted,
            Self::Health { .. } => DecisionKind::Health,
            Self::Late { .. } => DecisionKind::Late,
            Self::Reconnect(_) => DecisionKind::Reconnect,
            Self::LinkDegraded(_) => DecisionKind::LinkDegraded,
            Self::LinkRestored(_) => DecisionKind::LinkRestored,
        }
    }

    /// Returns the name of the member that the event is about, if it is about one.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Member(change) => Some(change.member.name()),
            Self::Conflict(conflict) => Some(&conflict.name),
            Self::LinkDegraded(change) | Self::LinkRestored(change) => Some(&change.name),
            Self::Refuted { .. } | Self::Health { .. } | Self::Late { .. } | Self::Reconnect(_) => {
                None
            }
        }
    }
}

impl From<Decided> for EventKind {
    fn from(decided: Decided) -> Self {
        match decided {
            Decided::Member(change) => Self::Member(change),
            Decided::Conflict(conflict) => Self::Conflict(conflict),
            Decided::Refuted { incarnation, evidence } => Self::Refuted { incarnation, evidence },
            Decided::Health { before, score } => Self::Health { before, score },
            Decided::Late { by } => Self::Late { by },
            Decided::Reconnect(attempt) => Self::Reconnect(attempt),
            Decided::LinkDegraded(change) => Self::LinkDegraded(change),
            Decided::LinkRestored(change) => Self::LinkRestored(change),
        }
    }
}

/// Writes the same text as the [`EventKind`].
impl fmt::Display for Decided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        EventKind::from(self.clone()).fmt(f)
    }
}

/// An answer to a ping, or an event other than a change of a member, in the form of mingle 0.1.
#[derive(Clone, Debug)]
pub enum Notice {
    /// A direct ping was answered in time. [`crate::Pong`]
    Pong {
        /// The member that answered.
        name: Arc<str>,
        /// The round trip time.
        rtt: Duration,
        /// The bytes that its application added to the ack.
        payload: Arc<[u8]>,
    },
    /// [`EventKind::Conflict`]
    Conflict {
        /// The name.
        name: Arc<str>,
        /// The address of the member that has the name.
        held: SocketAddr,
        /// The address of the other node.
        claimed: SocketAddr,
    },
    /// [`EventKind::Refuted`]
    Refuted {
        /// This node's new incarnation.
        incarnation: Incarnation,
        /// The claim that was refuted.
        evidence: Arc<Evidence>,
    },
    /// [`EventKind::LinkDegraded`]
    LinkDegraded {
        /// The member's name.
        name: Arc<str>,
        /// The way it still answers.
        kind: LinkKind,
        /// The time when the link degraded.
        since: SystemTime,
    },
    /// [`EventKind::LinkRestored`]
    LinkRestored {
        /// The member's name.
        name: Arc<str>,
        /// The way it answered until now.
        kind: LinkKind,
        /// The time when the link degraded.
        since: SystemTime,
    },
    /// [`EventKind::Health`]
    Health {
        /// The score now; 0 is healthy.
        score: u32,
    },
}

impl Notice {
    /// Subscribes to events and to answers to pings.
    pub(crate) fn subscribe(shared: &Shared) -> Subscription<Self> {
        let queue = Arc::new(Queue::new());
        shared.published.timeline.subscribers().attach(&queue);
        shared.published.pongs.attach(&queue);
        queue.into()
    }
}

impl Queued for Notice {
    const MISSED: Tally = Tally::NoticesMissed;
}

impl Select<Pong> for Notice {
    fn select(pong: &Pong) -> Option<Self> {
        let Pong { name, rtt, payload } = pong.clone();
        Some(Self::Pong { name, rtt, payload })
    }
}

impl Select<Event> for Notice {
    fn select(event: &Event) -> Option<Self> {
        Some(match event.kind.clone() {
            EventKind::Conflict(conflict) => {
                let Conflict { name, held, claimed } = *conflict;
                Self::Conflict { name, held, claimed }
            }
            EventKind::Refuted { incarnation, evidence } => Self::Refuted { incarnation, evidence },
            EventKind::Health { score, .. } => Self::Health { score },
            EventKind::LinkDegraded(change) => {
                let LinkChange { name, link } = *change;
                Self::LinkDegraded { name, kind: link.kind, since: link.since }
            }
            EventKind::LinkRestored(change) => {
                let LinkChange { name, link } = *change;
                Self::LinkRestored { name, kind: link.kind, since: link.since }
            }
            _ => return None,
        })
    }
}
