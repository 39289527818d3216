//! A dead or left member becomes live again only at a higher incarnation. Otherwise old gossip
//! could bring back members that are gone.

use std::collections::BTreeMap;

use mingle_proto::{Beliefs, Change, Config, ExtraCounter, Instant, Member, Node, Tombstones};
use mingle_wire::{Incarnation, Message, State};

use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::verdicts::Case;
use super::views::View;

/// The dead and left members of all views, by (observer, member).
#[derive(Debug, Default)]
pub(super) struct Resurrection {
    down: BTreeMap<(u32, NameId), Down>,
    /// Dead claims in the input of this step about members that the observer does not know.
    unknown: Vec<(NameId, Incarnation)>,
    /// The count of misaddressed messages at each node after its last step.
    misaddressed: BTreeMap<u32, u64>,
}

#[derive(Clone, Debug)]
struct Down {
    /// The incarnation at which the member died or left.
    at: Incarnation,
    /// The last belief about the member; `None` if the observer never knew it.
    last_belief: Option<Member>,
    /// The time at which a tombstone replaced the member.
    buried: Option<Instant>,
}

impl Resurrection {
    /// Forgets the view of a stopped process, because the next one starts without it.
    pub(super) fn stopped(&mut self, host: u32) {
        self.down.retain(|&(of, _), _| of != host);
        self.misaddressed.remove(&host);
    }

    /// Treats the claims of this step as lost if the node could not verify that they were meant for it.
    pub(super) fn skip_misaddressed(&mut self, host: u32, node: &Node) {
        let count = node.counters().extra(ExtraCounter::Misaddressed);
        if self.misaddressed.insert(host, count).unwrap_or(0) < count {
            self.unknown.clear();
        }
    }

    /// Records a received dead claim about an unknown member.
    pub(super) fn received(&mut self, names: &mut Names, view: &View, message: &Message<'_>) {
        if let Message::Dead(claim) = message {
            let about = names.id(claim.node);
            if view.get(about).is_none() {
                self.unknown.push((about, claim.incarnation));
            }
        }
    }

    /// Handles an event about a member. `names` is the number of names in the whole world.
    pub(super) fn member_changed(
        &mut self,
        results: &mut Results,
        config: &Config,
        names: usize,
        case: Case<'_>,
    ) {
        let Case { host, about, change, member, shown, .. } = case;
        if change == Change::Reaped {
            if !keeps_tombstones(config, names) {
                self.down.remove(&(host, about));
            } else if let Some(down) = self.down.get_mut(&(host, about)) {
                down.buried = Some(shown);
            }
        } else if member.state.is_live() {
            if let Some(down) = self.down.remove(&(host, about)) {
                down.check_return(results, config, member, shown);
            }
        } else {
            let down =
                Down { at: member.incarnation, last_belief: Some(member.clone()), buried: None };
            self.down.insert((host, about), down);
        }
    }

    /// Adds tombstones for unknown members that were declared dead in this step.
    pub(super) fn handled(
        &mut self,
        config: &Config,
        names: usize,
        view: &View,
        (host, shown): (u32, Instant),
    ) {
        for (about, at) in self.unknown.drain(..) {
            let known = view.get(about).is_some();
            let held = self.down.get(&(host, about)).is_some_and(|down| down.at >= at);
            if !known && !held && keeps_tombstones(config, names) {
                let down = Down { at, last_belief: None, buried: Some(shown) };
                self.down.insert((host, about), down);
            }
        }
    }
}

/// Returns whether every tombstone is kept for its full time. A node drops the oldest ones beyond
/// `max_tombstones`, but a world with at most that many names never gets there.
fn keeps_tombstones(config: &Config, names: usize) -> bool {
    config.rules.tombstones == Tombstones::Kept && names <= config.max_tombstones as usize
}

impl Down {
    fn check_return(
        &self,
        results: &mut Results,
        config: &Config,
        member: &Member,
        shown: Instant,
    ) {
        let is_expired = self.buried.is_some_and(|since| shown >= since + config.tombstone_time);
        if is_expired || self.is_taken_over(config, member, shown) {
            return;
        }
        let (at, now) = (self.at, member.incarnation);
        results.check(Checker::Resurrection, now > at, || {
            let name = member.name();
            format!("{name} is live again at incarnation {now}; expected more than {at}")
        });
    }

    /// Returns whether another address took over the name. With memberlist's rules, this is allowed
    /// at any incarnation: at once after a leave, and after `dead_node_reclaim_time` if the member
    /// died.
    fn is_taken_over(&self, config: &Config, member: &Member, shown: Instant) -> bool {
        let Some(last_belief) = &self.last_belief else { return false };
        let moved = last_belief.address() != member.address();
        let wait = config.dead_node_reclaim_time;
        let free = match last_belief.state {
            State::Left => true,
            State::Dead => !wait.is_zero() && shown.since(last_belief.since) > wait,
            State::Alive | State::Suspect => false,
        };
        config.rules.beliefs == Beliefs::Memberlist && moved && free
    }
}
