//! Owns the state machine for Serf's protocol. Every node runs it, because a member that ignores that
//! protocol harms the Serf agents in its cluster. [`crate::serf`] is the optional handle on top of it.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::from_fn;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};

use mingle_proto::{Event, Instant, Node};
use mingle_serf::{
    Clocks, Counters, Heard, Packets, Question, Reply, Serf, TooLong, may_have_keys,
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
    serf: Serf,
    /// The callers that wait for the replies of Serf agents, by the id of their query.
    askers: BTreeMap<u32, mpsc::UnboundedSender<Reply>>,
    link: Arc<SerfLink>,
    shared: Arc<Shared>,
}

impl SerfLayer {
    pub(crate) fn new(serf: Serf, link: &Arc<SerfLink>, shared: &Arc<Shared>) -> Self {
        Self { serf, askers: BTreeMap::new(), link: Arc::clone(link), shared: Arc::clone(shared) }
    }

    /// Sends a query to the Serf agents with these names.
    pub(crate) fn ask(
        &mut self,
        node: &Node,
        question: Question,
        agents: BTreeSet<Arc<str>>,
    ) -> Result<mpsc::UnboundedReceiver<Reply>, TooLong> {
        // A random id keeps strangers from forging a response. Go's has 31 bits.
        let id = u32::try_from(crate::random::number() >> 33).unwrap_or_default();
        self.serf.ask(self.shared.clock.now(), node, Question { id, ..question }, agents)?;
        let (sender, replies) = mpsc::unbounded_channel();
        self.askers.insert(id, sender);
        Ok(replies)
    }

    fn pass_replies(&mut self) {
        while let Some(reply) = self.serf.poll_reply() {
            let _ = self.askers.get(&reply.id).map(|asker| asker.send(reply));
        }
        self.askers.retain(|&id, asker| {
            if asker.is_closed() {
                self.serf.cancel(id);
            }
            self.serf.is_asking(id)
        });
    }
}

impl Extension for SerfLayer {
    fn take_secrets(&mut self, node: &Node, from: SocketAddr, body: &[u8]) -> Option<Vec<u8>> {
        let mut blanked = None;
        for message in memberlist::messages(body) {
            if let Ok(Message::User(payload)) = message
                && may_have_keys(payload)
            {
                if node.config().allows(from.ip()) {
                    self.serf.receive(self.shared.clock.now(), node, payload);
                }
                let at = payload.as_ptr().addr() - body.as_ptr().addr();
                blanked.get_or_insert_with(|| body.to_vec())[at..][..payload.len()].fill(0);
            }
        }
        blanked
    }

    fn on_event(&mut self, node: &Node, event: &Event) {
        // Serf sends its messages as user messages, so the application also receives them.
        if let Event::UserMessage { payload, .. } = event {
            self.serf.receive(self.shared.clock.now(), node, payload);
        } else if let Event::UserState { state, .. } = event {
            self.serf.merge(state);
        } else if let Event::Member { change, member, .. } = event {
            self.serf.member_changed(*change, member);
        } else if let Event::Pong { member, rtt, payload } = event {
            self.serf.measured(member.name(), *rtt, payload);
        }
    }

    fn on_departure(&mut self, node: &Node, departure: Departure<'_>) {
        match departure {
            Departure::Own => self.serf.leave(self.shared.clock.now(), node),
            Departure::Forced(name) => self.serf.force_leave(node, name),
            Departure::Forgotten(forget) => self.serf.prune(node, forget),
        }
    }

    /// An agent that gets the goodbye before the intent sees this node as failed.
    fn may_leave(&self) -> bool {
        self.serf.may_send_leave()
    }

    fn is_leaving(&self, name: &str) -> bool {
        self.serf.is_leaving(name)
    }

    fn state(&mut self, node: &Node) -> Option<Vec<u8>> {
        self.serf.state(self.shared.clock.now(), node)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.serf.poll_timeout()
    }

    fn advance(&mut self, node: &Node) {
        self.serf.advance(self.shared.clock.now(), node);
    }

    fn poll_request(&mut self, node: &Node) -> Option<Request> {
        let update = self.serf.poll_update(node).map(Box::new).map(Request::Publish);
        update
            // The intent to prune reaches only a few mingle nodes, so this one informs the others.
            .or_else(|| self.serf.poll_pruned().map(Request::Forget))
            .or_else(|| self.serf.poll_forced().map(Request::ForceLeave))
            .or_else(|| self.serf.poll_ack_payload().map(Request::SetAckPayload))
    }

    fn flush(&mut self) {
        while let Some(heard) = self.serf.poll_heard() {
            let bytes = match &heard {
                Heard::Event(event) => event.payload.len(),
                Heard::Query(query) => query.payload.len(),
                Heard::Clocks(_) | Heard::Missed(_) => 0,
            };
            self.link.heard.publish(&self.shared.traffic.tallies, bytes, || heard);
        }
        self.pass_replies();
        // It fails only if the node has stopped.
        let _ = send(&self.shared.traffic, from_fn(|| self.serf.poll_output()));
    }

    fn add_to(&self, stats: &mut Stats) {
        let help = "Messages of Serf agents that were not passed on or answered because there were too many.";
        stats.counter("serf_queries_refused", help, self.serf.refused());
        let counters @ Counters { passed_on, untimely, filters_unread, .. } = self.serf.counters();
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

impl Drop for SerfLayer {
    fn drop(&mut self) {
        self.link.heard.close();
    }
}

/// The part of the layer that the handles of a node reach from any task.
pub(crate) struct SerfLink {
    heard: Topic<Heard>,
    /// Keeps the events that a restarted node has missed for its first listener, which may come after the join.
    since_start: Mutex<Option<Subscription<Heard>>>,
    pub(crate) clock_file: Option<ClockFile>,
    /// The state of [`crate::serf::Serf`], while the program has that handle.
    pub(crate) handle: Mutex<Option<Weak<dyn Any + Send + Sync>>>,
}

impl SerfLink {
    /// `resumed` has the times that events and queries had reached before a restart.
    pub(crate) fn new(clock_file: Option<ClockFile>, resumed: Option<Clocks>) -> Self {
        let heard = Topic::new();
        let since_start = Mutex::new(resumed.map(|_| heard.subscribe()));
        Self { heard, since_start, clock_file, handle: Mutex::default() }
    }

    pub(crate) fn subscribe(&self) -> Subscription<Heard> {
        lock(&self.since_start).take().unwrap_or_else(|| self.heard.subscribe())
    }
}

impl Queued for Heard {
    const MISSED: Tally = Tally::SerfMessagesMissed;
}

impl Handle {
    /// Calls the state machine where it can read the node. Returns `None` if the node has stopped.
    pub(crate) async fn with_serf<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Serf, Instant, &Node) -> R + Send + 'static,
    ) -> Option<R> {
        let work = |layer: &mut SerfLayer, node: &Node| {
            work(&mut layer.serf, layer.shared.clock.now(), node)
        };
        self.with_extension(work).await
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
