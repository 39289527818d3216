//! A replica's knowledge of the time that an item has left.

use std::time::Duration;

use bytes::Buf;
use mingle_proto::Instant;

use crate::clock::millis;
use crate::codec::{Malformed, get_number, put_number};

/// The expiry of an item that has been through a restart, which only a wall clock could measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Guess {
    /// The time at which the item has expired, even if there was no downtime.
    pub(crate) latest: Instant,
    /// The milliseconds by which it probably expires earlier.
    pub(crate) downtime: u64,
    /// The part of those that this node's wall clock has measured, and can take back.
    pub(crate) own: u64,
}

impl Guess {
    /// Returns the probable expiry, or `now` if that is over.
    pub(crate) fn expiry(self, now: Instant) -> Instant {
        now + self.latest.since(now).saturating_sub(Duration::from_millis(self.downtime))
    }

    pub(crate) fn life(self, now: Instant) -> Life {
        Life { left: millis(self.latest.since(now)), downtime: Some(self.downtime) }
    }
}

/// The time that an item has left, as peers and files receive it.
///
/// Its encoding is a number: 0 for none, or twice `left` plus 1, or twice `left` plus 2 if
/// `downtime` follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Life {
    /// The most milliseconds that are left.
    pub(crate) left: u64,
    /// The milliseconds by which it is probably less; `None` if `left` is exact.
    pub(crate) downtime: Option<u64>,
}

impl Life {
    pub(crate) fn encode(life: Option<Self>, out: &mut Vec<u8>) {
        let Some(Self { left, downtime }) = life else { return out.push(0) };
        put_number(2 * left + 1 + u64::from(downtime.is_some()), out);
        if let Some(downtime) = downtime {
            put_number(downtime, out);
        }
    }

    pub(crate) fn decode(bytes: &mut dyn Buf) -> Result<Option<Self>, Malformed> {
        let Some(number) = get_number(bytes)?.checked_sub(1) else { return Ok(None) };
        let downtime = (number % 2 == 1).then(|| get_number(bytes)).transpose()?;
        Ok(Some(Self { left: number / 2, downtime }))
    }

    /// Returns the milliseconds that are probably left, which may be negative.
    pub(crate) fn probable(self) -> i128 {
        i128::from(self.left) - i128::from(self.downtime.unwrap_or(0))
    }
}
