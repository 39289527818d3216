//! Broadcasts verdicts and refutations, which should reach all members at once. They also travel by
//! gossip, as all claims do except the announcement of a leave.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::native::UrgentClaim;
use mingle_wire::{Alive, Message, State, memberlist};

use super::Node;
use crate::members::MemberKey;
use crate::{Counter, Gossip, Via};

/// The time after which a node may broadcast one more claim. With the size of the bucket this makes
/// ten in the first second.
const REFILL: Duration = Duration::from_millis(100);
/// New tags leave so many broadcasts to verdicts and refutations, however often a client changes them.
const RESERVED: u32 = 2;

impl Node {
    /// Broadcasts a claim, unless there were too many. In a split, gossip is cheaper.
    pub(super) fn spread_at_once(&mut self, message: Message<'_>, port_closed: bool) {
        if !self.has_observers() || self.is_resting() || !self.urgent_budget.take(self.now, REFILL)
        {
            return;
        }
        let mut claim = Vec::new();
        message.encode(&mut claim);
        self.broadcast_claim(&UrgentClaim { port_closed, claim: &claim }.to_broadcast());
    }

    pub(super) fn spread_meta(&mut self) {
        // The checks of services fail under load, and a broadcast for each would keep the load up.
        if self.is_overloaded() || self.urgent_budget.count(self.now, REFILL) <= RESERVED {
            return;
        }
        let local = self.members.local().profile.clone();
        self.spread_at_once(Message::Alive(local.alive(self.local_incarnation())), false);
    }

    pub(super) fn on_urgent_claim(&mut self, from: SocketAddr, urgent: UrgentClaim<'_>) {
        match memberlist::decode_message(urgent.claim) {
            Ok(Message::Alive(alive)) => {
                self.counters.count(Counter::AlivesReceived);
                let leaver = self.announced_leaver(&alive);
                self.on_alive_packet(from, &alive);
                if let Some(key) = leaver {
                    self.broadcasts.remove(key);
                }
            }
            Ok(Message::Dead(dead)) => {
                self.counters.count(Counter::DeadsReceived);
                self.on_dead_at(&dead, Via::Packet(from), urgent.port_closed);
            }
            Ok(_) => self.counters.refuse(mingle_wire::DecodeError::UnsupportedType),
            Err(reason) => self.counters.refuse(reason),
        }
    }

    /// Returns the member that announces its leave in this claim, if that needs no gossip. Each member
    /// gets the claim in a broadcast or a notice, and an exchange of views repairs a miss.
    fn announced_leaver(&self, alive: &Alive<'_>) -> Option<MemberKey> {
        if !alive.versions.is_leaving() || self.config.rules.gossip != Gossip::Adaptive {
            return None;
        }
        let key = self.members.find(alive.node).filter(|&key| key != MemberKey::LOCAL)?;
        let held = self.members.get(key);
        let has_no_other_news = if held.profile.versions().is_leaving() {
            // Another copy was faster. A higher incarnation would be a refutation or new tags.
            held.incarnation == alive.incarnation
        } else {
            !self.broadcasts.contains(key)
        };
        (has_no_other_news && held.state == State::Alive && self.fingerprints_show_misses())
            .then_some(key)
    }
}
