//! The last runs of jobs that must succeed once in each period.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Request, Ticket};

/// The possible periods of a job.
pub const PERIOD: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(366 * 24 * 3600);
/// The most jobs to remember. A new one replaces one whose slot is over.
pub const MAX_JOBS: usize = 4096;
/// The longest time by which a caller may be early. No schedule in whole minutes starts on this edge.
const TOLERANCE: Duration = Duration::from_secs(150);

/// One period of a job. All times of jobs are durations since 1970 in UTC, by the clock of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Slot {
    /// Its beginning, which is a multiple of the period.
    pub start: Duration,
    /// Its length.
    pub period: Duration,
}

impl Slot {
    /// Returns the slot of a caller at this time. The last eighth of a period, but at most 150 s,
    /// belongs to the next one, so that a job that starts early is not skipped.
    #[must_use]
    pub fn at(now: Duration, period: Duration) -> Self {
        let period = period.clamp(*PERIOD.start(), *PERIOD.end());
        let shifted = now.saturating_add(TOLERANCE.min(period / 8));
        let start = shifted.as_nanos() / period.as_nanos() * period.as_nanos();
        Self { start: Duration::from_nanos_u128(start), period }
    }
}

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

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Jobs(BTreeMap<String, Job>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Job {
    last: Run,
    ticket: Ticket,
    /// The start of the slot of the last success.
    done: Option<Duration>,
}

impl Jobs {
    pub(crate) fn demand(&self, name: &str, slot: Slot, now: Duration) -> Demand {
        let Some(Job { last, done, .. }) = self.0.get(name) else { return Demand::Due };
        // The next leader's clock may be behind. A run far ahead had a wrong clock, and must not
        // stop the job until then.
        let covering = slot.start..=Slot::at(now, slot.period).start.saturating_add(slot.period);
        if done.is_some_and(|start| covering.contains(&start)) {
            Demand::Done
        } else if last.outcome == Outcome::Running && covering.contains(&last.slot.start) {
            Demand::Running
        } else {
            Demand::Due
        }
    }

    /// Notes the run of a holder, unless its slot is done. Returns `None` if there is no room.
    ///
    /// After a long wait the run counts for the present slot, so that a slow job builds no backlog.
    pub(crate) fn begin(
        &mut self,
        ticket: Ticket,
        Request { name, member, .. }: &Request,
        asked: Slot,
        now: Duration,
    ) -> Option<(Slot, Demand)> {
        let old = self.0.get(&name.text);
        if self.demand(&name.text, asked, now) == Demand::Done {
            return Some((asked, Demand::Done));
        } else if let Some(job) =
            old.filter(|it| it.ticket == ticket && it.last.slot.start >= asked.start)
        {
            return Some((job.last.slot, Demand::Due));
        }
        let slot = Slot { start: asked.start.max(Slot::at(now, asked.period).start), ..asked };
        let done = old.and_then(|job| job.done);
        if old.is_none() && self.0.len() >= MAX_JOBS {
            self.forget_one(now)?;
        }
        let (name, member) = (name.text.clone(), member.clone());
        let last = Run { name: name.clone(), member, slot, began: now, outcome: Outcome::Running };
        self.0.insert(name, Job { last, ticket, done });
        Some((slot, Demand::Due))
    }

    fn forget_one(&mut self, now: Duration) -> Option<Job> {
        let end = |run: &Run| run.slot.start.saturating_add(run.slot.period);
        let over = self.runs().filter(|run| run.outcome != Outcome::Running && end(run) <= now);
        let name = over.min_by_key(|run| end(run))?.name.clone();
        self.0.remove(&name)
    }

    /// Notes the result of a run, even after the end of its lease. Returns `None` if another one has begun.
    pub(crate) fn finish(
        &mut self,
        ticket: Ticket,
        slot: Slot,
        has_succeeded: bool,
    ) -> Option<Demand> {
        let job = self.0.values_mut().find(|job| (job.ticket, job.last.slot) == (ticket, slot))?;
        if has_succeeded || job.last.outcome == Outcome::Succeeded {
            (job.last.outcome, job.done) = (Outcome::Succeeded, Some(slot.start));
            return Some(Demand::Done);
        }
        job.last.outcome = Outcome::Failed;
        Some(Demand::Due)
    }

    /// Notes that a lease for this name has ended.
    pub(crate) fn abandon(&mut self, name: &str, ticket: Ticket) {
        let is_open = |job: &&mut Job| (job.ticket, job.last.outcome) == (ticket, Outcome::Running);
        if let Some(job) = self.0.get_mut(name).filter(is_open) {
            job.last.outcome = Outcome::Lost;
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.0.values().map(|job| &job.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Name;

    const HOUR: Duration = Duration::from_secs(3600);

    fn succeed(jobs: &mut Jobs, name: &str, now: Duration) -> Option<Demand> {
        let (slot, ticket) = (Slot::at(now, HOUR), Ticket(jobs.0.len() as u128));
        jobs.begin(ticket, &Request::new(Name::lock(name), "a", HOUR), slot, now)?;
        jobs.finish(ticket, slot, true)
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
        let demand = |hours| jobs.demand("a", Slot::at(hours * HOUR, HOUR), hours * HOUR);
        assert_eq!(
            [8, 9, 10, 11].map(demand),
            [Demand::Due, Demand::Done, Demand::Done, Demand::Due]
        );
    }

    #[test]
    fn one_late_run_makes_up_for_all_slots_that_have_waited() {
        let (mut jobs, request) = (Jobs::default(), Request::new(Name::lock("a"), "a", HOUR));
        let [first, second, present] = [1, 2, 3].map(|hours| Slot::at(hours * HOUR, HOUR));
        assert_eq!(jobs.begin(Ticket(1), &request, first, 3 * HOUR), Some((present, Demand::Due)));
        jobs.finish(Ticket(1), present, true);
        assert_eq!(jobs.begin(Ticket(2), &request, second, 4 * HOUR), Some((second, Demand::Done)));
    }

    #[test]
    fn a_full_table_forgets_only_jobs_whose_slot_is_over() {
        let mut jobs = Jobs::default();
        for number in 0..MAX_JOBS {
            assert_eq!(succeed(&mut jobs, &number.to_string(), HOUR), Some(Demand::Done));
        }
        assert_eq!(succeed(&mut jobs, "new", HOUR), None);
        assert_eq!(succeed(&mut jobs, "new", 2 * HOUR), Some(Demand::Done));
        assert_eq!(jobs.0.len(), MAX_JOBS);
    }
}
