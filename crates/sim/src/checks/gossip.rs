//! The packets of one gossip tick go to different members, and to no more than configured. A second
//! packet to the same member does not spread the claims any further.

use std::net::SocketAddr;

use mingle_proto::{Gossip as GossipRules, Node};
use mingle_wire::Message;

use super::results::{Checker, Results};
use super::transmits::Occasion;

/// The addresses to which the node gossips in this step.
#[derive(Debug, Default)]
pub(super) struct Gossip {
    to: Vec<SocketAddr>,
}

impl Gossip {
    /// Records a sent packet that begins with `first`.
    pub(super) fn sent(&mut self, to: SocketAddr, first: &Message<'_>, occasion: Occasion) {
        let claim = matches!(first, Message::Alive(_) | Message::Suspect(_) | Message::Dead(_));
        if claim && occasion == Occasion::Woken {
            self.to.push(to);
        }
    }

    pub(super) fn handled(&mut self, results: &mut Results, node: &Node) {
        if self.to.is_empty() {
            return;
        }
        let most = node.config().gossip_nodes as usize
            * match node.config().rules.gossip {
                GossipRules::Steady => 1,
                // A node under load sends twice as many packets.
                GossipRules::Adaptive => 2,
            };
        let own = node.local().address().socket_addr();
        let to = &mut self.to;
        to.sort_unstable();
        let distinct = to.windows(2).all(|pair| pair[0] != pair[1]) && !to.contains(&own);
        results.check(Checker::Gossip, distinct && to.len() <= most, || {
            format!("gossip went to {to:?}; expected at most {most} different members, not {own}")
        });
        to.clear();
    }
}
