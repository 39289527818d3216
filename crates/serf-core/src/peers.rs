//! Chooses the members to which a node passes Serf's messages on.
//!
//! Serf's agents choose at random, so a message can miss a member. Here all members form a ring. A node
//! sends to each member up to the next one that does the same, so that all get a message once one such
//! node has it. It also sends 1, 2, 4, ... places forwards and backwards, for speed and against loss.
//! Those are about as many packets as an agent sends.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use mingle_proto::Node;
use mingle_wire::{Capabilities, Versions};

/// The lowest delegate version that current Serf agents are compatible with (Serf's
/// `ProtocolVersionMin`).
const MIN_VERSION: u8 = 2;
/// The dialect from which mingle nodes pass Serf's messages on.
const DIALECT: u8 = 2;
/// The most members in a row that a node serves. With so many agents, their own gossip does it.
const MAX_ROW: usize = 32;

/// Returns `true` if a node with these version bytes looks like a Serf agent.
#[must_use]
pub const fn is_agent(versions: Versions) -> bool {
    speaks_serf(versions) && !Capabilities::of(versions).mingle
}

pub(crate) const fn speaks_serf(versions: Versions) -> bool {
    let [.., delegate_max, _] = versions.0;
    delegate_max >= MIN_VERSION
}

/// The other live members that speak Serf's protocol.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    /// In the order of the ring, from this node on.
    ring: Vec<(SocketAddr, Versions)>,
}

impl Peers {
    pub(crate) fn of(node: &Node) -> Self {
        let here = node.local().address().socket_addr();
        let live = node.members().filter(|it| it.state.is_live() && speaks_serf(it.versions()));
        let live = live.map(|member| (member.address().socket_addr(), member.versions()));
        let mut ring = Vec::from_iter(live.filter(|&(address, _)| address != here));
        ring.sort_unstable_by_key(|&(address, _)| (address < here, address));
        Self { ring }
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = SocketAddr> {
        self.ring.iter().filter(|(_, versions)| is_agent(*versions)).map(|&(address, _)| address)
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        self.ring.iter().any(|&(known, _)| known == address)
    }

    /// Returns the members that pass on an answer to the agent that has asked.
    pub(crate) fn relays(&self, asker: SocketAddr) -> impl Iterator<Item = SocketAddr> {
        let able = self.ring.iter().filter(|&&(_, it)| is_agent(it) || passes_on(it));
        able.map(|&(address, _)| address).filter(move |&address| address != asker)
    }

    pub(crate) fn recipients(&self) -> Vec<SocketAddr> {
        let others = self.ring.len();
        let next = self.ring.iter().take(MAX_ROW).position(|&(_, versions)| passes_on(versions));
        let row = 0..next.map_or(others.min(MAX_ROW), |next| next + 1);
        let steps = (0..usize::BITS).map(|power| 1 << power);
        let steps = steps.take_while(|&step| step <= others.div_ceil(2));
        let places = row.chain(steps.flat_map(|step| [step - 1, others - step]));
        BTreeSet::from_iter(places).into_iter().map(|place| self.ring[place].0).collect()
    }
}

fn passes_on(versions: Versions) -> bool {
    versions.dialect() >= Some(DIALECT)
}
