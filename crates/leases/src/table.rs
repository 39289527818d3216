use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::jobs::{Call, Jobs};
use crate::{Command, Holder, JobStatus, Name, Notes, Reply, Request, Run, Slot, Ticket};

/// The most holders and waiters of all locks and elections together.
pub const MAX_LEASES: usize = 16_384;
/// The number of ended tickets to remember. An older request that arrives late creates a lease that
/// no client uses, which delays others for its time to live.
const MAX_ENDED: usize = 8192;

/// The state that voters agree on: all leases, in the order of their requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Table {
    leases: BTreeMap<Ticket, Lease>,
    /// The leases of each name. The first is the holder.
    lines: BTreeMap<Name, VecDeque<Ticket>>,
    last_fence: u64,
    /// In ascending order. Unlike a tree, a list is one allocation, and is quick to copy for a snapshot.
    ended: Vec<Ticket>,
    /// The same tickets, the oldest first.
    ended_in_order: VecDeque<Ticket>,
    /// `None` until the first [extended](Command::is_extended) command. Store it separately, because the
    /// serialized table has the format of mingle 0.2.
    #[serde(skip)]
    pub extension: Option<Extension>,
}

/// The part of a [`Table`] that has jobs and revoked leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Extension {
    jobs: Jobs,
    revoked: BTreeSet<Ticket>,
}

impl Extension {
    /// Returns the part that is not serialized. Store it separately, because the rest has the format of mingle 0.3.
    #[must_use]
    pub fn notes(&self) -> Notes {
        self.jobs.notes()
    }

    /// Adds the result of [`Extension::notes`] to a deserialized extension.
    pub fn restore(&mut self, notes: Notes) {
        self.jobs.restore(notes);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) request: Request,
    pub(crate) renewals: u64,
    fence: Option<u64>,
}

impl Table {
    /// Applies a command.
    pub fn apply(&mut self, command: &Command) -> Reply {
        if command.dialect() >= 3 {
            self.jobs_mut().needs_dialect_3 = true;
        }
        match *command {
            Command::Acquire(ticket, ref request) => self.acquire(ticket, request),
            Command::Renew(ticket) => self.renew(ticket),
            Command::Release(ticket) => self.end(ticket),
            Command::Expire(ticket, renewals) => match self.lease(ticket) {
                Some(lease) if lease.renewals == renewals => self.end(ticket),
                Some(_) | None => self.state(ticket),
            },
            Command::Read(ref name) => Reply::Holder(self.holder(name)),
            Command::Revoke(ref name, fence) => {
                let holder = self.holder(name);
                let meant = self
                    .first(name)
                    .filter(|_| holder.as_ref().is_some_and(|it| it.fence == fence));
                self.extension.get_or_insert_default().revoked.extend(meant);
                Reply::Holder(holder)
            }
            Command::Inquire { ref name, period, now } => {
                self.jobs_mut().inquire(name, Call::with_period(Slot::at(now, period), now))
            }
            Command::InquireIn { ref name, ref schedule, slot } => {
                let call =
                    Call { asked: slot, present: slot, now: slot.start, schedule: Some(schedule) };
                self.jobs_mut().inquire(name, call)
            }
            Command::Begin { ticket, slot, now } => {
                self.begin(ticket, Call::with_period(slot, now))
            }
            Command::BeginIn { ticket, ref schedule, asked, present, now } => {
                self.begin(ticket, Call { asked, present, now, schedule: Some(schedule) })
            }
            Command::Finish { ticket, slot, has_succeeded } => {
                let demand = self.jobs_mut().finish(ticket, slot, has_succeeded);
                demand.map_or(Reply::Ended, |demand| Reply::Slot(slot, demand))
            }
            Command::Forget { ref name, began } => self.jobs_mut().forget(name, began),
        }
    }

    fn jobs_mut(&mut self) -> &mut Jobs {
        &mut self.extension.get_or_insert_default().jobs
    }

    fn begin(&mut self, ticket: Ticket, call: Call<'_>) -> Reply {
        let Extension { jobs, revoked } = self.extension.get_or_insert_default();
        let holder =
            self.leases.get(&ticket).filter(|it| it.fence.is_some() && !revoked.contains(&ticket));
        let Some(Lease { request, .. }) = holder else { return Reply::Ended };
        jobs.begin(ticket, request, call)
    }

    fn acquire(&mut self, ticket: Ticket, request: &Request) -> Reply {
        if self.leases.contains_key(&ticket) || self.ended.binary_search(&ticket).is_ok() {
            return self.renew(ticket);
        }
        let holder = self.holder(&request.name).filter(|_| !request.waits);
        if holder.is_some() || self.leases.len() >= MAX_LEASES {
            // A copy of the request must not succeed after the client has seen this refusal.
            self.end(ticket);
            return if holder.is_some() { Reply::Holder(holder) } else { Reply::Full };
        }
        self.leases.insert(ticket, Lease { request: request.clone(), renewals: 0, fence: None });
        self.lines.entry(request.name.clone()).or_default().push_back(ticket);
        self.grant(&request.name);
        self.state(ticket)
    }

    fn renew(&mut self, ticket: Ticket) -> Reply {
        // The lease stays until it expires, because its holder may rely on an earlier renewal.
        if self.extension.as_ref().is_some_and(|it| it.revoked.contains(&ticket)) {
            return Reply::Ended;
        }
        if let Some(lease) = self.leases.get_mut(&ticket) {
            lease.renewals += 1;
        }
        self.state(ticket)
    }

    fn end(&mut self, ticket: Ticket) -> Reply {
        self.remember_end(ticket);
        if let Some(Lease { request, .. }) = self.leases.remove(&ticket)
            && let Some(line) = self.lines.get_mut(&request.name)
        {
            line.retain(|&other| other != ticket);
            self.grant(&request.name);
            if let Some(Extension { jobs, revoked }) = &mut self.extension {
                jobs.abandon(&request.name.text, ticket);
                revoked.remove(&ticket);
            }
        }
        Reply::Ended
    }

    fn remember_end(&mut self, ticket: Ticket) {
        if self.ended.binary_search(&ticket).is_ok() {
            return;
        }
        if self.ended.len() >= MAX_ENDED
            && let Some(oldest) = self.ended_in_order.pop_front()
            && let Ok(place) = self.ended.binary_search(&oldest)
        {
            self.ended.remove(place);
        }
        self.ended.insert(self.ended.partition_point(|&other| other < ticket), ticket);
        self.ended_in_order.push_back(ticket);
    }

    /// Gives the first lease in a line its fence, or removes the line if it is empty.
    fn grant(&mut self, name: &Name) {
        match self.first(name).and_then(|ticket| self.leases.get_mut(&ticket)) {
            Some(Lease { fence: fence @ None, .. }) => {
                self.last_fence += 1;
                *fence = Some(self.last_fence);
            }
            Some(_) => {}
            None => _ = self.lines.remove(name),
        }
    }

    /// Returns the state of a lease, without renewing it.
    #[must_use]
    pub fn state(&self, ticket: Ticket) -> Reply {
        self.lease(ticket).map_or(Reply::Ended, |it| Reply::Lease(it.request.clone(), it.fence))
    }

    /// Returns the lock or election of a lease.
    #[must_use]
    pub fn name_of(&self, ticket: Ticket) -> Option<&Name> {
        self.lease(ticket).map(|lease| &lease.request.name)
    }

    /// Returns the holder's lease.
    #[must_use]
    pub fn first(&self, name: &Name) -> Option<Ticket> {
        self.lines.get(name)?.front().copied()
    }

    /// Returns the holder.
    #[must_use]
    pub fn holder(&self, name: &Name) -> Option<Holder> {
        let Lease { request, fence, .. } = self.lease(self.first(name)?)?;
        Some(Holder {
            member: request.member.clone(),
            value: request.value.clone(),
            fence: (*fence)?,
        })
    }

    /// Returns the members that wait, in order.
    pub fn waiters(&self, name: &Name) -> impl Iterator<Item = &str> {
        let waiting = self.lines.get(name).into_iter().flatten().skip(1);
        waiting.filter_map(|&ticket| Some(self.lease(ticket)?.request.member.as_str()))
    }

    /// Returns the locks and elections that have a holder, in ascending order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &Name> {
        self.lines.keys()
    }

    /// Returns all leases.
    pub fn tickets(&self) -> impl ExactSizeIterator<Item = Ticket> {
        self.leases.keys().copied()
    }

    /// Returns the last run of each job, ordered by name.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.extension.iter().flat_map(|it| it.jobs.runs())
    }

    /// Returns the state of each job at this time of day, ordered by name.
    pub fn jobs(&self, now: Duration) -> impl Iterator<Item = JobStatus> {
        self.extension.iter().flat_map(move |it| it.jobs.statuses(now))
    }

    /// Returns the highest [dialect](Command::dialect) of the commands so far.
    #[must_use]
    pub fn dialect(&self) -> u8 {
        self.extension.as_ref().map_or(1, |it| if it.jobs.needs_dialect_3 { 3 } else { 2 })
    }

    /// Skips 2^32 fences, and all up to `least`. A council does that when it may have lost history.
    pub fn skip_fences(&mut self, least: u64) {
        self.last_fence = (self.last_fence + (1 << 32)).max(least);
    }

    pub(crate) fn lease(&self, ticket: Ticket) -> Option<&Lease> {
        self.leases.get(&ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revoked_lease_is_not_renewed_and_holds_until_it_expires() {
        let (mut table, name) = (Table::default(), Name::lock("a"));
        let request = Request::new(name.clone(), "a", *crate::TTL.start());
        for ticket in [1, 2] {
            table.apply(&Command::Acquire(Ticket(ticket), request.clone()));
        }
        table.apply(&Command::Revoke(name.clone(), 1));
        assert_eq!(table.apply(&Command::Renew(Ticket(1))), Reply::Ended);
        assert_eq!(table.first(&name), Some(Ticket(1)));
        table.apply(&Command::Expire(Ticket(1), 0));
        // A late copy must not hit the next holder.
        table.apply(&Command::Revoke(name, 1));
        assert_eq!(table.apply(&Command::Renew(Ticket(2))), Reply::Lease(request, Some(2)));
        assert_eq!(table.extension, Some(Extension::default()));
    }

    #[test]
    fn the_table_is_bounded_and_keeps_nothing_of_free_locks() {
        let mut table = Table::default();
        let tickets = (0..=MAX_LEASES as u128).map(Ticket);
        let request =
            |it: Ticket| Request::new(Name::lock(it.to_string()), "a", *crate::TTL.start());
        let mut replies = tickets.clone().map(|it| table.apply(&Command::Acquire(it, request(it))));
        assert_eq!(replies.position(|reply| reply == Reply::Full), Some(MAX_LEASES));
        tickets.for_each(|ticket| _ = table.apply(&Command::Release(ticket)));
        assert_eq!((table.lines.len(), table.ended_in_order.len()), (0, MAX_ENDED));
        assert!(table.ended.is_sorted() && table.ended.capacity() == MAX_ENDED);
    }
}
