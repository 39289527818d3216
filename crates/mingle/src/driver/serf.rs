//! Connects the node to the protocol that Serf agents use on top of membership.

use std::iter::from_fn;
use std::sync::Arc;

use mingle_proto::{Command as Order, Event};
use mingle_serf::{Counters, Heard};
use tokio::sync::oneshot;

use super::replies::Waiting;
use super::{Driver, Reply};
use crate::stats::Stats;
use crate::transport::Transport;

impl<T: Transport> Driver<T> {
    /// Passes messages to the Serf protocol. Serf sends them as user messages, so the application
    /// also receives them.
    pub(super) fn forward_to_serf(&mut self, event: &Event) {
        if let Event::UserMessage { payload, .. } = event {
            self.serf.receive(self.clock.now(), &self.node, payload);
        } else if let Event::UserState { state, .. } = event {
            self.serf.merge(state);
        } else if let Event::Member { member, .. } = event {
            self.serf.member_changed(member);
        }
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
                _ => 0,
            };
            self.shared.published.serf.publish(&self.shared.traffic.tallies, bytes, || heard);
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
        let Counters { passed_on, untimely, filters_unread, .. } = self.serf.counters();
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
    }
}
