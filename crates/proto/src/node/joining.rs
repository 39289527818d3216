//! Compares views after a join.
//!
//! A joining node receives the view that its peer has at that moment. It learns of nodes that join
//! in the same second only by gossip, which takes long if there are many. So it asks other members
//! a moment later which view they have by then, and exchanges views if they differ.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::State;
use mingle_wire::memberlist::ViewNote;
use serde::{Deserialize, Serialize};

use super::inquiries::Question;
use super::writing::Intent;
use super::{Leaving, Node};
use crate::members::{MemberKey, Slot};
use crate::timers::Timer;
use crate::{Counter, ExchangeId, Joins};

/// The approximate number of new members in one gossip packet. For so few, gossip is fast enough.
pub(super) const PER_PACKET: usize = 16;
/// More new members than gossip sends in one tick.
const BACKLOG: usize = 4 * PER_PACKET;
/// The number of rounds that ask the peer of the join. It knows most if many nodes join through it.
/// Later rounds spread the load over all members.
const ROUNDS_WITH_PEER: u32 = 2;
/// The number of times that the pause between rounds doubles.
const MAX_DOUBLINGS: u32 = 3;
/// The maximum number of rounds. After that, only the next burst of joins starts a comparison.
const MAX_ROUNDS: u32 = 16;
/// The part of the pause that each member adds. It limits the traffic of large views to 2 MB/s.
const PAUSE_PER_MEMBER: Duration = Duration::from_micros(65);

/// A running comparison of our view with those of other members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Comparison {
    /// The address that was joined, unless a burst of joins by other nodes started this.
    peer: Option<SocketAddr>,
    /// The number of members asked so far.
    round: u32,
    /// The exchange of views that a difference led to.
    exchange: Option<ExchangeId>,
}

impl Node {
    /// Starts comparing views after a join through `peer`, unless that brought only a few new
    /// members to the `known_before` others that we knew.
    pub(super) fn start_comparison(&mut self, peer: SocketAddr, known_before: usize) {
        let learned = self.members.live_others().saturating_sub(known_before);
        let is_crowd = known_before == 0 || learned >= PER_PACKET;
        if self.config.rules.joins == Joins::Once || !is_crowd || learned == 0 {
            return;
        }
        self.comparison = Some(Comparison { peer: Some(peer), round: 0, exchange: None });
        self.timers.set(Timer::Compare, self.now + self.comparison_pause(0));
    }

    /// Starts comparing views when a member joins while gossip has a backlog.
    pub(super) fn compare_under_backlog(&mut self) {
        if self.comparison.is_some()
            || self.broadcasts.len() < BACKLOG
            || self.config.rules.joins == Joins::Once
            || self.leaving != Leaving::No
        {
            return;
        }
        self.comparison = Some(Comparison { peer: None, round: 0, exchange: None });
        self.timers.set(Timer::Compare, self.now + self.comparison_pause(0));
    }

    /// Returns the pause before a round. It doubles during the first rounds, so that a node asks
    /// less often while many others keep joining.
    fn comparison_pause(&self, round: u32) -> Duration {
        let for_all = u32::try_from(self.members.size()).unwrap_or(u32::MAX);
        let first = self.config.gossip_interval / 4 + PAUSE_PER_MEMBER.saturating_mul(for_all);
        first.saturating_mul(1 << round.min(MAX_DOUBLINGS))
    }

    pub(super) fn on_compare_tick(&mut self) {
        let Some(Comparison { peer, round, .. }) = self.comparison.take() else { return };
        if self.leaving != Leaving::No || round >= MAX_ROUNDS {
            return;
        }
        let pause = self.comparison_pause(round + 1);
        let Some(about) = self.pick_to_compare(peer, round) else { return };
        self.comparison = Some(Comparison { peer, round: round + 1, exchange: None });
        self.timers.set(Timer::Compare, self.now + pause);
        self.counters.count(Counter::ViewsCompared);
        if let Some(seq) = self.inquire(about, Question::View) {
            self.intents.push_back(Intent::Inquiry { to: about, seq, accused_at: None });
        }
    }

    /// Picks the peer of the join first, and in later rounds any member that reports its view.
    fn pick_to_compare(&mut self, peer: Option<SocketAddr>, round: u32) -> Option<MemberKey> {
        let peer = peer.filter(|_| round < ROUNDS_WITH_PEER);
        let peer = peer.and_then(|peer| self.members.find_live_at(peer));
        if let Some(peer) =
            peer.filter(|&key| self.shares_views_with(self.members.get(key).profile.versions()))
        {
            return Some(peer);
        }
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let alive = |_, slot: &Slot| slot.state == State::Alive;
        self.members.pick(&mut self.rng, 1, alive, &mut chosen);
        let one = self.random_neighbour().or(chosen.first().copied());
        self.scratch.chosen = chosen;
        one.filter(|&key| self.shares_views_with(self.members.get(key).profile.versions()))
    }

    /// Handles the view that a member reported, or `None` if it does not report any.
    pub(super) fn on_compared(&mut self, with: MemberKey, note: Option<ViewNote>) {
        let Some(comparison) = &mut self.comparison else { return };
        let ours = self.members.fingerprint();
        if note.is_none_or(|note| note.fingerprint == ours) {
            return self.end_comparison();
        }
        if comparison.exchange.is_none() {
            let exchange = self.exchange_views(with);
            if let Some(comparison) = &mut self.comparison {
                comparison.exchange = exchange;
            }
        }
    }

    /// Lets the comparison wait for the next step of its exchange of differences.
    pub(super) fn continue_comparison(&mut self, exchange: ExchangeId, next: ExchangeId) {
        if let Some(comparison) = &mut self.comparison
            && comparison.exchange == Some(exchange)
        {
            comparison.exchange = Some(next);
        }
    }

    /// Ends the comparison after an exchange that brought few new members while few claims are
    /// queued, because gossip is then fast enough.
    pub(super) fn on_exchanged(&mut self, exchange: ExchangeId, known_before: usize) {
        let was_compared = |comparison: &Comparison| comparison.exchange == Some(exchange);
        let learned = self.members.live_others().saturating_sub(known_before);
        let are_few = learned < PER_PACKET && self.broadcasts.len() < PER_PACKET;
        if are_few && self.comparison.as_ref().is_some_and(was_compared) {
            self.end_comparison();
        }
    }

    fn end_comparison(&mut self) {
        self.comparison = None;
        self.timers.cancel(Timer::Compare);
    }
}
