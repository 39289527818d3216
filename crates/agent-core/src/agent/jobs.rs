//! Jobs that must succeed once in each period.

use std::time::{Duration, UNIX_EPOCH};

use mingle_council::{
    Calendar, Council, Demand, JobStatus, Outcome, Run, Schedule, Selection, Slot, Ticket,
};

use crate::api::council::{ForgottenView, JobView, RunRequest, RunView, SlotView};
use crate::error::{Code, Error};
use crate::output::timestamp_millis;
use crate::settings::period::{Period, name_of};

pub async fn inquire(council: &Council, name: &str, period: &Period) -> Result<JobView, Error> {
    let ((slot, demand), calendar) = match period {
        Period::Fixed(period) => (council.slot(name, *period).await?, None),
        Period::Calendar(calendar) => (council.slot_in(name, calendar).await?, Some(calendar)),
    };
    Ok(JobView { warning: period.warning("the period"), ..job_view(slot, calendar, demand) })
}

/// Notes the beginning or the end of a run.
pub async fn report(
    council: &Council,
    ticket: Ticket,
    request: RunRequest,
) -> Result<JobView, Error> {
    let invalid = || {
        Error::invalid("the slot is invalid; send the complete slot from GET /v1/council/jobs/NAME")
    };
    let (slot, calendar) = parse(&request.slot).ok_or_else(invalid)?;
    let view = |slot, demand| job_view(slot, calendar.as_ref(), demand);
    if let Some(has_succeeded) = request.succeeded {
        council.finish_run(ticket, slot, has_succeeded).await?;
        return Ok(view(slot, if has_succeeded { Demand::Done } else { Demand::Due }));
    }
    let begun = match &calendar {
        Some(calendar) => council.begin_run_in(ticket, slot, calendar).await?,
        None => council.begin_run(ticket, slot).await?,
    };
    Ok(begun.map_or_else(|| view(slot, Demand::Done), |slot| view(slot, Demand::Running)))
}

/// Forgets a job, and returns its last run.
pub async fn forget(council: &Council, name: &str) -> Result<RunView, Error> {
    let unknown = || {
        Error::new(
            Code::UnknownJob,
            format!("the council has no job {name:?}; see \"mingle council status\""),
        )
    };
    council.forget_job(name).await?.map(run_view).ok_or_else(unknown)
}

pub async fn forget_all(council: &Council, selection: &Selection) -> Result<ForgottenView, Error> {
    let jobs = council.forget_jobs(selection).await?;
    if jobs > 0 {
        tracing::info!(%selection, jobs, "an operator deleted the records of jobs");
    }
    Ok(ForgottenView { forgotten: jobs as u64 })
}

fn parse(view: &SlotView) -> Option<(Slot, Option<Calendar>)> {
    let [start, period] = [view.start_ms, view.period_ms].map(Duration::from_millis);
    let slot = Slot::from(start..start + period);
    let Some(unit) = &view.unit else {
        return (Slot::at(start, period) == slot).then_some((slot, None));
    };
    let Ok(Period::Calendar(calendar)) = Period::parse(unit, Some(view.time_zone.as_ref()?)) else {
        return None;
    };
    // Where summer time shifts by half an hour, a slot shares its first half with another one.
    let is_valid =
        [start, start + period / 2].into_iter().any(|time| calendar.slot_at(time) == slot);
    is_valid.then_some((slot, Some(calendar)))
}

fn job_view(slot: Slot, calendar: Option<&Calendar>, demand: Demand) -> JobView {
    let (done, running) = (demand == Demand::Done, demand == Demand::Running);
    let unit = calendar.map(|calendar| name_of(calendar).to_owned());
    let slot = SlotView { unit, ..slot_view(slot, calendar.map(Calendar::schedule)) };
    JobView { slot, done, running, warning: None }
}

fn slot_view(Slot { start, period, .. }: Slot, schedule: Option<&Schedule>) -> SlotView {
    let [start_ms, period_ms] =
        [start, period].map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    let (unit, time_zone) =
        schedule.map(|it| (it.unit.as_str().to_owned(), it.zone.clone())).unzip();
    SlotView { start_ms, period_ms, unit, time_zone }
}

pub(super) fn run_view(job: JobStatus) -> RunView {
    let Run { name, member, slot, began, outcome, .. } = job.last;
    let outcome = match outcome {
        Outcome::Running => "running",
        Outcome::Succeeded => "succeeded",
        Outcome::Failed => "failed",
        _ => "lost",
    };
    let text = |time| timestamp_millis(UNIX_EPOCH.checked_add(time).unwrap_or(UNIX_EPOCH));
    RunView {
        name,
        member,
        began: text(began),
        outcome: outcome.to_owned(),
        slot: slot_view(slot, job.schedule.as_ref()),
        last_success: job.last_success.map(text),
        overdue: job.is_overdue,
    }
}
