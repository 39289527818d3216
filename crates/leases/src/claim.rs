use std::time::Duration;

use crate::{Command, Reply, Request, Ticket};

/// Returns how long a client may rely on a lease, from the moment at which it *sent* the renewal.
#[must_use]
pub fn safe_time(ttl: Duration) -> Duration {
    ttl / 20 * 19
}

/// A client's knowledge of its lease. Once it has ended, no reply revives it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    ticket: Ticket,
    request: Request,
    /// The time at which the last confirmed command was sent.
    renewed: Option<Duration>,
    fence: Option<u64>,
    has_ended: bool,
}

impl Claim {
    /// Begins a claim.
    #[must_use]
    pub const fn new(ticket: Ticket, request: Request) -> Self {
        Self { ticket, request, renewed: None, fence: None, has_ended: false }
    }

    /// Returns the ticket of the lease.
    #[must_use]
    pub const fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// Returns the request.
    #[must_use]
    pub const fn request(&self) -> &Request {
        &self.request
    }

    /// Returns the next command, which may be sent any number of times.
    #[must_use]
    pub fn command(&self) -> Command {
        match self.renewed {
            None => Command::Acquire(self.ticket, self.request.clone()),
            Some(_) => Command::Renew(self.ticket),
        }
    }

    /// Returns the time for the next command. It leaves most of the lease for retries.
    #[must_use]
    pub fn due(&self) -> Duration {
        self.renewed.map_or(Duration::ZERO, |renewed| renewed + self.request.ttl / 5)
    }

    /// Returns the time at which the claim ends without a renewal; `None` before the first reply.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.renewed.map(|renewed| renewed + safe_time(self.request.ttl))
    }

    /// Handles the reply to a command that was first sent at `sent`.
    pub fn handle(&mut self, sent: Duration, now: Duration, reply: &Reply) {
        self.has_ended = self.has_ended(now);
        match *reply {
            Reply::Lease(_, fence) if self.fence.zip(fence).is_none_or(|(old, new)| old == new) => {
                self.fence = self.fence.or(fence);
                self.renewed = self.renewed.max(Some(sent));
            }
            Reply::Lease(..)
            | Reply::Ended
            | Reply::Holder(_)
            | Reply::Full
            | Reply::Slot(..)
            | Reply::OtherZone(_) => {
                self.end();
            }
        }
    }

    /// Handles the news that the lease has become the holder, without renewing it.
    pub fn granted(&mut self, fence: u64) {
        self.fence.get_or_insert(fence);
    }

    /// Ends the claim. Call this before sending a release.
    pub const fn end(&mut self) {
        self.has_ended = true;
    }

    /// Returns `true` if the client must stop holding or waiting.
    #[must_use]
    pub fn has_ended(&self, now: Duration) -> bool {
        self.has_ended || self.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Returns the fence if the client is the holder now.
    #[must_use]
    pub fn fence(&self, now: Duration) -> Option<u64> {
        self.fence.filter(|_| self.renewed.is_some() && !self.has_ended(now))
    }
}
