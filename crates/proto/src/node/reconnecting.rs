//! Looks for missing nodes: seeds without a live member at their address, and members that failed.
//! Without this, a network split that outlasts the memory of dead members would never heal.
//!
//! It never gives up, but costs little: a node in a cluster makes one attempt after each pause,
//! or fewer if many other members can make them too. The pauses double up to `reconnect_interval`.

use std::net::SocketAddr;
use std::time::Duration;

use super::exchanges::Purpose;
use super::writing::Intent;
use super::{Leaving, Node};
use crate::members::MemberKey;
use crate::timers::Timer;
use crate::{Counter, Done, Event, Missing, Reconnects, RequestError, SeedKind, Sought};

/// The maximum number of attempts at once. Those for remembered members are counted apart.
/// One without any response lasts for `tcp_timeout`.
const MAX_ATTEMPTS: usize = 3;
/// The longest time for which a restarted node waits for its first attempt, before it looks for all
/// remembered members. The first pause of slow profiles would be too long.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);
/// The attempts of all nodes together for remembered members, while those keep returning. Most that
/// respond have then joined already, and gossip is about to bring them.
const WHILE_RETURNING: usize = 8;

impl Node {
    /// Returns how many members and seeds are missing.
    #[must_use]
    pub fn missing(&self) -> Missing {
        let count = |kind| self.missing_at(kind).count();
        Missing {
            failed: self.members.dead(),
            seeds: count(SeedKind::Configured),
            remembered: count(SeedKind::Remembered),
        }
    }

    /// Returns the configured seeds that have no live member at their address.
    pub fn missing_seeds(&self) -> impl Iterator<Item = SocketAddr> {
        self.missing_at(SeedKind::Configured)
    }

    fn missing_at(&self, kind: SeedKind) -> impl Iterator<Item = SocketAddr> {
        let lives = |key, address| self.is_live_at(key, address) || self.is_occupied(address);
        self.seeds.missing(kind, self.now, lives)
    }

    /// Returns whether any live member has this address. The last member that was announced there
    /// need not be the present one, because claims arrive in any order.
    fn is_occupied(&self, address: SocketAddr) -> bool {
        self.is_live_at(MemberKey::LOCAL, address) || self.members.find_live_at(address).is_some()
    }

    fn is_live_at(&self, key: MemberKey, address: SocketAddr) -> bool {
        self.members.contains(key) && {
            let slot = self.members.get(key);
            slot.state.is_live() && slot.profile.address().socket_addr() == address
        }
    }

    pub(super) fn add_seed(&mut self, address: SocketAddr, kind: SeedKind) {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let was_remembered = self.seeds.is_remembered(address);
        let is_new =
            kind == SeedKind::Configured && (was_remembered || !self.seeds.contains(address));
        if !self.seeds.add(address, kind) {
            self.counters.count(Counter::SeedsRefused);
            return;
        }
        if self.members.local().profile.address().socket_addr() == address {
            self.seeds.note_ourselves(address);
        } else if let Some(key) = self.members.find_live_at(address) {
            self.seeds.note_member(address, key);
        } else if is_new {
            // Members that have long been missing may be there, so do not wait for the pause to
            // end.
            self.timers.cancel(Timer::Reconnect);
            self.start_reconnecting();
            if self.timers.deadline(Timer::Reconnect).is_some() {
                self.seeds.note_untried(address);
                self.timers.set(Timer::Reconnect, self.now);
            }
        }
        self.start_reconnecting();
    }

    pub(super) fn remove_seed(&mut self, address: SocketAddr) {
        self.seeds.remove(SocketAddr::new(address.ip().to_canonical(), address.port()));
        self.drop_found_remembered();
    }

    /// Updates the seeds after a member came to life or moved.
    pub(super) fn note_address(&mut self, key: MemberKey) {
        if !self.seeds.is_empty() {
            let address = self.members.get(key).profile.address().socket_addr();
            self.seeds.note_member(address, key);
        }
    }

    /// Starts looking for missing nodes, unless that is under way. A node without live peers starts
    /// at once.
    pub(super) fn start_reconnecting(&mut self) {
        if self.config.rules.reconnects == Reconnects::LeftToUsers || self.leaving != Leaving::No {
            return;
        }
        if self.timers.deadline(Timer::Reconnect).is_none() {
            self.reconnect_pause = self.config.probe_interval.min(self.config.reconnect_interval);
            let alone = self.members.live_others() == 0;
            let at = if alone { self.now } else { self.after_reconnect_pause() };
            self.timers.set(Timer::Reconnect, at);
        }
    }

    /// Returns a random time between half of the pause and all of it, so that nodes that lost the
    /// same member do not dial it at the same moment.
    fn after_reconnect_pause(&mut self) -> crate::Instant {
        let pause = self.reconnect_pause;
        self.after_random_part(pause / 2) + pause / 2
    }

    /// Returns whether the next attempt is the first since a member failed or a seed was added.
    fn is_first_attempt(&self) -> bool {
        let first = self.config.probe_interval;
        self.reconnect_pause == first && first < self.config.reconnect_interval
    }

    pub(super) fn on_reconnect_tick(&mut self) {
        let Missing { failed, seeds, remembered } = self.missing();
        let missing = failed + seeds + remembered;
        let are_returning = self.drop_found_remembered();
        if missing == 0 || self.leaving != Leaving::No {
            return;
        }
        let has_dialled = self.dial_new_seed();
        if has_dialled && self.seeds.untried().next().is_some() {
            // If this seed responds, its view probably has the others.
            return self.timers.set(Timer::Reconnect, self.now + self.config.gossip_interval);
        }
        let is_first = self.is_first_attempt();
        let mut at = self.after_reconnect_pause();
        if is_first && !self.remembered.is_empty() {
            at = at.min(self.now + FIRST_ATTEMPT);
        }
        self.timers.set(Timer::Reconnect, at);
        let longest = self.config.reconnect_interval;
        self.reconnect_pause = self.reconnect_pause.saturating_mul(2).min(longest);
        let others = self.members.live_others();
        // All live members are looking, so each of them makes only its share of the attempts.
        let spared = if are_returning { remembered.saturating_sub(WHILE_RETURNING) } else { 0 };
        let attempts = missing - spared;
        if has_dialled || others > attempts && self.rng.index(others) >= attempts {
            return;
        }
        if !is_first {
            self.ping_remembered();
        }
        // This comes first, because a random pick may spend an attempt on an address that has one.
        if others == 0 && !is_first {
            self.try_more_remembered();
        }
        if let Some((to, sought)) = self.pick_missing(is_first) {
            self.reconnect(to, sought);
        }
    }

    /// Dials a seed that was never dialled, and returns whether it did. Attempts to reach older
    /// seeds leave room for that.
    fn dial_new_seed(&mut self) -> bool {
        let untried = Vec::from_iter(self.seeds.untried());
        if untried.is_empty() || self.attempts_beside(Sought::Seed) >= 2 * MAX_ATTEMPTS {
            return false;
        }
        let to = untried[self.rng.index(untried.len())];
        self.dial_missing(to, Sought::Seed);
        true
    }

    pub(super) fn is_reconnecting_to(&self, address: SocketAddr) -> bool {
        let is_attempt =
            |it: &Purpose| matches!(it, Purpose::Reconnect { to, .. } if *to == address);
        self.exchanges.values().any(is_attempt)
    }

    /// Dials several different members from before the restart. Single random attempts can miss
    /// the only live one until the pauses are long.
    fn try_more_remembered(&mut self) {
        if !self.remembered.is_empty() {
            for _ in self.attempts_beside(Sought::Remembered)..MAX_ATTEMPTS {
                let Some(to) = self.next_remembered() else { break };
                self.dial_missing(to, Sought::Remembered);
            }
            return;
        }
        let missing = self.missing_at(SeedKind::Remembered);
        let mut idle = Vec::from_iter(missing.filter(|&it| !self.is_reconnecting_to(it)));
        for _ in 0..MAX_ATTEMPTS.min(idle.len()) {
            let to = idle.swap_remove(self.rng.index(idle.len()));
            self.reconnect(to, Sought::Remembered);
        }
    }

    /// Picks a kind of missing node at random, and then one node of that kind. `seeds_first`
    /// prefers configured seeds.
    fn pick_missing(&mut self, seeds_first: bool) -> Option<(SocketAddr, Sought)> {
        let mut kinds = [Sought::Seed, Sought::Remembered, Sought::Failed];
        for i in (1..kinds.len()).rev() {
            kinds.swap(i, self.rng.index(i + 1));
        }
        if seeds_first {
            kinds.sort_by_key(|kind| *kind != Sought::Seed);
        }
        kinds.into_iter().find_map(|sought| {
            let to = match sought {
                Sought::Seed => self.pick_seed(SeedKind::Configured),
                Sought::Remembered if self.remembered.is_empty() => {
                    self.pick_seed(SeedKind::Remembered)
                }
                Sought::Remembered if self.attempts_beside(sought) >= MAX_ATTEMPTS => None,
                Sought::Remembered => self.next_remembered(),
                Sought::Failed => {
                    let key = self.members.pick_dead(&mut self.rng);
                    let to = key.map(|key| self.members.get(key).profile.address().socket_addr());
                    // If another member has taken over the address, the failed one is not there.
                    to.filter(|&to| self.members.find_live_at(to).is_none())
                }
            };
            to.map(|to| (to, sought))
        })
    }

    fn pick_seed(&mut self, kind: SeedKind) -> Option<SocketAddr> {
        let missing: Vec<_> = self.missing_at(kind).collect();
        (!missing.is_empty()).then(|| missing[self.rng.index(missing.len())])
    }

    /// Returns the number of open attempts that share their limit with one of this kind.
    fn attempts_beside(&self, sought: Sought) -> usize {
        // Remembered members that are silent must not keep the node from its seeds.
        let share = |sought| sought == Sought::Remembered;
        let is_attempt = |purpose: &&Purpose| matches!(purpose, Purpose::Reconnect { sought: other, .. } if share(*other) == share(sought));
        self.exchanges.values().filter(is_attempt).count()
    }

    fn reconnect(&mut self, to: SocketAddr, sought: Sought) {
        if self.attempts_beside(sought) < MAX_ATTEMPTS {
            self.dial_missing(to, sought);
        }
    }

    pub(super) fn dial_missing(&mut self, to: SocketAddr, sought: Sought) {
        self.seeds.note_dial(to);
        if let Some(exchange) = self.open(Purpose::Reconnect { to, sought }) {
            self.counters.count(Counter::Reconnects);
            self.intents.push_back(Intent::PushPull { exchange, to, join: true });
        }
    }

    /// Sets the timer that checks a seed again after its last answer has become too old.
    fn schedule_seed_check(&mut self) {
        if let Some(expiry) = self.seeds.next_expiry(self.now) {
            self.timers.set(Timer::Seeds, expiry);
        }
    }

    pub(super) fn recheck_seeds(&mut self) {
        self.schedule_seed_check();
        self.start_reconnecting();
    }

    /// Handles the result of an attempt.
    pub(super) fn on_reconnected(
        &mut self,
        to: SocketAddr,
        sought: Sought,
        result: Result<Done, RequestError>,
    ) {
        let ours = self.members.local().profile.address().socket_addr();
        match &result {
            Ok(_) => {
                self.counters.count(Counter::ReconnectsAnswered);
                self.seeds.note_answer(to, self.now);
            }
            Err(RequestError::Ourselves { .. }) if to != ours => {
                // A load balancer led back to this node, and may choose another one next time.
                self.seeds.note_detour(to, self.now);
            }
            Err(RequestError::Ourselves { .. }) => self.seeds.note_ourselves(to),
            Err(_) => {}
        }
        self.schedule_seed_check();
        self.emit(Event::Reconnect { to, sought, result });
    }
}
