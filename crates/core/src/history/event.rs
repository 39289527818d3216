use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mingle_proto::{Cause, Change, Evidence, LinkKind, Sought};
use mingle_wire::Incarnation;

use crate::history::member::{DegradedLink, Member};
use crate::history::rest::Rest;
use crate::join::report::JoinError;

/// Something that happened in the cluster or to this node, as this node sees it.
///
/// It can be displayed as one line of text, in which names that peers chose are quoted and escaped.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// The kind of event, with its details.
    pub kind: EventKind,
    /// The time of the event, by this machine's clock. For a repeated event, the last time.
    pub at: SystemTime,
    /// The first time of a repeated event; equal to `at` for any other.
    pub first: SystemTime,
    /// The number of times it happened. Only events that would crowd out all others are merged:
    /// attempts to reach one address with the same outcome, conflicts between the same two nodes,
    /// and lateness within a minute. The history has a merged event once; subscribers receive it each
    /// time, with the number so far.
    pub times: u64,
    /// The number of membership changes up to and including this event. A snapshot contains all
    /// changes up to its own version.
    pub version: u64,
}

/// The kinds of events. New versions add kinds, so end each `match` with a `_` arm.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// All members, ordered by name. The first event of every subscription, and the one after a
    /// gap.
    Snapshot(Vec<Arc<Member>>),
    /// The subscriber was too slow, and events were dropped. A snapshot follows.
    Gap {
        /// The number of dropped events.
        missed: u64,
    },
    /// A member joined, changed its state or its tags, began to leave, or was forgotten.
    Member(MemberChange),
    /// Another node claims the name of a member that is still alive.
    Conflict(Box<Conflict>),
    /// Another member made a false or outdated claim about this node, which answered with a higher
    /// incarnation. It also happens after a restart.
    Refuted {
        /// This node's new incarnation.
        incarnation: Incarnation,
        /// The claim that was refuted.
        evidence: Arc<Evidence>,
    },
    /// This node's health score changed.
    Health {
        /// The score before.
        before: u32,
        /// The score now; 0 is healthy.
        score: u32,
    },
    /// This node woke up more than a probe interval late, because its machine slept or was
    /// overloaded.
    Late {
        /// The longest delay.
        by: Duration,
    },
    /// This node tried to reach a missing member or seed.
    Reconnect(Box<Attempt>),
    /// A member is alive but no longer answers direct packets, because the network loses them.
    LinkDegraded(Box<LinkChange>),
    /// A member answers direct packets again.
    LinkRestored(Box<LinkChange>),
    /// This node kept failing and returning, and now stays out of the cluster for a while.
    RestBegan(Box<Rest>),
    /// This node no longer rests.
    RestEnded {
        /// The length of the rest.
        lasted: Duration,
    },
}

/// A change of one member, and the evidence for it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberChange {
    /// The kind of change.
    pub change: Change,
    /// The member after the change.
    pub member: Arc<Member>,
    /// The reason for the change, and the way this node learned of it.
    pub evidence: Arc<Evidence>,
}

/// Two nodes that claim the same name.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Conflict {
    /// The name. Peers choose it, so escape it before you show it.
    pub name: Arc<str>,
    /// The address of the member that has the name.
    pub held: SocketAddr,
    /// The address of the other node.
    pub claimed: SocketAddr,
}

/// An attempt to reach a missing member or seed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Attempt {
    /// The address that was tried.
    pub to: SocketAddr,
    /// The reason for trying that address.
    pub sought: Sought,
    /// The reason for the failure; `None` after a success. A peer's own error text is cut at 256
    /// bytes.
    pub error: Option<JoinError>,
}

/// The link to a member that degraded or was restored.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkChange {
    /// The member's name. Peers choose it, so escape it before you show it.
    pub name: Arc<str>,
    /// The degraded link: the way the member still answers, and the time when the link degraded.
    pub link: DegradedLink,
}

impl Event {
    pub(crate) const fn once(kind: EventKind, at: SystemTime, version: u64) -> Self {
        Self { kind, at, first: at, times: 1, version }
    }
}

impl EventKind {
    /// Returns a stable word for the kind, in snake case.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Snapshot(_) => "snapshot",
            Self::Gap { .. } => "gap",
            Self::Member(_) => "member",
            Self::Conflict(_) => "conflict",
            Self::Refuted { .. } => "refuted",
            Self::Health { .. } => "health",
            Self::Late { .. } => "late",
            Self::Reconnect(_) => "reconnect",
            Self::LinkDegraded(_) => "link_degraded",
            Self::LinkRestored(_) => "link_restored",
            Self::RestBegan(_) => "rest_began",
            Self::RestEnded { .. } => "rest_ended",
        }
    }

    /// Returns the name of the member that the event is about, if it is about one.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Member(change) => Some(change.member.name()),
            Self::Conflict(conflict) => Some(&conflict.name),
            Self::LinkDegraded(change) | Self::LinkRestored(change) => Some(&change.name),
            _ => None,
        }
    }

    /// Returns `true` if the event is about this node itself.
    pub(crate) const fn is_local(&self) -> bool {
        matches!(
            self,
            Self::Refuted { .. }
                | Self::Health { .. }
                | Self::Late { .. }
                | Self::RestBegan(_)
                | Self::RestEnded { .. }
        )
    }

    /// Returns the memory that the event takes, in bytes, including shared parts.
    pub(crate) fn bytes(&self) -> usize {
        let details = match self {
            Self::Member(change) => change.member.bytes() + evidence_bytes(&change.evidence),
            Self::Conflict(conflict) => size_of::<Conflict>() + conflict.name.len(),
            Self::LinkDegraded(change) | Self::LinkRestored(change) => {
                size_of::<LinkChange>() + change.name.len()
            }
            Self::Refuted { evidence, .. } => evidence_bytes(evidence),
            Self::Reconnect(attempt) => {
                let text = match &attempt.error {
                    Some(JoinError::Remote { text }) => text.len(),
                    Some(_) | None => 0,
                };
                size_of::<Attempt>() + text
            }
            Self::Snapshot(members) => size_of_val(members.as_slice()),
            Self::RestBegan(_) => size_of::<Rest>(),
            Self::Health { .. } | Self::Late { .. } | Self::RestEnded { .. } | Self::Gap { .. } => {
                0
            }
        };
        size_of::<Event>() + details
    }
}

fn evidence_bytes(evidence: &Evidence) -> usize {
    let names = match &evidence.cause {
        Cause::Accused { by } | Cause::Declared { by } => by.len(),
        Cause::SuspicionExpired { accusers, .. } => {
            accusers.iter().map(|name| name.len() + size_of::<Arc<str>>()).sum()
        }
        Cause::Announced
        | Cause::ProbeFailed(_)
        | Cause::HeardDown { .. }
        | Cause::Superseded { .. }
        | Cause::Goodbye
        | Cause::Forced
        | Cause::Expired => 0,
    };
    size_of::<Evidence>() + names
}

/// Returns the reason for a change in words. [`Cause`] gets no new variants, so two of them have a
/// second meaning.
pub(crate) fn reason<'a>(
    change: Change,
    member: &Member,
    cause: &'a Cause,
) -> &'a dyn fmt::Display {
    match (change, cause) {
        (Change::Updated, Cause::Announced) if member.is_leaving() => &"it is leaving",
        // Only the resting node itself is alive with this cause.
        (Change::Renewed, _) if cause.is_withdrawal() && member.state.is_live() => {
            &"flap damping began or ended"
        }
        (Change::Reaped, Cause::Forced) => &"an operator removed it",
        _ => cause,
    }
}

/// Writes one line: the member's name, if there is one, and a description of the event.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = self.kind.name() {
            write!(f, "{name:?} ")?;
        }
        self.kind.fmt(f)?;
        if self.times > 1 { write!(f, " ({} times)", self.times) } else { Ok(()) }
    }
}

/// Writes one sentence without a full stop and without the member's name.
impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot(members) if members.len() == 1 => f.write_str("1 member"),
            Self::Snapshot(members) => write!(f, "{} members", members.len()),
            Self::Gap { missed } => write!(f, "{missed} events were dropped; a snapshot follows"),
            Self::Member(MemberChange { change, member, evidence }) => {
                write!(f, "{}: {}", change.as_str(), reason(*change, member, &evidence.cause))
            }
            Self::Conflict(conflict) => {
                let Conflict { held, claimed, .. } = &**conflict;
                write!(f, "name in conflict: {held} has it, and {claimed} claims it")
            }
            Self::Refuted { incarnation, evidence } if evidence.cause.is_withdrawal() => {
                write!(f, "returned from flap damping with incarnation {incarnation}")
            }
            Self::Refuted { incarnation, evidence } => {
                write!(f, "refuted with incarnation {incarnation}: {}", evidence.cause)
            }
            Self::Health { before, score } => write!(f, "health score from {before} to {score}"),
            Self::Late { by } => write!(f, "late: this node could not run for {by:.1?}"),
            Self::Reconnect(attempt) => attempt.fmt(f),
            Self::RestBegan(rest) => write!(f, "flap damping began: {rest}"),
            Self::RestEnded { lasted } => write!(f, "flap damping ended after {lasted:.0?}"),
            Self::LinkDegraded(change) => {
                f.write_str("link degraded: it is alive, but ")?;
                f.write_str(match change.link.kind {
                    LinkKind::StreamsOnly => {
                        "responds only on streams (TCP): packets (UDP) are lost in at least one \
                         direction, including indirect probes"
                    }
                    LinkKind::HelpersOnly => {
                        "responds only to indirect probes: UDP packets are lost between this node \
                         and the member, but other members reach it"
                    }
                })
            }
            Self::LinkRestored(change) => {
                f.write_str(
                    "link restored: packets (UDP) get through again; until now it responded only ",
                )?;
                f.write_str(match change.link.kind {
                    LinkKind::StreamsOnly => "on streams (TCP)",
                    LinkKind::HelpersOnly => "to indirect probes",
                })
            }
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sought = match self.sought {
            Sought::Seed => "a seed",
            Sought::Remembered => "a member from before the restart",
            Sought::Failed => "a failed member",
        };
        write!(f, "tried {sought} at {}: ", self.to)?;
        match &self.error {
            Some(error) => error.fmt(f),
            None => f.write_str("it answered"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_degraded_link_says_what_still_gets_through() {
        let table = [
            (LinkKind::StreamsOnly, "responds only on streams (TCP)", "responded only on streams"),
            (LinkKind::HelpersOnly, "responds only to indirect probes", "responded only to"),
        ];
        for (kind, degraded, restored) in table {
            let link = DegradedLink { kind, since: SystemTime::UNIX_EPOCH };
            let change = || Box::new(LinkChange { name: "b".into(), link });
            for (kind, expected) in [
                (EventKind::LinkDegraded(change()), degraded),
                (EventKind::LinkRestored(change()), restored),
            ] {
                let text = Event::once(kind, SystemTime::UNIX_EPOCH, 0).to_string();
                assert!(text.starts_with("\"b\" link ") && text.contains(expected), "{text}");
            }
        }
    }
}
