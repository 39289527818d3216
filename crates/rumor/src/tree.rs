//! The tree along which peers push. Each computes its own part from the list of addresses.
//!
//! A node's rank is a hash of its address, and its parent is the last node at or below an eighth of that
//! rank. The lowest node is the root. A join therefore moves only about eight nodes.
//!
//! Since mingle 0.5, each zone has such a tree of the nodes with the replica, and its root is the zone's
//! *gateway*. A node only chooses its parent, which accepts any child, so nodes need not agree on who
//! takes part. Parents are always lower in one order, which rules out lasting cycles.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use mingle_reconcile::mix;

use crate::directory::{Peer, Zone};

/// The mean number of children of a node that has any.
const FANOUT: u64 = 8;

/// Returns the parent and the children of a node. `others` does not contain its own address.
pub(crate) fn neighbours(own: SocketAddr, others: &[SocketAddr]) -> Vec<SocketAddr> {
    let own = rank(own);
    let ranks = Vec::from_iter(others.iter().map(|&peer| (rank(peer), peer)));
    let ranked = || ranks.iter().copied();
    let lower = || ranked().filter(|&(rank, _)| rank < own);
    let parent = lower().filter(|&(rank, _)| rank <= own / FANOUT).max().or_else(|| lower().min());
    let next = ranked().map(|(rank, _)| rank).filter(|&rank| rank > own).min();
    let range = if parent.is_some() { own } else { 0 }..next.unwrap_or(u64::MAX);
    let children = ranked().filter(|&(rank, _)| rank > own && range.contains(&(rank / FANOUT)));
    parent.into_iter().chain(children).map(|(_, peer)| peer).collect()
}

/// The place of a node in a tree of zones.
#[derive(Debug, Default)]
pub(crate) struct Place {
    pub(crate) parent: Option<SocketAddr>,
    /// Its neighbours within the zone, if all nodes know the same.
    pub(crate) natural: Vec<SocketAddr>,
    /// The mean [`distance`] to the other gateways. This and the next fields are only set for a gateway.
    pub(crate) remoteness: Option<u16>,
    pub(crate) gateways: Vec<SocketAddr>,
    /// The peers that would be gateways if they took part.
    pub(crate) bypassed: Vec<SocketAddr>,
}

/// Chooses the parent of a node.
///
/// A gateway takes the nearest gateway that is less remote than itself. So edge sites attach to their
/// hub instead of each other, and the zones of a region share one link to another region.
pub(crate) fn place(own: SocketAddr, zone: Zone, peers: &[(SocketAddr, &Peer)]) -> Place {
    let mates = peers.iter().filter(|(_, peer)| peer.zone == zone && peer.may_be_parent());
    let natural = neighbours(own, &Vec::from_iter(mates.map(|&(address, _)| address)));
    if let Some(&parent) = natural.first().filter(|&&first| rank(first) < rank(own)) {
        return Place { parent: Some(parent), natural, ..Place::default() };
    }
    // The size of each zone, and the rank of its gateway.
    let mut zones = BTreeMap::from([(zone, (1_usize, rank(own)))]);
    for &(address, peer) in peers {
        let (size, lowest) = zones.entry(peer.zone).or_insert((0, u64::MAX));
        *size += 1;
        if peer.may_be_parent() {
            *lowest = rank(address).min(*lowest);
        }
    }
    let leading = peers.iter().copied().filter(|&(it, peer)| rank(it) <= zones[&peer.zone].1);
    let (gateways, bypassed): (Vec<_>, Vec<_>) = leading.partition(|(_, it)| it.may_be_parent());
    let distances = Vec::from_iter(gateways.iter().filter_map(|(_, peer)| distance(peer)));
    let mean = distances.iter().sum::<u128>().checked_div(distances.len() as u128);
    let remoteness = mean.and_then(|mean| u16::try_from(mean).ok()).unwrap_or(u16::MAX);
    let order = |remoteness, zone| (remoteness, Reverse(zones[&zone].0), zone);
    let candidates = gateways.iter().filter_map(|&(address, peer)| {
        Some((distance(peer).unwrap_or(u128::MAX), order(peer.remoteness?, peer.zone), address))
    });
    let parent = candidates.filter(|&(_, theirs, _)| theirs < order(remoteness, zone)).min();
    let [gateways, bypassed] = [gateways, bypassed].map(|all| all.iter().map(|it| it.0).collect());
    let parent = parent.map(|(.., address)| address);
    Place { parent, natural, remoteness: Some(remoteness), gateways, bypassed }
}

/// Returns the round trip without queues, in steps of 4 ms, so that noise rarely changes the tree.
pub(crate) fn distance(peer: &Peer) -> Option<u128> {
    peer.rtt.map(|rtt| rtt.least.as_millis() / 4)
}

/// All versions must get the same number.
fn rank(address: SocketAddr) -> u64 {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let parts = ip.segments().into_iter().chain([address.port()]);
    mix(parts.fold(0, |hash: u64, part| hash.wrapping_mul(0x0100_0000_01b3) ^ u64::from(part)))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn tree(size: u16) -> BTreeMap<SocketAddr, Vec<SocketAddr>> {
        let address = |number: u16| {
            let [high, low] = number.to_be_bytes();
            SocketAddr::from(([10, 0, high, low], 7946))
        };
        let others = |own| (0..size).filter(|&it| it != own).map(address).collect::<Vec<_>>();
        (0..size).map(|own| (address(own), neighbours(address(own), &others(own)))).collect()
    }

    #[test]
    fn all_nodes_compute_one_shallow_tree() {
        for size in (1..40).chain([300, 1000]) {
            let tree = tree(size);
            for (node, neighbours) in &tree {
                assert!(neighbours.iter().all(|it| tree[it].contains(node)), "{size}: one way");
                assert!(neighbours.len() <= 64, "{size}: {} neighbours", neighbours.len());
            }
            assert_eq!(tree.values().map(Vec::len).sum::<usize>(), 2 * (tree.len() - 1));
            let mut reached: BTreeSet<_> = tree.keys().copied().take(1).collect();
            for _ in 0..10 {
                reached.extend(reached.clone().iter().flat_map(|node| &tree[node]));
            }
            assert_eq!(reached.len(), tree.len(), "{size}: not all within ten hops");
        }
    }

    #[test]
    fn a_join_changes_the_neighbours_of_few_nodes() {
        let (before, after) = (tree(300), tree(310));
        let changed = before.iter().filter(|(node, neighbours)| after[node] != **neighbours);
        assert!(changed.count() < 60);
    }
}
