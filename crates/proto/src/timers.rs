use std::collections::{BTreeMap, BTreeSet};

use mingle_wire::SeqNo;
use serde::{Deserialize, Serialize};

use crate::Instant;
use crate::members::MemberKey;

/// An event that a node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Timer {
    /// Probe the next member.
    Probe,
    /// The direct ping of the probe got no answer in time.
    ProbeTimeout,
    /// The probe ends.
    ProbeDeadline,
    /// A ping on behalf of another node got no answer in time.
    Relay(SeqNo),
    /// A ping outside of probes got no answer in time.
    Inquiry(SeqNo),
    /// The suspicion of a member expires, or its suspect is pinged once more.
    Suspicion(MemberKey),
    /// Gossip.
    Gossip,
    /// Start a push/pull.
    PushPull,
    /// The goodbye was not confirmed in time.
    Leave,
    /// Remove a dead or left member from the table.
    Reap(MemberKey),
    /// Drop the oldest tombstone.
    Tombstone,
    /// Try to reach a missing member or seed.
    Reconnect,
    /// Compare views with another node, after a join.
    Compare,
    /// A member that must forward a broadcast did not answer in time.
    Spread(u32),
    /// Process the next piece of a large view.
    View,
    /// The answer of a seed without a known member is too old to count.
    Seeds,
    /// Only the checkpoints of mingle 0.5 and earlier have this timer.
    Silence(MemberKey),
    /// A consultation ends, or a resting node asks the next member.
    Rest,
    /// A round of the survey ends.
    Survey,
}

/// A group of timers, to model processes that run each group on a thread of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Probing members.
    Probing,
    /// Gossiping.
    Gossiping,
    /// Exchanging views.
    Exchanging,
    /// Ending suspicions.
    Suspecting,
    /// Everything else.
    Upkeep,
}

impl Activity {
    /// All groups.
    pub const ALL: [Self; 5] =
        [Self::Probing, Self::Gossiping, Self::Exchanging, Self::Suspecting, Self::Upkeep];

    fn of(timer: Timer) -> Self {
        match timer {
            Timer::Probe | Timer::ProbeTimeout | Timer::ProbeDeadline | Timer::Survey => {
                Self::Probing
            }
            Timer::Gossip => Self::Gossiping,
            Timer::PushPull | Timer::View => Self::Exchanging,
            Timer::Suspicion(_) | Timer::Silence(_) => Self::Suspecting,
            Timer::Relay(_)
            | Timer::Inquiry(_)
            | Timer::Leave
            | Timer::Reap(_)
            | Timer::Tombstone
            | Timer::Reconnect
            | Timer::Compare
            | Timer::Spread(_)
            | Timer::Seeds
            | Timer::Rest => Self::Upkeep,
        }
    }
}

/// The timers that are set, each with one deadline. Timers with equal deadlines fire in the order
/// of [`Timer`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timers {
    /// The timers that exist once, in the order of [`SINGLE`].
    single: [Option<Instant>; SINGLE.len()],
    by_time: BTreeSet<(Instant, Timer)>,
    by_timer: BTreeMap<Timer, Instant>,
    /// The earliest timer, cached because the driver asks for it after every input.
    next: Option<(Instant, Timer)>,
}

const SINGLE: [Timer; 9] = [
    Timer::Probe,
    Timer::ProbeTimeout,
    Timer::ProbeDeadline,
    Timer::Gossip,
    Timer::PushPull,
    Timer::Leave,
    Timer::Tombstone,
    Timer::Reconnect,
    Timer::Compare,
];

/// Returns the timer's index in [`SINGLE`], if it exists only once.
fn place(timer: Timer) -> Option<usize> {
    Some(match timer {
        Timer::Probe => 0,
        Timer::ProbeTimeout => 1,
        Timer::ProbeDeadline => 2,
        Timer::Gossip => 3,
        Timer::PushPull => 4,
        Timer::Leave => 5,
        Timer::Tombstone => 6,
        Timer::Reconnect => 7,
        Timer::Compare => 8,
        Timer::Relay(_)
        | Timer::Inquiry(_)
        | Timer::Suspicion(_)
        | Timer::Reap(_)
        | Timer::Spread(_)
        | Timer::View
        | Timer::Seeds
        | Timer::Silence(_)
        | Timer::Survey
        | Timer::Rest => return None,
    })
}

impl Timers {
    /// Sets a timer, and replaces its earlier deadline.
    pub(crate) fn set(&mut self, timer: Timer, at: Instant) {
        let before = match place(timer) {
            Some(place) => self.single[place].replace(at),
            None => self.by_timer.insert(timer, at),
        };
        if before == Some(at) {
            return;
        }
        if place(timer).is_none() {
            if let Some(before) = before {
                self.by_time.remove(&(before, timer));
            }
            self.by_time.insert((at, timer));
        }
        match self.next {
            Some((next, _)) if before == Some(next) && at > next => self.update_next(),
            next => self.next = next.into_iter().chain([(at, timer)]).min(),
        }
    }

    pub(crate) fn cancel(&mut self, timer: Timer) {
        let before = match place(timer) {
            Some(place) => self.single[place].take(),
            None => self.by_timer.remove(&timer),
        };
        let Some(before) = before else { return };
        if place(timer).is_none() {
            self.by_time.remove(&(before, timer));
        }
        if self.next == Some((before, timer)) {
            self.update_next();
        }
    }

    fn update_next(&mut self) {
        self.next = self.running().chain(self.by_time.first().copied()).min();
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.next.map(|(at, _)| at)
    }

    /// Returns the timers of [`SINGLE`] that are set.
    fn running(&self) -> impl Iterator<Item = (Instant, Timer)> {
        self.single.iter().zip(SINGLE).filter_map(|(at, timer)| Some(((*at)?, timer)))
    }

    /// Removes and returns the earliest timer if it is due.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Timer> {
        let (_, timer) = self.next.filter(|&(at, _)| at <= now)?;
        self.cancel(timer);
        Some(timer)
    }

    /// Returns the earliest timer of a group.
    pub(crate) fn next_of(&self, activity: Activity) -> Option<(Instant, Timer)> {
        let all = self.running().chain(self.by_time.iter().copied());
        all.filter(|&(_, timer)| Activity::of(timer) == activity).min()
    }

    /// Returns the member that will be removed from the table first.
    pub(crate) fn first_reaping(&self) -> Option<MemberKey> {
        self.by_time.iter().find_map(|&(_, timer)| match timer {
            Timer::Reap(key) => Some(key),
            _ => None,
        })
    }

    pub(crate) fn deadline(&self, timer: Timer) -> Option<Instant> {
        match place(timer) {
            Some(place) => self.single[place],
            None => self.by_timer.get(&timer).copied(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;

    #[test]
    fn each_single_timer_has_its_place() {
        for (at, timer) in SINGLE.into_iter().enumerate() {
            assert_eq!(place(timer), Some(at));
        }
    }

    #[test]
    fn the_next_timer_is_always_the_earliest() {
        let mut rng = Rng::new(1);
        let mut timers = Timers::default();
        let mut oracle = BTreeMap::new();
        let all: Vec<_> = SINGLE.into_iter().chain((0..9).map(Timer::Spread)).collect();
        for _ in 0..5000 {
            let timer = all[rng.index(all.len())];
            if rng.index(4) == 0 {
                timers.cancel(timer);
                oracle.remove(&timer);
            } else {
                let at = Instant::from_millis(rng.index(30) as u64);
                timers.set(timer, at);
                oracle.insert(timer, at);
            }
            let earliest = oracle.iter().map(|(&timer, &at)| (at, timer)).min();
            assert_eq!(timers.next, earliest);
            assert_eq!(timers.deadline(timer), oracle.get(&timer).copied());
        }
    }

    #[test]
    fn timers_fire_in_order_once_and_not_early() {
        let mut timers = Timers::default();
        timers.set(Timer::Gossip, Instant::from_millis(20));
        timers.set(Timer::Probe, Instant::from_millis(20));
        timers.set(Timer::Relay(SeqNo(7)), Instant::from_millis(20));
        timers.set(Timer::PushPull, Instant::from_millis(10));
        timers.set(Timer::PushPull, Instant::from_millis(30));
        timers.set(Timer::Leave, Instant::from_millis(1));
        timers.cancel(Timer::Leave);
        timers.set(Timer::Relay(SeqNo(8)), Instant::from_millis(2));
        timers.cancel(Timer::Relay(SeqNo(8)));
        assert_eq!(timers.deadline(Timer::Relay(SeqNo(8))), None);
        assert_eq!(timers.next(), Some(Instant::from_millis(20)));
        assert_eq!(timers.pop(Instant::from_millis(19)), None);
        let now = Instant::from_millis(40);
        let fired: Vec<_> = std::iter::from_fn(|| timers.pop(now)).collect();
        assert_eq!(fired, [Timer::Probe, Timer::Relay(SeqNo(7)), Timer::Gossip, Timer::PushPull]);
        assert_eq!(timers.next(), None);
    }
}
