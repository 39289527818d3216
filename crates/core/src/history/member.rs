use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use mingle_proto::{Change, Evidence, LinkKind, Profile};
use mingle_wire::{Capabilities, Checksum, Incarnation, State, Versions, memberlist};

use crate::history::event::{Event, EventKind, MemberChange};
use crate::history::log_limit::LogLimit;
use crate::history::reason::Reason;
use crate::history::round_trips::RoundTrips;
use crate::meta::{HIDDEN, grace_period, visible_tags};

/// A member of the cluster, as this node sees it. This node is itself a member.
///
/// A value does not change, except for [`Member::rtt`] and [`Member::degraded`]. They are updated
/// until the next change of the member, which creates a new value.
#[derive(Debug)]
#[non_exhaustive]
pub struct Member {
    /// The member's announcement of itself, shared with the node's task.
    profile: Profile,
    /// The member's state, as far as this node knows.
    pub state: State,
    /// The highest incarnation in any claim about the member.
    pub incarnation: Incarnation,
    /// The time when the member came into this state, by this machine's clock.
    pub since: SystemTime,
    /// `true` if the member failed because its machine refused connections: its process has ended.
    pub port_closed: bool,
    pub(crate) intent: Option<Intent>,
    /// The change that led to this state. It is stored here because the history is limited.
    change: Change,
    /// The version of the view after that change.
    version: u64,
    /// The evidence for that change; `None` for the local node until it leaves.
    reason: Option<Reason>,
    pub(crate) round_trips: RoundTrips,
    /// The result of [`DegradedLink::to_bits`]; 0 while the link works.
    link: AtomicU64,
    /// Limits the log lines about the member.
    pub(crate) log_limit: LogLimit,
}

/// An announcement of a member that is not part of its profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// A Serf agent is leaving.
    Leave,
    /// A mingle node has withdrawn to rest.
    Rest,
}

/// A link to a member that is alive but does not answer direct packets, because packets get lost on
/// the way there or back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DegradedLink {
    /// The way the member still answers.
    pub kind: LinkKind,
    /// The time when the link degraded, by this machine's clock.
    pub since: SystemTime,
}

impl DegradedLink {
    /// Returns the nanoseconds since 1970, and the kind in the lowest bit. It is never 0.
    fn to_bits(self) -> u64 {
        let nanos =
            self.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
        let nanos = u64::try_from(nanos).unwrap_or(u64::MAX).clamp(1, u64::MAX >> 1);
        match self.kind {
            LinkKind::StreamsOnly => nanos << 1,
            LinkKind::HelpersOnly => nanos << 1 | 1,
        }
    }

    fn from_bits(bits: u64) -> Option<Self> {
        let kind = if bits & 1 == 0 { LinkKind::StreamsOnly } else { LinkKind::HelpersOnly };
        let since = SystemTime::UNIX_EPOCH + Duration::from_nanos(bits >> 1);
        (bits != 0).then_some(Self { kind, since })
    }
}

/// The lowest delegate version of nodes that encode tags in their meta.
const SERF_DELEGATE: u8 = 2;

/// Returns `true` if the meta of a node with these version bytes contains tags, and is not opaque.
pub(crate) const fn uses_tags(versions: Versions) -> bool {
    let [.., delegate_max, _] = versions.0;
    delegate_max >= SERF_DELEGATE
}

impl Member {
    /// Returns the member's name, which is unique in the cluster. Peers choose it, so escape it
    /// before you show it.
    #[must_use]
    pub fn name(&self) -> &str {
        self.profile.name()
    }

    pub(crate) fn name_bytes(&self) -> &[u8] {
        self.profile.name_bytes()
    }

    /// Returns the address that the member advertises.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.profile.address().socket_addr()
    }

    /// Returns the bytes that the member publishes about itself. Serf nodes encode their tags in
    /// them.
    #[must_use]
    pub fn meta(&self) -> &[u8] {
        self.profile.meta()
    }

    /// Returns the tags from the meta. They are empty for nodes that do not use Serf's encoding.
    #[must_use]
    pub fn tags(&self) -> BTreeMap<String, String> {
        if uses_tags(self.versions()) { visible_tags(self.meta()) } else { BTreeMap::new() }
    }

    /// Returns the tags that [`Member::tags`] leaves out.
    pub(crate) fn hidden_tags(&self) -> BTreeMap<String, String> {
        let meta = if uses_tags(self.versions()) { self.meta() } else { &[] };
        let mut tags = memberlist::tags::decode(meta);
        tags.retain(|name, _| name.starts_with(HIDDEN));
        tags
    }

    /// Returns `true` if another announcement of the member differs from this one, and only in hidden
    /// tags.
    pub(crate) fn differs_invisibly(&self, other: &Profile) -> bool {
        self.meta() != other.meta()
            && uses_tags(self.versions())
            && (self.profile.address(), self.versions()) == (other.address(), other.versions())
            && self.tags() == visible_tags(other.meta())
    }

    /// Returns `true` if both have the same meta, apart from hidden tags.
    pub(crate) fn shows_same_meta(&self, other: &Self) -> bool {
        self.meta() == other.meta() || self.differs_invisibly(&other.profile)
    }

    /// Returns the text by which a transport with a directory, such as WebSocket, reaches the member. Its
    /// [address](Member::address) is then only a placeholder.
    #[must_use]
    pub fn url(&self) -> Option<String> {
        memberlist::tags::decode(self.meta()).remove(crate::transport::directory::TAG)
    }

    /// Returns the member's version bytes.
    #[must_use]
    pub fn versions(&self) -> Versions {
        self.profile.versions()
    }

    /// Returns `true` if the member is on its way out, and should get no new work. It is still alive
    /// or suspect; this is `false` again once it has left or failed.
    ///
    /// A mingle node announces it with [`Cluster::announce_leaving`](crate::Cluster::announce_leaving),
    /// or when [`Cluster::leave`](crate::Cluster::leave) has to wait. A Serf agent sends a leave intent.
    /// Subscribers get a [`Change::Updated`].
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.state.is_live() && (self.intent == Some(Intent::Leave) || self.versions().is_leaving())
    }

    /// Returns `true` if the member is dead because it has withdrawn to
    /// [rest](crate::Cluster::resting). It returns by itself, unless its process ends meanwhile.
    #[must_use]
    pub fn has_withdrawn(&self) -> bool {
        self.intent == Some(Intent::Rest)
    }

    /// Returns the grace period of an [ephemeral](crate::Builder::ephemeral) member; `None` for a
    /// permanent member.
    #[must_use]
    pub fn grace_period(&self) -> Option<Duration> {
        grace_period(self.meta())
    }

    /// Returns the round trip time of the last direct ping; `None` before the first answer, and for
    /// the local node.
    #[must_use]
    pub fn rtt(&self) -> Option<Duration> {
        self.round_trips.last_probe()
    }

    /// Returns the degraded link to the member while direct packets to or from it get lost. It is
    /// always `None` for a member that is dead or has left, and for the local node.
    #[must_use]
    pub fn degraded(&self) -> Option<DegradedLink> {
        DegradedLink::from_bits(self.link.load(Ordering::Relaxed))
    }

    /// Converts the node's record of a member that has been in its state since this time.
    pub(crate) fn new(member: &mingle_proto::Member, since: SystemTime) -> Self {
        Self {
            profile: member.profile.clone(),
            state: member.state,
            incarnation: member.incarnation,
            since,
            port_closed: false,
            intent: None,
            change: Change::Joined,
            version: 0,
            reason: None,
            round_trips: RoundTrips::default(),
            link: AtomicU64::new(0),
            log_limit: LogLimit::default(),
        }
    }

    /// Converts the node's record of a member after a change at this time and version. Everything
    /// that the change did not affect comes from `before`.
    pub(crate) fn after(
        change: Change,
        evidence: &Arc<Evidence>,
        (at, version): (SystemTime, u64),
        member: &mingle_proto::Member,
        before: Option<&Self>,
    ) -> Self {
        let mut next = Self::new(member, at);
        (next.change, next.version) = (change, version);
        next.reason = Some(Reason::new(evidence, next.incarnation));
        let has_withdrawn = next.state == State::Dead && evidence.cause.is_withdrawal();
        next.intent = has_withdrawn.then_some(Intent::Rest);
        let Some(before) = before else { return next };
        next.log_limit = before.log_limit;
        if !is_of_state(change) {
            next.since = before.since;
            (next.change, next.version) = (before.change, before.version);
            next.reason = before.evidence().map(|it| Reason::new(&it, next.incarnation));
        }
        if next.address() == before.address() {
            next.round_trips = before.round_trips.clone();
        }
        // The node forgets the link to a member that is gone.
        if next.state.is_live() {
            next.set_degraded(before.degraded());
        }
        next
    }

    pub(crate) fn set_rtt(&self, rtt: Duration) {
        self.round_trips.add_probe(rtt);
    }

    pub(crate) fn set_degraded(&self, link: Option<DegradedLink>) {
        self.link.store(link.map_or(0, DegradedLink::to_bits), Ordering::Relaxed);
    }

    /// Returns the event that led to the member's state; `None` for the local node until it leaves.
    pub(crate) fn reason(self: &Arc<Self>) -> Option<Event> {
        let evidence = self.evidence()?;
        let change = MemberChange { change: self.change, member: Arc::clone(self), evidence };
        Some(Event::once(EventKind::Member(change), self.since, self.version))
    }

    /// Returns `true` if [`Member::reason`] returns exactly this event.
    pub(crate) fn is_reason(&self, change: &MemberChange, event: &Event) -> bool {
        // Each change has a version of its own, so the evidence is the same too.
        self.change == change.change
            && (self.since, self.version) == (event.at, event.version)
            && self.reason.is_some()
    }

    fn evidence(&self) -> Option<Arc<Evidence>> {
        Some(self.reason.as_ref()?.evidence(self.incarnation))
    }

    /// Returns the memory that the member takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.name().len() + self.meta().len()
    }

    /// Returns whether packets to the member may have a checksum, which needs protocol version 5.
    pub(crate) fn checksum(&self) -> Checksum {
        if Capabilities::of(self.versions()).checksum { Checksum::Add } else { Checksum::Omit }
    }
}

/// Returns `true` if a change affects the member's state, and not only its announcement.
const fn is_of_state(change: Change) -> bool {
    match change {
        Change::Joined
        | Change::Suspected
        | Change::Recovered
        | Change::Failed
        | Change::Left
        | Change::Reaped => true,
        Change::Updated | Change::Renewed => false,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use mingle_proto::{Config, Instant, Local, Node};

    use super::*;

    #[test]
    fn a_degraded_link_reads_back_whole() {
        let (member, since) = (member("a", State::Alive, SystemTime::now()), SystemTime::now());
        let kinds = [Some(LinkKind::StreamsOnly), Some(LinkKind::HelpersOnly), None];
        for link in kinds.map(|kind| kind.map(|kind| DegradedLink { kind, since })) {
            member.set_degraded(link);
            assert_eq!(member.degraded(), link);
        }
    }

    #[test]
    fn the_evidence_of_a_join_outlasts_a_higher_incarnation() {
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        let node = Node::new(Config::lan(), Local::new("a", address.into()), 0, Instant::ORIGIN);
        let (first, now) = (node.unwrap().local(), SystemTime::now());
        let evidence =
            Reason::JoinInPacket("10.0.0.2:1".parse().unwrap()).evidence(first.incarnation);
        let joined = Member::after(Change::Joined, &evidence, (now, 1), &first, None);
        let next = mingle_proto::Member { incarnation: first.incarnation.next(), ..first };
        let renewed = Member::after(Change::Renewed, &evidence, (now, 2), &next, Some(&joined));
        assert_eq!(renewed.evidence(), Some(evidence));
    }

    /// Each node has one for each member, and eight more bytes need the next size of allocation.
    #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
    #[test]
    fn a_member_has_88_bytes() {
        assert_eq!(size_of::<Member>(), 88);
    }

    /// Creates a member with incarnation 7 and a port that equals the length of its name.
    pub(crate) fn member(name: &str, state: State, since: SystemTime) -> Member {
        let port = u16::try_from(name.len()).expect("names are short");
        let local = Local::new(name, SocketAddr::from(([10, 0, 0, 1], port)).into());
        let node = Node::new(Config::lan(), local, 0, Instant::ORIGIN).expect("it can run");
        let incarnation = Incarnation::new(7).expect("it is one");
        Member::new(&mingle_proto::Member { state, incarnation, ..node.local() }, since)
    }
}
