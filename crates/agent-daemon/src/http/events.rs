//! The responses that stream server-sent events.

use std::convert::Infallible;
use std::iter;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use tokio::time::timeout;

use crate::agent::Agent;
use crate::agent::followers::Followers;
use crate::agent::messages::KEEP_ALIVE;
use crate::api::{GapEvent, StreamEvent};
use crate::error::Error;
use crate::listener::guards::EVENTS;
use crate::listener::pieces::{self, Text};

/// By default, nginx holds a response back until its buffer is full.
const UNBUFFERED: (HeaderName, &str) = (HeaderName::from_static("x-accel-buffering"), "no");
/// The header with the id of the last event that a client has received.
pub(super) const LAST_EVENT_ID: &str = "last-event-id";

/// Returns a response that streams server-sent events.
pub(super) fn answer(events: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let body = Body::from_stream(events.map(Ok::<_, Infallible>));
    ([(header::CONTENT_TYPE, EVENTS), UNBUFFERED], body).into_response()
}

/// The gap of a client that has reconnected.
pub(super) const GAP: StreamEvent = StreamEvent::Gap(GapEvent::RECONNECTED);

/// Returns the beginning of a stream that cannot be resumed: `gap` if the client has been here
/// before, and otherwise `first`. The first event gets an id, so that clients send it back when they
/// reconnect.
fn beginning(headers: &HeaderMap, gap: &StreamEvent, first: Option<&StreamEvent>) -> Bytes {
    let event = if headers.contains_key(LAST_EVENT_ID) { Some(gap) } else { first };
    format!("id: 0\n{}", event.map(StreamEvent::as_server_sent).unwrap_or_default()).into()
}

/// Streams the events from now on. It begins with `still`, so that the client has an id at once.
pub(super) fn from_now_on(
    headers: &HeaderMap,
    events: impl Stream<Item = Bytes> + Send + 'static,
) -> Response {
    let first = beginning(headers, &GAP, Some(&StreamEvent::Still));
    answer(stream::iter([first]).chain(events))
}

/// Streams a state and then its changes. Each text has whole events. A client that reconnects gets
/// `gap` first.
pub(super) fn follow(
    agent: &Agent,
    headers: &HeaderMap,
    gap: &StreamEvent,
    texts: impl Stream<Item = impl Text> + Send + 'static,
) -> Result<Response, Error> {
    let permit = agent.followers.admit()?;
    let texts = texts.inspect(move |_| _ = &permit);
    let events = stream::iter([beginning(headers, gap, None)])
        .chain(with_keep_alive(&agent.followers, texts));
    Ok(answer(events))
}

/// Returns the bytes of each event.
pub(super) fn encoded(events: impl Stream<Item = StreamEvent>) -> impl Stream<Item = Bytes> {
    events.map(|event| event.as_server_sent().into())
}

/// Returns the text of one event.
pub(super) fn text(event: &StreamEvent) -> impl Text + use<> {
    iter::once(event.as_server_sent())
}

/// Adds `still` in the pauses between texts, and `end` when they end or the agent stops.
pub(super) fn with_keep_alive<S: Stream<Item: Text> + Send + 'static>(
    followers: &Followers,
    texts: S,
) -> impl Stream<Item = Bytes> + Send + use<S> {
    let texts = Box::pin(texts.take_until(followers.ended()));
    let texts = stream::unfold(texts, |mut texts| async {
        let next = match timeout(KEEP_ALIVE, texts.next()).await {
            Ok(next) => pieces::stream(next?).boxed(),
            Err(_) => pieces::stream(text(&StreamEvent::Still)).boxed(),
        };
        Some((next, texts))
    });
    texts.flatten().chain(pieces::stream(text(&StreamEvent::End)))
}
