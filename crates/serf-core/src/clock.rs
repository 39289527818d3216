/// Times from here on are refused. No cluster counts so far, and a clock that overflows in Go starts again.
pub(crate) const FAR_FUTURE: u64 = 1 << 62;

/// A Lamport clock. It orders messages, so that the latest one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Clock(u64);

impl Clock {
    /// Creates a clock that starts at `time`.
    pub(crate) const fn new(time: u64) -> Self {
        Self(time)
    }

    /// Returns the time for a new message.
    pub(crate) const fn time(self) -> u64 {
        self.0
    }

    /// Returns the time for a new message and advances the clock.
    pub(crate) const fn tick(&mut self) -> u64 {
        let time = self.0;
        self.0 = time.saturating_add(1);
        time
    }

    /// Advances the clock past the time of a received message.
    pub(crate) const fn witness(&mut self, time: u64) {
        if time >= self.0 {
            self.0 = time.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_ahead_of_every_time_it_has_seen() {
        let mut clock = Clock::new(1);
        assert_eq!([clock.tick(), clock.tick()], [1, 2]);
        clock.witness(2);
        assert_eq!(clock, Clock(3));
        clock.witness(7);
        assert_eq!(clock, Clock(8));
        clock.witness(u64::MAX);
        assert_eq!([clock.tick(), clock.tick()], [u64::MAX, u64::MAX]);
    }
}
