//! The tree along which peers push. Each computes its own part from the list of addresses.
//!
//! A node's rank is a hash of its address, and its parent is the last node at or below an eighth of that
//! rank. The lowest node is the root. A join therefore moves only about eight nodes.

use std::net::{IpAddr, SocketAddr};

use mingle_reconcile::mix;

/// The mean number of children of a node that has any.
const FANOUT: u64 = 8;

/// Returns the parent and the children of a node. `others` does not contain its own address.
pub(crate) fn neighbours(own: SocketAddr, others: &[SocketAddr]) -> Vec<SocketAddr> {
    let own = rank(own);
    let ranked = || others.iter().map(|&peer| (rank(peer), peer));
    let lower = || ranked().filter(|&(rank, _)| rank < own);
    let parent = lower().filter(|&(rank, _)| rank <= own / FANOUT).max().or_else(|| lower().min());
    let next = ranked().map(|(rank, _)| rank).filter(|&rank| rank > own).min();
    let range = if parent.is_some() { own } else { 0 }..next.unwrap_or(u64::MAX);
    let children = ranked().filter(|&(rank, _)| rank > own && range.contains(&(rank / FANOUT)));
    parent.into_iter().chain(children).map(|(_, peer)| peer).collect()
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
