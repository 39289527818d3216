//! Decides whether to believe the verdict of another node.
//!
//! A true verdict follows seconds of gossiped suspicion. A node that loses its packets often fails
//! to spread its accusation, and its verdict would then remove a healthy member from all views.

use std::time::Duration;

use crate::{Config, Hearsay};

/// How a verdict has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The member's port is closed, or the member has withdrawn itself.
    Proof,
    /// By gossip or broadcast.
    Claim,
    /// In another node's view, which can be old.
    View,
}

/// What this node knows about the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Alive,
    /// It has been a suspect for this time.
    Suspect(Duration),
    Gone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    Believe,
    /// Believe it unless the member responds to a ping.
    Check,
    /// Take it only for an accusation.
    Doubt,
}

pub(crate) fn trust(source: Source, standing: Standing, config: &Config) -> Trust {
    let asks = config.rules.hearsay == Hearsay::Asked;
    match (source, standing) {
        (Source::Claim, Standing::Alive) if asks => Trust::Check,
        // After a split, an accusation and its verdict arrive together.
        (Source::Claim, Standing::Suspect(age))
            if asks && config.has_observers() && age < config.probe_timeout =>
        {
            Trust::Check
        }
        (Source::Proof | Source::Claim, _) => Trust::Believe,
        // Gossip has missed this node, and the suspect has had time to refute.
        (Source::View, Standing::Suspect(age)) if asks && age > config.probe_interval => {
            Trust::Check
        }
        (Source::View, _) => Trust::Doubt,
    }
}
