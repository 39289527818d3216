//! Checks whether the agent is ready for clients.

use mingle::Cluster;

use super::services::handover;
use super::{Agent, moved};
use crate::advice::Advice;
use crate::error::{Code, Error};

impl Agent {
    /// Fails unless the agent is in the cluster, its machine has its address, and its stores are current.
    pub fn check_ready(&self) -> Result<(), Error> {
        let local = self.cluster.local();
        if !local.state.is_live() || local.is_leaving() {
            return Err(Error::new(Code::Stopping, "the agent is leaving"));
        }
        if let Some(ip) = self.own_ip.filter(|&ip| moved::is_gone(ip)) {
            return Err(Error::new(Code::AddressLost, moved::warning(ip)));
        }
        if let Some(advice) = resting(&self.cluster) {
            return Err(Error::new(Code::Resting, advice.to_string()));
        }
        self.catalogue.check_joined()?;
        if let Some(at) = self.cluster.name_holder() {
            let detail = format!(
                "the cluster ignores this agent and its writes, because the node at {at} has the \
                 same name; restart this agent with another --name"
            );
            return Err(Error::new(Code::NotJoined, detail));
        }
        if self.offers.awaits_handover() && handover::has_company(&self.cluster) {
            let detail = "the agent is collecting its registrations from other agents; try again";
            return Err(Error::new(Code::NotJoined, detail));
        }
        if self.stores.is_behind() {
            let detail = "a store is behind, because other agents have far more data than \
                          --store-size allows here; give all agents the same size, or remove entries";
            return Err(Error::new(Code::StoreBehind, detail));
        }
        Ok(())
    }
}

/// Warns while the agent stays out of the cluster.
pub(super) fn resting(cluster: &Cluster) -> Option<Advice> {
    cluster.resting().map(|rest| {
        Advice::new(
            format!("flap damping keeps this agent out of the cluster, so other members see it as dead: {rest}"),
            "check the network and the load of this machine, or rejoin now with \"mingle join ADDRESS\"",
        )
    })
}
