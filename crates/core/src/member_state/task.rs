//! The task that connects the protocol to the node.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tracing::warn;

use super::Departure;
use super::backlog::Backlog;
use super::machine::{Call, Machine};
use super::messages::{CLOSED, HOLDS, Note, REQUESTS, Request, TAG, encode};
use crate::cluster::Cluster;
use crate::events::{EventKind, Events};
use crate::host::runtime::{JoinSet, sleep};
use crate::messaging::{Raw, Received, Requests, Subscriber};
use crate::queues::fanout::Item;
use crate::streams::routes::Connections;
use crate::sync::lock;
use crate::tags::HiddenTag;

/// Other readers can crowd a fetch out of a slow link for long, and a retry would start from the beginning.
const DISTANT_STALL: Duration = Duration::from_secs(120);
/// The most notes in one turn.
const MAX_NOTES: usize = 256;

/// What the task shares with handles and watches.
pub(super) struct Shared {
    pub(super) cluster: Cluster,
    machine: Mutex<Machine>,
    has_stopped: AtomicBool,
    pub(super) wake: Notify,
    /// It changes after each turn of the task.
    pub(super) turns: watch::Sender<()>,
}

impl Shared {
    pub(super) fn new(cluster: &Cluster, run: u64) -> Self {
        Self {
            cluster: cluster.clone(),
            machine: Mutex::new(Machine::new(cluster.name(), run)),
            has_stopped: AtomicBool::new(false),
            wake: Notify::new(),
            turns: watch::Sender::new(()),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Machine> {
        lock(&self.machine)
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.has_stopped.load(Ordering::SeqCst)
    }

    /// Returns the members whose state is missing or stale, or from which no change could arrive.
    pub(super) fn behind(&self) -> BTreeSet<Arc<str>> {
        let (cut_off, machine) = (self.blocked(true), self.lock());
        let silent = machine.peers().filter(|name| cut_off.contains(name));
        machine.behind().chain(silent).cloned().collect()
    }

    /// Returns the members that this node can't connect to, and whose packets are lost or arrive.
    pub(super) fn blocked(&self, loses_packets: bool) -> Vec<Arc<str>> {
        let mut links = self.cluster.broken_links();
        links.retain(|it| {
            it.connections == Connections::Blocked && it.loses_packets == loses_packets
        });
        links.into_iter().map(|link| link.member).collect()
    }

    pub(super) fn knows_holds(&self, member: &str) -> bool {
        self.cluster.member(member).is_some_and(|it| it.versions().dialect() >= Some(HOLDS))
    }

    /// Reads the member list instead of an event, which may be older than the last refresh.
    fn refresh(&self, name: &str) {
        let mut machine = self.lock();
        let run = match self.cluster.member(name) {
            Some(member) if member.state.is_live() => match HiddenTag::new(TAG).of(&member) {
                Some(tag) => u64::from_str_radix(&tag, 16).or(Err(Departure::Closed)),
                None => Err(Departure::Restarted),
            },
            Some(member) if member.state == mingle_wire::State::Left => Err(Departure::Left),
            Some(_) | None => Err(Departure::Failed),
        };
        machine.handle_member(name, run);
    }

    pub(super) fn refresh_all(&self) {
        let known = Vec::from_iter(self.lock().peers().cloned());
        let members = self.cluster.members();
        for name in known.iter().map(|name| &**name).chain(members.iter().map(|it| it.name())) {
            self.refresh(name);
        }
        self.wake.notify_one();
    }
}

pub(super) struct Task {
    shared: Arc<Shared>,
    events: Events,
    notes: Subscriber<Note>,
    requests: Requests<Raw>,
    calls: JoinSet<(Call, Option<Raw>)>,
}

impl Task {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let cluster = &shared.cluster;
        let (notes, requests) = (cluster.subscribe(), cluster.raw(REQUESTS).requests());
        Self {
            shared: Arc::clone(shared),
            events: cluster.events(),
            notes,
            requests,
            calls: JoinSet::new(),
        }
    }

    /// Runs until the node stops, or until `closed` completes.
    pub(super) async fn run(mut self, closed: impl Future) {
        let shared = Arc::clone(&self.shared);
        tokio::select! {
            _ = closed => drop(HiddenTag::new(TAG).set(&shared.cluster, Some(CLOSED)).await),
            () = async { while self.turn().await.is_some() {} } => {}
        }
    }

    /// Sends what is due, and handles one input. Returns `None` when the node has stopped.
    async fn turn(&mut self) -> Option<()> {
        let pause = self.send();
        let shared = &*self.shared;
        shared.turns.send_replace(());
        tokio::select! {
            event = self.events.next() => match event?.kind {
                EventKind::Snapshot(_) => shared.refresh_all(),
                EventKind::Member(change) => shared.refresh(change.member.name()),
                _ => {}
            },
            first = self.notes.next() => self.on_notes(first?),
            Some(call) = self.requests.next() => {
                let request = postcard::from_bytes(&call.0).ok();
                let response = request.and_then(|it| shared.lock().handle_request(call.from(), it));
                // This fails if the peer has given up. It then asks again.
                let _ = call.respond(&Raw(response.unwrap_or_default()));
            }
            Some(Ok((call, response))) = self.calls.join_next() => {
                let (now, response) = (shared.cluster.uptime(), response.as_ref().map(|it| &*it.0));
                let result = shared.lock().handle_response(now, &call, response);
                if let Err(error) = result {
                    warn!(target: "mingle::member_state::task", member = &*call.to, %error, "can't update the copy of a member's state");
                }
            }
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            () = shared.wake.notified() => {}
        }
        Some(())
    }

    /// Takes the waiting notes too, because each turn looks at all readers that have not responded.
    fn on_notes(&mut self, first: Item<Received<Note>>) {
        let mut context = Context::from_waker(Waker::noop());
        let waiting = from_fn(|| match pin!(self.notes.next()).poll(&mut context) {
            Poll::Ready(note) => note,
            Poll::Pending => None,
        });
        for note in [first].into_iter().chain(waiting.take(MAX_NOTES)) {
            let Item::Item(note) = note else { continue };
            let reply = self.shared.lock().handle_note(&note.from, note.message);
            let reply = match reply {
                Some(Note::Holds(stamp)) if !self.shared.knows_holds(&note.from) => {
                    Note::Noted(stamp)
                }
                Some(reply) => reply,
                None => continue,
            };
            let _ = self.shared.cluster.note(&note.from, &reply);
        }
    }

    /// Returns the time until more is due.
    fn send(&mut self) -> Option<Duration> {
        let cluster = &self.shared.cluster;
        let (now, room) = (cluster.uptime(), cluster.note_room::<Note>());
        let output = self.shared.lock().poll(now, room, |name| cluster.round_trip([name]));
        for (to, note) in output.notes {
            let _ = cluster.note(&to, &note);
        }
        for call in output.calls {
            let request = cluster.raw(REQUESTS).request(&*call.to, encode(&call.request));
            let request = match call.request {
                // Otherwise, a newcomer would keep two connections to every member for a while.
                Request::Fetch(stamp) | Request::FetchIfSmall(stamp) if stamp.version == 0 => {
                    request.once()
                }
                _ => request,
            };
            let is_long = matches!(call.request, Request::Fetch(_))
                && !cluster.round_trip([&call.to]).is_zero();
            let request = if is_long { request.stall_timeout(DISTANT_STALL) } else { request };
            self.calls.spawn(async { (call, request.await.ok()) });
        }
        output.due.map(|due| due.saturating_sub(now))
    }
}

/// Ends all waits when the task ends, even if its runtime shuts down.
impl Drop for Task {
    fn drop(&mut self) {
        self.shared.has_stopped.store(true, Ordering::SeqCst);
        self.shared.lock().table.watches.values_mut().for_each(Backlog::wake);
        self.shared.turns.send_replace(());
    }
}
