//! The steps of a departure, in order.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::RequestError;
use mingle_wire::State;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::warn;

use super::canvass::{self, Canvass, Goal};
use super::departure::Outcome;
use super::report::Unfinished;
use super::schedule::{Schedule, wait_until};
use super::{goodbye, handover};
use crate::cluster::Cluster;
use crate::driver::Command;
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, sleep, sleep_until, timeout, timeout_at};
use crate::messaging::SETTLED;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Drains only a node that is known to receive traffic.
    Leave,
    Shutdown,
}

/// Gives the caller's future its turn, which lasts until either side drops the inner channel.
pub(super) type Application = oneshot::Sender<oneshot::Sender<()>>;

/// The longest delay of a goodbye without an announcement. One would not be earlier by enough to help.
const QUICK: Duration = Duration::from_millis(100);
/// The time for requests that a member had routed to this node just before it confirmed the draining.
const LAST_REQUESTS: Duration = Duration::from_millis(200);
/// The same if some members cannot confirm, and may depend on gossip.
const LAST_UNCONFIRMED_REQUESTS: Duration = Duration::from_secs(1);
/// The time after its start within which a node reaches a seed over the longest supported link.
const FIRST_CONTACT: Duration = Duration::from_secs(4);
/// The pause between questions to callers that have not closed their sessions.
const UNCLOSED: Duration = Duration::from_millis(250);
/// A response from this time before a departure still belongs to it, and its loss is reported.
const RECENT: Duration = Duration::from_secs(2);
/// The longest wait for a council that has enough live voters, but makes no decision.
const LAST_RELEASES: Duration = Duration::from_secs(30);

/// Takes all steps, and stores the outcome.
pub(super) async fn run(
    cluster: &Cluster,
    schedule: &Schedule,
    mode: Mode,
    application: Option<Application>,
) {
    let mut preparing = pin!(prepare(cluster, schedule, mode, application));
    let mut unfinished = match timeout(QUICK, &mut preparing).await {
        Ok(unfinished) => unfinished,
        // Leaving works without the announcement, and reports the errors that matter.
        Err(_) => tokio::join!(cluster.announce_leaving(), preparing).1,
    };
    for step in &unfinished {
        warn!(target: "mingle::cluster::shutdown::steps", "leaving the cluster, although {step}");
    }
    cluster.layers.messaging.requests.close();
    let mut left = goodbye::say(cluster, schedule.end, &mut unfinished).await;
    // `leave` succeeds if no member is alive, although the dead ones may only be partitioned.
    if mode == Mode::Shutdown
        && left.as_ref().is_ok_and(Vec::is_empty)
        && handover::has_missing_members(cluster)
    {
        left = Err(RequestError::LeaveUnconfirmed { waited: Duration::ZERO, asked: 0 }.into());
    }
    // Events arrive until the node has left, and their senders count them as delivered.
    if mode == Mode::Shutdown {
        for participant in cluster.layers.features.all() {
            if let Some(flushed) = participant.flush_events()
                && timeout_at(schedule.end, flushed).await.is_err()
            {
                unfinished.push(Unfinished::Events);
            }
        }
    }
    cluster.layers.departure.outcome.get_or_init(|| Outcome { unfinished, left });
    cluster.layers.departure.ended.settle(true);
}

/// Takes the steps before the goodbye.
async fn prepare(
    cluster: &Cluster,
    schedule: &Schedule,
    mode: Mode,
    application: Option<Application>,
) -> Vec<Unfinished> {
    let (messaging, mut unfinished) = (&cluster.layers.messaging, Vec::new());
    let participants = cluster.layers.features.all();
    let began = Instant::now();
    finish_joining(cluster, schedule.draining).await;
    let was_alone = cluster.node.shared.published.live_others().is_empty();
    let mut given_up = messaging.in_flight.callers(&cluster.node.shared.published);
    let expects_requests = application.is_some() || !given_up.is_empty();
    given_up.retain(|name| is_gone(cluster, name));
    if mode == Mode::Shutdown
        || expects_requests
        || participants.iter().any(|it| it.needs_draining())
    {
        unfinished.extend(drain(cluster, schedule.draining, expects_requests && !was_alone).await);
    }

    messaging.reject_requests();
    let _ = timeout_at(schedule.work, finish(application)).await;
    wait_until(schedule.work, || messaging.in_flight.handlers() == 0).await;
    if let count @ 1.. = messaging.in_flight.handlers() {
        unfinished.push(Unfinished::Requests { count });
    }

    let holds_locks = || participants.iter().any(|it| it.holds_locks());
    let end = if holds_locks() { schedule.delivery } else { schedule.delivery_without_locks };
    // Members fetch the data of features with requests, whose responses must arrive too.
    let responses = async {
        for delivery in participants.iter().filter_map(|it| Arc::clone(it).deliver(end)) {
            unfinished.extend(delivery.await);
        }
        deliver_responses(cluster, began..end, &given_up).await
    };
    let (responses, writes) = tokio::join!(responses, handover::run(cluster, end, was_alone));
    unfinished.extend(responses.into_iter().chain(writes));

    participants.iter().for_each(|it| it.release_locks());
    let end = schedule.locks.min(Instant::now() + LAST_RELEASES);
    wait_until(end, || !participants.iter().any(|it| it.is_releasing())).await;
    unfinished.extend(holds_locks().then_some(Unfinished::Locks));
    unfinished
}

/// Waits for the first contact of a node that has only just started. Without one, nobody would take its writes.
async fn finish_joining(cluster: &Cluster, end: Instant) {
    let is_alone = || cluster.node.shared.published.live_others().is_empty();
    let end = end.min(Instant::now() + FIRST_CONTACT.saturating_sub(cluster.uptime()));
    if is_alone()
        && (handover::has_missing_members(cluster) || handover::awaits_seeds(cluster).await)
    {
        wait_until(end, || !is_alone()).await;
    }
}

async fn drain(cluster: &Cluster, end: Instant, expects_requests: bool) -> Option<Unfinished> {
    let is_announced = announce(cluster).await;
    let others = cluster.node.shared.published.live_others();
    let members = if is_announced {
        let mut canvass = Canvass::new(cluster, &others, Goal::All);
        let claim = canvass::own_claim(cluster).await;
        let _ = timeout_at(end, canvass.run(&claim)).await;
        canvass.silent()
    } else {
        others.iter().map(|member| member.name().into()).collect()
    };
    if expects_requests {
        let is_old = |dialect| matches!(dialect, Some(..canvass::DIALECT));
        let has_old = others.iter().any(|member| is_old(member.versions().dialect()));
        let pause = if has_old { LAST_UNCONFIRMED_REQUESTS } else { LAST_REQUESTS };
        sleep_until(end.min(Instant::now() + pause + canvass::round_trip(&others))).await;
    }
    (!members.is_empty()).then_some(Unfinished::Draining { members })
}

/// Announces the leave. If each member is about to get a notice directly, a broadcast adds nothing.
async fn announce(cluster: &Cluster) -> bool {
    let shared = &cluster.node.shared;
    let confirms = |member: &Arc<Member>| canvass::can_confirm(cluster, member);
    if !confirms(&cluster.local())
        || !shared.published.live_others().iter().all(confirms)
        || shared.traffic.packets.has_connections()
    {
        return cluster.announce_leaving().await.is_ok();
    }
    cluster.node.order(Command::MarkLeaving).await.is_some_and(|result| result.is_ok())
}

/// Lets the caller's future run until it completes, or until this one is dropped.
pub(super) async fn finish(application: Option<Application>) {
    let (turn, ended) = oneshot::channel();
    if application.is_some_and(|it| it.send(turn).is_ok()) {
        let _ = ended.await;
    }
}

/// `given_up` are the callers that were dead before the departure began.
async fn deliver_responses(
    cluster: &Cluster,
    Range { start, end }: Range<Instant>,
    given_up: &[Arc<str>],
) -> Option<Unfinished> {
    let in_flight = &cluster.layers.messaging.in_flight;
    let callers = || {
        let mut names = in_flight.callers(&cluster.node.shared.published);
        names.retain(|name| !is_in_state(cluster, name, State::Left));
        names
    };
    let is_dead = |name: &Arc<str>| is_gone(cluster, name);
    in_flight.finish_sessions();
    // A session that a broken link has cut off never ends, so its member is asked on another one.
    let ask = async {
        let mut questions = JoinSet::new();
        loop {
            sleep(UNCLOSED).await;
            while let Some(response) = questions.try_join_next() {
                if let (Ok(Some(name)), Some(time)) = (response, start.checked_sub(RECENT)) {
                    in_flight.forget_before(String::as_str(&name), time);
                }
            }
            if questions.is_empty() {
                for name in callers() {
                    let question = cluster.raw(SETTLED).request(&*name, "");
                    questions.spawn(async move { question.await.ok().map(|_| name.to_string()) });
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = wait_until(end, || callers().iter().all(is_dead)) => {}
        () = ask => {}
    }
    let mut members = callers();
    members.retain(|name| !(given_up.contains(name) && is_dead(name)));
    (!members.is_empty()).then_some(Unfinished::Responses { members })
}

/// The session of a host that has lost power can outlast its entry in the view.
fn is_gone(cluster: &Cluster, name: &str) -> bool {
    cluster.node.shared.published.timeline.has_failed(name)
}

fn is_in_state(cluster: &Cluster, name: &str, state: State) -> bool {
    cluster.member(name).is_some_and(|member| member.state == state)
}
