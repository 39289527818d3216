use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use super::Agent;
use super::problem::Refusal;
use crate::api::StreamEvent;
use crate::daemon::messages::KEEP_ALIVE;

/// Returns a response that streams server-sent events. The stream ends when a reload replaces the
/// token that the client has sent.
pub(super) fn answer(
    State(running): Agent,
    headers: &HeaderMap,
    events: impl Stream<Item = Bytes> + Send + 'static,
) -> Response {
    let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = given.map(str::to_owned);
    let events = events.take_while(move |_| ready(running.access.admits(given.as_deref())));
    let kind = (header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    ([kind], Body::from_stream(events.map(Ok::<_, Infallible>))).into_response()
}

/// The most clients of [`follow`].
const MAX_FOLLOWERS: usize = 128;

/// Limits the clients that have a stream of their own, and ends their streams.
pub(crate) struct Followers {
    slots: Arc<Semaphore>,
    has_ended: watch::Sender<bool>,
}

impl Default for Followers {
    fn default() -> Self {
        Self {
            slots: Arc::new(Semaphore::new(MAX_FOLLOWERS)),
            has_ended: watch::Sender::new(false),
        }
    }
}

impl Followers {
    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);
    }
}

/// Streams events to one client, with `still` in pauses, and `end` when they end or the agent stops.
pub(super) fn follow(
    running: Agent,
    headers: &HeaderMap,
    events: impl Stream<Item = StreamEvent> + Send + 'static,
) -> Result<Response, Refusal> {
    let slot = Arc::clone(&running.followers.slots).try_acquire_owned().map_err(|_| {
        let detail =
            format!("{MAX_FOLLOWERS} clients already have such a stream; close one of them");
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })?;
    let mut has_ended = running.followers.has_ended.subscribe();
    let events =
        Box::pin(events.take_until(async move { drop(has_ended.wait_for(|it| *it).await) }));
    let events = stream::unfold((events, slot), |(mut events, slot)| async {
        let event = timeout(KEEP_ALIVE, events.next()).await.unwrap_or(Some(StreamEvent::Still))?;
        Some((event, (events, slot)))
    });
    let events = events.chain(stream::iter([StreamEvent::End]));
    Ok(answer(running, headers, events.map(|event| event.as_server_sent().into())))
}
