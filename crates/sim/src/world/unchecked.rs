//! Creates worlds without checkers, for experiments and for layers above membership.

use mingle_proto::Config;

use super::{SEEDS, Transcript, Watch, World};
use crate::observers::ledger::Ledger;
use crate::scenario::Standing;

/// Creates a world of nodes that know each other. It keeps a ledger, and has no checkers.
///
/// # Panics
///
/// Panics if no node can run with the configuration.
pub(crate) fn converged(config: &Config, nodes: u32, network: &Standing, seed: u64) -> World {
    let mut world = observed(config, nodes, network, seed);
    world.start_converged(SEEDS).expect("the configuration was checked");
    world
}

/// Creates the same world, but starts no nodes.
pub(crate) fn observed(config: &Config, nodes: u32, network: &Standing, seed: u64) -> World {
    let room = network.packet_room as usize;
    let mut world = World::new(config.clone(), room, network.build(nodes), seed);
    world.watch = Watch { ledger: Some(Ledger::default()), ..Watch::default() };
    world.transcript = Transcript::OFF;
    world.add_hosts(nodes);
    world
}
