//! The measured round trips to a member, from which timeouts are derived.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The resolution of samples.
const UNIT: Duration = Duration::from_millis(10);
/// Shorter round trips count as zero, because all base timeouts cover a LAN.
const DISTANT: Duration = Duration::from_millis(30);
/// The longest supported round trip of an idle link. It is assumed until there is a sample.
const FARTHEST: Duration = Duration::from_secs(1);
/// The longest supported queue of a link. It can fill faster than samples arrive.
const QUEUE: Duration = Duration::from_millis(500);
/// The round trips of a first request: TCP, TLS, the WebSocket upgrade, the session and the request itself.
const FIRST_REQUEST: u32 = 5;
/// The round trips that it takes to repair the losses of a full queue.
const RETRANSMISSIONS: u32 = 4;
/// The bits with the nanoseconds of the last probe.
const PROBE: u64 = (1 << 40) - 1;

/// The last three samples in one byte each, followed by the last probe. Zero means unknown in both.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(AtomicU64);

impl Clone for RoundTrips {
    fn clone(&self) -> Self {
        Self(AtomicU64::new(self.0.load(Relaxed)))
    }
}

impl RoundTrips {
    pub(crate) fn add(&self, time: Duration) {
        let new = u8::try_from(time.as_millis() / UNIT.as_millis() + 1).unwrap_or(u8::MAX);
        self.update(|bits| {
            let mut bytes = bits.to_be_bytes();
            let samples = if bytes[0] == 0 { [new; 3] } else { [new, bytes[0], bytes[1]] };
            bytes[..3].copy_from_slice(&samples);
            u64::from_be_bytes(bytes)
        });
    }

    pub(crate) fn add_probe(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(PROBE).clamp(1, PROBE);
        self.update(|bits| bits & !PROBE | nanos);
        self.add(time);
    }

    fn update(&self, change: impl Fn(u64) -> u64) {
        self.0.update(Relaxed, Relaxed, change);
    }

    pub(crate) fn last_probe(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.0.load(Relaxed) & PROBE)).filter(|time| !time.is_zero())
    }

    fn sorted(&self) -> Option<[Duration; 3]> {
        let [first, second, third, ..] = self.0.load(Relaxed).to_be_bytes();
        let mut samples = [first, second, third];
        samples.sort_unstable();
        (first > 0).then(|| samples.map(|sample| UNIT * u32::from(sample - 1)))
    }

    /// Returns the median, so that one pause or outage does not look like distance.
    pub(crate) fn typical(&self) -> Duration {
        self.sorted().map_or(
            FARTHEST,
            |[_, median, _]| if median < DISTANT { Duration::ZERO } else { median },
        )
    }

    /// Returns the typical time without assuming that an unmeasured member is far away.
    pub(crate) fn measured(&self) -> Option<Duration> {
        self.sorted().map(|_| self.typical())
    }

    /// Returns the time that the network can add to a short request, even on a new connection.
    pub(crate) fn allowance(&self) -> Duration {
        match self.sorted() {
            Some([least, median, _]) if least >= DISTANT => {
                (FIRST_REQUEST + RETRANSMISSIONS) * median.max(least.min(FARTHEST) + QUEUE)
            }
            Some(_) | None => FIRST_REQUEST * self.typical(),
        }
    }

    /// Returns the time that opening a stream takes on an idle link; zero for an unmeasured member.
    pub(crate) fn measured_handshakes(&self) -> Duration {
        (FIRST_REQUEST - 1) * self.measured().unwrap_or_default()
    }

    /// Returns the allowance without assuming that an unmeasured member is far away.
    pub(crate) fn measured_allowance(&self) -> Duration {
        self.sorted().map_or(Duration::ZERO, |_| self.allowance())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_lengthens_timeouts_but_a_single_outlier_does_not() {
        for (samples, expected) in [
            (&[][..], [1000, 5000]),
            (&[2, 60_000], [0, 0]),
            (&[2, 30, 30], [30, 150]),
            (&[30], [30, 4770]),
            (&[1500], [1500, 13_500]),
            (&[60_000], [2540, 22_860]),
            (&[60_000, 2, 2], [0, 0]),
        ] {
            let trips = RoundTrips::default();
            let times = samples.iter().copied().map(Duration::from_millis);
            times.clone().for_each(|time| trips.add_probe(time));
            assert_eq!([trips.typical(), trips.allowance()], expected.map(Duration::from_millis));
            trips.add(UNIT);
            assert_eq!(trips.last_probe(), times.clone().next_back());
        }
    }
}
