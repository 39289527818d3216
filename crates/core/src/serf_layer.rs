//! Owns the state machine for Serf's protocol. Every node runs it, because a member that ignores that
//! protocol harms the Serf agents in its cluster. [`crate::serf`] is the optional handle on top of it.
//!
//! The machine is behind a mutex, so that the events of mingle members never wait for the driver.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::from_fn;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use mingle_proto::{Event, Instant, Node};
use mingle_serf_core::{
    Clocks, Counters, Heard, Packets, Question, Reply, Serf, TooLong, is_agent, may_have_keys,
};
use mingle_wire::{Checksum, Message, memberlist};
use tokio::sync::mpsc;

use crate::disk::clocks::ClockFile;
use crate::driver::Handle;
use crate::driver::extension::{Departure, Extension, Request};
use crate::error::SendError;
use crate::queues::fanout::{Queued, Subscription, Topic};
use crate::shared::{Shared, Traffic};
use crate::stats::{Stats, Tally};
use crate::sync::lock;

pub(crate) struct SerfLayer {
    machine: Mutex<Machine>,
    heard: Topic<Heard>,
    /// Keeps the events that a restarted node has missed for its first listener, which may come after the join.
    since_start: Mutex<Option<Subscription<Heard>>>,
    pub(crate) clock_file: Option<ClockFile>,
    shared: Arc<Shared>,
}

struct Machine {
    serf: Serf,
    /// The callers that wait for the replies of Serf agents, by the id of their query.
    askers: BTreeMap<u32, mpsc::UnboundedSender<Reply>>,
    has_stopped: bool,
}

impl SerfLayer {
    /// `resumed` has the times that events and queries had reached before a restart.
    pub(crate) fn new(
        serf: Serf,
        clock_file: Option<ClockFile>,
        resumed: Option<Clocks>,
        shared: &Arc<Shared>,
    ) -> Self {
        let machine = Mutex::new(Machine { serf, askers: BTreeMap::new(), has_stopped: false });
        let (heard, shared) = (Topic::new(), Arc::clone(shared));
        let since_start = Mutex::new(resumed.map(|_| heard.subscribe()));
        Self { machine, heard, since_start, clock_file, shared }
    }

    pub(crate) fn subscribe(&self) -> Subscription<Heard> {
        lock(&self.since_start).take().unwrap_or_else(|| self.heard.subscribe())
    }

    /// Calls the state machine on the caller's task. Returns `None` if the node has stopped.
    pub(crate) async fn call<R>(
        &self,
        driver: &Handle,
        work: impl FnOnce(&mut Serf, Instant) -> R,
    ) -> Option<R> {
        let (result, needs_driver) = {
            let (mut machine, now) = self.lock();
            let Machine { serf, has_stopped: false, .. } = &mut *machine else { return None };
            let before = serf.poll_timeout();
            let result = work(serf, now);
            self.publish_heard(serf);
            (result, serf.poll_timeout().is_some_and(|due| due <= now || Some(due) != before))
        };
        // The driver has the timer, and the view by which the gossip to Serf agents is addressed.
        if needs_driver {
            driver.read_node(|_| ()).await;
        }
        Some(result)
    }

    /// Calls the state machine on the driver's task, where it can read the node.
    pub(crate) async fn call_with_node<R: Send + 'static>(
        self: &Arc<Self>,
        driver: &Handle,
        work: impl FnOnce(&mut Serf, Instant, &Node) -> R + Send + 'static,
    ) -> Option<R> {
        let layer = Arc::clone(self);
        driver
            .read_node(move |node| {
                let (mut machine, now) = layer.lock();
                work(&mut machine.serf, now, node)
            })
            .await
    }

    /// Sends a query to the Serf agents with these names.
    pub(crate) fn ask(
        &self,
        node: &Node,
        question: Question,
        agents: BTreeSet<Arc<str>>,
    ) -> Result<mpsc::UnboundedReceiver<Reply>, TooLong> {
        // A random id keeps strangers from forging a response. Go's has 31 bits.
        let id = u32::try_from(crate::host::random() >> 33).unwrap_or_default();
        let (mut machine, now) = self.lock();
        machine.serf.ask(now, node, Question { id, ..question }, agents)?;
        let (sender, replies) = mpsc::unbounded_channel();
        machine.askers.insert(id, sender);
        Ok(replies)
    }

    /// Ends all queries and subscriptions.
    pub(crate) fn close(&self) {
        let mut machine = lock(&self.machine);
        machine.has_stopped = true;
        machine.askers.clear();
        self.heard.close();
    }

    /// Reads the clock under the lock, so that the machine's time never goes back.
    fn lock(&self) -> (MutexGuard<'_, Machine>, Instant) {
        (lock(&self.machine), self.shared.clock.now())
    }

    fn publish_heard(&self, serf: &mut Serf) {
        while let Some(heard) = serf.poll_heard() {
            let bytes = match &heard {
                Heard::Event(event) => event.payload.len(),
                Heard::Query(query) => query.payload.len(),
                Heard::Clocks(_) | Heard::Missed(_) => 0,
            };
            self.heard.publish(&self.shared.traffic.tallies, bytes, || heard);
        }
    }
}

impl Queued for Heard {
    const MISSED: Tally = Tally::SerfMessagesMissed;
}

impl Extension for SerfLayer {
    fn take_secrets(&self, node: &Node, from: SocketAddr, body: &[u8]) -> Option<Vec<u8>> {
        let mut blanked = None;
        for message in memberlist::messages(body) {
            if let Ok(Message::User(payload)) = message
                && may_have_keys(payload)
            {
                if node.config().allows(from.ip()) {
                    let (mut machine, now) = self.lock();
                    machine.serf.receive(now, node, payload);
                }
                let at = payload.as_ptr().addr() - body.as_ptr().addr();
                blanked.get_or_insert_with(|| body.to_vec())[at..][..payload.len()].fill(0);
            }
        }
        blanked
    }

    fn on_event(&self, node: &Node, event: &Event) {
        let (mut machine, now) = self.lock();
        let serf = &mut machine.serf;
        // A program may send an event as soon as it sees an agent, or its join has ended. The machine
        // must have that agent and its Lamport time by then, so it advances at once.
        if let Event::UserState { state, .. } = event {
            serf.merge(state);
            serf.advance(now, node);
        } else if let Event::Member { change, member, .. } = event {
            serf.member_changed(*change, member);
            if is_agent(member.versions()) {
                serf.advance(now, node);
            }
        } else if let Event::UserMessage { payload, .. } = event {
            // Serf sends its messages as user messages, so the application also receives them.
            serf.receive(now, node, payload);
        } else if let Event::Pong { member, rtt, payload } = event {
            serf.measured(member.name(), *rtt, payload);
        }
    }

    fn on_departure(&self, node: &Node, departure: Departure<'_>) {
        let (mut machine, now) = self.lock();
        match departure {
            Departure::Own => machine.serf.leave(now, node),
            Departure::Forced(name) => machine.serf.force_leave(node, name),
            Departure::Forgotten(forget) => machine.serf.prune(node, forget),
        }
    }

    /// An agent that gets the goodbye before the intent sees this node as failed.
    fn may_leave(&self) -> bool {
        lock(&self.machine).serf.may_send_leave()
    }

    fn is_leaving(&self, name: &str) -> bool {
        lock(&self.machine).serf.is_leaving(name)
    }

    fn state(&self, node: &Node) -> Option<Vec<u8>> {
        let (mut machine, now) = self.lock();
        machine.serf.state(now, node)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        lock(&self.machine).serf.poll_timeout()
    }

    fn advance(&self, node: &Node) {
        let (mut machine, now) = self.lock();
        machine.serf.advance(now, node);
    }

    fn poll_request(&self, node: &Node) -> Option<Request> {
        let serf = &mut lock(&self.machine).serf;
        let update = serf.poll_update(node).map(Box::new).map(Request::Publish);
        update
            // The intent to prune reaches only a few mingle nodes, so this one informs the others.
            .or_else(|| serf.poll_pruned().map(Request::Forget))
            .or_else(|| serf.poll_forced().map(Request::ForceLeave))
            .or_else(|| serf.poll_ack_payload().map(Request::SetAckPayload))
    }

    fn flush(&self) {
        let Machine { serf, askers, .. } = &mut *lock(&self.machine);
        self.publish_heard(serf);
        while let Some(reply) = serf.poll_reply() {
            let _ = askers.get(&reply.id).map(|asker| asker.send(reply));
        }
        askers.retain(|&id, asker| {
            if asker.is_closed() {
                serf.cancel(id);
            }
            serf.is_asking(id)
        });
        // It fails only if the node has stopped.
        let _ = send(&self.shared.traffic, from_fn(|| serf.poll_output()));
    }

    fn add_to(&self, stats: &mut Stats) {
        let serf = &lock(&self.machine).serf;
        let help = "Messages of Serf agents that were not passed on or answered because there were too many.";
        stats.counter("serf_queries_refused", help, serf.refused());
        let counters @ Counters { passed_on, untimely, filters_unread, .. } = serf.counters();
        stats.counter(
            "serf_messages_passed_on",
            "Messages of Serf agents that were passed on.",
            passed_on,
        );
        let help = "Copies of Serf's messages and states whose Lamport time was too old or impossibly high.";
        stats.counter("serf_messages_untimely", help, untimely);
        let help =
            "Queries of Serf agents that were ignored because a filter was invalid or too complex.";
        stats.counter("serf_filters_unread", help, filters_unread);
        let help =
            "Events in Serf's gossip that no member had any longer when this node caught up.";
        stats.counter("serf_events_missed", help, counters.events_missed);
        let help = "Events that did not run because a later one with the same name replaced them.";
        stats.counter("events_coalesced", help, counters.events_coalesced);
        let help =
            "Responses of Serf agents that were ignored because they were forged, late or copies.";
        stats.counter("serf_responses_unasked", help, counters.responses_unasked);
    }
}

/// Sends messages of Serf's protocol. Those in a row for the same members share packets.
pub(crate) fn send(traffic: &Traffic, all: impl Iterator<Item = Packets>) -> Result<(), SendError> {
    let (mut all, mut body, mut part) = (all.peekable(), Vec::new(), Vec::new());
    while let Some(Packets { to, payload, .. }) = all.next() {
        part.clear();
        Message::User(&payload).encode(&mut part);
        memberlist::append_part(&mut body, &part);
        let room = traffic
            .packets
            .packet_size
            .saturating_sub(traffic.sealer.current().envelope.overhead());
        // A compound takes two bytes, and two for each part. A user message has a type byte.
        let fits = |next: &Packets| next.to == to && body.len() + next.payload.len() + 7 <= room;
        if !all.peek().is_some_and(fits) || memberlist::part_count(&body) == memberlist::MAX_PARTS {
            for to in to {
                traffic.send_body((to, Checksum::Omit), |out| out.extend_from_slice(&body))?;
            }
            body.clear();
        }
    }
    Ok(())
}
