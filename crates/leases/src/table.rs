use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::jobs::{Call, Jobs};
use crate::shares::Limit;
use crate::{
    Command, Holder, JobStatus, Name, Notes, Reply, Request, Run, Selection, Slot, Ticket, Usage,
};

/// The most holders and waiters of all locks and elections together, without the [reserve](Table::with_reserve).
pub const MAX_LEASES: usize = 16_384;
const LIMIT: Limit = Limit { regular: MAX_LEASES, reserve: 4096 };
/// The number of ended tickets to remember. An older request that arrives late creates a lease that
/// no client uses, which delays others for its time to live.
const MAX_ENDED: usize = 8192;

/// The state that voters agree on: all leases, in the order of their requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Table {
    leases: Leases,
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

/// The leases, and their number for each member. The numbers are not serialized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "BTreeMap<Ticket, Lease>")]
struct Leases {
    by_ticket: BTreeMap<Ticket, Lease>,
    by_member: BTreeMap<String, usize>,
}

impl Leases {
    fn insert(&mut self, ticket: Ticket, lease: Lease) {
        *self.by_member.entry(lease.request.member.clone()).or_default() += 1;
        self.by_ticket.insert(ticket, lease);
    }

    fn remove(&mut self, ticket: Ticket) -> Option<Lease> {
        let lease = self.by_ticket.remove(&ticket)?;
        match self.by_member.get_mut(&lease.request.member) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => _ = self.by_member.remove(&lease.request.member),
        }
        Some(lease)
    }

    fn count_of(&self, member: &str) -> usize {
        self.by_member.get(member).copied().unwrap_or(0)
    }
}

impl From<BTreeMap<Ticket, Lease>> for Leases {
    fn from(by_ticket: BTreeMap<Ticket, Lease>) -> Self {
        let mut by_member = BTreeMap::new();
        for lease in by_ticket.values() {
            *by_member.entry(lease.request.member.clone()).or_default() += 1;
        }
        Self { by_ticket, by_member }
    }
}

impl Serialize for Leases {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_ticket.serialize(serializer)
    }
}

impl Table {
    /// Applies a command.
    pub fn apply(&mut self, command: &Command) -> Reply {
        if command.dialect() == 3
            || matches!(command, Command::BeginSpare { schedule: Some(_), .. })
        {
            self.jobs_mut().needs_dialect_3 = true;
        }
        match *command {
            Command::Acquire(ticket, ref request) => {
                self.acquire(ticket, request, Limit { reserve: 0, ..LIMIT })
            }
            Command::AcquireSpare(ticket, ref request) => self.acquire(ticket, request, LIMIT),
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
            Command::RevokeAll(ref selection) => {
                let meant = Vec::from_iter(self.select(selection));
                self.extension.get_or_insert_default().revoked.extend(meant);
                Reply::Ended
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
                self.begin(ticket, Call::with_period(slot, now), Jobs::begin)
            }
            Command::BeginIn { ticket, ref schedule, asked, present, now } => self.begin(
                ticket,
                Call { asked, present, now, schedule: Some(schedule) },
                Jobs::begin,
            ),
            Command::BeginSpare { ticket, ref schedule, asked, present, now } => {
                let call = Call { asked, present, now, schedule: schedule.as_ref() };
                self.begin(ticket, call, Jobs::begin_spare)
            }
            Command::Finish { ticket, slot, has_succeeded } => {
                let demand = self.jobs_mut().finish(ticket, slot, has_succeeded);
                demand.map_or(Reply::Ended, |demand| Reply::Slot(slot, demand))
            }
            Command::Forget { ref name, began } => self.jobs_mut().forget(name, began),
        }
    }

    /// Returns the form of a command that may use the reserve, if the command may need that after `ahead`
    /// other commands.
    ///
    /// The reserve is room beyond [`MAX_LEASES`] and [`MAX_JOBS`](crate::MAX_JOBS) for members that have
    /// few leases or jobs, so that one member cannot block all others. Only commands of dialect 5 use it.
    /// Voters of all versions therefore decide alike about each command that they can read.
    #[must_use]
    pub fn with_reserve(&self, command: &Command, ahead: usize) -> Option<Command> {
        let (ticket, Call { asked, present, now, schedule }) = match *command {
            Command::Acquire(ticket, ref request) => {
                let is_needed = self.tickets().len() + ahead >= MAX_LEASES
                    && self.leases.count_of(&request.member) < LIMIT.reserve;
                return is_needed.then(|| Command::AcquireSpare(ticket, request.clone()));
            }
            Command::Begin { ticket, slot, now } => (ticket, Call::with_period(slot, now)),
            Command::BeginIn { ticket, ref schedule, asked, present, now } => {
                (ticket, Call { asked, present, now, schedule: Some(schedule) })
            }
            _ => return None,
        };
        let (jobs, request) = (&self.extension.as_ref()?.jobs, &self.lease(ticket)?.request);
        let spare =
            || Command::BeginSpare { ticket, schedule: schedule.cloned(), asked, present, now };
        jobs.needs_reserve(request, now, ahead).then(spare)
    }

    fn jobs_mut(&mut self) -> &mut Jobs {
        &mut self.extension.get_or_insert_default().jobs
    }

    fn begin(
        &mut self,
        ticket: Ticket,
        call: Call<'_>,
        begin: fn(&mut Jobs, Ticket, &Request, Call<'_>) -> Reply,
    ) -> Reply {
        let Extension { jobs, revoked } = self.extension.get_or_insert_default();
        let holder = self
            .leases
            .by_ticket
            .get(&ticket)
            .filter(|it| it.fence.is_some() && !revoked.contains(&ticket));
        let Some(Lease { request, .. }) = holder else { return Reply::Ended };
        begin(jobs, ticket, request, call)
    }

    fn acquire(&mut self, ticket: Ticket, request: &Request, limit: Limit) -> Reply {
        if self.lease(ticket).is_some() || self.ended.binary_search(&ticket).is_ok() {
            return self.renew(ticket);
        }
        let holder = self.holder(&request.name).filter(|_| !request.waits);
        let has_room = limit.admits(self.tickets().len(), self.leases.count_of(&request.member));
        if holder.is_some() || !has_room {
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
        if self.is_revoked(ticket) {
            return Reply::Ended;
        }
        if let Some(lease) = self.leases.by_ticket.get_mut(&ticket) {
            lease.renewals += 1;
        }
        self.state(ticket)
    }

    fn end(&mut self, ticket: Ticket) -> Reply {
        self.remember_end(ticket);
        if let Some(Lease { request, .. }) = self.leases.remove(ticket)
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
        // The lists of a restored table have any length, so doubling them could exceed the limit.
        if self.ended.len() == self.ended.capacity() {
            let room = self.ended.len().max(4).min(MAX_ENDED.saturating_sub(self.ended.len()));
            self.ended.reserve_exact(room);
            self.ended_in_order.reserve_exact(room);
        }
        self.ended.insert(self.ended.partition_point(|&other| other < ticket), ticket);
        self.ended_in_order.push_back(ticket);
    }

    /// Gives the first lease in a line its fence, or removes the line if it is empty.
    fn grant(&mut self, name: &Name) {
        match self.first(name).and_then(|ticket| self.leases.by_ticket.get_mut(&ticket)) {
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

    /// Returns `true` if the lease is revoked, and only waits for its expiry.
    #[must_use]
    pub fn is_revoked(&self, ticket: Ticket) -> bool {
        self.extension.as_ref().is_some_and(|it| it.revoked.contains(&ticket))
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
        self.leases.by_ticket.keys().copied()
    }

    /// Returns the selected holders and waiters.
    pub fn select(&self, selection: &Selection) -> impl Iterator<Item = Ticket> {
        self.leases.by_ticket.iter().filter_map(|(&ticket, Lease { request, .. })| {
            selection.contains(&request.member, &request.name.text).then_some(ticket)
        })
    }

    /// Returns the use of [`MAX_LEASES`].
    #[must_use]
    pub fn lease_usage(&self) -> Usage {
        Usage::of(&self.leases.by_member, LIMIT)
    }

    /// Returns the use of [`MAX_JOBS`](crate::MAX_JOBS) by the jobs that a new job cannot replace at this time of day.
    #[must_use]
    pub fn job_usage(&self, now: Duration) -> Usage {
        self.extension.as_ref().map_or(&Jobs::default(), |it| &it.jobs).usage(now)
    }

    /// Returns the last run of each job, ordered by name.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.extension.iter().flat_map(|it| it.jobs.runs())
    }

    /// Returns the state of each job at this time of day, ordered by name.
    pub fn jobs(&self, now: Duration) -> impl Iterator<Item = JobStatus> {
        self.extension.iter().flat_map(move |it| it.jobs.statuses(now))
    }

    /// Returns the [dialect](Command::dialect) that a voter needs to read this table. The commands of dialect 5
    /// leave nothing behind that dialect 3 lacks.
    #[must_use]
    pub fn dialect(&self) -> u8 {
        self.extension.as_ref().map_or(1, |it| if it.jobs.needs_dialect_3 { 3 } else { 2 })
    }

    /// Returns the highest fence so far.
    #[must_use]
    pub const fn last_fence(&self) -> u64 {
        self.last_fence
    }

    /// Skips 2^32 fences, and all up to `least`. A council does that when it may have lost history.
    pub fn skip_fences(&mut self, least: u64) {
        self.last_fence = (self.last_fence + (1 << 32)).max(least);
    }

    pub(crate) fn lease(&self, ticket: Ticket) -> Option<&Lease> {
        self.leases.by_ticket.get(&ticket)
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

    const HOUR: Duration = Duration::from_secs(3600);

    /// Applies a command as a leader whose voters all know the reserve.
    fn decide(table: &mut Table, command: Command) -> Reply {
        table.apply(&table.with_reserve(&command, 0).unwrap_or(command))
    }

    fn acquire(member: &str, number: u128) -> Command {
        let ticket = Ticket(u128::from(member.as_bytes()[0]) << 64 | number);
        Command::Acquire(ticket, Request::new(Name::lock(ticket.to_string()), member, HOUR))
    }

    /// Returns the number of leases that a member gets.
    fn leak(table: &mut Table, member: &str) -> usize {
        (0..u128::MAX).position(|it| decide(table, acquire(member, it)) == Reply::Full).unwrap()
    }

    #[test]
    fn each_leaking_member_leaves_room_for_the_next() {
        let mut table = Table::default();
        assert_eq!(leak(&mut table, "a"), MAX_LEASES);
        assert_eq!(table.with_reserve(&acquire("a", 1 << 20), 0), None);
        assert_eq!(table.apply(&acquire("b", 1 << 20)), Reply::Full, "as in mingle 0.5");
        assert_eq!(["b", "c", "d"].map(|it| leak(&mut table, it)), [2048, 1024, 512]);
        assert_eq!(table.lease_usage().largest, Some(("a".to_owned(), MAX_LEASES)));
        assert_eq!((table.dialect(), &table.leases), (1, &table.leases.by_ticket.clone().into()));
        for ticket in Vec::from_iter(table.tickets()) {
            table.apply(&Command::Release(ticket));
        }
        assert_eq!(table.leases, Leases::default());
    }

    #[test]
    fn members_that_leak_together_leave_room_too() {
        let mut table = Table::default();
        for number in 0..1100 {
            for member in 'a'..='t' {
                decide(&mut table, acquire(&member.to_string(), number));
            }
        }
        assert!(leak(&mut table, "z") > 400);
    }

    #[test]
    fn a_member_that_leaks_jobs_never_takes_over_the_reserve() {
        let (mut table, mut numbers) = (Table::default(), 0..);
        let mut run = |member, period, now| {
            let command = acquire(member, numbers.next().unwrap());
            let (ticket, slot) = (command.ticket().unwrap(), Slot::at(now, period));
            table.apply(&command);
            let reply = decide(&mut table, Command::Begin { ticket, slot, now });
            table.apply(&Command::Release(ticket));
            reply != Reply::Full
        };
        let mut count = |member, period, now| {
            std::iter::repeat_with(|| run(member, period, now)).position(|has_run| !has_run)
        };
        assert_eq!(count("a", 1000 * HOUR, HOUR), Some(crate::MAX_JOBS));
        for now in [HOUR, 2 * HOUR] {
            assert_eq!(count("a", 1000 * HOUR, now), Some(0));
            assert_eq!(count("b", HOUR, now), Some(512));
        }
        assert_eq!([2, 3].map(|hours| table.job_usage(hours * HOUR).used), [4608, 4096]);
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

    #[test]
    fn a_restored_table_needs_no_more_room_for_ended_tickets() {
        let (mut table, mut tickets) = (Table::default(), (0..2 * MAX_ENDED as u128).map(Ticket));
        tickets.by_ref().take(MAX_ENDED - 1).for_each(|ticket| table.remember_end(ticket));
        // Like a decoded table, a clone has no spare capacity.
        let mut restored = table.clone();
        tickets.for_each(|ticket| restored.remember_end(ticket));
        assert_eq!([restored.ended.capacity(), restored.ended_in_order.capacity()], [MAX_ENDED; 2]);
    }
}
