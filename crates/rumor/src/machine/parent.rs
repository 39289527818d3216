//! Keeps this node's place in the tree: its parent, its children, and the peers to bypass.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;

use super::Machine;
use crate::directory::{Peer, Role, Rtt, UNREACHABLE, Version, Zone};
use crate::message::{Kind, Report};
use crate::tree;

/// The shortest pause between two checks of one peer.
pub(super) const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// The most probes in one step.
pub(super) const BURST: usize = 16;
/// The pause between the steps in which a gateway reports its remoteness.
const GREETING_PAUSE: Duration = Duration::from_millis(100);

impl Machine {
    /// Sets the zone of this node. Names are compared without regard to case.
    pub fn set_zone(&mut self, zone: Option<&str>) {
        let zone = Zone::named(zone);
        self.has_new_tree |= std::mem::replace(&mut self.zone, zone) != zone;
    }

    pub(super) fn children(&self) -> impl Iterator<Item = SocketAddr> {
        self.listed().filter(|(_, peer)| peer.role == Role::Child).map(|(address, _)| address)
    }

    pub(super) fn listed(&self) -> impl Iterator<Item = (SocketAddr, &Peer)> {
        let all = self.directory.iter().map(|(&address, peer)| (address, peer));
        let has_others = self.directory.len() > self.peers.listed().len();
        all.filter(move |&(address, _)| !has_others || self.peers.is_listed(address))
    }

    pub(super) fn update_tree(&mut self) {
        if !std::mem::take(&mut self.has_new_tree) {
            return;
        }
        let (now, all) = (self.now(), Vec::from_iter(self.listed()));
        let all_choose =
            self.has_transfers && all.iter().all(|(_, it)| it.version == Version::Reporting);
        let Some(own) = self.own.filter(|_| all_choose) else {
            let neighbours = self.own.map(|own| tree::neighbours(own, self.peers.listed()));
            (self.has_chosen_tree, self.parent, self.remoteness) = (false, None, None);
            (self.to_greet, self.to_revisit) = Default::default();
            return self.links.set(&neighbours.unwrap_or_default(), false, now);
        };
        let place = tree::place(own, self.zone, &all);
        // Only a new link begins with an offer, which tells a parent of its child.
        let adopter = place.parent.filter(|&it| self.parent != Some(it) && self.links.contains(it));
        (self.has_chosen_tree, self.parent, self.remoteness) =
            (true, place.parent, place.remoteness);
        // The natural children may have found this node absent, or be attached to its earlier run.
        let is_unasked = |peer: &SocketAddr| self.directory[peer].check_at.is_none();
        let is_untold = |peer: &SocketAddr| self.directory[peer].told != place.remoteness;
        let natural = place.natural.into_iter().filter(is_unasked);
        self.to_greet = place.gateways.iter().copied().filter(is_untold).chain(natural).collect();
        self.to_inform.extend(adopter);
        self.to_revisit = [place.gateways, place.bypassed];
        let neighbours = Vec::from_iter(self.parent.into_iter().chain(self.children()));
        self.links.set(&neighbours, true, now);
    }

    /// Probes the peers that must know this node, and a parent that has fallen silent.
    pub(super) fn tend_tree(&mut self) {
        let now = self.now();
        if !self.to_greet.is_empty() && now >= self.due.greeting {
            self.due.greeting = now + GREETING_PAUSE;
            for peer in self.to_greet.split_off(self.to_greet.len().saturating_sub(BURST)) {
                self.check(peer);
            }
        }
        for (peer, _) in Vec::from_iter(self.doubtful().filter(|&(_, at)| at <= now).take(BURST)) {
            self.check(peer);
        }
    }

    /// Returns the peers that owe an answer, each with the time of its next check.
    fn doubtful(&self) -> impl Iterator<Item = (SocketAddr, Instant)> {
        let owes = |peer: &SocketAddr| self.directory.get(peer).is_some_and(|it| it.unanswered > 0);
        let gateways = self.to_revisit[0].iter().copied().filter(owes);
        let parent = self.parent.filter(|&parent| self.links.is_silent(parent));
        // Only a probe shows whether a feed is late because of a slow link, which is usual between zones.
        let fed = self.links.feeds().filter(|&(peer, _)| !self.distances().is_in_other_zone(peer));
        let all = parent.into_iter().chain(gateways).map(|it| (it, Instant::ORIGIN)).chain(fed);
        all.filter_map(|(it, due)| {
            Some((it, self.directory.get(&it)?.check_at.map_or(due, |at| at.max(due))))
        })
    }

    /// Returns `true` if a neighbour answers neither its feed nor probes.
    pub(super) fn has_dead_feed(&self) -> bool {
        let unanswered = |peer| self.directory.get(&peer).map_or(0, |it| it.unanswered);
        self.links.feeds().any(|(peer, _)| unanswered(peer) >= UNREACHABLE)
    }

    pub(super) fn tree_deadline(&self) -> Option<Instant> {
        let greeting = (!self.to_greet.is_empty()).then_some(self.due.greeting);
        self.doubtful().map(|(_, at)| at).chain(greeting).min()
    }

    /// Lets a gateway probe a peer that could change its place, which joins the parts of a split tree.
    pub(super) fn revisit(&mut self) {
        let group = &self.to_revisit[self.peers.below(2)];
        if let Some(&peer) = group.get(self.peers.below(group.len())) {
            self.send_probe(peer);
        }
    }

    /// Sends a probe that counts against the peer until it answers.
    pub(super) fn check(&mut self, address: SocketAddr) {
        let (now, pause) = (self.now(), CHECK_PAUSE.max(self.distances().timeout(address)));
        let Some(peer) = self.directory.get_mut(&address) else { return };
        if peer.check_at <= Some(now) || peer.unanswered == 0 {
            (peer.unanswered, peer.check_at) =
                (peer.unanswered.saturating_add(1), Some(now + pause));
        }
        peer.told = self.remoteness;
        self.has_new_tree |= peer.unanswered == UNREACHABLE;
        self.send_probe(address);
    }

    /// Updates the directory with a message of a peer that has the replica.
    pub(super) fn hear(&mut self, address: SocketAddr, kind: Kind<'_>, report: Option<Report>) {
        if !self.directory.contains_key(&address) {
            self.directory.retain(|&known, _| self.peers.is_known(known));
        }
        let peer = self.directory.entry(address).or_default();
        let before = (peer.may_be_parent(), peer.role, peer.remoteness);
        peer.unanswered = 0;
        // A delta has no report.
        if !matches!(kind, Kind::Delta(_)) {
            peer.role =
                if report.is_some_and(|it| it.is_child) { Role::Child } else { Role::Other };
            if !self.is_listed_by_peers && self.has_transfers && peer.version != Version::Plain {
                peer.version =
                    if report.is_some() { Version::Reporting } else { Version::Extended };
            }
        }
        if matches!(kind, Kind::Probe(_) | Kind::Reply(_)) {
            peer.remoteness = report.and_then(|report| report.remoteness);
            self.links.wake(address);
        }
        self.has_new_tree |= before != (peer.may_be_parent(), peer.role, peer.remoteness);
        // The link to a new child must exist for this message.
        if peer.role == Role::Child && before.1 != Role::Child {
            self.update_tree();
        }
    }

    pub(super) fn on_absent(&mut self, address: SocketAddr) {
        let Some(peer) = self.directory.get_mut(&address) else { return };
        self.has_new_tree |= peer.role != Role::Absent;
        (peer.role, peer.unanswered, peer.remoteness) = (Role::Absent, 0, None);
        self.peers.forget_contact(address);
        self.pulls.take(address);
    }

    pub(super) fn note_round_trip(&mut self, address: SocketAddr, sample: Duration) {
        let Some(peer) = self.directory.get_mut(&address) else { return };
        let before = tree::distance(peer);
        Rtt::add(&mut peer.rtt, sample);
        let matters = self.remoteness.is_some() && peer.zone != self.zone;
        self.has_new_tree |= matters && before != tree::distance(peer);
    }
}
