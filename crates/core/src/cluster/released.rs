//! Methods that programs for earlier versions call. The documentation does not show them.

use std::net::SocketAddr;

use super::Cluster;
use super::builder::Builder;
use crate::events::released::{Decision, Decisions, Notice, Notices, Watch};
use crate::history::conflicts::NatMember;
use crate::history::recent::Dropped;

impl Cluster {
    /// Subscribes to changes of members, beginning with a snapshot of all members.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Cluster::events`, which has the other events too")]
    #[must_use]
    pub fn watch(&self) -> Watch {
        Watch::new(&self.node.shared)
    }

    /// Returns the last events, in the form of mingle 0.1.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Cluster::history`")]
    #[must_use]
    pub fn recorder(&self) -> Vec<Decision> {
        self.history().events.iter().filter_map(Decision::of).collect()
    }

    /// Returns the number of events that the history no longer has, and the time of the last one.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Cluster::history`")]
    #[must_use]
    pub fn dropped_decisions(&self) -> Option<Dropped> {
        self.history().dropped
    }

    /// Subscribes to events, in the form of mingle 0.1.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Cluster::events`")]
    #[must_use]
    pub fn decisions(&self) -> Decisions {
        self.node.shared.published.timeline.subscribers().subscribe()
    }

    /// Subscribes to answers to pings and to events other than member changes, as in mingle 0.1.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Cluster::events` and `Cluster::pongs`")]
    #[must_use]
    pub fn notices(&self) -> Notices {
        Notice::subscribe(&self.node.shared)
    }

    /// The former name of [`Cluster::conflicting_node`].
    #[doc(hidden)]
    #[must_use]
    pub fn namesake(&self) -> Option<SocketAddr> {
        self.conflicting_node()
    }

    /// The former name of [`Cluster::behind_nat`].
    #[doc(hidden)]
    #[must_use]
    pub fn translated(&self) -> Vec<NatMember> {
        self.behind_nat()
    }
}

impl Builder {
    /// Adds seeds, as [`Builder::seeds`].
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `Builder::seeds`")]
    pub fn join<I>(self, addresses: I) -> Self
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        self.seeds(addresses)
    }

    /// The former name of [`Builder::rng_seed`].
    #[doc(hidden)]
    pub fn seed(self, seed: u64) -> Self {
        self.rng_seed(seed)
    }
}
