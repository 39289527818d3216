//! Each live member is pinged within two rounds (SWIM, section 4.3). A member that is never pinged
//! could crash without being noticed.

use std::collections::VecDeque;

use mingle_proto::{Config, Node};
use mingle_wire::{Message, SeqNo, State};

use super::inquiries::is_inquiry;
use super::names::{NameId, Names};
use super::neighbours::MAX_NEIGHBOURS;
use super::results::{Checker, Results};
use super::views::View;

/// Counts the pings that each node sends before it pings the same member again.
///
/// Each round covers every live member once, in a new random order. In the worst case, a member is
/// the first in one round and the last in the next. A member that joins meanwhile takes a turn in
/// both.
#[derive(Debug, Default)]
pub(super) struct Probing {
    hosts: Vec<Host>,
}

#[derive(Debug, Default)]
struct Host {
    /// The number of pings sent, not counting immediate repetitions.
    pings: u64,
    /// The number and the target of the last ping. With observers, which ping the same member again
    /// and again, it is `None` once its target has answered.
    latest: Option<(SeqNo, NameId)>,
    /// The number of times that a member has become live.
    entries: u64,
    /// The last turn of each live member.
    turns: Vec<Option<Turn>>,
    /// All turns, the oldest first. Some are outdated because their member has had another one
    /// since.
    order: VecDeque<(NameId, Turn)>,
    has_observers: bool,
    /// `true` if the node has preferred its neighbours to other members.
    has_neighbours: bool,
}

/// With observers, one ping in five goes to another member than the observed ones, and every second
/// of them checks a degraded link.
pub(super) const MOST_OTHERS: u64 = 10;
/// With neighbours, one in twelve of the remaining pings goes to any member.
const MOST_NEAR: u64 = 12;

/// The counters of a node when it last pinged a member, or when the member became live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Turn {
    pings: u64,
    entries: u64,
    /// The number of live members, without the node itself.
    ring: u64,
}

impl Probing {
    pub(super) fn started(&mut self, host: u32, view: &View, config: &Config) {
        let index = host as usize;
        if self.hosts.len() <= index {
            self.hosts.resize_with(index + 1, Host::default);
        }
        self.hosts[index] = Host { has_observers: config.has_observers(), ..Host::default() };
        let ring = view.live_others() as u64;
        for (id, _) in view.others().filter(|(_, member)| member.state.is_live()) {
            self.hosts[index].take_turn(id, ring);
        }
    }

    /// Handles an event about a member. `view` is the view before the event.
    pub(super) fn member_changed(
        &mut self,
        host: u32,
        view: &View,
        about: NameId,
        after: Option<State>,
    ) {
        let Some(host) = self.hosts.get_mut(host as usize).filter(|_| about != view.me()) else {
            return;
        };
        let was_live = view.get(about).is_some_and(|member| member.state.is_live());
        match (was_live, after.is_some_and(State::is_live)) {
            (false, true) => {
                host.entries += 1;
                host.take_turn(about, view.live_others() as u64 + 1);
            }
            (true, false) => host.turns[about.index()] = None,
            (true, true) | (false, false) => {}
        }
    }

    /// Handles an ack.
    pub(super) fn acked(&mut self, host: u32, seq: SeqNo) {
        if let Some(host) = self.hosts.get_mut(host as usize)
            && host.has_observers
            && host.latest.is_some_and(|(latest, _)| latest == seq)
        {
            host.latest = None;
        }
    }

    pub(super) fn handled(&mut self, host: u32, view: &View, node: &Node) {
        if let Some(host) = self.hosts.get_mut(host as usize) {
            host.has_neighbours |= node.keeps_neighbours() && view.live_others() > MAX_NEIGHBOURS;
        }
    }

    /// Handles a message that the node sends on its own initiative. If it is the ping of a probe,
    /// returns its target and the number of pings so far.
    pub(super) fn sent(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        view: &View,
        host: u32,
        message: &Message<'_>,
    ) -> Option<(NameId, u64)> {
        let Message::Ping(ping) = message else { return None };
        let host = self.hosts.get_mut(host as usize).filter(|_| !is_inquiry(ping.seq))?;
        let target = names.id(ping.node);
        // A member that answers only helpers or streams is pinged again at once, out of turn.
        let latest = host.latest.replace((ping.seq, target));
        if latest.is_none_or(|(_, latest)| latest != target) {
            host.pings += 1;
        }
        if host.turns.get(target.index()).is_some_and(Option::is_some) {
            host.take_turn(target, view.live_others() as u64);
        }
        host.check_longest(results, names);
        Some((target, host.pings))
    }
}

impl Host {
    fn take_turn(&mut self, id: NameId, ring: u64) {
        let turn = Turn { pings: self.pings, entries: self.entries, ring };
        if self.turns.len() <= id.index() {
            self.turns.resize(id.index() + 1, None);
        }
        self.turns[id.index()] = Some(turn);
        self.order.push_back((id, turn));
    }

    /// Checks the member that has waited longest for a ping.
    fn check_longest(&mut self, results: &mut Results, names: &Names) {
        while let Some(&(id, turn)) = self.order.front() {
            if self.turns[id.index()] == Some(turn) {
                break;
            }
            self.order.pop_front();
        }
        let Some(&(id, turn)) = self.order.front() else { return };
        let others = self.pings - turn.pings;
        let entries = self.entries - turn.entries;
        let turns = 2 * (turn.ring + entries) - 1;
        let most = if self.has_observers { MOST_OTHERS * (turns + 2) } else { turns };
        let most = if self.has_neighbours { MOST_NEAR * most } else { most };
        results.check(Checker::Probing, others < most, || {
            let (name, ring) = (names.name(id), turn.ring);
            format!(
                "{name} was not pinged, but {others} pings went to others; expected fewer than \
                 {most} with {ring} live members and {entries} new ones"
            )
        });
    }
}
