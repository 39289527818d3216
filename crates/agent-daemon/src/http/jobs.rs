//! Jobs that must succeed once in each period.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::leases::{selection, ticket};
use super::parameters::{self, AgentState, Calling, Name, Pairs, named};
use super::response::json;
use crate::agent::jobs;
#[cfg(test)]
use crate::api::council::{ForgottenView, JobView, RunRequest, RunView};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;
use crate::settings::grants::Resource;
use crate::settings::period::Period;

/// Returns a job's current time slot, according to the voters' clocks.
///
/// If the slot is not `done`, acquire the lock with the job's name, and report the run with the
/// lease's ticket. Fails with 409 if the job uses another time zone, or if a voter's version does
/// not support the period.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/council/jobs/{name}",
    params(
        ("name" = String, Path, description = "The job name"),
        ("period" = String, Query, description = "`hour`, `day`, `weekday`, `week` or `month`, or a fixed length from `1s` to `366d`"),
        ("time_zone" = Option<String>, Query, description = "The time zone, such as `Europe/Berlin`; the agent's by default")
    ),
    responses((status = 200, description = "The slot", body = JobView), Problems)
))]
pub(super) async fn inquire(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
) -> Result<Response, Error> {
    let name = named(name)?;
    caller.grant.check_write(Resource::Lock, &name)?;
    let [period, zone] = parameters::read(query, ["period", "time_zone"])?;
    let period =
        period.ok_or_else(|| Error::invalid("give the length of a slot, as in ?period=day"))?;
    let period = Period::parse(&period, zone.as_deref()).map_err(Error::invalid)?;
    Ok(json(&jobs::inquire(&agent.council, &name, &period).await?))
}

/// Deletes a job's run history and time zone.
///
/// Fails with 409 while a voter runs mingle 0.3 or older.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/council/jobs/{name}",
    params(("name" = String, Path, description = "The job name")),
    responses((status = 200, description = "Its last run", body = RunView), Problems)
))]
pub(super) async fn forget(State(agent): AgentState, name: Name) -> Result<Response, Error> {
    Ok(json(&jobs::forget(&agent.council, &named(name)?).await?))
}

/// Deletes the jobs that a member ran last, or those whose name has a prefix.
///
/// Give `member`, `prefix` or both. The room is free immediately, and each job can run again in its
/// current period. Fails with 409 while a voter runs mingle 0.3 or older.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/council/jobs",
    params(
        ("member" = Option<String>, Query, description = "The member of the last run"),
        ("prefix" = Option<String>, Query, description = "The start of the names")
    ),
    responses((status = 200, description = "The number of jobs", body = ForgottenView), Problems)
))]
pub(super) async fn forget_all(
    State(agent): AgentState,
    Extension(caller): Calling,
    query: Pairs,
) -> Result<Response, Error> {
    Ok(json(&jobs::forget_all(&agent.council, &selection(query, &caller)?).await?))
}

/// Reports the start or the result of a job run.
///
/// After acquiring the lock, send this request without `succeeded`, and skip the job if the
/// response has `done`. Before releasing the lock, send the result with the slot from that
/// response, which may be a later slot. Both requests are safe to retry. Fails with 410 if the
/// lease is lost.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/leases/{ticket}/run",
    params(("ticket" = String, Path, description = "The lease ticket")),
    request_body = RunRequest,
    responses((status = 200, description = "The slot afterwards", body = JobView), Problems)
))]
pub(super) async fn report(
    State(agent): AgentState,
    Extension(caller): Calling,
    text: Name,
    body: Body,
) -> Result<Response, Error> {
    let ticket = ticket(text, &caller)?;
    caller.record.set_lease(ticket);
    let request =
        body.explain(r#"{"slot": {"start_ms": 0, "period_ms": 1000}, "succeeded": true}"#)?;
    Ok(json(&jobs::report(&agent.council, ticket, request).await?))
}
