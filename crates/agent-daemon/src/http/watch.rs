use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::stream;

use super::events::{self, LAST_EVENT_ID};
use super::parameters::AgentState;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;

/// Streams all members, and then every event, as server-sent events.
///
/// - `snapshot`: all members (`SnapshotEvent`). Sent first, and again when changes were dropped.
///   Replace everything you know with it.
/// - `change`: a member has changed (`ChangeEvent`).
/// - `decision`: any other event (`DecisionView`). A repeated event arrives each time with a higher
///   `times`. User events and queries are among them, with the beginning of their content. Of these
///   and their failures, at most 50 of a kind arrive in a second, and `not_shown` counts the others.
/// - `gap`: the client read too slowly, and `missed` events were dropped.
/// - `status`: the condition of the agent (`StatusEvent`), every second.
/// - `rtts`: an object with the round-trip times in milliseconds by member name, every five
///   seconds.
/// - `end`: the agent stops. If a stream ends without it, connect again: the token may have
///   changed.
///
/// To resume after a lost connection, send the last `id` as `Last-Event-ID`, as browsers do. The
/// agent then sends the missed events, or `gap` and a snapshot if it no longer has them (it keeps
/// 1,024 events and 1 MiB). `status`, `rtts` and `end` have no id. At most 256 clients can watch; the
/// next one gets 503.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/watch",
    params(
        (
            "last-event-id" = Option<String>,
            Header,
            description = "The id of the last event that the client received"
        )
    ),
    responses(
        (
            status = 200,
            description = "The events, until the agent stops or its token changes",
            body = String,
            content_type = "text/event-stream"
        ),
        Problems
    )
))]
pub(super) async fn watch(State(agent): AgentState, headers: HeaderMap) -> Result<Response, Error> {
    let last = headers.get(LAST_EVENT_ID).and_then(|value| value.to_str().ok());
    let watcher = agent.feed.watch(last).await?;
    let events =
        stream::unfold(watcher, async |mut watcher| Some((watcher.next().await?, watcher)));
    Ok(events::answer(events))
}
