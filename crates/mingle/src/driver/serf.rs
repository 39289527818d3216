//! Connects the node to the protocol that Serf agents use on top of membership.

use std::sync::Arc;

use mingle_proto::{Command as Order, Event};
use mingle_wire::Checksum;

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
        }
    }

    /// Informs Serf agents before this node leaves, so that they see it as left and not as failed.
    pub(super) fn leave(&mut self, reply: Reply<Vec<Arc<str>>>) {
        self.goodbyes.push(reply);
        self.serf.leave(self.clock.now(), &self.node);
        self.serve_serf();
    }

    /// Sends pending packets to Serf agents. Once they know that this node leaves, it leaves.
    pub(super) fn serve_serf(&mut self) {
        self.serf.advance(self.clock.now(), &self.node);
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
