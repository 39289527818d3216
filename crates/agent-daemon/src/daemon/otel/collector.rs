//! Sends messages to the collector.

use std::fmt;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use ureq::Agent;
use ureq::http::header;

use crate::settings::otel::{Collector, Endpoint, Signal};

/// The reason why the collector did not accept a message.
#[derive(Debug)]
pub(super) enum ExportError {
    /// It may accept the same message later.
    Unavailable(String),
    /// It would reject the same message again.
    Refused(String),
}

/// The maximum size of a response, in bytes.
const MAX_ANSWER: u64 = 64 << 10;

/// Sends a message and waits for the response. Succeeds if the signal has no endpoint.
pub(super) fn send(
    collector: &Collector,
    signal: Signal,
    message: &impl Message,
) -> Result<(), ExportError> {
    collector.endpoint(signal).map_or(Ok(()), |endpoint| post(endpoint, message))
}

fn post(endpoint: &Endpoint, message: &impl Message) -> Result<(), ExportError> {
    let Endpoint { http, url, headers } = endpoint;
    // A client that is used again resumes its session of TLS, even after the certificate's end.
    let fresh = url.starts_with("https:").then(|| Agent::new_with_config(http.config().clone()));
    let mut request = fresh.as_ref().unwrap_or(http).post(url);
    request = request.header(header::CONTENT_TYPE, "application/x-protobuf");
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let unavailable = |error: ureq::Error| ExportError::Unavailable(error.to_string());
    let mut response = request.send(&message.encode_to_vec()).map_err(unavailable)?;
    let status = response.status();
    let body = response.body_mut().with_config().limit(MAX_ANSWER).read_to_vec();
    match status.as_u16() {
        200..=299 => check_response(&body.map_err(unavailable)?),
        429 | 502..=504 => Err(ExportError::Unavailable(format!("{url} responds with {status}"))),
        _ => Err(ExportError::Refused(format!("{url} responds with {status}"))),
    }
}

impl fmt::Display for ExportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unavailable(reason) | Self::Refused(reason)) = self;
        f.write_str(reason)
    }
}

/// Checks whether the collector rejected a part of a message. Its responses to metrics and to spans
/// have the same format.
fn check_response(body: &[u8]) -> Result<(), ExportError> {
    let answer = ExportTraceServiceResponse::decode(body).unwrap_or_default();
    match answer.partial_success {
        Some(part) if part.rejected_spans > 0 => Err(ExportError::Refused(format!(
            "the collector rejected {} items: {:?}",
            part.rejected_spans, part.error_message
        ))),
        Some(_) | None => Ok(()),
    }
}
