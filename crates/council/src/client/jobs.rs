//! Jobs that must succeed once in each period.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::JoinSet;
use mingle_leases::{Command, Demand, JobStatus, Reply, Schedule, Selection, Slot, Ticket, Usage};

use super::Council;
use crate::calendar::Calendar;
use crate::clock;
use crate::error::{Error, Problem};
use crate::messages::{Order, Request, Response};
use crate::node::calls::{DECISION, apply, decide};

/// Jobs that many members start, and that must succeed once in each period.
impl Council {
    /// Returns the present slot of a job by the voters' clocks, and whether the job is due in it.
    ///
    /// ```no_run
    /// # async fn backup() -> bool { true }
    /// # async fn example(council: mingle_council::Council) -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle_council::{Calendar, Unit};
    ///
    /// let days = Calendar::new(Unit::Day, "Europe/Berlin")?;
    /// let (today, _) = council.slot_in("backup", &days).await?;
    /// let lock = council.lock("backup").await?;
    /// if let Some(slot) = council.begin_run_in(lock.ticket(), today, &days).await? {
    ///     let has_succeeded = backup().await;
    ///     council.finish_run(lock.ticket(), slot, has_succeeded).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Ask before you wait for the lock, because a long wait can end in the next slot.
    ///
    /// # Errors
    ///
    /// Fails without a majority, if the job has another time zone, and while a voter runs mingle 0.3 or older.
    pub async fn slot_in(&self, name: &str, calendar: &Calendar) -> Result<(Slot, Demand), Error> {
        self.about_calendar(calendar, |schedule, now| Command::InquireIn {
            name: name.to_owned(),
            schedule,
            slot: calendar.slot_at(now),
        })
        .await
    }

    /// Does the same as [`Council::begin_run`], for a slot of [`Council::slot_in`].
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] unless the lease is the holder.
    pub async fn begin_run_in(
        &self,
        ticket: Ticket,
        slot: Slot,
        calendar: &Calendar,
    ) -> Result<Option<Slot>, Error> {
        let command = |schedule, now| Command::BeginIn {
            ticket,
            schedule,
            asked: slot,
            present: calendar.slot_at(now),
            now,
        };
        let (slot, demand) = self.about_calendar(calendar, command).await?;
        Ok((demand != Demand::Done).then_some(slot))
    }

    /// Does the same as [`Council::slot_in`], for slots of a fixed length since 1970. Continue with [`Council::begin_run`].
    ///
    /// Such slots know neither summer time nor the lengths of months.
    ///
    /// # Errors
    ///
    /// Fails without a majority, and while a voter runs mingle 0.2.
    pub async fn slot(&self, name: &str, period: Duration) -> Result<(Slot, Demand), Error> {
        self.about_slot(Command::Inquire { name: name.to_owned(), period, now: Duration::ZERO })
            .await
    }

    /// Notes that the holder of a lock runs the job with its name. Returns `None` if the slot is done, and otherwise
    /// the slot for which the run counts. After a long wait, that is the present one.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] unless the lease is the holder.
    pub async fn begin_run(&self, ticket: Ticket, slot: Slot) -> Result<Option<Slot>, Error> {
        let (slot, demand) =
            self.about_slot(Command::Begin { ticket, slot, now: Duration::ZERO }).await?;
        Ok((demand != Demand::Done).then_some(slot))
    }

    /// Notes the result of a run. Call it before you release the lock. Without a success, the next caller
    /// repeats the job.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] if another run has begun.
    pub async fn finish_run(
        &self,
        ticket: Ticket,
        slot: Slot,
        has_succeeded: bool,
    ) -> Result<(), Error> {
        self.about_slot(Command::Finish { ticket, slot, has_succeeded }).await.map(drop)
    }

    /// Forgets the runs and the time zone of a job, so that it is due and no longer monitored. Returns its
    /// last state, or `None` if it is unknown.
    ///
    /// # Errors
    ///
    /// Fails without a majority, and while a voter runs mingle 0.3 or older.
    pub async fn forget_job(&self, name: &str) -> Result<Option<JobStatus>, Error> {
        loop {
            let all = self.all_jobs().await?;
            let Some(job) = all.into_iter().find(|job| job.last.name == name) else {
                return Ok(None);
            };
            let command = Command::Forget { name: name.to_owned(), began: job.last.began };
            if apply(self.node(), command).await? == Reply::Ended {
                return Ok(Some(job));
            }
        }
    }

    /// Forgets the selected jobs like [`Council::forget_job`], and returns their number. It keeps a job that
    /// begins a new run during the call.
    ///
    /// ```no_run
    /// # async fn example(council: mingle_council::Council) -> Result<(), mingle_council::Error> {
    /// let count = council.forget_jobs(&mingle_council::Selection::prefix("report-")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`Council::forget_job`], possibly after forgetting some jobs, and if a text of the selection is empty.
    pub async fn forget_jobs(&self, selection: &Selection) -> Result<usize, Error> {
        /// The commands that share a log entry.
        const AT_ONCE: usize = 256;
        if !selection.is_valid() {
            return Err(Error::Length);
        }
        let (mut jobs, mut forgotten) = (self.all_jobs().await?, 0);
        jobs.retain(|job| selection.contains(&job.last.member, &job.last.name));
        let forget = |JobStatus { last, .. }: &JobStatus| {
            let command = Command::Forget { name: last.name.clone(), began: last.began };
            let node = Arc::clone(self.node());
            async move { apply(&node, command).await }
        };
        for some in jobs.chunks(AT_ONCE) {
            let calls: JoinSet<_> = some.iter().map(forget).collect();
            for reply in calls.join_all().await {
                forgotten += usize::from(reply? == Reply::Ended);
            }
        }
        Ok(forgotten)
    }

    async fn all_jobs(&self) -> Result<Vec<JobStatus>, Error> {
        let jobs = |response| if let Response::Jobs(jobs) = response { Some(jobs) } else { None };
        Ok(decide(self.node(), Order::Jobs, jobs).await?.1)
    }

    /// Does the same as [`Council::lease_usage`], for the jobs that are running or whose period is not over.
    #[must_use]
    pub fn job_usage(&self) -> Option<Usage> {
        Some(self.seat().voter().ok()?.state.job_usage())
    }

    /// Returns the jobs as this voter knows them, without any request. Other members have none.
    #[must_use]
    pub fn local_jobs(&self) -> Vec<JobStatus> {
        self.seat().voter().map(|voter| voter.state.jobs()).unwrap_or_default()
    }

    async fn about_slot(&self, command: Command) -> Result<(Slot, Demand), Error> {
        slot_of(&apply(self.node(), command).await?)
    }

    async fn about_calendar(
        &self,
        calendar: &Calendar,
        command: impl Fn(Schedule, Duration) -> Command,
    ) -> Result<(Slot, Demand), Error> {
        let time = |response| if let Response::Time(time) = response { Some(time) } else { None };
        let (_, now) = decide(self.node(), Order::Time, time).await?;
        let mut schedule = calendar.schedule().clone();
        loop {
            match apply(self.node(), command(schedule.clone(), now)).await? {
                Reply::OtherZone(known) if calendar.is_also_named(&known, now) => {
                    schedule.zone = known;
                }
                Reply::OtherZone(known) => {
                    return Err(Error::OtherZone { known, given: schedule.zone });
                }
                reply => return slot_of(&reply),
            }
        }
    }

    pub(crate) async fn jobs(&self, council: u64, leader: &str) -> Result<Vec<JobStatus>, Problem> {
        let is_known = |order: &Order| !self.node().lacks(leader, order.dialect());
        let Some(order) = [Order::Jobs, Order::Runs].into_iter().find(is_known) else {
            return Ok(Vec::new());
        };
        match self.node().request(leader, Request::Leader(council, order), DECISION).await? {
            Response::Jobs(jobs) => Ok(jobs),
            Response::Runs(runs) => {
                Ok(runs.into_iter().map(|run| JobStatus::of_run(run, clock::local())).collect())
            }
            _ => Err(Problem::Unreachable("it no longer leads".to_owned())),
        }
    }
}

const fn slot_of(reply: &Reply) -> Result<(Slot, Demand), Error> {
    match *reply {
        Reply::Slot(slot, demand) => Ok((slot, demand)),
        Reply::Full => Err(Error::TooManyJobs),
        _ => Err(Error::Lost),
    }
}
