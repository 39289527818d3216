use std::path::Path;
use std::time::Duration;
use std::{env, fmt};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use ureq::Agent;
use ureq::http::header;

use super::Export;
use super::variables::{Headers, Signal, Variables};
use crate::commands::client;
use crate::exit::Failure;

/// The endpoints of an OpenTelemetry collector.
#[derive(Clone)]
pub(crate) struct Collector {
    metrics: Option<Target>,
    traces: Option<Target>,
    /// The time between two exports.
    pub(super) every: Duration,
}

/// The endpoint for one signal.
#[derive(Clone)]
struct Target {
    http: Agent,
    url: String,
    headers: Headers,
}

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

/// The OpenTelemetry variables of this process.
pub(super) const ENVIRONMENT: Variables<'static> = Variables(&|name| env::var(name).ok());

impl Collector {
    /// Finds the endpoints in the agent's own setting, if there is one, and in the variables that
    /// all programs with OpenTelemetry read. Sends nothing.
    ///
    /// These variables may be meant for other programs. Errors in them are therefore only warnings,
    /// unless the agent's own setting asks for an export.
    pub(crate) fn find(
        endpoint: Option<&str>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Failure> {
        if ENVIRONMENT.is_disabled() {
            let warning = "OTEL_SDK_DISABLED is true, so nothing is exported to --otlp-endpoint";
            warnings.extend(endpoint.map(|_| warning.to_owned()));
            return Ok(None);
        }
        match Self::read(endpoint, ENVIRONMENT, warnings) {
            Err(Failure::Invalid(message)) if endpoint.is_none() => {
                warnings.push(format!("metrics and traces are not exported: {message}"));
                Ok(None)
            }
            found => found,
        }
    }

    fn read(
        endpoint: Option<&str>,
        variables: Variables<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Failure> {
        let metrics = Target::read(Signal::Metrics, endpoint, variables, warnings)?;
        let traces = Target::read(Signal::Traces, endpoint, variables, warnings)?;
        if metrics.is_none() && traces.is_none() {
            return Ok(None);
        }
        Ok(Some(Self { metrics, traces, every: variables.interval()? }))
    }

    pub(crate) fn export(&self, node: &str) -> Export {
        Export::new(self.clone(), node)
    }

    /// Sends a message and waits for the response. Succeeds if the signal has no endpoint.
    pub(super) fn send(&self, signal: Signal, message: &impl Message) -> Result<(), ExportError> {
        let target = match signal {
            Signal::Metrics => &self.metrics,
            Signal::Traces => &self.traces,
        };
        target.as_ref().map_or(Ok(()), |target| target.send(message))
    }
}

impl Target {
    fn read(
        signal: Signal,
        endpoint: Option<&str>,
        variables: Variables<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, Failure> {
        let Some(url) = variables.url(signal, endpoint)? else { return Ok(None) };
        let (timeout, wrong) = variables.timeout(signal);
        // Both signals may read the same variable, so report its error only once.
        let wrong = wrong.filter(|wrong| !warnings.contains(wrong));
        warnings.extend(wrong);
        let config = Agent::config_builder()
            .timeout_global(Some(timeout))
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .user_agent(concat!("mingle/", env!("CARGO_PKG_VERSION")));
        let config = match variables.exporter(signal, "CERTIFICATE") {
            Some((_, path)) => config.tls_config(client::trust(Path::new(&path))?),
            None if url.starts_with("https:") => {
                return Err(Failure::Invalid(format!(
                    "{url:?} needs a certificate that this agent trusts; name a PEM file in \
                     OTEL_EXPORTER_OTLP_CERTIFICATE"
                )));
            }
            None => config,
        };
        let headers = variables.headers(signal)?;
        Ok(Some(Self { http: config.build().into(), url, headers }))
    }

    fn send(&self, message: &impl Message) -> Result<(), ExportError> {
        let url = &self.url;
        // A client that is used again resumes its session of TLS, even after the certificate's end.
        let fresh =
            url.starts_with("https:").then(|| Agent::new_with_config(self.http.config().clone()));
        let mut request = fresh.as_ref().unwrap_or(&self.http).post(url);
        request = request.header(header::CONTENT_TYPE, "application/x-protobuf");
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let unavailable = |error: ureq::Error| ExportError::Unavailable(error.to_string());
        let mut response = request.send(&message.encode_to_vec()).map_err(unavailable)?;
        let status = response.status();
        let body = response.body_mut().with_config().limit(MAX_ANSWER).read_to_vec();
        match status.as_u16() {
            200..=299 => check_response(&body.map_err(unavailable)?),
            429 | 502..=504 => {
                Err(ExportError::Unavailable(format!("{url} answers with {status}")))
            }
            _ => Err(ExportError::Refused(format!("{url} answers with {status}"))),
        }
    }
}

/// The URLs of all endpoints.
impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls = [&self.metrics, &self.traces].into_iter().flatten();
        let urls: Vec<_> = urls.map(|target| &*target.url).collect();
        f.write_str(&urls.join(" "))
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
