//! Periodic gossip and push/pulls, and the removal of members that died or left long ago.

use std::time::Duration;

use super::writing::Intent;
use super::{Leaving, Node};
use crate::formulas;
use crate::law::Belief;
use crate::members::MemberKey;
use crate::timers::Timer;
use crate::{Cause, Change, Counter, Evidence, Gossip, Instant, Tombstones, Via};

/// Claims that gossip sends within this time are not a backlog.
const BACKLOG_TIME: Duration = Duration::from_secs(2);
/// The approximate number of bytes of claims in a packet.
const USUAL_PACKET: u128 = 1300;
/// More claims than these, besides those in the packet that is being written, are a burst.
const BURST: usize = 16;
/// The fewest transmissions of a claim in a burst. About one member in 400 then misses it.
const BURST_TRANSMITS: u32 = 6;

impl Node {
    /// Sends queued claims to random members. Each member counts as one transmission.
    pub(super) fn on_gossip_tick(&mut self) {
        let is_late = self.is_gossip_late();
        self.next_gossip = self.now + self.gossip_pause();
        if self.broadcasts.is_empty() {
            return;
        }
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let count = self.config.gossip_nodes as usize * if self.is_busy() { 2 } else { 1 };
        let count = if is_late { count.min(1) } else { count };
        match self.leaving {
            Leaving::No if self.prefers_neighbours() => self.pick_neighbours(count, &mut chosen),
            Leaving::No => {
                let dead_for = self.config.gossip_to_the_dead_time;
                let since = u64::try_from(dead_for.as_nanos()).unwrap_or(u64::MAX);
                let since = Instant::from_nanos(self.now.as_nanos().saturating_sub(since));
                // Include members that died recently, so that one that is alive can refute that.
                self.members.pick_for_gossip(&mut self.rng, count, since, &mut chosen);
            }
            // A goodbye is sent only a few times, and dead members cannot pass it on.
            Leaving::InProgress(_) | Leaving::Finished => {
                self.members.pick(&mut self.rng, count, |_, _| true, &mut chosen);
            }
        }
        let adapts = self.config.rules.gossip == Gossip::Adaptive;
        // Some paths lose large packets, so every third one is small.
        let is_small = |i: usize| adapts && i % 3 == 2;
        let gossip = |(i, &to): (usize, &MemberKey)| Intent::Gossip { to, small: is_small(i) };
        self.intents.extend(chosen.iter().enumerate().map(gossip));
        self.scratch.chosen = chosen;
    }

    /// Returns whether more claims wait than gossip sends in two seconds. This is always false
    /// unless the rules adapt gossip to its load.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let ticks = BACKLOG_TIME.as_nanos() / self.config.gossip_interval.as_nanos().max(1);
        let usual = u128::from(self.config.gossip_nodes) * ticks * USUAL_PACKET;
        self.config.rules.gossip == Gossip::Adaptive && self.broadcasts.bytes() as u128 > usual
    }

    /// Returns how many times each claim is sent. If the rules adapt gossip, this is halved under
    /// load, and halved again for each member in a row that has reported our view since the newest
    /// claim was queued.
    #[must_use]
    pub fn transmits(&self) -> u32 {
        let limit = self.retransmit_limit();
        let limit = if self.is_busy() {
            limit.div_ceil(2)
        } else if self.has_repairable_burst() {
            limit.div_ceil(2).max(BURST_TRANSMITS).min(limit)
        } else {
            limit
        };
        limit.checked_shr(self.broadcasts.known_by()).unwrap_or(0).max(1)
    }

    /// Returns whether so many claims wait that one exchange of views, which repairs all that a
    /// member has missed, costs less than the last transmissions of each.
    fn has_repairable_burst(&self) -> bool {
        self.broadcasts.len() - self.broadcasts.taken_count() > BURST
            && self.config.rules.gossip == Gossip::Adaptive
            && self.fingerprints_show_misses()
    }

    /// Sets the timer of the next gossip tick, unless there is nothing to send. While a suspicion
    /// runs the ticks go on, because their delay shows whether this node itself is slow.
    pub(super) fn schedule_gossip(&mut self) {
        if self.broadcasts.is_empty() && self.suspicions.is_empty()
            || self.timers.deadline(Timer::Gossip).is_some()
        {
            return;
        }
        let interval = self.config.gossip_interval;
        let missed = self.now.since(self.next_gossip).as_nanos().div_ceil(interval.as_nanos());
        let missed = u32::try_from(missed).unwrap_or(u32::MAX);
        self.next_gossip = self.next_gossip + interval.saturating_mul(missed);
        self.timers.set(Timer::Gossip, self.next_gossip);
    }

    pub(super) fn push_pull_interval(&self) -> Duration {
        formulas::push_pull_interval(self.config.push_pull_interval, self.members.size())
    }

    /// Starts a push/pull with a random member, unless it would change nothing.
    pub(super) fn on_push_pull_tick(&mut self) {
        self.timers.set(Timer::PushPull, self.now + self.push_pull_interval());
        if self.skip_exchange() {
            self.counters.count(Counter::PushPullsSpared);
            return;
        }
        let mut chosen = std::mem::take(&mut self.scratch.chosen);
        let alive = |_, slot: &crate::members::Slot| slot.state == mingle_wire::State::Alive;
        self.members.pick(&mut self.rng, 1, alive, &mut chosen);
        if let Some(&with) = chosen.first() {
            self.exchange_views(with);
        }
        self.scratch.chosen = chosen;
    }

    /// Forgets a member that died or left, and keeps a tombstone.
    pub(super) fn reap(&mut self, key: MemberKey, cause: Cause) {
        let slot = self.members.get(key);
        let evidence = Evidence {
            incarnation: slot.incarnation,
            before: Some(slot.state),
            cause,
            via: Via::Own,
            last_ack: slot.last_ack_age(self.now),
            lag: Duration::ZERO,
        };
        let belief = slot.belief();
        self.emit_change(Change::Reaped, key, evidence);
        if self.probe.as_ref().is_some_and(|probe| probe.target == key) {
            self.probe = None;
            self.timers.cancel(Timer::ProbeTimeout);
            self.timers.cancel(Timer::ProbeDeadline);
        }
        self.broadcasts.remove(key);
        self.timers.cancel(Timer::Reap(key));
        self.forget_inquiries(key);
        self.forget_refusals(key);
        self.take_verdict(key);
        self.forget_origin(key);
        self.horizons.remove(&key);
        let member = self.members.remove(key);
        self.duplicates.forget(key);
        self.add_tombstone(member.name(), belief);
    }

    /// Reaps the member whose time is up first, to make room.
    pub(super) fn reap_early(&mut self) {
        if let Some(key) = self.timers.first_reaping() {
            self.counters.count(Counter::ReapedEarly);
            self.reap(key, Cause::Expired);
        }
    }

    /// Adds a tombstone, if the rules use them.
    pub(super) fn add_tombstone(&mut self, name: &str, belief: Belief) {
        if self.config.rules.tombstones == Tombstones::Forgotten {
            return;
        }
        let most = self.config.max_tombstones;
        let dropped = self.tombstones.set(name, belief, self.now, most);
        self.counters.add(Counter::TombstonesDropped, dropped);
        if self.timers.deadline(Timer::Tombstone).is_none() {
            self.timers.set(Timer::Tombstone, self.now + self.config.tombstone_time);
        }
    }

    pub(super) fn on_tombstone_timeout(&mut self) {
        if let Some(next) = self.tombstones.expire(self.now, self.config.tombstone_time) {
            self.timers.set(Timer::Tombstone, next);
        }
    }
}
