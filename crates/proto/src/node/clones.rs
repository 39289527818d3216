//! Ends a name conflict when the second node has stopped.
//!
//! Only a closed port proves that. A clone that is unreachable may be on the other side of a
//! partition, so its conflict lasts until it expires.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::SeqNo;
use serde::{Deserialize, Serialize};

use super::closed_ports::PINGS_AFTER_REFUSAL;
use super::exchanges::Purpose;
use super::inquiries::Question;
use super::writing::Intent;
use super::{Leaving, Node};
use crate::Instant;
use crate::members::MemberKey;

/// The most clones of other members that a node checks. Peers can make up any number of conflicts.
const MAX_CLONES: usize = 16;
/// The shortest time between two checks of a clone.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The time after the last conflict for which a clone is checked.
const MEMORY: Duration = Duration::from_secs(300);

/// The nodes that use the name of a member, by that member and their address.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Clones(BTreeMap<(MemberKey, SocketAddr), Sighting>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Sighting {
    seen: Instant,
    checked: Instant,
    has_stopped: bool,
}

impl Node {
    /// Returns the name and the address of each node that was in a name conflict, and has just been
    /// found to have stopped. The node forgets them at its next probe.
    pub fn stopped_clones(&self) -> impl Iterator<Item = (&str, SocketAddr)> {
        let stopped = self.clones.0.iter().filter(|(_, sighting)| sighting.has_stopped);
        stopped.map(|(&(key, at), _)| (self.members.get(key).profile.name(), at))
    }

    /// Notes that the node at this address uses the name of a member.
    pub(super) fn note_clone(&mut self, of: MemberKey, at: SocketAddr) {
        // A clone of this node keeps it from voting, so clones of others must not take its place.
        let is_alike = |key: MemberKey| (key == MemberKey::LOCAL) == (of == MemberKey::LOCAL);
        let count = self.clones.0.keys().filter(|&&(key, _)| is_alike(key)).count();
        let (seen, known) = (self.now, self.clones.0.get(&(of, at)));
        if self.has_observers() && (known.is_some() || count < MAX_CLONES) {
            let checked = known.map_or(seen, |sighting| sighting.checked);
            self.clones.0.insert((of, at), Sighting { seen, checked, has_stopped: false });
        }
    }

    /// Connects to each clone whose check is due.
    pub(super) fn check_clones(&mut self) {
        let now = self.now;
        let is_current = |it: &Sighting| !it.has_stopped && now.since(it.seen) < MEMORY;
        // A clone takes over the name when the member has died or left.
        let is_member = |key, at| self.members.get(key).profile.address().socket_addr() == at;
        self.clones.0.retain(|&(key, at), sighting| is_current(sighting) && !is_member(key, at));
        if self.leaving != Leaving::No || !self.config.stream_pings {
            return;
        }
        let mut due = Vec::new();
        for (&clone, sighting) in &mut self.clones.0 {
            if now.since(sighting.checked) >= CHECK_INTERVAL {
                sighting.checked = now;
                due.push(clone);
            }
        }
        for (target, to) in due {
            if let Some(seq) = self.inquire(target, Question::Clone { at: to, is_closed: false })
                && let Some(exchange) = self.open(Purpose::Inquiry { seq })
            {
                let deadline = now + self.config.probe_timeout;
                self.intents.push_back(Intent::StreamPing { exchange, to, deadline, target, seq });
            }
        }
    }

    /// Pings our own clone after it refused a connection, because a firewall may refuse only those.
    pub(super) fn ping_clone(&mut self, to: SocketAddr, seq: SeqNo) {
        for _ in 0..PINGS_AFTER_REFUSAL {
            let node = self.members.local().profile.name().into();
            self.intents.push_back(Intent::RelayPing { to, seq, node });
        }
    }

    /// Ends the conflict with a clone whose port is closed, and that has not responded to packets.
    pub(super) fn on_clone_closed(&mut self, of: MemberKey, at: SocketAddr) {
        // A local firewall refuses connections to running nodes too.
        let is_isolated = self.is_isolated();
        let Some(sighting) = self.clones.0.get_mut(&(of, at)).filter(|_| !is_isolated) else {
            return;
        };
        sighting.has_stopped = true;
        self.contested.remove(&of);
        if of == MemberKey::LOCAL {
            let mut running = self.clones.0.iter().filter(|(_, sighting)| !sighting.has_stopped);
            let other = running.find(|((key, _), _)| *key == of).map(|(&(_, at), _)| at);
            self.replace_name_conflict(at, other);
        }
    }

    /// Drops the clones of a member that is being reaped.
    pub(super) fn forget_clones(&mut self, of: MemberKey) {
        self.clones.0.retain(|&(key, _), _| key != of);
    }
}
