use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::released::Decision;
use crate::history::event::{Event, EventKind};
use crate::history::member::Member;
use crate::history::recent::{Dropped, History};
use crate::host;
use crate::shared::Shared;

/// The events that explain this node's view of a member. Returned by [`crate::Cluster::why`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Why {
    /// The time of the call.
    pub now: SystemTime,
    /// The member; `None` if the node has forgotten it.
    pub member: Option<Arc<Member>>,
    /// The events about the member, the oldest first, including attempts to reach its addresses.
    /// The event that led to its present state is always there, however old it is.
    pub events: Vec<Event>,
    /// Events of this node itself within a minute of those events, because a node that was slow is
    /// a poor witness. Empty if the member is this node, because `events` has them then.
    pub local_events: Vec<Event>,
    /// `events` in the form of mingle 0.1.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `events`")]
    pub timeline: Vec<Decision>,
    /// `local_events` in the form of mingle 0.1.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `local_events`")]
    pub ourselves: Vec<Decision>,
    /// Events, of any member, that are no longer kept; `None` while the history is complete.
    pub dropped: Option<Dropped>,
}

/// An event of this node is relevant if an event of the member happened within this time of it.
const NEAR: Duration = Duration::from_secs(60);

impl Why {
    /// Returns `None` if nothing is known about the name.
    pub(crate) fn of(shared: &Shared, name: &str) -> Option<Self> {
        let member = shared.published.timeline.member(name);
        let History { events, dropped } = shared.published.timeline.history();
        let is_local = name == shared.published.name;
        let addresses = addresses(member.as_deref(), &events, name);
        let belongs = |event: &Event| match &event.kind {
            EventKind::Reconnect(attempt) => addresses.contains(&attempt.to),
            kind => kind.name() == Some(name) || (is_local && kind.is_local()),
        };
        let (mut events, others): (Vec<_>, Vec<_>) = events.into_iter().partition(belongs);
        if let Some(reason) = member.as_ref().and_then(Member::reason) {
            add_reason(&mut events, reason);
        }
        if member.is_none() && events.is_empty() {
            return None;
        }
        let is_near = |local: &Event| {
            local.kind.is_local() && events.iter().any(|event| is_near(event, local))
        };
        let local_events: Vec<_> = others.into_iter().filter(is_near).collect();
        let decisions = |events: &[Event]| events.iter().filter_map(Decision::of).collect();
        let (timeline, ourselves) = (decisions(&events), decisions(&local_events));
        #[expect(deprecated, reason = "programs written for mingle 0.1 read these fields")]
        let why = Self {
            now: host::wall_clock(),
            member,
            events,
            local_events,
            timeline,
            ourselves,
            dropped,
        };
        Some(why)
    }
}

/// Returns the present and former addresses of the member.
fn addresses(member: Option<&Member>, events: &[Event], name: &str) -> BTreeSet<SocketAddr> {
    let former = events.iter().filter_map(|event| match &event.kind {
        EventKind::Member(change) if change.member.name() == name => Some(change.member.address()),
        _ => None,
    });
    former.chain(member.map(Member::address)).collect()
}

/// Adds the event that led to the member's present state, unless the history still has it.
fn add_reason(events: &mut Vec<Event>, reason: Event) {
    let is_same = |event: &Event| {
        matches!(event.kind, EventKind::Member(_)) && event.version == reason.version
    };
    if !events.iter().any(is_same) {
        events.push(reason);
        events.sort_by_key(|event| event.at);
    }
}

/// Returns `true` if an event of this node happened close to one of the member. Attempts to
/// reconnect go on for as long as the member is missing, so their time says nothing.
fn is_near(event: &Event, local: &Event) -> bool {
    !matches!(event.kind, EventKind::Reconnect(_))
        && local.at + NEAR >= event.first
        && local.first <= event.at + NEAR
}
