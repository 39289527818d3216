//! The last runs of jobs that must succeed once in each period.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::shares::Limit;
use crate::{Reply, Request, Schedule, Slot, Ticket, Usage};

/// The most jobs to remember, without the [reserve](crate::Table::with_reserve). A new one replaces one whose
/// slot is over.
pub const MAX_JOBS: usize = 4096;
const LIMIT: Limit = Limit { regular: MAX_JOBS, reserve: 1024 };
/// The most successes that a job remembers besides the last one, in case the clocks go back.
const MAX_OTHERS: usize = 16;

/// The state of a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// Its lease still holds the lock.
    Running,
    /// It has ended well, so its slot is done.
    Succeeded,
    /// It has ended badly.
    Failed,
    /// Its lease has ended without a result.
    Lost,
}

/// The last run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The name of the job, and of its lock.
    pub name: String,
    /// The name of the holder's member.
    pub member: String,
    /// The slot for which it ran.
    pub slot: Slot,
    /// The time at which it began.
    pub began: Duration,
    /// Its state.
    pub outcome: Outcome,
}

impl Run {
    /// Returns `true` if the job can be forgotten without running twice in a slot.
    fn is_over(&self, now: Duration) -> bool {
        self.outcome != Outcome::Running && self.slot.end() <= now
    }
}

/// The answer to a caller that wants to run a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Demand {
    /// No run of this slot has succeeded, and none is in progress.
    Due,
    /// A run of this slot is in progress.
    Running,
    /// A run of this slot has succeeded.
    Done,
}

/// The state of a job, for monitoring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobStatus {
    /// Its last run.
    pub last: Run,
    /// The calendar of that run; `None` for a fixed period.
    pub schedule: Option<Schedule>,
    /// The time at which the last run that succeeded began.
    pub last_success: Option<Duration>,
    /// `true` if the last run that has ended failed or was lost.
    pub has_failed: bool,
    /// `true` if a whole slot has passed without a success.
    pub is_overdue: bool,
}

impl JobStatus {
    /// Returns the status that follows from the last run alone, which is all that mingle 0.3 reports.
    #[must_use]
    pub fn of_run(last: Run, now: Duration) -> Self {
        let done = (last.outcome == Outcome::Succeeded).then_some(last.slot.start);
        Job { last, ticket: Ticket(0), done, note: Note::default() }.status(now)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Jobs {
    by_name: BTreeMap<String, Job>,
    /// `true` after the first command that mingle 0.3 cannot read.
    #[serde(skip)]
    pub(crate) needs_dialect_3: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Job {
    last: Run,
    ticket: Ticket,
    /// The start of the slot of the last success.
    done: Option<Duration>,
    #[serde(skip)]
    note: Note,
}

/// The part of all jobs that the format of mingle 0.3 has no room for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Notes {
    needs_dialect_3: bool,
    /// In the order of the jobs.
    all: Vec<Note>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Note {
    /// The calendar of the last run that had one.
    schedule: Option<Schedule>,
    /// `true` if that is the last run.
    is_scheduled: bool,
    /// The slot of the last success, and the time at which it began.
    success: Option<(Slot, Duration)>,
    /// The end of the first slot, once the job has had a second run.
    first_end: Option<Duration>,
    /// `true` if the run before the last one did not succeed.
    follows_failure: bool,
    /// The highest starts of other slots that are done, in order.
    others: Vec<Duration>,
}

/// A caller's place in time.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    /// The slot in which the caller started.
    pub(crate) asked: Slot,
    /// The slot of `now`.
    pub(crate) present: Slot,
    pub(crate) now: Duration,
    pub(crate) schedule: Option<&'a Schedule>,
}

impl Call<'_> {
    pub(crate) fn with_period(asked: Slot, now: Duration) -> Self {
        Self { asked, present: Slot::at(now, asked.period), now, schedule: None }
    }
}

impl Job {
    fn demand(&self, Call { asked, present, schedule, .. }: Call<'_>) -> Demand {
        // If the clocks have gone back since the caller asked, its run would still count for that slot.
        let end = present.end().max(asked.end());
        // The clocks may have stepped back a little. A run far ahead had a wrong time, and must not
        // stop the job until then.
        let covering = asked.start..=end;
        let waited = asked.start..end;
        // While crontabs change from `1d` to `day`, callers have slots with different edges.
        let has_calendar = schedule.is_some() || self.note.schedule.is_some();
        let began = self.last_success().filter(|_| has_calendar);
        if self.done.is_some_and(|start| covering.contains(&start))
            || self.note.others.iter().chain(&began).any(|time| waited.contains(time))
        {
            Demand::Done
        } else if self.last.outcome == Outcome::Running && covering.contains(&self.last.slot.start)
        {
            Demand::Running
        } else {
            Demand::Due
        }
    }

    fn succeed(&mut self) {
        let Run { slot, began, .. } = self.last;
        let others = &mut self.note.others;
        others.extend(self.done.replace(slot.start).filter(|&start| start != slot.start));
        others.sort_unstable();
        others.drain(..others.len().saturating_sub(MAX_OTHERS));
        (self.last.outcome, self.note.success) = (Outcome::Succeeded, Some((slot, began)));
    }

    fn success(&self) -> Option<(Slot, Duration)> {
        if self.last.outcome == Outcome::Succeeded {
            return Some((self.last.slot, self.last.began));
        }
        // A snapshot of mingle 0.3 has no note.
        self.note
            .success
            .or_else(|| self.done.map(|start| (Slot { start, ..self.last.slot }, start)))
    }

    fn first_end(&self) -> Duration {
        self.note.first_end.unwrap_or(self.last.slot.end())
    }

    fn last_success(&self) -> Option<Duration> {
        self.success().map(|(_, began)| began)
    }

    fn status(&self, now: Duration) -> JobStatus {
        let schedule = self.note.schedule.clone().filter(|_| self.note.is_scheduled);
        let period = schedule.as_ref().map_or(self.last.slot.period, |it| it.unit.longest());
        let deadline =
            self.success().map_or(self.first_end(), |(slot, _)| slot.end().saturating_add(period));
        let has_failed = match self.last.outcome {
            Outcome::Running => self.note.follows_failure,
            Outcome::Succeeded => false,
            Outcome::Failed | Outcome::Lost => true,
        };
        let (last, last_success) = (self.last.clone(), self.last_success());
        JobStatus { last, schedule, last_success, has_failed, is_overdue: now >= deadline }
    }
}

impl Jobs {
    pub(crate) fn inquire(&self, name: &str, call: Call<'_>) -> Reply {
        let Some(job) = self.by_name.get(name) else { return Reply::Slot(call.asked, Demand::Due) };
        match job.note.schedule.as_ref().zip(call.schedule) {
            Some((known, asked)) if known.zone != asked.zone => {
                Reply::OtherZone(known.zone.clone())
            }
            Some(_) | None => Reply::Slot(call.asked, job.demand(call)),
        }
    }

    /// Notes the run of a holder, unless its slot is done.
    ///
    /// After a long wait the run counts for the present slot, so that a slow job builds no backlog.
    pub(crate) fn begin(&mut self, ticket: Ticket, request: &Request, call: Call<'_>) -> Reply {
        self.begin_if(ticket, request, call, |jobs| {
            jobs.by_name.len() < MAX_JOBS || jobs.forget_oldest(call.now).is_some()
        })
    }

    /// Does the same as [`Jobs::begin`], but may use the reserve.
    pub(crate) fn begin_spare(
        &mut self,
        ticket: Ticket,
        request: &Request,
        call: Call<'_>,
    ) -> Reply {
        self.begin_if(ticket, request, call, |jobs| {
            // Replacing only one job would let a leaking member take over the reserve, a job at a time.
            while jobs.by_name.len() >= MAX_JOBS && jobs.forget_oldest(call.now).is_some() {}
            LIMIT.admits(jobs.by_name.len(), jobs.count_of(&request.member))
        })
    }

    /// Returns `true` if [`Jobs::begin_spare`] may decide differently, after `ahead` other commands.
    pub(crate) fn needs_reserve(&self, request: &Request, now: Duration, ahead: usize) -> bool {
        let is_full = || self.runs().filter(|run| !run.is_over(now)).count() + ahead >= MAX_JOBS;
        !self.by_name.contains_key(&request.name.text)
            && (self.by_name.len() > MAX_JOBS
                || (is_full() && self.count_of(&request.member) < LIMIT.reserve))
    }

    fn count_of(&self, member: &str) -> usize {
        self.runs().filter(|run| run.member == member).count()
    }

    pub(crate) fn usage(&self, now: Duration) -> Usage {
        let mut by_member = BTreeMap::new();
        for run in self.runs().filter(|run| !run.is_over(now)) {
            *by_member.entry(&run.member).or_default() += 1;
        }
        Usage::of(&by_member, LIMIT)
    }

    fn begin_if(
        &mut self,
        ticket: Ticket,
        Request { name, member, .. }: &Request,
        call: Call<'_>,
        make_room: impl FnOnce(&mut Self) -> bool,
    ) -> Reply {
        let (Call { asked, present, now, schedule }, name) = (call, &name.text);
        if let refusal @ (Reply::OtherZone(_) | Reply::Slot(_, Demand::Done)) =
            self.inquire(name, call)
        {
            return refusal;
        }
        let old = self.by_name.get(name);
        if let Some(job) = old.filter(|it| it.ticket == ticket && it.last.slot.start >= asked.start)
        {
            return Reply::Slot(job.last.slot, Demand::Due);
        }
        let done = old.and_then(|job| job.done);
        let note = Note {
            schedule: schedule.or_else(|| old?.note.schedule.as_ref()).cloned(),
            is_scheduled: schedule.is_some(),
            success: old.and_then(Job::success),
            first_end: old.map(Job::first_end),
            follows_failure: old.is_some_and(|job| job.last.outcome != Outcome::Succeeded),
            others: old.map(|job| job.note.others.clone()).unwrap_or_default(),
        };
        if old.is_none() && !make_room(self) {
            return Reply::Full;
        }
        let slot = if present.start > asked.start { present } else { asked };
        let last = Run {
            name: name.clone(),
            member: member.clone(),
            slot,
            began: now,
            outcome: Outcome::Running,
        };
        self.by_name.insert(name.clone(), Job { last, ticket, done, note });
        Reply::Slot(slot, Demand::Due)
    }

    fn forget_oldest(&mut self, now: Duration) -> Option<Job> {
        let over = self.runs().filter(|run| run.is_over(now));
        let name = over.min_by_key(|run| run.slot.end())?.name.clone();
        self.by_name.remove(&name)
    }

    /// Forgets a job, unless another run has begun since the one at this time.
    pub(crate) fn forget(&mut self, name: &str, began: Duration) -> Reply {
        match self.by_name.get(name).map(|job| &job.last) {
            Some(run) if run.began != began => Reply::Slot(run.slot, Demand::Running),
            Some(_) | None => {
                self.by_name.remove(name);
                Reply::Ended
            }
        }
    }

    /// Notes the result of a run, even after the end of its lease. Returns `None` if another one has begun.
    pub(crate) fn finish(
        &mut self,
        ticket: Ticket,
        slot: Slot,
        has_succeeded: bool,
    ) -> Option<Demand> {
        let job =
            self.by_name.values_mut().find(|job| (job.ticket, job.last.slot) == (ticket, slot))?;
        if has_succeeded || job.last.outcome == Outcome::Succeeded {
            job.succeed();
            return Some(Demand::Done);
        }
        job.last.outcome = Outcome::Failed;
        Some(Demand::Due)
    }

    /// Notes that a lease for this name has ended.
    pub(crate) fn abandon(&mut self, name: &str, ticket: Ticket) {
        let is_open = |job: &&mut Job| (job.ticket, job.last.outcome) == (ticket, Outcome::Running);
        if let Some(job) = self.by_name.get_mut(name).filter(is_open) {
            job.last.outcome = Outcome::Lost;
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.by_name.values().map(|job| &job.last)
    }

    pub(crate) fn statuses(&self, now: Duration) -> impl Iterator<Item = JobStatus> {
        self.by_name.values().map(move |job| job.status(now))
    }

    pub(crate) fn notes(&self) -> Notes {
        let all = self.by_name.values().map(|job| job.note.clone()).collect();
        Notes { needs_dialect_3: self.needs_dialect_3, all }
    }

    pub(crate) fn restore(&mut self, notes: Notes) {
        self.needs_dialect_3 = notes.needs_dialect_3;
        for (job, note) in self.by_name.values_mut().zip(notes.all) {
            job.note = note;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Name, Unit};

    const HOUR: Duration = Duration::from_secs(3600);

    fn hourly(now: Duration) -> Call<'static> {
        Call::with_period(Slot::at(now, HOUR), now)
    }

    fn begin(jobs: &mut Jobs, name: &str, call: Call<'_>) -> Ticket {
        let ticket = Ticket(call.now.as_nanos() + jobs.by_name.len() as u128);
        jobs.begin(ticket, &Request::new(Name::lock(name), "a", HOUR), call);
        ticket
    }

    fn succeed(jobs: &mut Jobs, name: &str, now: Duration) -> Option<Demand> {
        let ticket = begin(jobs, name, hourly(now));
        jobs.finish(ticket, Slot::at(now, HOUR), true)
    }

    #[test]
    fn no_run_erases_the_success_of_a_later_slot() {
        let mut jobs = Jobs::default();
        for hours in [20, 10, 5, 6] {
            assert_eq!(succeed(&mut jobs, "a", hours * HOUR), Some(Demand::Done));
        }
        let is_done = |&hours: &u32| jobs.by_name["a"].demand(hourly(hours * HOUR)) == Demand::Done;
        assert_eq!((6..30).filter(is_done).collect::<Vec<_>>(), [6, 10, 20]);
    }

    #[test]
    fn each_slot_that_ran_early_stays_done_when_the_clocks_return() {
        let mut jobs = Jobs::default();
        for hours in [20, 21, 22].into_iter().chain(0..19) {
            assert_eq!(succeed(&mut jobs, "a", hours * HOUR), Some(Demand::Done));
        }
        let is_done = |&hours: &u32| jobs.by_name["a"].demand(hourly(hours * HOUR)) == Demand::Done;
        assert_eq!((19..30).filter(is_done).collect::<Vec<_>>(), [20, 21, 22]);
        assert_eq!(jobs.by_name["a"].note.others.len(), MAX_OTHERS);
    }

    #[test]
    fn a_slot_stays_done_for_a_caller_that_waits_while_the_clocks_return() {
        let mut jobs = Jobs::default();
        let late = Call::with_period(Slot::at(20 * HOUR, HOUR), 10 * HOUR);
        for hours in [20, 10] {
            succeed(&mut jobs, "a", hours * HOUR);
            assert_eq!(jobs.by_name["a"].demand(late), Demand::Done, "after hour {hours}");
        }
    }

    #[test]
    fn a_job_keeps_its_last_success_and_result_while_it_runs_again() {
        let (mut jobs, began) = (Jobs::default(), HOUR + HOUR / 2);
        let status = |jobs: &Jobs, now| {
            let status = jobs.by_name["a"].status(now);
            (status.last_success, status.has_failed, status.is_overdue)
        };
        succeed(&mut jobs, "a", began);
        let ticket = begin(&mut jobs, "a", hourly(began + HOUR));
        assert_eq!(status(&jobs, began + HOUR), (Some(began), false, false));
        jobs.abandon("a", ticket);
        begin(&mut jobs, "a", hourly(3 * HOUR));
        assert_eq!(status(&jobs, 3 * HOUR), (Some(began), true, true));
    }

    #[test]
    fn a_job_that_never_succeeds_is_overdue_after_its_first_slot() {
        let mut jobs = Jobs::default();
        for hour in 1..4 {
            begin(&mut jobs, "a", hourly(hour * HOUR));
            assert_eq!(jobs.by_name["a"].status(hour * HOUR).is_overdue, hour > 1);
        }
    }

    #[test]
    fn callers_with_a_period_and_with_a_calendar_share_a_success() {
        let schedule = Schedule { unit: Unit::Day, zone: "Europe/Berlin".to_owned() };
        // The local day begins at 22:00 UTC, and the job an hour later.
        let calls = |day: u32| {
            let (start, now) = ((24 * day + 22) * HOUR, (24 * day + 23) * HOUR);
            let slot = Slot::from(start..start + 24 * HOUR);
            [
                Call::with_period(Slot::at(now, 24 * HOUR), now),
                Call { asked: slot, present: slot, now, schedule: Some(&schedule) },
            ]
        };
        for first in calls(1) {
            let mut jobs = Jobs::default();
            let ticket = begin(&mut jobs, "a", first);
            jobs.finish(ticket, first.asked, true);
            assert_eq!(calls(1).map(|call| jobs.by_name["a"].demand(call)), [Demand::Done; 2]);
            assert_eq!(calls(2).map(|call| jobs.by_name["a"].demand(call)), [Demand::Due; 2]);
        }
    }

    #[test]
    fn a_caller_may_be_early_by_an_eighth_of_the_period_or_150_seconds() {
        for (period, now, start) in [
            (3600, 3449, 0),
            (3600, 3450, 3600),
            (3600, 7049, 3600),
            (86_400, 86_249, 0),
            (86_400, 86_250, 86_400),
            (60, 52, 0),
            (60, 53, 60),
        ] {
            let slot = Slot::at(Duration::from_secs(now), Duration::from_secs(period));
            assert_eq!(slot.start.as_secs(), start, "{period} {now}");
        }
    }

    #[test]
    fn a_success_counts_for_a_clock_that_is_behind_unless_it_is_far_ahead() {
        let mut jobs = Jobs::default();
        succeed(&mut jobs, "a", 10 * HOUR);
        let demand = |hours| jobs.by_name["a"].demand(hourly(hours * HOUR));
        assert_eq!(
            [8, 9, 10, 11].map(demand),
            [Demand::Due, Demand::Done, Demand::Done, Demand::Due]
        );
    }

    #[test]
    fn one_late_run_makes_up_for_all_slots_that_have_waited() {
        let (mut jobs, request) = (Jobs::default(), Request::new(Name::lock("a"), "a", HOUR));
        let [first, second, present] = [1, 2, 3].map(|hours| Slot::at(hours * HOUR, HOUR));
        assert_eq!(
            jobs.begin(Ticket(1), &request, Call::with_period(first, 3 * HOUR)),
            Reply::Slot(present, Demand::Due)
        );
        jobs.finish(Ticket(1), present, true);
        assert_eq!(
            jobs.begin(Ticket(2), &request, Call::with_period(second, 4 * HOUR)),
            Reply::Slot(second, Demand::Done)
        );
    }

    #[test]
    fn a_full_table_forgets_only_jobs_whose_slot_is_over() {
        let mut jobs = Jobs::default();
        for number in 0..MAX_JOBS {
            assert_eq!(succeed(&mut jobs, &number.to_string(), HOUR), Some(Demand::Done));
        }
        assert_eq!(succeed(&mut jobs, "new", HOUR), None);
        assert_eq!(succeed(&mut jobs, "new", 2 * HOUR), Some(Demand::Done));
        assert_eq!(jobs.by_name.len(), MAX_JOBS);
    }
}
