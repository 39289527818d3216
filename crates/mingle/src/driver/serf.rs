//! Connects the node to the protocol that Serf agents use on top of membership.

use std::sync::Arc;

use mingle_proto::{Command as Order, Event};
use mingle_wire::Checksum;
use tokio::sync::oneshot;

use super::replies::Waiting;
use super::{Driver, Reply};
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
        while let Some(packets) = self.serf.poll_output() {
            for &to in &packets.to {
                // A packet that can't be sent is counted, and lost like any other.
                let to = (to, Checksum::Omit);
                let _ = self.shared.traffic.send(to, &packets.payload);
            }
        }
        if self.serf.may_send_leave() {
            for reply in std::mem::take(&mut self.goodbyes) {
                self.submit(Waiting::Leave(reply), |request| Order::Leave { request });
            }
        }
    }
}
