//! The decisions of an agent, and their evidence.

use std::net::SocketAddr;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{GapEvent, HandlerFailedView, MemberView, ReceivedView};
use crate::output::{printable, timestamp_millis};

/// The reason why a member is in its state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WhyView {
    /// The name of the member.
    pub name: String,
    /// `true` if the member is the agent itself.
    pub itself: bool,
    /// The rest, if the member is the agent itself and stays out of the cluster; otherwise `null`.
    #[serde(default)]
    pub rest: Option<RestView>,
    /// The time of this response.
    pub now: String,
    /// The member; `null` if the agent has forgotten it, some time after it died or left.
    pub member: Option<MemberView>,
    /// The time since the member entered its state, in seconds.
    pub state_seconds: Option<u64>,
    /// Why the agent has not declared the member dead yet; `null` unless it is a suspect.
    #[serde(default)]
    pub wait: Option<WaitView>,
    /// The events about the member, the oldest first. The event that led to its present state is
    /// always included.
    pub timeline: Vec<DecisionView>,
    /// The agent's own problems within a minute of those events. An agent that was slow may suspect
    /// others wrongly. Empty for the agent itself, because `timeline` has them then.
    pub ourselves: Vec<DecisionView>,
    /// Conclusions from the evidence, with advice. The texts are for people and may change.
    pub hints: Vec<String>,
    /// The events, about any member, that the agent no longer stores; `null` if nothing is missing.
    pub dropped: Option<DroppedView>,
}

/// The deadline of a suspect. Another member's verdict can come earlier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitView {
    /// `restart`, `silent_host`, `outage`, `refutation`, `confirmations`, `own_load`, `slow_members`
    /// or `resting`.
    pub reason: String,
    /// The reason for people. The text may change.
    pub text: String,
    /// The time of the agent's verdict, if nothing changes.
    pub until: String,
    /// The time to which load can postpone that verdict. Pauses of the agent itself add to it.
    pub latest: String,
}

/// The recent events of the agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RecorderView {
    /// The time of this response.
    pub now: String,
    /// The stored events, the oldest first.
    pub decisions: Vec<DecisionView>,
    /// The events that the agent no longer stores; `null` if nothing is missing.
    pub dropped: Option<DroppedView>,
}

/// The events that the agent no longer stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DroppedView {
    /// The number of these events.
    pub count: u64,
    /// The time of the latest of them. No later event is missing.
    pub until: String,
}

impl DroppedView {
    /// Combines the losses of two lists of events.
    pub fn sum(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let add = |a: Self, b: Self| Self { count: a.count + b.count, until: a.until.max(b.until) };
        one.into_iter().chain(other).reduce(add)
    }
}

/// An event. Its details are in the field that is named after its `kind`, or in `late_ms`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DecisionView {
    /// The time of the event; for a repeated event, the last time.
    pub at: String,
    /// The first time; equal to `at` unless the event was repeated.
    pub first: String,
    /// The number of times that it happened. Attempts to reach one address with the same outcome,
    /// conflicts between the same two nodes, and delays within a minute are merged.
    pub times: u64,
    /// `member`, `conflict`, `refuted`, `health`, `late`, `reconnect`, `link_degraded`,
    /// `link_restored`, `rest_began`, `rest_ended`, `user_event`, `query`, `event_dropped`,
    /// `events_missed`, `handler_failed` or `not_shown`.
    pub kind: String,
    /// One sentence for people, without the member's name. Names in it are quoted and escaped. The
    /// text may change.
    pub text: String,
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub details: Option<Details>,
}

/// The details of an event. Each kind has its own field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Details {
    /// A member joined, changed or was forgotten.
    Member(ChangeView),
    /// Two nodes claim the same name.
    Conflict(ConflictView),
    /// Other members falsely suspected the agent, and it refuted that.
    Refuted(RefutedView),
    /// The agent's health score changed.
    Health(HealthView),
    /// The agent could not run for this time, in milliseconds, because it was paused or overloaded.
    LateMs(f64),
    /// The agent tried to reach a missing member or seed.
    Reconnect(ReconnectView),
    /// A live member no longer responds to direct pings.
    LinkDegraded(LinkView),
    /// A member responds to direct pings again.
    LinkRestored(LinkView),
    /// The agent kept failing and returning, and now stays out of the cluster.
    RestBegan(RestView),
    /// The agent no longer rests. It did for this time, in milliseconds.
    RestEndedMs(f64),
    /// A member sent a user event.
    UserEvent(ReceivedView),
    /// A member sent a query.
    Query(ReceivedView),
    /// The agent dropped a user event, for example because a later one had arrived before it.
    EventDropped(ReceivedView),
    /// User events arrived faster than the agent or a handler could take them.
    EventsMissed(GapEvent),
    /// A handler of the agent has failed.
    HandlerFailed(HandlerFailedView),
    /// The stream has left out entries of a flood. This is not in the history.
    NotShown(GapEvent),
}

impl DecisionView {
    /// Creates an event that happens now, and once.
    pub fn now(kind: &str, text: String, details: Option<Details>) -> Self {
        let at = timestamp_millis(SystemTime::now());
        Self { first: at.clone(), at, times: 1, kind: kind.to_owned(), text, details }
    }

    /// Returns the change of a member, if the event is one.
    pub fn change(&self) -> Option<&ChangeView> {
        match &self.details {
            Some(Details::Member(change)) => Some(change),
            _ => None,
        }
    }

    /// Returns the link that was degraded or restored, if the event is about one.
    pub fn link(&self) -> Option<&LinkView> {
        match &self.details {
            Some(Details::LinkDegraded(link) | Details::LinkRestored(link)) => Some(link),
            _ => None,
        }
    }

    /// Returns the failed attempt to reach a missing member or seed, if the event is one.
    pub fn failed_attempt(&self) -> Option<&ReconnectView> {
        match &self.details {
            Some(Details::Reconnect(attempt)) if attempt.error.is_some() => Some(attempt),
            _ => None,
        }
    }

    /// Returns the text with the member's name in front, safe to print on a terminal.
    pub fn sentence(&self) -> String {
        let name = match &self.details {
            Some(Details::Member(change)) => Some(&change.name),
            Some(Details::Conflict(conflict)) => Some(&conflict.name),
            Some(
                Details::UserEvent(received)
                | Details::Query(received)
                | Details::EventDropped(received),
            ) => Some(&received.from).filter(|from| !from.is_empty()),
            _ => self.link().map(|link| &link.name),
        };
        match name {
            Some(name) => printable(&format!("{name:?} {}", self.text)),
            None => printable(&self.text),
        }
    }
}

/// A change of one member. All fields but `evidence` describe the member after it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeView {
    /// The name of the member.
    pub name: String,
    /// `joined`, `suspected`, `recovered` (it refuted the suspicion), `updated` (its tags, address
    /// or versions), `renewed` (only its incarnation), `failed`, `left` or `reaped` (the agent
    /// forgot it).
    pub change: String,
    /// `alive`, `suspect`, `dead` or `left`.
    pub state: String,
    /// The member's incarnation.
    pub incarnation: u32,
    /// The member's address, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub address: SocketAddr,
    /// The reason for the change.
    pub evidence: EvidenceView,
}

/// Two nodes that claim the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConflictView {
    /// The name.
    pub name: String,
    /// The address of the member that has the name, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub held: SocketAddr,
    /// The address of the other node, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub claimed: SocketAddr,
}

/// A false claim about the agent, which it refuted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RefutedView {
    /// The agent's new incarnation.
    pub incarnation: u32,
    /// The claim that was refuted.
    pub evidence: EvidenceView,
}

/// A change of the agent's health score. 0 is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HealthView {
    /// The score before.
    pub before: u32,
    /// The score now.
    pub score: u32,
}

/// An attempt to reach a missing member or seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReconnectView {
    /// The address that was tried, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub to: SocketAddr,
    /// `seed` (a configured seed), `remembered` (an expired member, or one from before a restart) or `failed` (a
    /// dead member).
    pub sought: String,
    /// The reason for the failure; `null` if a node responded.
    pub error: Option<String>,
}

/// The time in which the agent stays out of the cluster. Other members see it as dead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RestView {
    /// `deaths` (it was declared dead again soon after it had returned) or `loss` (it was accused
    /// again and again, and most of its packets get lost).
    pub reason: String,
    /// The time when the rest began.
    pub since: String,
    /// The time for which other members must respond to the agent before it returns, in seconds.
    pub needs_seconds: u64,
    /// The time for which they have done so, in seconds.
    pub calm_seconds: u64,
}

/// A link between the agent and a member that loses packets, or did until now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LinkView {
    /// The name of the member.
    pub name: String,
    /// `streams_only` or `helpers_only`, as in `DegradedView`.
    pub kind: String,
    /// The time when the link became degraded.
    pub since: String,
}

/// The reason for a change. The fields after `lag_ms` are present only with some causes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EvidenceView {
    /// `announced` (the member announced itself), `probe_failed` (it did not respond to the agent),
    /// `accused` (another member suspected it), `heard_down` (it was suspect or dead in a peer's
    /// view), `suspicion_expired` (it did not refute in time), `declared` (its suspicion expired at
    /// another member), `superseded` (it moved to another address), `goodbye` (it left), `forced`
    /// (an operator marked it as left, or removed it) or `expired` (it was gone for so long that the agent forgot
    /// it).
    pub cause: String,
    /// The incarnation that the claim was about.
    pub incarnation: u32,
    /// The state before the change; `null` if the member was unknown.
    pub before: Option<String>,
    /// The source of the claim: `own` (the agent itself), `packet` or `stream`.
    pub via: String,
    /// The address at the other end of that packet or stream, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub peer: Option<SocketAddr>,
    /// The time since the member last acknowledged a ping from the agent, in milliseconds; `null` if it
    /// never did.
    pub last_ack_ms: Option<f64>,
    /// The longest delay of the agent's own timers, in milliseconds. If it is large, perhaps the
    /// agent was slow and not the member.
    pub lag_ms: f64,
    /// The names of the members that suspected it. With `suspicion_expired`, only those that
    /// counted, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accusers: Vec<String>,
    /// The name of the member that declared it dead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_by: Option<String>,
    /// The length of the suspicion, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ran_ms: Option<f64>,
    /// The failed probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe: Option<ProbeView>,
    /// The member's state in the peer's view: `suspect` or `dead`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heard: Option<String>,
    /// The member's new address, as `ip:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub superseded_at: Option<SocketAddr>,
    /// `true` if the member's machine refused connections: its process has exited, or a firewall
    /// rejects them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub port_closed: bool,
}

/// A failed probe: the agent pinged the member, directly and through other members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProbeView {
    /// The total time that the agent waited, in milliseconds.
    pub waited_ms: f64,
    /// The number of members asked to probe it indirectly.
    pub helpers: u32,
    /// The number of those members that report when they get no response. Not every memberlist node does.
    pub nacks_expected: u32,
    /// The number of those members that reported no response.
    pub nacks: u32,
    /// The result of a ping over TCP: `not_tried`, `silent` (no response in time), `failed` (no
    /// connection) or `answered`.
    pub stream: String,
    /// The agent's health score when the probe began.
    pub health: u32,
}
