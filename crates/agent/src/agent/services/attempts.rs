//! One run of a check: a request, a connection or a command.

use std::future::pending;
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use mingle::transport::unstable;
use mingle_services::Status;
use tokio::net::TcpStream;
use tokio::time::timeout;
use ureq::http::{Request, Response, StatusCode, header};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::process::{self, Captured, End, Spec, capture};
use crate::settings::services::check::Http;
use crate::{output, secrets};

/// The most bytes to keep of what a service or a command writes.
pub(super) const MAX_OUTPUT: usize = 4 << 10;

/// A status, and the text that explains it.
pub(super) type Outcome = (Status, String);

pub(super) async fn tcp(to: &str, limit: Duration) -> Outcome {
    let failure = match timeout(limit, TcpStream::connect(to)).await {
        Ok(Ok(_)) => return (Status::Passing, format!("{to} accepts connections")),
        Ok(Err(error)) => output::reason(&error),
        Err(_) => format!("no answer within {limit:?}"),
    };
    (Status::Critical, format!("can't connect to {to}: {failure}"))
}

pub(super) async fn http(check: &Http, service: SocketAddr, limit: Duration) -> Outcome {
    let target = &check.target;
    let url = if target.host().is_some() {
        target.to_string()
    } else {
        format!("http://{service}{target}")
    };
    let (check, what) = (check.clone(), format!("{} {}", check.method, secrets::hide_url(&url)));
    let result = tokio::task::spawn_blocking(move || request(&check, &url, limit)).await;
    let (status, text) = match result.expect("a request does not panic") {
        Ok(response) => judge(&response),
        Err(ureq::Error::Timeout(_)) => (Status::Critical, format!("no answer within {limit:?}")),
        Err(ureq::Error::Io(error)) => (Status::Critical, with_hint(output::reason(&error))),
        Err(error) => (Status::Critical, with_hint(error.to_string())),
    };
    (status, format!("{what}: {text}"))
}

/// Adds the remedy for the errors of TLS whose names mean nothing to an operator.
fn with_hint(error: String) -> String {
    let hints = [
        ("CaUsedAsEndEntity", "; issue the certificate with CA:FALSE, or set tls_skip_verify"),
        ("UnknownIssuer", "; name its authority in SSL_CERT_FILE, or set tls_skip_verify"),
        ("InvalidContentType", "; the service does not use TLS, so write http://"),
    ];
    let hint = hints.into_iter().find(|(name, _)| error.contains(name));
    error + hint.map_or("", |(_, hint)| hint)
}

/// Sends a request on a connection of its own, as a new client would. Reads only the start of the body.
fn request(check: &Http, url: &str, limit: Duration) -> Result<Response<String>, ureq::Error> {
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(unstable::provider()))
        .disable_verification(check.skips_verification);
    let tls = if check.target.scheme_str() == Some("https") {
        tls.root_certs(ROOTS.clone())
    } else {
        tls
    };
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .user_agent("mingle health check")
        .timeout_global(Some(limit))
        .tls_config(tls.build());
    let mut request = Request::builder().method(&check.method).uri(url).body(())?;
    request.headers_mut().clone_from(&check.headers);
    let (head, body) = ureq::Agent::from(config.build()).run(request)?.into_parts();
    let mut start = Vec::new();
    // The status decides, even if the body breaks off or never ends.
    let _ = body.into_reader().take(MAX_OUTPUT as u64).read_to_end(&mut start);
    Ok(Response::from_parts(head, String::from_utf8_lossy(&start).into_owned()))
}

/// The authorities that the system trusts.
static ROOTS: LazyLock<RootCerts> = LazyLock::new(|| {
    let all = rustls_native_certs::load_native_certs().certs;
    RootCerts::from(Vec::from_iter(all.iter().map(|it| Certificate::from_der(it).to_owned())))
});

fn judge(response: &Response<String>) -> Outcome {
    let (code, body) = (response.status(), response.body().trim());
    let location = response.headers().get(header::LOCATION).filter(|_| code.is_redirection());
    // A redirect may lead to a page for logging in, or to another instance.
    if let Some(location) = location {
        let to = String::from_utf8_lossy(&location.as_bytes()[..location.len().min(MAX_OUTPUT)]);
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
pub(super) async fn command(command: &str, service: SocketAddr, limit: Duration) -> Outcome {
    let variables =
        [("SERVICE_IP", service.ip().to_string()), ("SERVICE_PORT", service.port().to_string())];
    let variables = variables.map(|(name, value)| (name.to_owned(), Some(value.into())));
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
    (status, format!("{how}\n{}", String::from_utf8_lossy(&output.bytes)).trim_end().to_owned())
}
