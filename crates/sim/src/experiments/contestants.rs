use std::fmt;

use mingle_proto::{Config, ConfigError};
use mingle_wire::Incarnation;

use super::lifeguard::System;
use crate::scenario::Standing;
use crate::world::guest::Implementation;
use crate::world::{Launch, World, converged, observed};

/// The implementation and the rules that an experiment tests. All nodes of a world share them.
#[derive(Clone, Copy, Debug)]
pub enum Contestant {
    /// Our nodes, with these rules.
    Ours(System),
    /// Nodes of another implementation.
    Guests(Implementation),
}

impl From<System> for Contestant {
    fn from(system: System) -> Self {
        Self::Ours(system)
    }
}

/// Writes the name that results show.
impl fmt::Display for Contestant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ours(system) => system.fmt(f),
            Self::Guests(implementation) => f.pad(implementation.name),
        }
    }
}

impl Contestant {
    /// Checks that its nodes can run.
    pub(crate) fn check(self) -> Result<(), ConfigError> {
        match self {
            Self::Ours(system) => system.config().check(),
            Self::Guests(_) => Ok(()),
        }
    }

    /// Creates a world of nodes that know each other. It keeps a ledger, and has no checkers.
    ///
    /// # Panics
    ///
    /// Panics if no node can run with the configuration. [`Contestant::check`] detects this in
    /// advance.
    pub(crate) fn converged(self, nodes: u32, network: &Standing, seed: u64) -> World {
        match self {
            Self::Ours(system) => converged(&system.config(), nodes, network, seed),
            Self::Guests(implementation) => {
                // Guests do not read the configuration.
                let mut world = observed(&Config::lan(), nodes, network, seed);
                world.start_guests(implementation);
                world
            }
        }
    }

    /// Starts a node on a host that has none. The node joins the first `seeds` hosts.
    pub(crate) fn join(self, world: &mut World, host: u32, seeds: u32) -> Result<(), ConfigError> {
        let seeds = 0..seeds.min(host);
        match self {
            Self::Ours(_) => {
                let (incarnation, seeds) = (Incarnation::FIRST, seeds.collect());
                world.start(host, Launch { incarnation, elsewhere: false, seeds })
            }
            Self::Guests(implementation) => {
                let seeds: Vec<_> = seeds.map(|seed| world.host(seed).address).collect();
                world.start_guest(implementation, host, &[], &seeds);
                Ok(())
            }
        }
    }
}
