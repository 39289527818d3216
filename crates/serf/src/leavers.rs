use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_proto::Instant;

/// The time for which a leave intent counts. An agent sends its goodbye within 5 s by default. If it
/// is still there after this time, the intent was false and its refutation was lost.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// The live Serf agents with a recent leave intent. There is at most one entry for each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leavers {
    latest: BTreeMap<Box<str>, Latest>,
    /// The earliest time at which an entry may expire.
    next_expiry: Option<Instant>,
    /// The agents that have begun or stopped leaving, until the driver has taken them.
    changed: BTreeSet<Box<str>>,
}

/// The latest intent about an agent. A join intent is kept so that older leave intents do not count.
#[derive(Clone, Copy, Debug)]
struct Latest {
    time: u64,
    is_leaving: bool,
    until: Instant,
}

impl Leavers {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.latest.get(name).is_some_and(|latest| latest.is_leaving)
    }

    /// Handles a leave intent with this Lamport time.
    pub(crate) fn leave(&mut self, now: Instant, name: &str, time: u64) {
        if self.latest.get(name).is_some_and(|latest| latest.time >= time) {
            return;
        }
        if !self.contains(name) {
            self.changed.insert(name.into());
        }
        let until = now + PATIENCE;
        self.latest.insert(name.into(), Latest { time, is_leaving: true, until });
        self.next_expiry.get_or_insert(until);
    }

    /// Handles a join intent with this Lamport time.
    pub(crate) fn join(&mut self, name: &str, time: u64) {
        let Some(latest) = self.latest.get_mut(name).filter(|it| it.time < time) else { return };
        latest.time = time;
        if std::mem::take(&mut latest.is_leaving) {
            self.changed.insert(name.into());
        }
    }

    /// Drops an agent that is gone. Its next process may begin with an earlier Lamport time.
    pub(crate) fn remove(&mut self, name: &str) {
        self.latest.remove(name);
        self.changed.remove(name);
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        if self.next_expiry.is_none_or(|expiry| expiry > now) {
            return;
        }
        let expired = self.latest.extract_if(.., |_, latest| latest.until <= now);
        self.changed.extend(expired.filter(|(_, latest)| latest.is_leaving).map(|(name, _)| name));
        self.next_expiry = self.latest.values().map(|latest| latest.until).min();
    }

    pub(crate) const fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    pub(crate) fn pop_changed(&mut self) -> Option<Box<str>> {
        self.changed.pop_first()
    }
}
