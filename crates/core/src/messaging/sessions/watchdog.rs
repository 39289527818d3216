//! Notices that a session carries nothing any longer.
//!
//! TCP doubles its pause after each loss, so a stream stays silent for up to as long again as an outage has lasted.

use std::time::Duration;

use mingle_proto::Instant;

/// The silence before a ping, and again after it, besides the round trips.
const PATIENCE: Duration = Duration::from_millis(250);
/// The pause between pings while the member works on calls, in units of the patience.
const RECHECK: u32 = 4;

pub(super) struct Watchdog {
    opening: Duration,
    patience: Duration,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Answered,
    /// The member has responded, but not to all calls. It gets another ping at this time.
    Working(Instant),
    Waiting(Instant, Alarm),
    Stalled,
}

/// The consequence of a silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alarm {
    /// Send something that the member answers at once, because it may only be busy with a call.
    Ping,
    /// The ping got no answer either.
    Stall,
}

impl Watchdog {
    /// `opening` is the time that the session took to open, which grows with the distance and the load of the member.
    pub(super) fn new(opening: Duration) -> Self {
        // A long time comes from an outage.
        let opening = opening.min(PATIENCE);
        Self { opening, patience: PATIENCE + opening, state: State::Answered }
    }

    pub(super) fn set_round_trip(&mut self, time: Duration) {
        self.patience = PATIENCE + self.opening.max(2 * time);
    }

    pub(super) fn sent(&mut self, now: Instant) {
        if matches!(self.state, State::Answered | State::Working(_)) {
            self.state = State::Waiting(now + self.patience, Alarm::Ping);
        }
    }

    /// Notes whether calls await their responses. The link can break after their requests have arrived.
    pub(super) fn expect(&mut self, has_calls: bool, now: Instant) {
        self.state = match (self.state, has_calls) {
            (State::Answered, true) => State::Working(now + RECHECK * self.patience),
            (State::Working(_), false) => State::Answered,
            (state, _) => state,
        };
    }

    pub(super) const fn received(&mut self) {
        self.state = State::Answered;
    }

    pub(super) const fn due(&self) -> Option<Instant> {
        if let State::Waiting(due, _) | State::Working(due) = self.state { Some(due) } else { None }
    }

    pub(super) fn poll(&mut self, now: Instant) -> Option<Alarm> {
        let (due, alarm) = match self.state {
            State::Working(due) => (due, Alarm::Ping),
            State::Waiting(due, alarm) => (due, alarm),
            State::Answered | State::Stalled => return None,
        };
        self.state = match alarm {
            _ if now < due => return None,
            Alarm::Ping => State::Waiting(now + self.patience, Alarm::Stall),
            Alarm::Stall => State::Stalled,
        };
        Some(alarm)
    }
}
