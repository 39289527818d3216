//! Gives each request its share of the [slots](crate::listener::slots), until its response has been sent.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{MatchedPath, Request};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use hyper::body::{Frame, SizeHint};

use crate::error::Error;
use crate::http::events;
use crate::listener::BUFFER;
use crate::listener::slots::{Busy, Purpose};

/// Answers a request, or fails if the share of its purpose is full.
pub(super) async fn answer(request: Request, next: Next) -> Result<Response, Error> {
    let busy = Busy::begin(request.extensions(), purpose(&request))?;
    let response = next.run(request).await;
    match busy.0.purpose() {
        // These responses are short. A client that does not read them must not keep the share.
        Some(Purpose::Vital | Purpose::Brief) | None => return Ok(response),
        Some(Purpose::Read) if events::is_stream(&response) => busy.0.use_for(Purpose::Watch)?,
        Some(
            Purpose::LockWait
            | Purpose::Read
            | Purpose::Write
            | Purpose::Query
            | Purpose::Watch
            | Purpose::Blocking,
        ) => {}
    }
    Ok(response.map(|body| Body::new(Sending { body, rest: Bytes::new(), _busy: busy })))
}

fn purpose(request: &Request) -> Purpose {
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    match request.extensions().get().map_or("", MatchedPath::as_str) {
        "/healthz"
        | "/readyz"
        | "/v1/leases/{ticket}"
        | "/v1/leases/{ticket}/run"
        | "/v1/offers/{id}/report" => Purpose::Vital,
        "/metrics" | "/v1/self" | "/v1/answers" => Purpose::Brief,
        // Other streams are recognised by their response, but this one may wait for its snapshot.
        "/v1/watch" => Purpose::Watch,
        _ if is_read => Purpose::Read,
        "/v1/council/{kind}/{name}" => Purpose::Brief,
        "/v1/queries" => Purpose::Query,
        _ => Purpose::Write,
    }
}

/// A body that keeps its slot busy. It is handed on in pieces, because the connection copies each
/// piece, and takes the next one only when the client has read enough.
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
