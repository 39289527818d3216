//! A node that keeps neighbours has at most twelve, all alive, and pings each of them in time. They
//! include the next alive member in each direction of the observers' ring, so gossip has a way to all.

use mingle_proto::{Member, Node};
use mingle_wire::State;
use mingle_wire::native::Part;

use super::names::{NameId, Names};
use super::probing::MOST_OTHERS;
use super::results::{Checker, Results};
use super::views::View;

pub(super) const MAX_NEIGHBOURS: usize = 12;
/// The most pings between two of one neighbour: a round of all neighbours, as many probes of other
/// members while views disagree, and the turns at both ends.
const MOST_PINGS: u64 = MOST_OTHERS * (2 * MAX_NEIGHBOURS as u64 + 2);

#[derive(Debug, Default)]
pub(super) struct Neighbours {
    hosts: Vec<Host>,
}

#[derive(Debug, Default)]
struct Host {
    /// The version of the view at the last check.
    version: Option<u64>,
    /// The number of pings sent.
    pings: u64,
    /// Each neighbour, and the number of pings at its last one, or when it became a neighbour.
    turns: Vec<(NameId, u64)>,
}

impl Neighbours {
    pub(super) fn started(&mut self, host: u32) {
        let index = host as usize;
        if self.hosts.len() <= index {
            self.hosts.resize_with(index + 1, Host::default);
        }
        self.hosts[index] = Host::default();
    }

    /// Handles the ping of a probe, after which the node has sent `pings`.
    pub(super) fn pinged(
        &mut self,
        results: &mut Results,
        names: &Names,
        host: u32,
        (target, pings): (NameId, u64),
    ) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        host.pings = pings;
        for (id, turn) in &mut host.turns {
            if *id == target {
                *turn = pings;
            }
            results.check(Checker::Neighbours, pings - *turn < MOST_PINGS, || {
                format!("{MOST_PINGS} pings went to others, and none to {}", names.name(*id))
            });
        }
    }

    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        view: &View,
        (host, node): (u32, &Node),
    ) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        let version = Some(node.view_version());
        if !node.keeps_neighbours() || std::mem::replace(&mut host.version, version) == version {
            return;
        }
        let ids: Vec<_> = node.neighbours().map(|member| names.id(member.name())).collect();
        let alive: Vec<_> = view.others().filter(|(_, it)| it.state == State::Alive).collect();
        let near: Vec<_> = alive.iter().filter(|(id, _)| ids.contains(id)).copied().collect();
        let here = Part::place_of(node.local().name());
        let is_small = view.live_others() <= MAX_NEIGHBOURS;
        let holds = near.len() == ids.len()
            && ids.len() <= MAX_NEIGHBOURS
            && gaps(here, &near) == gaps(here, &alive)
            && (!is_small || near.len() == alive.len());
        results.check(Checker::Neighbours, holds, || {
            let names: Vec<_> = ids.iter().map(|&id| names.name(id)).collect();
            format!(
                "the neighbours are {names:?}; expected at most {MAX_NEIGHBOURS} of the {} alive \
                 members, with the next one in each direction",
                alive.len()
            )
        });
        // In a small cluster, the checker of all probes has a limit of its own.
        let turn = |id| host.turns.iter().copied().find(|&(other, _)| other == id);
        let turns = ids.iter().filter(|_| !is_small);
        host.turns = turns.map(|&id| turn(id).unwrap_or((id, host.pings))).collect();
    }
}

/// Returns the distances to the next of these members before and after a place on the ring.
fn gaps(here: u32, members: &[(NameId, &Member)]) -> [Option<u32>; 2] {
    let places = members.iter().map(|(_, member)| Part::place_of(member.name()));
    let before = places.clone().map(|place| here.wrapping_sub(place)).min();
    [before, places.map(|place| place.wrapping_sub(here)).min()]
}
