//! Tells the node whether it may rest, and tells the program when it does.

use mingle_proto::{Command, Input};
use tracing::{info, warn};

use super::{Driver, feed};
use crate::history::event::EventKind;
use crate::history::rest::Rest;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::events";

impl Driver {
    /// Passes on a change of the guards. The node's probes wake the driver often enough for that.
    pub(super) fn apply_rest_guards(&mut self) {
        let is_prevented = self.shared.published.rests.is_prevented();
        if is_prevented != std::mem::replace(&mut self.reported.is_rest_prevented, is_prevented) {
            let input = Input::Command(Command::AllowRest(!is_prevented));
            feed(&mut self.node, self.recorder.as_mut(), self.clock.now(), input);
        }
    }

    pub(super) fn report_rest(&mut self) {
        let present = self.node.rest();
        let before = std::mem::replace(&mut self.reported.rest, present);
        if present == before {
            return;
        }
        self.shared.published.rests.set(present);
        match (before, present) {
            (None, Some(rest)) => {
                let rest = Rest::of(rest, &self.clock);
                let (reason, needs) = (rest.reason.as_str(), rest.needs);
                warn!(
                    target: TARGET,
                    reason,
                    ?needs,
                    "this node keeps failing, so flap damping keeps it out of the cluster until \
                     its network is stable"
                );
                self.record(EventKind::RestBegan(Box::new(rest)));
            }
            (Some(rest), None) => {
                let lasted = self.clock.now().since(rest.since);
                info!(target: TARGET, ?lasted, "flap damping has ended for this node");
                self.record(EventKind::RestEnded { lasted });
            }
            _ => {}
        }
    }
}
