//! Conversions from the types of the library to those that clients receive.

use std::time::Duration;

use mingle::monitoring::Rest;
use mingle::{
    Cause, Change, Cluster, Conflict, DegradedLink, Event, EventKind, Evidence, Kind, LinkChange,
    Member, ProbeReport, Stat, State as MemberState, StreamPing, Via,
};

use crate::api::{
    ChangeView, ConflictView, DecisionView, DegradedView, Details, EvidenceView, HealthView,
    LinkView, MemberCounts, MemberView, ProbeView, ReconnectView, RefutedView, RestView, StatView,
};
use crate::output::{self, timestamp_millis};

pub fn member(member: &Member) -> MemberView {
    MemberView {
        name: member.name().to_owned(),
        address: member.address(),
        state: member.state.as_str().to_owned(),
        leaving: member.is_leaving(),
        withdrawn: member.has_withdrawn(),
        grace_period_ms: member.grace_period().map(|grace| grace.as_secs() * 1000),
        tags: member.tags(),
        incarnation: member.incarnation.get(),
        since: output::timestamp(member.since),
        rtt_ms: rtt_ms(member),
        degraded: member.degraded().map(degraded),
    }
}

fn degraded(link: DegradedLink) -> DegradedView {
    let DegradedLink { kind, since, .. } = link;
    DegradedView { kind: kind.as_str().to_owned(), since: output::timestamp(since) }
}

pub fn stat(stat: &Stat) -> StatView {
    let kind = match stat.kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
    };
    StatView {
        name: stat.name.to_owned(),
        reason: stat.reason.map(str::to_owned),
        kind: kind.to_owned(),
        value: stat.value,
        help: stat.help.to_owned(),
    }
}

/// Returns the last round-trip time in milliseconds, if there is one.
pub(crate) fn rtt_ms(member: &Member) -> Option<f64> {
    member.rtt().map(milliseconds)
}

/// Returns the number of members in each state.
pub fn counts(cluster: &Cluster) -> MemberCounts {
    let mut counts = MemberCounts::default();
    for member in cluster.members() {
        match member.state {
            MemberState::Alive => counts.alive += 1,
            MemberState::Suspect => counts.suspect += 1,
            MemberState::Dead => counts.dead += 1,
            MemberState::Left => counts.left += 1,
        }
    }
    counts
}

pub(crate) fn decision(event: &Event) -> DecisionView {
    DecisionView {
        at: timestamp_millis(event.at),
        first: timestamp_millis(event.first),
        times: event.times,
        kind: event.kind.as_str().to_owned(),
        text: event.kind.to_string(),
        details: details(&event.kind),
    }
}

fn details(kind: &EventKind) -> Option<Details> {
    Some(match kind {
        EventKind::Member(change) => Details::Member(ChangeView {
            name: change.member.name().to_owned(),
            change: change.change.as_str().to_owned(),
            state: change.member.state.as_str().to_owned(),
            incarnation: change.member.incarnation.get(),
            address: change.member.address(),
            evidence: EvidenceView {
                port_closed: change.change == Change::Failed && change.member.port_closed,
                ..evidence(&change.evidence)
            },
        }),
        EventKind::Conflict(conflict) => {
            let Conflict { name, held, claimed, .. } = &**conflict;
            let (held, claimed) = (*held, *claimed);
            Details::Conflict(ConflictView { name: name.to_string(), held, claimed })
        }
        EventKind::Refuted { incarnation, evidence: of } => {
            let incarnation = incarnation.get();
            Details::Refuted(RefutedView { incarnation, evidence: evidence(of) })
        }
        &EventKind::Health { before, score } => Details::Health(HealthView { before, score }),
        EventKind::Late { by } => Details::LateMs(milliseconds(*by)),
        EventKind::Reconnect(attempt) => Details::Reconnect(ReconnectView {
            to: attempt.to,
            sought: attempt.sought.as_str().to_owned(),
            error: attempt.error.as_ref().map(ToString::to_string),
        }),
        EventKind::LinkDegraded(change) => Details::LinkDegraded(link(change)),
        EventKind::LinkRestored(change) => Details::LinkRestored(link(change)),
        EventKind::RestBegan(began) => Details::RestBegan(rest(began)),
        EventKind::RestEnded { lasted } => Details::RestEndedMs(milliseconds(*lasted)),
        _ => return None,
    })
}

pub(super) fn rest(rest: &Rest) -> RestView {
    RestView {
        reason: rest.reason.as_str().to_owned(),
        since: timestamp_millis(rest.since),
        needs_seconds: rest.needs.as_secs(),
        calm_seconds: rest.calm.as_secs(),
    }
}

fn link(change: &LinkChange) -> LinkView {
    let DegradedLink { kind, since, .. } = change.link;
    let (name, kind) = (change.name.to_string(), kind.as_str().to_owned());
    LinkView { name, kind, since: timestamp_millis(since) }
}

fn evidence(evidence: &Evidence) -> EvidenceView {
    let (via, peer) = match evidence.via {
        Via::Own => ("own", None),
        Via::Packet(from) => ("packet", Some(from)),
        Via::Stream(with) => ("stream", Some(with)),
    };
    let mut view = EvidenceView {
        cause: word(&evidence.cause).to_owned(),
        incarnation: evidence.incarnation.get(),
        before: evidence.before.map(|state| state.as_str().to_owned()),
        via: via.to_owned(),
        peer,
        last_ack_ms: evidence.last_ack.map(milliseconds),
        lag_ms: milliseconds(evidence.lag),
        ..EvidenceView::default()
    };
    match &evidence.cause {
        Cause::ProbeFailed(report) => view.probe = Some(probe(report)),
        Cause::Accused { by } => view.accusers = vec![by.to_string()],
        Cause::HeardDown { state } => view.heard = Some(state.as_str().to_owned()),
        Cause::SuspicionExpired { accusers, ran } => {
            view.accusers = accusers.iter().map(ToString::to_string).collect();
            view.ran_ms = Some(milliseconds(*ran));
        }
        Cause::Declared { by } => view.declared_by = Some(by.to_string()),
        Cause::Superseded { at } => view.superseded_at = Some(*at),
        Cause::Announced | Cause::Goodbye | Cause::Forced | Cause::Expired => {}
    }
    view
}

/// Returns the word for a cause. Clients compare it, so it never changes.
const fn word(cause: &Cause) -> &'static str {
    match cause {
        Cause::Announced => "announced",
        Cause::ProbeFailed(_) => "probe_failed",
        Cause::Accused { .. } => "accused",
        Cause::HeardDown { .. } => "heard_down",
        Cause::SuspicionExpired { .. } => "suspicion_expired",
        Cause::Declared { .. } => "declared",
        Cause::Superseded { .. } => "superseded",
        Cause::Goodbye => "goodbye",
        Cause::Forced => "forced",
        Cause::Expired => "expired",
    }
}

fn probe(report: &ProbeReport) -> ProbeView {
    let stream = match report.stream {
        StreamPing::NotTried => "not_tried",
        StreamPing::Silent => "silent",
        StreamPing::Failed => "failed",
        StreamPing::Answered => "answered",
    };
    ProbeView {
        waited_ms: milliseconds(report.waited),
        helpers: report.helpers,
        nacks_expected: report.nacks_expected,
        nacks: report.nacks,
        stream: stream.to_owned(),
        health: report.health,
    }
}

pub(super) fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
