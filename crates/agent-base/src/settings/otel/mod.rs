//! The OpenTelemetry collector that receives metrics and spans.

mod variables;

use std::path::Path;
use std::time::Duration;
use std::{env, fmt};

use ureq::Agent;

use self::variables::Headers;
pub use self::variables::{Signal, Variables};
use crate::exit::Failure;
use crate::settings::access;

/// The endpoints of an OpenTelemetry collector.
#[derive(Clone)]
pub struct Collector {
    metrics: Option<Endpoint>,
    traces: Option<Endpoint>,
    /// The time between two exports.
    pub every: Duration,
}

/// The endpoint for one signal.
#[derive(Clone)]
pub struct Endpoint {
    pub http: Agent,
    pub url: String,
    pub headers: Headers,
}

/// The OpenTelemetry variables of this process.
pub const ENVIRONMENT: Variables<'static> = Variables(&|name| env::var(name).ok());

impl Collector {
    /// Finds the endpoints in the agent's own setting, if there is one, and in the variables that
    /// all programs with OpenTelemetry read. Sends nothing.
    ///
    /// These variables may be meant for other programs. Errors in them are therefore only warnings,
    /// unless the agent's own setting asks for an export.
    pub fn find(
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
        let metrics = Endpoint::read(Signal::Metrics, endpoint, variables, warnings)?;
        let traces = Endpoint::read(Signal::Traces, endpoint, variables, warnings)?;
        if metrics.is_none() && traces.is_none() {
            return Ok(None);
        }
        Ok(Some(Self { metrics, traces, every: variables.interval()? }))
    }

    /// Returns the endpoint of a signal, unless that is not exported.
    pub const fn endpoint(&self, signal: Signal) -> Option<&Endpoint> {
        match signal {
            Signal::Metrics => self.metrics.as_ref(),
            Signal::Traces => self.traces.as_ref(),
        }
    }
}

impl Endpoint {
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
            Some((_, path)) => config.tls_config(access::trust(Path::new(&path))?),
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
}

/// The URLs of all endpoints.
impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls = [&self.metrics, &self.traces].into_iter().flatten();
        let urls: Vec<_> = urls.map(|endpoint| &*endpoint.url).collect();
        f.write_str(&urls.join(" "))
    }
}
