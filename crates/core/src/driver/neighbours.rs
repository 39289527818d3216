//! Tells a transport with connections which of them the node needs.

use mingle_proto::{Command as Order, Input};

use super::Driver;
use crate::transport::Transport as _;

impl Driver {
    /// Makes the node keep neighbours, if each peer costs a connection.
    pub(super) fn request_neighbours(&mut self) {
        if self.transport.has_connections() {
            self.handle(self.clock.now(), Input::Command(Order::KeepNeighbours));
            self.report_neighbours();
        }
    }

    /// Passes the neighbours on to the transport, if the view has changed.
    pub(super) fn report_neighbours(&mut self) {
        let version = Some(self.node.view_version());
        if self.node.keeps_neighbours() && self.reported.neighbours != version {
            self.reported.neighbours = version;
            let addresses = self.node.neighbours().map(|member| member.address().socket_addr());
            self.transport.keep_connections(&addresses.collect::<Vec<_>>());
        }
    }
}
