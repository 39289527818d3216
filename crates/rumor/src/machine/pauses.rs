//! Notices that this node's clocks have stood still, as in a virtual machine that was paused or
//! reverted to a snapshot. The wall clocks of its peers then seem to jump ahead.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::{Digest, MAX_DRIFT, Now};

use super::Machine;
use crate::directory::Reading;
use crate::links::Sender;

#[derive(Clone, Debug, Default)]
pub(super) struct Pauses {
    /// The milliseconds that the monotonic clock has missed.
    missed: i64,
    /// The last jump, while only one peer has shown it. That peer's clock may have been set.
    unconfirmed: Option<(SocketAddr, i64)>,
    /// The time from which expiries are guesses, unless another peer has contradicted that jump.
    confirmation: Option<Instant>,
    doubt: Option<Doubt>,
    /// The last time at which the machine has run, unless it had no timer then.
    awake: Option<Instant>,
    /// The end and the length of the last long gap between two such times.
    sleep: Option<(Instant, Duration)>,
}

/// The recent writes may have reused numbers. No delta comes or goes until a peer has shown its own.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// The sum of the jumps that are not attributed to a peer's clock.
    lost: Duration,
    next_audit: Instant,
    /// The time at which the node gives up, unless an audit is running. The peers may be in doubt too.
    until: Instant,
}

/// The milliseconds by which a clock must jump.
const JUMP: i64 = 2000;
/// The time in which two clocks can drift apart by a millisecond.
const DRIFT: Duration = Duration::from_secs(5);
/// The time after which late messages mean that the peer's clock was set back, or has stood still.
const SET_BACK: Duration = Duration::from_secs(30);
/// The time that other peers get to show that their clocks have not jumped.
const CONFIRMATION: Duration = Duration::from_secs(3);
const AUDIT_PAUSE: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(5);
/// The time in which a process that resumes reads the messages that have waited for it.
const BACKLOG: Duration = Duration::from_secs(2);

impl Pauses {
    /// Without a timer, a long gap is normal.
    pub(super) fn note_running(&mut self, now: Instant, has_timer: bool) {
        let gap = now.since(self.awake.unwrap_or(now));
        self.awake = has_timer.then_some(now);
        if gap > MAX_DRIFT / 2 {
            self.sleep = Some((now, gap));
        }
    }

    /// Returns a peer's present time, given the time in its message. A message that may have waited
    /// while this process was paused does not show that the own clock is ahead.
    pub(super) fn present_time(&mut self, now: Now, wall: u64) -> u64 {
        self.note_running(now.instant, self.awake.is_some());
        let sleep = self.sleep.filter(|&(end, _)| now.instant.since(end) < BACKLOG);
        let age = sleep.map_or(0, |(_, length)| length.as_millis().try_into().unwrap_or(u64::MAX));
        now.wall.clamp(wall, wall.saturating_add(age))
    }

    pub(super) const fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns the time for which the clocks have stood still, while writes are in doubt.
    pub(super) fn lost(&self) -> Option<Duration> {
        self.doubt.map(|doubt| doubt.lost).filter(|lost| !lost.is_zero())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.confirmation.into_iter().chain(self.doubt.map(|doubt| doubt.until)).min()
    }
}

impl Machine {
    /// Checks the wall clock in a message. Returns the age of the message if that seems to be seconds.
    pub(super) fn read_clock(&mut self, sender: Sender, wall: u64, digest: &Digest) -> Duration {
        let change = self.has_transfers.then(|| self.change_of_clock(sender.0, wall)).flatten();
        match (change, self.pauses.unconfirmed) {
            (Some(jump @ JUMP..), _) => self.on_jump(sender.0, jump),
            (Some(change), Some((first, jump))) if first != sender.0 => {
                self.pauses.unconfirmed = None;
                let was_awaited = self.pauses.confirmation.take().is_some();
                if change <= -jump / 2 {
                    self.take_back(first, jump);
                } else if was_awaited {
                    self.replica.doubt_times();
                }
            }
            _ => {}
        }
        let now = self.now();
        let is_running = self.is_auditing();
        match &mut self.pauses.doubt {
            Some(doubt) if now >= doubt.next_audit && !is_running => {
                doubt.next_audit = now + AUDIT_PAUSE;
                self.audit(sender, digest);
            }
            // A peer without an earlier reading cannot show a jump.
            None if change.is_some() || !self.has_transfers => self.replica.trust_recent_writes(),
            Some(_) | None => {}
        }
        Duration::from_millis(change.filter(|&change| change <= -JUMP).map_or(0, i64::unsigned_abs))
    }

    /// Returns the milliseconds by which a peer's clock is ahead of its last reading, beyond any drift.
    fn change_of_clock(&mut self, peer: SocketAddr, wall: u64) -> Option<i64> {
        let now = self.now();
        let own = (now.as_nanos() / 1_000_000).cast_signed().saturating_add(self.pauses.missed);
        let offset = Now::new(now, wall).wall.cast_signed().saturating_sub(own);
        let fresh = Reading { offset, confirmed: now, late_since: None, is_single: false };
        let slot = &mut self.directory.get_mut(&peer)?.clock;
        slot.take_if(|it| it.is_single && offset.saturating_sub(it.offset) >= JUMP);
        let Some(reading) = slot else {
            *slot = Some(Reading { is_single: true, ..fresh });
            return None;
        };
        reading.is_single = false;
        let drift = i64::try_from(now.since(reading.confirmed).as_secs() / DRIFT.as_secs()).ok()?;
        let change = offset.saturating_sub(reading.offset);
        let change = change.signum() * change.saturating_abs().saturating_sub(drift).max(0);
        if change >= JUMP {
            self.pauses.missed = self.pauses.missed.saturating_add(change);
            *reading = Reading { offset: offset.saturating_sub(change), ..fresh };
        } else if change >= 0 {
            *reading = fresh;
        } else if change > -JUMP / 2 {
            reading.late_since = None;
        } else if now.since(*reading.late_since.get_or_insert(now)) >= SET_BACK {
            *reading = fresh;
        }
        Some(change)
    }

    fn on_jump(&mut self, peer: SocketAddr, jump: i64) {
        let (now, lost) = (self.now(), Duration::from_millis(jump.unsigned_abs()));
        let earlier = self.pauses.unconfirmed.map_or(0, |(_, jump)| jump);
        self.pauses.unconfirmed = Some((peer, jump.saturating_add(earlier)));
        self.pauses.confirmation = Some(now + CONFIRMATION);
        if let Some(doubt) = &mut self.pauses.doubt {
            doubt.lost = doubt.lost.saturating_add(lost);
        } else if self.replica.has_recent_writes() {
            self.pauses.doubt = Some(Doubt { lost, next_audit: now, until: now + PATIENCE });
            self.links.withhold_steps();
            self.transfers.cancel(|_| true);
        }
    }

    /// Attributes a jump to the clock of the peer that has shown it.
    fn take_back(&mut self, peer: SocketAddr, jump: i64) {
        self.pauses.missed = self.pauses.missed.saturating_sub(jump);
        // The audit still runs, because the message that contradicts the jump may have been old.
        if let Some(doubt) = &mut self.pauses.doubt {
            doubt.lost = doubt.lost.saturating_sub(Duration::from_millis(jump.unsigned_abs()));
        }
        if let Some(reading) = self.directory.get_mut(&peer).and_then(|it| it.clock.as_mut()) {
            reading.offset = reading.offset.saturating_add(jump);
        }
    }

    /// Acts on what no peer has answered in time.
    pub(super) fn end_doubts(&mut self) {
        let now = self.now();
        if self.pauses.confirmation.take_if(|at| now >= *at).is_some() {
            self.replica.doubt_times();
        }
        if self.pauses.doubt.is_some_and(|doubt| now >= doubt.until) && !self.is_auditing() {
            // Their answers would pass for complete copies.
            self.transfers.cancel(|transfer| transfer.source.is_audit);
            self.end_doubt();
        }
    }

    pub(super) fn end_doubt(&mut self) {
        if self.pauses.doubt.take().is_some() {
            self.replica.trust_recent_writes();
            // Their pulls were refused.
            self.to_inform.extend(self.links.peers());
        }
    }
}
