//! The entry of one member in the table.

use std::time::Duration;

use mingle_wire::native::Part;
use mingle_wire::{Incarnation, State, Versions};
use serde::{Deserialize, Serialize};

use crate::law::Belief;
use crate::rtt::Rtt;
use crate::{Instant, Member, Profile};

/// The stored data of one member, kept at 40 bytes because clusters are large; see `bench/`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) profile: Profile,
    pub(super) since: Stamp,
    pub(crate) incarnation: Incarnation,
    /// The incarnation of the alive message that the profile came from; not above `incarnation`.
    pub(crate) profile_incarnation: Incarnation,
    pub(super) position: Position,
    pub(super) last_ack: Stamp,
    pub(crate) state: State,
    /// The view that its last ack reported, compared with ours.
    pub(crate) reported_view: ReportedView,
    /// The round trip time to its current address.
    pub(crate) rtt: Rtt,
}

/// The view that a member's last ack reported, compared with ours at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReportedView {
    /// No view was reported, or there was no ack yet.
    Nothing,
    /// The member had the same view as this node.
    Same,
    /// The member had a different view.
    Other,
}

/// A time in tenths of a second, because an [`Instant`] takes twice the space. 0 means never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Stamp(u32);

impl Stamp {
    const UNIT: u64 = 100_000_000;

    pub(super) fn of(now: Instant) -> Self {
        Self(u32::try_from(now.as_nanos() / Self::UNIT + 1).unwrap_or(u32::MAX))
    }

    /// Returns whether a member that died or left at this time still counts towards the size.
    pub(super) fn counts(self, now: Instant, window: Duration) -> bool {
        let now = Self::of(now).get().unwrap_or(Instant::ORIGIN);
        now.since(self.get().unwrap_or(Instant::ORIGIN)) <= window
    }

    fn get(self) -> Option<Instant> {
        let tenths = self.0.checked_sub(1)?;
        Some(Instant::from_nanos(u64::from(tenths) * Self::UNIT))
    }
}

/// A position in the ring, or none. It has only three bytes, so that a slot has 40 instead of 48.
/// `Config::check` keeps `max_members` far below 2^24.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position([u8; 3]);

impl Position {
    pub(super) const NOWHERE: Self = Self([0xff; 3]);

    pub(super) fn new(position: usize) -> Self {
        let [a, b, c, d] = u32::try_from(position).unwrap_or(u32::MAX).to_le_bytes();
        assert!(d == 0, "the ring is not longer than the table");
        Self([a, b, c])
    }

    pub(super) fn get(self) -> Option<usize> {
        let [a, b, c] = self.0;
        (self != Self::NOWHERE).then_some(u32::from_le_bytes([a, b, c, 0]) as usize)
    }
}

impl Slot {
    pub(crate) fn belief(&self) -> Belief {
        Belief { incarnation: self.incarnation, state: self.state }
    }

    /// Returns the time since it last answered a ping of this node.
    pub(crate) fn last_ack_age(&self, now: Instant) -> Option<Duration> {
        self.last_ack.get().map(|at| now.since(at))
    }

    /// Returns the time of its last change of state, to a tenth of a second.
    pub(crate) fn since(&self) -> Instant {
        self.since.get().unwrap_or(Instant::ORIGIN)
    }

    /// Returns its position on the ring of hashed names.
    pub(crate) fn place(&self) -> u32 {
        Part::place_of(self.profile.name())
    }

    pub(super) fn member(&self) -> Member {
        Member {
            profile: self.profile.clone(),
            state: self.state,
            incarnation: self.incarnation,
            since: self.since(),
        }
    }

    pub(super) fn standing(&self) -> Standing {
        Standing { versions: self.profile.versions(), state: self.state, since: self.since }
    }
}

/// The parts of a slot that decide whether and how its member counts towards the size.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) versions: Versions,
    pub(super) state: State,
    pub(super) since: Stamp,
}
