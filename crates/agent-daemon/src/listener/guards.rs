//! The limits that hold for the requests of every front end.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::body::{Frame, SizeHint};

use super::serving::BUFFER;
use super::slots::{Busy, Purpose};
use crate::error::{Code, Error};
use crate::settings::access::Access;

/// The longest time until a response begins, which includes reading the body.
const MAX_TIME: Duration = Duration::from_secs(60);
/// The content type of a stream of events. Without the character set, Python's `requests` and others decode it as Latin-1.
pub(crate) const EVENTS: &str = "text/event-stream; charset=utf-8";

/// Limits the time of a request, beyond the `wait` that its client has asked for.
pub(crate) async fn in_time<T>(
    wait: Duration,
    request: impl Future<Output = T>,
) -> Result<T, Error> {
    let late = |_| {
        Error::new(
            Code::TimedOut,
            format!("the request took longer than {MAX_TIME:?}; split it into smaller ones"),
        )
    };
    tokio::time::timeout(MAX_TIME + wait, request).await.map_err(late)
}

/// Answers an HTTP request in time. It counts against the share of its purpose until the response has been sent.
pub(crate) async fn answer(
    request: Request,
    next: Next,
    purpose: Purpose,
    wait: Duration,
) -> Result<Response, Error> {
    // The part would be taken for the whole (RFC 9110, section 14.5).
    if request.headers().contains_key(header::CONTENT_RANGE) {
        return Err(Error::invalid(
            "a body cannot be sent in parts; send all of it, without Content-Range",
        ));
    }
    let busy = Busy::begin(request.extensions(), purpose)?;
    busy.0.is_awaiting.store(!wait.is_zero(), Ordering::Relaxed);
    let response = in_time(wait, next.run(request)).await;
    busy.0.is_awaiting.store(false, Ordering::Relaxed);
    let response = response?;
    match busy.0.purpose() {
        // These responses are short. A client that does not read them must not keep the share.
        Some(Purpose::Vital | Purpose::Brief) | None => return Ok(response),
        Some(Purpose::Read) if is_stream(&response) => busy.0.use_for(Purpose::Watch)?,
        Some(_) => {}
    }
    Ok(response.map(|body| Body::new(Sending { body, rest: Bytes::new(), _busy: busy })))
}

pub(crate) fn is_stream(response: &Response) -> bool {
    response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == EVENTS)
}

/// Returns the response for a request that a guard has rejected, in the form `R` of its front end.
pub(crate) fn reject<R: From<Error> + IntoResponse>(access: &Access, error: Error) -> Response {
    let is_crowded = error.code == Code::TooManyRequests;
    if is_crowded {
        access.count_refusal();
    }
    // Close the connection, so that rejected clients do not use up slots.
    (
        is_crowded.then_some([(header::RETRY_AFTER, "1")]),
        [(header::CONNECTION, "close")],
        R::from(error),
    )
        .into_response()
}

/// Keeps browsers and proxies from storing a response, and from guessing its type.
pub(crate) fn protect(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the value of a header. Fails if the header is repeated or not text.
pub(crate) fn only<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, Error> {
    let mut values = headers.get_all(name).iter();
    match (values.next().map(HeaderValue::to_str).transpose(), values.next()) {
        (Ok(value), None) => Ok(value),
        (Ok(_) | Err(_), _) => Err(Error::invalid(format!(
            "the header {name} is repeated or is not text; send it once, as text"
        ))),
    }
}

/// A body that keeps its slot busy. It is handed on in pieces, because the connection drops the body
/// once it has the last one. It takes the next piece only when the client has read enough.
struct Sending {
    body: Body,
    rest: Bytes,
    _busy: Busy,
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)?) else {
                return Poll::Ready(None);
            };
            self.rest = frame.into_data().expect("no response has trailers");
        }
        let length = self.rest.len().min(BUFFER);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let left = self.body.size_hint().exact().map(|left| left + self.rest.len() as u64);
        left.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
