use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use clap::ValueEnum;
use futures_util::stream;

use super::events;
use super::parameters::{self, AgentState, Pairs};
use crate::agent::logs::filter;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;
use crate::settings::choices::LogLevel;

/// Streams the agent's log as server-sent events.
///
/// The level is independent of the agent's own log level. `debug` and `trace` cost CPU time for
/// every packet, so do not leave them on in a large cluster. At most 16 clients can follow the log;
/// the next one gets 503.
///
/// - `log`: a line (`LogLine`).
/// - `gap`: the client read too slowly, and `missed` lines were dropped. It also comes first if the
///   request has `Last-Event-ID`.
/// - `still`: nothing was logged for a second.
/// - `end`: the agent stops. If a stream ends without it, connect again: the token may have
///   changed.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/logs",
    params(
        (
            "level" = Option<LogLevel>,
            Query,
            description = "The minimum level to include; `info` by default"
        )
    ),
    responses(
        (
            status = 200,
            description = "The log, until the agent stops or its token changes",
            body = String,
            content_type = "text/event-stream"
        ),
        Problems
    )
))]
pub(super) async fn follow(
    State(agent): AgentState,
    headers: HeaderMap,
    query: Pairs,
) -> Result<Response, Error> {
    let level = level(query)?;
    let follower = agent.logs.follow(filter(level))?;
    let events =
        stream::unfold(follower, async |mut follower| Some((follower.next().await?, follower)));
    Ok(events::from_now_on(&headers, events::encoded(events)))
}

fn level(query: Pairs) -> Result<LogLevel, Error> {
    let pairs = parameters::pairs(query)?;
    match &pairs[..] {
        [] => Ok(LogLevel::Info),
        [(name, text)] if name == "level" => LogLevel::from_str(text, false).map_err(|_| {
            Error::invalid(format!(
                "{text:?} is not a log level; use error, warn, info, debug or trace"
            ))
        }),
        [..] => Err(Error::invalid("the only parameter is level; give it once".to_owned())),
    }
}
