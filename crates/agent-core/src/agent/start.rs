//! Starts the tasks of the core.

use std::sync::Arc;

use super::{Agent, doctor, findings, key_check, keys, members, services};
use crate::task::spawn;

impl Agent {
    /// Starts the delivery of events, queries and the results of checks, which ends when the node stops.
    pub fn start(self: &Arc<Self>) {
        let agent = Arc::clone(self);
        spawn(async move { agent.feed.run(agent.cluster.events(), || agent.status()).await });
        self.messages.start();
        spawn(members::inherit(self.cluster.clone()));
        spawn(keys::answer_members(Arc::clone(self)));
        spawn(key_check::answer_members(Arc::clone(self)));
        spawn(doctor::answer(Arc::clone(self)));
        spawn(findings::sample(Arc::clone(self)));
        spawn(Arc::clone(&self.offers).run());
        spawn(services::handover::keep(&self.cluster, self.catalogue.services.clone()));
        spawn(services::handover::collect(self.cluster.clone(), Arc::clone(&self.offers)));
        spawn(services::why::answer(&self.cluster, Arc::clone(&self.offers)));
    }
}
