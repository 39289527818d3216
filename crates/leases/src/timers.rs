use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Command, Table, Ticket};

/// The times at which one voter may propose the expiry of leases.
///
/// A voter applies a renewal after the client has begun it, so its timer ends after the client's.
/// That holds for followers too, so a new leader does not need to start the timers again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timers {
    /// The deadline of each lease, and its number of renewals.
    by_ticket: BTreeMap<Ticket, (Duration, u64)>,
    by_deadline: BTreeSet<(Duration, Ticket)>,
}

impl Timers {
    /// Starts a timer for each lease of a table that comes from a file or from another voter.
    #[must_use]
    pub fn new(table: &Table, now: Duration) -> Self {
        let mut timers = Self::default();
        table.tickets().for_each(|ticket| timers.update(table, ticket, now));
        timers
    }

    /// Updates the timer of a lease after a command about it was applied.
    pub fn update(&mut self, table: &Table, ticket: Ticket, now: Duration) {
        let old = self.by_ticket.remove(&ticket);
        if let Some((deadline, _)) = old {
            self.by_deadline.remove(&(deadline, ticket));
        }
        let Some(lease) = table.lease(ticket) else { return };
        let new = (now.saturating_add(lease.request.ttl.saturating_mul(21) / 20), lease.renewals);
        let timer = old.filter(|&(_, renewals)| renewals == lease.renewals).unwrap_or(new);
        self.by_ticket.insert(ticket, timer);
        self.by_deadline.insert((timer.0, ticket));
    }

    /// Returns the time at which a lease expires unless it is renewed.
    #[must_use]
    pub fn deadline(&self, ticket: Ticket) -> Option<Duration> {
        self.by_ticket.get(&ticket).map(|&(deadline, _)| deadline)
    }

    /// Returns the commands for all leases whose time is over.
    pub fn due(&self, now: Duration) -> impl Iterator<Item = Command> {
        let due = self.by_deadline.iter().take_while(move |(deadline, _)| *deadline <= now);
        due.map(|(_, ticket)| Command::Expire(*ticket, self.by_ticket[ticket].1))
    }
}
