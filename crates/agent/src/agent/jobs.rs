//! Jobs that must succeed once in each period.

use std::time::{Duration, UNIX_EPOCH};

use mingle_council::{Council, Demand, Outcome, Run, Slot, Ticket};

use crate::api::council::{JobView, RunRequest, RunView, SlotView};
use crate::error::Error;
use crate::output::timestamp_millis;

pub(crate) async fn inquire(
    council: &Council,
    name: &str,
    period: Duration,
) -> Result<JobView, Error> {
    let (slot, demand) = council.slot(name, period).await?;
    Ok(JobView {
        slot: slot.into(),
        done: demand == Demand::Done,
        running: demand == Demand::Running,
    })
}

/// Notes the beginning or the end of a run.
pub(crate) async fn report(
    council: &Council,
    ticket: Ticket,
    request: RunRequest,
) -> Result<JobView, Error> {
    let RunRequest { slot: view, succeeded } = request;
    let slot =
        Slot::at(Duration::from_millis(view.start_ms), Duration::from_millis(view.period_ms));
    if SlotView::from(slot) != view {
        return Err(Error::invalid("the slot is invalid; use that of GET /v1/council/jobs/NAME"));
    }
    let Some(done) = succeeded else {
        let begun = council.begin_run(ticket, slot).await?;
        return Ok(JobView {
            slot: begun.unwrap_or(slot).into(),
            done: begun.is_none(),
            running: begun.is_some(),
        });
    };
    council.finish_run(ticket, slot, done).await?;
    Ok(JobView { slot: view, done, running: false })
}

impl From<Slot> for SlotView {
    fn from(Slot { start, period, .. }: Slot) -> Self {
        let [start_ms, period_ms] =
            [start, period].map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
        Self { start_ms, period_ms }
    }
}

impl From<Run> for RunView {
    fn from(Run { name, member, slot, began, outcome, .. }: Run) -> Self {
        let outcome = match outcome {
            Outcome::Running => "running",
            Outcome::Succeeded => "succeeded",
            Outcome::Failed => "failed",
            _ => "lost",
        };
        let began = timestamp_millis(UNIX_EPOCH.checked_add(began).unwrap_or(UNIX_EPOCH));
        Self { name, member, began, outcome: outcome.to_owned(), slot: slot.into() }
    }
}
