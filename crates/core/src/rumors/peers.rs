//! Passes the addresses of the listed peers to the machine.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use tracing::warn;

use crate::addresses::join_address::ResolveError;
use crate::registry::INTERVAL;
use crate::registry::peers::{Entry, Follower, Peers};
use crate::replication::Core;

/// Keeps the machine's list up to date. It never ends.
pub(super) async fn follow(peers: &Peers, core: &Core, own: SocketAddr) {
    let _asking = peers.ask_registries();
    peers.resolve(INTERVAL, Listed { core, own, addresses: BTreeSet::new() }).await;
}

/// The peers that the machine has.
struct Listed<'a> {
    core: &'a Core,
    own: SocketAddr,
    addresses: BTreeSet<SocketAddr>,
}

impl Follower for Listed<'_> {
    async fn update(&mut self, entries: Vec<Entry<'_>>) {
        let all = entries.iter().flat_map(|entry| entry.addresses).copied();
        let new: BTreeSet<_> = all.filter(|&peer| peer != self.own).collect();
        let (core, old) = (self.core, &self.addresses);
        new.difference(old).for_each(|&peer| core.input().machine.add_peer(peer));
        old.difference(&new).for_each(|&peer| core.input().machine.remove_peer(peer));
        self.addresses = new;
    }

    fn log_failure(&self, text: &str, error: &ResolveError, _earlier: u32) {
        warn!(target: "mingle::rumors::peers", peer = text, %error, "a peer can't be resolved; still trying");
    }
}
