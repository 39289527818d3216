//! Converts the node's reports to events for subscribers and to lines for the log.

use std::fmt::Display;
use std::sync::Arc;
use std::time::SystemTime;

use mingle_proto::{Change, Event as NodeEvent, Evidence, Node};
use mingle_wire::messaging::Publication;
use mingle_wire::{Incarnation, State};
use tokio::time::Instant;
use tracing::{debug, field, info, warn};

use super::Hooks;
use super::extension::Extension;
use crate::history::event::{Conflict, EventKind, LinkChange, MemberChange, reason};
use crate::history::log_limit::{LogLimit, Verdict};
use crate::history::member::{DegradedLink, Intent, Member};
use crate::host;
use crate::host::Clock;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;
use crate::user_messages::{Broadcast, PeerState, Pong};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::events";

/// Publishes an event of the node.
pub(super) fn publish(
    shared: &Shared,
    hooks: &dyn Hooks,
    (node, extension): (&Node, &dyn Extension),
    event: NodeEvent,
    clock: &Clock,
) {
    // The most frequent events need no time.
    let at = host::wall_clock;
    let (published, tallies) = (&shared.published, &shared.traffic.tallies);
    match event {
        NodeEvent::Member { change, member, evidence } => {
            if matches!(change, Change::Failed | Change::Reaped) {
                hooks.on_member_gone(member.name());
            }
            let evidence = published.repetitions.share(evidence);
            member_changed(shared, (node, extension), at(), change, &member, evidence);
        }
        NodeEvent::Conflict { member, other } => {
            let (held, claimed) = (member.address().socket_addr(), other.socket_addr());
            conflict(shared, at(), Conflict { name: member.name().into(), held, claimed });
        }
        NodeEvent::Health { score } => {
            debug!(target: TARGET, score, "health");
            record(shared, at(), EventKind::Health { before: published.timeline.health(), score });
        }
        NodeEvent::UserMessage { from, via, payload } => {
            shared.deliver_message(from, None, via, &payload);
        }
        NodeEvent::Broadcast { origin, number, payload } => {
            if let Some((publication, message)) = Publication::of_broadcast(&payload) {
                return hooks.on_publication(&publication, message);
            }
            let broadcast = || Broadcast { origin, number, payload: Arc::clone(&payload) };
            if !published.broadcasts.publish(tallies, payload.len(), broadcast) {
                tallies.count(Tally::BroadcastsUnheard);
            }
        }
        NodeEvent::UserState { from, join, state } => {
            let peer_state = || PeerState { from, join, state: state.as_slice().into() };
            if !published.user_states.publish(tallies, state.len(), peer_state) {
                tallies.count(Tally::UserStatesUnheard);
            }
        }
        NodeEvent::Pong { member, rtt, payload } => {
            tallies.answered(rtt);
            let (name, bytes) = (member.name(), payload.as_slice());
            published.repetitions.set_rtt(&published.timeline, name, rtt);
            let pong = || Pong { name: name.into(), rtt, payload: bytes.into() };
            published.pongs.publish(tallies, bytes.len(), pong);
        }
        NodeEvent::Refuted { incarnation, evidence } => {
            refuted(shared, at(), incarnation, Arc::new(evidence));
        }
        NodeEvent::LinkDegraded { member, kind, since } => {
            let link = DegradedLink { kind, since: clock.system_time(since) };
            link_degraded(shared, at(), LinkChange { name: member.name().into(), link });
        }
        NodeEvent::LinkRestored { member, kind, since } => {
            let link = DegradedLink { kind, since: clock.system_time(since) };
            link_restored(shared, at(), LinkChange { name: member.name().into(), link });
        }
        // The driver itself replies to requests, and publishes the results of reconnects.
        NodeEvent::Completed { .. } | NodeEvent::Reconnect { .. } => {}
    }
}

/// Publishes one event, and stores it in the history.
pub(super) fn record(shared: &Shared, at: SystemTime, kind: EventKind) {
    shared.published.timeline.publish(&shared.traffic.tallies, at, kind);
}

fn member_changed(
    shared: &Shared,
    (node, extension): (&Node, &dyn Extension),
    at: SystemTime,
    change: Change,
    member: &mingle_proto::Member,
    evidence: Arc<Evidence>,
) {
    let timeline = &shared.published.timeline;
    let (before, version) = (timeline.member(member.name()), timeline.version() + 1);
    let is_invisible = |before: &Arc<Member>| before.differs_invisibly(&member.profile);
    let is_hidden = change == Change::Updated && before.as_ref().is_some_and(is_invisible);
    let change = if is_hidden { Change::Renewed } else { change };
    shared.traffic.tallies.changed(change, evidence.before);
    let mut next = Member::after(change, &evidence, (at, version), member, before.as_deref());
    next.port_closed = node.port_closed(member.name());
    next.intent = next.intent.or(extension.is_leaving(member.name()).then_some(Intent::Leave));
    if change == Change::Renewed {
        let incarnation = member.incarnation.get();
        debug!(target: TARGET, member = member.name(), incarnation, "renewed");
    } else if let Some(left_out) = may_log(shared, &mut next.log_limit, member.name(), at) {
        info!(
            target: TARGET,
            change = change.as_str(),
            member = member.name(),
            address = %member.address(),
            incarnation = member.incarnation.get(),
            before = evidence.before.map_or("unknown", State::as_str),
            why = %reason(change, &next, &evidence.cause),
            via = %evidence.via,
            last_ack = evidence.last_ack.map(field::debug),
            lag = ?evidence.lag,
            port_closed = next.port_closed.then_some(true),
            left_out,
            "membership"
        );
    }
    if let Some(directory) = &shared.lifetime.lookup.directory {
        if let Some(before) = before.filter(|it| it.address() != next.address()) {
            directory.forget(before.address(), next.name());
        }
        if change == Change::Reaped {
            directory.forget(next.address(), next.name());
        } else {
            let url = next.url();
            let is_live = next.state.is_live();
            directory.learn(next.address(), next.name(), url.as_deref(), is_live);
        }
    }
    // A member that has returned or is gone makes the last test of its link obsolete.
    shared.traffic.routes.change(next.name(), |route| route.is_doubted = true);
    let member = Arc::new(next);
    shared.published.repetitions.member_changed();
    record(shared, at, EventKind::Member(MemberChange { change, member, evidence }));
}

fn refuted(shared: &Shared, at: SystemTime, incarnation: Incarnation, evidence: Arc<Evidence>) {
    let mut log_limit = lock(&shared.published.repetitions.refuted);
    if let Some(left_out) = may_log(shared, &mut log_limit, &shared.published.name, at) {
        let Evidence { cause, via, lag, .. } = &*evidence;
        let why: &dyn Display =
            if cause.is_withdrawal() { &"its flap damping has ended" } else { cause };
        info!(
            target: TARGET,
            incarnation = incarnation.get(), %why, %via, ?lag, left_out, "refuted"
        );
    }
    drop(log_limit);
    record(shared, at, EventKind::Refuted { incarnation, evidence });
}

fn link_degraded(shared: &Shared, at: SystemTime, change: LinkChange) {
    warn!(
        target: TARGET,
        member = &*change.name,
        heard = change.link.kind.as_str(),
        "packets to or from this member are lost, although it is alive; check the network between"
    );
    set_link(shared, &change.name, Some(change.link));
    record(shared, at, EventKind::LinkDegraded(Box::new(change)));
}

fn link_restored(shared: &Shared, at: SystemTime, change: LinkChange) {
    info!(target: TARGET, member = &*change.name, "packets get through again");
    set_link(shared, &change.name, None);
    record(shared, at, EventKind::LinkRestored(Box::new(change)));
}

fn set_link(shared: &Shared, name: &str, link: Option<DegradedLink>) {
    if let Some(known) = shared.published.timeline.member(name) {
        known.set_degraded(link);
        shared.traffic.routes.doubt(&known);
    }
}

fn conflict(shared: &Shared, at: SystemTime, conflict: Conflict) {
    let Conflict { name, held, claimed } = &conflict;
    match shared.published.conflicts.note(&conflict, Instant::now()) {
        Some(times) => warn!(
            target: TARGET,
            name = &**name,
            %held,
            %claimed,
            times,
            "two nodes claim the same name; rename one of them"
        ),
        None => {
            debug!(
                target: TARGET,
                name = &**name, %held, %claimed, "two nodes still claim the same name"
            );
        }
    }
    record(shared, at, EventKind::Conflict(Box::new(conflict)));
}

/// Returns `None` if another line about this member must not be logged. Otherwise returns the value
/// of its field `left_out`, which is the number of lines suppressed before it, if there were any.
fn may_log(
    shared: &Shared,
    log_limit: &mut LogLimit,
    member: &str,
    at: SystemTime,
) -> Option<Option<u32>> {
    match log_limit.next(at) {
        Verdict::Write { left_out } => Some((left_out > 0).then_some(left_out)),
        Verdict::WriteLast => {
            warn!(
                target: TARGET,
                member, "this member changes too often: no more lines about it for up to 10 s"
            );
            Some(None)
        }
        Verdict::LeaveOut => {
            shared.traffic.tallies.count(Tally::LinesLeftOut);
            None
        }
    }
}
