//! The pace of a long soak.
//!
//! Agents remember events and dead members for minutes, so their memory follows the rate of the
//! operations. A machine that became less busy would look like a leak, unless that rate is fixed.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::interrupt;

/// The time for one operation of each kind. Five clusters then need half of two cores.
const TURN: Duration = Duration::from_millis(1500);
const TURNS: u32 = 10;
/// The time between two restarts of agents.
pub(super) const ROUND: Duration = TURN.saturating_mul(TURNS);

/// Calls `turn` at even intervals for the time of a round.
pub(super) fn round(mut turn: impl FnMut()) -> Result<()> {
    let start = Instant::now();
    (1..=TURNS).try_for_each(|done| {
        turn();
        thread::sleep((TURN * done).saturating_sub(start.elapsed()));
        interrupt::ensure_not_interrupted()
    })
}
