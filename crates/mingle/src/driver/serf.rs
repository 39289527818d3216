//! Connects the node to the protocol that Serf agents use on top of membership.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::{Command as Order, Event, Input, Instant, Node};
use mingle_serf::{Counters, Heard, Question, Serf, TooLong, may_have_keys};
use mingle_wire::{Message, memberlist};
use tokio::sync::{mpsc, oneshot};

use super::replies::Waiting;
use super::{Command, Driver, Handle, Reply};
use crate::stats::Stats;
use crate::transport::Transport;

pub(crate) type Work = Box<dyn FnOnce(&mut Serf, Instant, &Node) + Send>;
type Replies = Result<mpsc::UnboundedReceiver<mingle_serf::Reply>, TooLong>;

/// A query, with the names of the agents to ask.
pub(crate) struct Asking(Question, BTreeSet<Arc<str>>, oneshot::Sender<Replies>);

impl Handle {
    /// Calls the state machine on the driver's task. Returns `None` if the node has stopped.
    pub(crate) async fn with_serf<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Serf, Instant, &Node) -> R + Send + 'static,
    ) -> Option<R> {
        let ((sender, result), (done, end)) = (oneshot::channel(), oneshot::channel());
        let work: Work = Box::new(move |serf, now, node| drop(sender.send(work(serf, now, node))));
        self.command(Command::Serf(work, done)).await.ok()?;
        let _ = end.await;
        result.await.ok()
    }

    /// Returns `None` if the node has stopped.
    pub(crate) async fn ask_agents(
        &self,
        question: Question,
        agents: BTreeSet<Arc<str>>,
    ) -> Option<Replies> {
        let (sender, replies) = oneshot::channel();
        self.command(Command::AskAgents(Asking(question, agents, sender))).await.ok()?;
        replies.await.ok()
    }
}

/// Passes the messages of a packet that may have keys to the state machine, and returns the packet with zeros
/// in their place, for the node and its recording. Returns `None` if it has no such message.
pub(super) fn take_keys(
    serf: &mut Serf,
    now: Instant,
    node: &Node,
    from: SocketAddr,
    body: &[u8],
) -> Option<Vec<u8>> {
    let mut blanked = None;
    for message in memberlist::messages(body) {
        if let Ok(Message::User(payload)) = message
            && may_have_keys(payload)
        {
            if node.config().allows(from.ip()) {
                serf.receive(now, node, payload);
            }
            let at = payload.as_ptr().addr() - body.as_ptr().addr();
            blanked.get_or_insert_with(|| body.to_vec())[at..][..payload.len()].fill(0);
        }
    }
    blanked
}

impl<T: Transport> Driver<T> {
    /// Passes messages to the Serf protocol. Serf sends them as user messages, so the application
    /// also receives them.
    pub(super) fn forward_to_serf(&mut self, event: &Event) {
        if let Event::UserMessage { payload, .. } = event {
            self.serf.receive(self.clock.now(), &self.node, payload);
        } else if let Event::UserState { state, .. } = event {
            self.serf.merge(state);
        } else if let Event::Member { change, member, .. } = event {
            self.serf.member_changed(*change, member);
        } else if let Event::Pong { member, rtt, payload } = event {
            self.serf.measured(member.name(), *rtt, payload);
        }
    }

    pub(super) fn ask_agents(&mut self, Asking(question, agents, reply): Asking) {
        // Nobody can guess the number, and so forge a response. Go's has 31 bits.
        let id = u32::try_from(crate::random::number() >> 33).unwrap_or_default();
        let asked =
            self.serf.ask(self.clock.now(), &self.node, Question { id, ..question }, agents);
        let (sender, replies) = mpsc::unbounded_channel();
        self.askers.insert(id, sender);
        // The caller may be gone.
        let _ = reply.send(asked.map(|()| replies));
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

    /// Marks a dead member as left, here and for Serf agents.
    pub(super) fn force_leave(&mut self, name: &str, reply: Reply<()>) {
        self.submit(Waiting::Done(reply), |request| Order::ForceLeave { request, name });
        self.serf.force_leave(&self.node, name);
    }

    /// Informs Serf agents before this node leaves, so that they see it as left and not as failed.
    pub(super) fn leave(&mut self, reply: Reply<Vec<Arc<str>>>) {
        self.goodbyes.push(reply);
        self.serf.leave(self.clock.now(), &self.node);
        if !self.serf.may_send_leave() {
            // The agents show this node as leaving in the meantime, and so should mingle nodes.
            let unheeded = Waiting::Done(oneshot::channel().0);
            self.submit(unheeded, |request| Order::AnnounceLeaving { request });
        }
        self.serve_serf();
    }

    /// Applies what Serf agents have announced, and sends them the pending packets. Once they know
    /// that this node leaves, it leaves.
    pub(super) fn serve_serf(&mut self) {
        self.serf.advance(self.clock.now(), &self.node);
        while let Some(event) = self.serf.poll_update(&self.node) {
            self.on_event(event);
        }
        while let Some(name) = self.serf.poll_pruned() {
            // The intent reaches only a few mingle nodes, so this one informs the others. No caller
            // waits for the result.
            self.forget(&name, oneshot::channel().0);
        }
        while let Some(name) = self.serf.poll_forced() {
            let order = |request| Order::ForceLeave { request, name: &name };
            self.submit(Waiting::Done(oneshot::channel().0), order);
        }
        while let Some(heard) = self.serf.poll_heard() {
            let bytes = match &heard {
                Heard::Event(event) => event.payload.len(),
                Heard::Query(query) => query.payload.len(),
                Heard::Clocks(_) | Heard::Missed(_) => 0,
            };
            self.shared.published.serf.publish(&self.shared.traffic.tallies, bytes, || heard);
        }
        self.pass_replies();
        if let Some(payload) = self.serf.poll_ack_payload().filter(|_| !self.has_ack_payload) {
            self.handle(self.clock.now(), Input::Command(Order::SetAckPayload(&payload)));
        }
        // It fails only if the node has stopped.
        let _ = self.shared.traffic.send_to_serf(from_fn(|| self.serf.poll_output()));
        if self.serf.may_send_leave() {
            for reply in std::mem::take(&mut self.goodbyes) {
                self.submit(Waiting::Leave(reply), |request| Order::Leave { request });
            }
        }
    }

    pub(super) fn add_serf_stats(&self, stats: &mut Stats) {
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
