use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use mingle::metrics::prometheus;

use super::parameters::AgentState;
use crate::agent::metrics::families;
#[cfg(test)]
use crate::api::problem_docs::Problems;

/// Returns all counters, gauges and histograms in Prometheus text format.
///
/// The number of time series is bounded. Labels contain names that other members have chosen.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/metrics",
    responses(
        (status = 200, description = "The metrics, in version 0.0.4 of the format", body = String),
        Problems
    )
))]
pub(crate) async fn page(State(agent): AgentState) -> Response {
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    (kind, prometheus(&families(&agent).await)).into_response()
}
