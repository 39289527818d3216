//! One run of a check: a request, a connection or a command.

use std::future::pending;
use std::time::Duration;

use hyper::{Response, StatusCode, Uri, header};
use mingle_services::{Endpoint, Status};
use tokio::time::{Instant, timeout, timeout_at};

use super::{grpc, lookup, request};
use crate::process::{self, Captured, End, Spec, capture};
use crate::settings::services::check::{Grpc, Http};
use crate::{output, secrets};

/// The most bytes to keep of what a service or a command writes.
pub(super) const MAX_OUTPUT: usize = 4 << 10;

/// A status, and the text that explains it.
pub(super) type Outcome = (Status, String);

pub(super) async fn tcp(to: &str, limit: Duration) -> Outcome {
    let failure = match timeout(limit, request::connect(to)).await {
        Ok(Ok(_)) => return (Status::Passing, format!("{to} accepts connections")),
        Ok(Err(error)) => output::reason(&error),
        Err(_) => late(to, limit),
    };
    (Status::Critical, format!("can't connect to {to}: {failure}"))
}

pub(super) async fn http(check: &Http, service: &str, limit: Duration) -> Outcome {
    let target = &check.target;
    let url = if target.host().is_some() {
        target.to_string()
    } else {
        format!("http://{service}{target}")
    };
    let (end, what) = (
        Instant::now() + limit,
        format!("{} {}", check.method, check.placeholder.as_ref().unwrap_or(&url)),
    );
    let (status, text) = match timeout_at(end, Box::pin(request::send(check, &url))).await {
        Ok(Ok(answer)) => judge(&answer.read(MAX_OUTPUT, end).await),
        Ok(Err(error)) => (Status::Critical, with_hint(output::reason(&error))),
        Err(_) => (Status::Critical, late(&url, limit)),
    };
    (status, format!("{what}: {text}"))
}

pub(super) async fn grpc(check: &Grpc, service: &str, limit: Duration) -> Outcome {
    let to = check.to.as_deref().unwrap_or(service);
    let (status, text) = match timeout(limit, Box::pin(grpc::ask(check, to))).await {
        Ok(Ok(())) => (Status::Passing, "it is serving".to_owned()),
        Ok(Err(error)) => (Status::Critical, with_hint(output::reason(&error))),
        Err(_) => (Status::Critical, late(to, limit)),
    };
    (status, format!("gRPC {to}/{}: {text}", check.service))
}

/// Says who has not answered. `target` is a URL or `HOST:PORT`.
fn late(target: &str, limit: Duration) -> String {
    if target.parse::<Uri>().is_ok_and(|it| it.host().is_some_and(lookup::is_running)) {
        return format!("the resolver has not responded within {limit:?}; check /etc/resolv.conf");
    }
    format!("no response within {limit:?}")
}

/// Adds the remedy for the errors of TLS whose names mean nothing to an operator.
fn with_hint(error: String) -> String {
    let hints = [
        ("CaUsedAsEndEntity", "; issue the certificate with CA:FALSE, or set tls_skip_verify"),
        ("UnknownIssuer", "; add its CA to SSL_CERT_FILE, or set tls_skip_verify"),
        (
            "InvalidContentType",
            "; the service does not use TLS, so write http://, or remove grpc_use_tls",
        ),
    ];
    let hint = hints.into_iter().find(|(name, _)| error.contains(name));
    error + hint.map_or("", |(_, hint)| hint)
}

fn judge(response: &Response<String>) -> Outcome {
    let (code, body) = (response.status(), response.body().trim());
    let location = response.headers().get(header::LOCATION).filter(|_| code.is_redirection());
    // A redirect may lead to a page for logging in, or to another instance.
    if let Some(location) = location {
        let to = String::from_utf8_lossy(&location.as_bytes()[..location.len().min(MAX_OUTPUT)]);
        // A server may repeat the secrets of the request.
        let to = secrets::hide_url(to.split('?').next().unwrap_or_default());
        return (
            Status::Critical,
            format!("{code} to {to}; checks follow no redirects, so check that URL"),
        );
    }
    let status = match code {
        _ if code.is_success() => Status::Passing,
        StatusCode::TOO_MANY_REQUESTS => Status::Warning,
        _ => Status::Critical,
    };
    (status, format!("{code}\n{body}").trim_end().to_owned())
}

/// Runs a command with the exit codes of Nagios.
pub(super) async fn command(command: &str, service: &Endpoint, limit: Duration) -> Outcome {
    let (ip, host, port) = match service {
        Endpoint::Ip(at) => (Some(at.ip().to_string()), at.ip().to_string(), at.port()),
        Endpoint::Host(name, port) => (None, name.clone(), *port),
    };
    let variables = [
        ("SERVICE_IP", ip),
        ("SERVICE_HOST", Some(host)),
        ("SERVICE_PORT", Some(port.to_string())),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.map(Into::into)));
    let spec = Spec::shell(command, variables.into(), limit);
    let Captured { end, mut output, errors, .. } = capture(spec, &[], MAX_OUTPUT, pending()).await;
    output.push(&errors.bytes, MAX_OUTPUT);
    let (status, how) = match end {
        End::Exited(exit @ process::Status::Code(0)) => (Status::Passing, exit.to_string()),
        End::Exited(exit @ process::Status::Code(1)) => (Status::Warning, exit.to_string()),
        End::Exited(exit) => (Status::Critical, exit.to_string()),
        End::Late => (Status::Critical, format!("killed after {limit:?}")),
        End::Unsupervised => (Status::Critical, "its supervisor process was killed".to_owned()),
        End::NotStarted { why, .. } => (Status::Critical, why),
    };
    let hint = if status == Status::Passing { "" } else { process::unit::hint(&output.bytes) };
    (
        status,
        format!("{how}{hint}\n{}", String::from_utf8_lossy(&output.bytes)).trim_end().to_owned(),
    )
}
