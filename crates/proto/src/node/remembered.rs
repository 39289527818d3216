//! Looks for the members from before a restart, or that have expired. Most of them may be gone.
//!
//! An attempt to connect to a vanished machine lasts for `tcp_timeout`. So the node also pings the
//! members, which costs little, and dials the first one that responds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_wire::SeqNo;
use serde::{Deserialize, Serialize};

use super::writing::Intent;
use super::{Leaving, Node};
use crate::seeds::MAX_SEEDS;
use crate::{Counter, SeedKind, Sought};

/// The number of members to ping after each pause, for a node that is alone and for one in a cluster.
const PINGS_ALONE: usize = 256;
const PINGS_IN_CLUSTER: usize = 16;

/// The members from before the restart, the most promising first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Remembered {
    members: Vec<Entry>,
    /// The positions at which dialling and pinging continue.
    next_dial: usize,
    next_ping: usize,
    /// The address that was last dialled because of an ack.
    responder: Option<SocketAddr>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    name: Arc<str>,
    address: SocketAddr,
    /// The number of its last ping.
    ping: Option<SeqNo>,
}

impl Remembered {
    pub(super) const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.members.iter().map(|entry| &*entry.name).collect()
    }

    pub(super) fn name_at(&self, address: SocketAddr) -> Option<Arc<str>> {
        let entry = self.members.iter().find(|entry| entry.address == address)?;
        Some(Arc::clone(&entry.name))
    }

    /// Returns all positions once, beginning at `start`.
    fn positions(&self, start: usize) -> impl Iterator<Item = usize> + use<> {
        (start..self.members.len()).chain(0..start)
    }
}

impl Node {
    pub(super) fn remember(&mut self, name: &str, address: SocketAddr) {
        if self.remembered.members.len() >= MAX_SEEDS || name.len() > mingle_wire::MAX_NAME {
            return self.counters.count(Counter::SeedsRefused);
        }
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        self.remembered.members.push(Entry { name: name.into(), address, ping: None });
        self.add_seed(address, SeedKind::Remembered);
    }

    /// Drops the members whose addresses are no longer missing. Returns `true` if there were any.
    pub(super) fn drop_found_remembered(&mut self) -> bool {
        let Remembered { members, next_dial, next_ping, .. } = &mut self.remembered;
        let before = members.len();
        members.retain(|entry| self.seeds.is_remembered(entry.address));
        members.shrink_to_fit();
        (*next_dial, *next_ping) = (members.len().min(*next_dial), members.len().min(*next_ping));
        members.len() < before
    }

    /// Returns the next address that is still missing and is not being dialled.
    pub(super) fn next_remembered(&mut self) -> Option<SocketAddr> {
        let position = self.remembered.positions(self.remembered.next_dial).find(|&position| {
            let address = self.remembered.members[position].address;
            self.seeds.is_remembered(address) && !self.is_reconnecting_to(address)
        })?;
        self.remembered.next_dial = position + 1;
        Some(self.remembered.members[position].address)
    }

    pub(super) fn ping_remembered(&mut self) {
        let most = if self.members.live_others() == 0 { PINGS_ALONE } else { PINGS_IN_CLUSTER };
        let is_missing =
            |&position: &usize| self.seeds.is_remembered(self.remembered.members[position].address);
        let missing = self.remembered.positions(self.remembered.next_ping).filter(is_missing);
        for position in missing.take(most).collect::<Vec<_>>() {
            let seq = self.next_inquiry();
            self.remembered.next_ping = position + 1;
            let Entry { name, address, ping } = &mut self.remembered.members[position];
            *ping = Some(seq);
            let node = Arc::clone(name);
            self.intents.push_back(Intent::BarePing { to: *address, seq, node });
        }
    }

    /// Handles an ack if it responds to a ping of a remembered member, and returns whether it does.
    pub(super) fn on_remembered_ack(&mut self, seq: SeqNo) -> bool {
        let entry = self.remembered.members.iter().find(|entry| entry.ping == Some(seq));
        let Some(address) = entry.map(|entry| entry.address) else { return false };
        // One view is likely to have all the others that respond.
        let is_busy = self.remembered.responder.is_some_and(|to| self.is_reconnecting_to(to));
        if !is_busy && self.leaving == Leaving::No && self.seeds.is_remembered(address) {
            self.remembered.responder = Some(address);
            if !self.is_reconnecting_to(address) {
                self.dial_missing(address, Sought::Remembered);
            }
        }
        true
    }
}
