//! The definition of a check, after its texts were parsed.

use std::time::Duration;

use mingle_services::Status;
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};

use crate::api::services::{CheckDefinition, Form};
use crate::secrets;
use crate::settings::timing::time;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) id: String,
    pub(crate) kind: Kind,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    /// The numbers of results in a row that make the status better, and worse.
    pub(crate) successes: u8,
    pub(crate) failures: u8,
    /// The status until the first result.
    pub(crate) first: Status,
    pub(crate) remove_after: Option<Duration>,
    pub(crate) form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Http(Box<Http>),
    /// `None` for the address of the service.
    Tcp(Option<String>),
    Ttl(Duration),
    Command(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Http {
    /// A URL, or a path at the address of the service.
    pub(crate) target: Uri,
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
    pub(crate) skips_verification: bool,
    pub(crate) follows_redirects: bool,
    /// The text that replaces a target with secrets in messages.
    pub(crate) placeholder: Option<String>,
}

const DEFAULT_TIME: Duration = Duration::from_secs(2);
/// One lost packet or one slow answer must not reload every load balancer.
const DEFAULT_IN_A_ROW: u8 = 2;

impl Check {
    /// Returns the cause and the remedy if it is invalid. `port` is that of its service.
    pub(super) fn new(
        given: &CheckDefinition,
        id: &str,
        port: u16,
        form: Form,
    ) -> Result<Self, String> {
        let kind = Kind::new(given, form)?;
        let span = |name, text| span(name, text, form);
        let is_path = matches!(&kind, Kind::Http(http) if http.target.host().is_none());
        if port == 0 && (is_path || kind == Kind::Tcp(None)) {
            return Err("it has no port to check; give it one, or another check".to_owned());
        }
        let id = given.id.as_deref().unwrap_or(id);
        if !(1..=256).contains(&id.len()) || id.contains(char::is_control) {
            return Err(format!("{id:?} cannot name a check; use 1 to 256 printable characters"));
        }
        Ok(Self {
            id: id.to_owned(),
            kind,
            interval: span("interval", given.interval.as_deref())?.unwrap_or(DEFAULT_TIME),
            timeout: span("timeout", given.timeout.as_deref())?.unwrap_or(DEFAULT_TIME),
            successes: given.successes.unwrap_or(DEFAULT_IN_A_ROW),
            failures: given.failures.unwrap_or(DEFAULT_IN_A_ROW),
            first: result(given.status.unwrap_or(Status::Critical))?,
            remove_after: span("remove_after", given.remove_after.as_deref())?,
            form,
        })
    }

    pub(crate) const fn takes_reports(&self) -> bool {
        matches!(self.kind, Kind::Ttl(_))
    }
}

/// Fails for the one status that no check can have.
pub(crate) fn result(status: Status) -> Result<Status, String> {
    let refusal = || "a check cannot be draining; use passing, warning or critical".to_owned();
    (status != Status::Draining).then_some(status).ok_or_else(refusal)
}

impl Kind {
    fn new(given: &CheckDefinition, form: Form) -> Result<Self, String> {
        let CheckDefinition { http, tcp, ttl, command, method, headers, tls_skip_verify, .. } =
            given;
        if http.is_none() && (method.is_some() || !headers.is_empty() || *tls_skip_verify) {
            return Err("method, headers and tls_skip_verify are only for http; remove them".into());
        }
        let ttl = span("ttl", ttl.as_deref(), form)?;
        match (http, tcp.as_deref().map(str::trim), ttl, command) {
            (Some(target), None, None, None) => Ok(Self::Http(Http::new(target, given)?.into())),
            (None, Some(""), None, None) => Ok(Self::Tcp(None)),
            (None, Some(to), None, None) => match to.rsplit_once(':') {
                Some((host, port)) if port.parse::<u16>().is_ok() => {
                    let host = if host.is_empty() { "localhost" } else { host };
                    Ok(Self::Tcp(Some(format!("{host}:{port}"))))
                }
                _ => Err(format!("{to:?} is no address to connect to; write HOST:PORT")),
            },
            (None, None, Some(ttl), None) => Ok(Self::Ttl(ttl)),
            (None, None, None, Some(command)) if !command.trim().is_empty() => {
                Ok(Self::Command(command.clone()))
            }
            _ => Err("a check needs exactly one of http, tcp, ttl and command".to_owned()),
        }
    }

    pub(crate) const fn as_str(&self) -> &'static str {
        match self {
            Self::Http(_) => "http",
            Self::Tcp(_) => "tcp",
            Self::Ttl(_) => "ttl",
            Self::Command(_) => "command",
        }
    }
}

impl Http {
    fn new(text: &str, given: &CheckDefinition) -> Result<Self, String> {
        let is_valid = |uri: &Uri| match uri.scheme_str() {
            Some(scheme) => ["http", "https"].contains(&scheme) && uri.host().is_some(),
            None => uri.host().is_none() && uri.path().starts_with('/'),
        };
        let target = text.trim().parse().ok().filter(is_valid).ok_or_else(|| {
            let text = secrets::hide_url(text);
            format!("{text:?} cannot be checked; write a path such as /healthz, or an http(s) URL")
        })?;
        let method = given.method.as_deref().unwrap_or("GET").to_ascii_uppercase();
        let method = method.parse().map_err(|_| format!("{method:?} is no method; use GET"))?;
        let header = |(name, value): (&String, &String)| {
            let header = name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok());
            header.ok_or_else(|| format!("the header {name:?} has characters that HTTP forbids"))
        };
        let headers = given.headers.iter().map(header).collect::<Result<_, _>>()?;
        // After a `#` in a password, the parsed target no longer shows that it has one.
        let placeholder = Some(secrets::hide_url(text)).filter(|&it| it != text).map(str::to_owned);
        Ok(Self {
            target,
            placeholder,
            method,
            headers,
            skips_verification: given.tls_skip_verify,
            follows_redirects: given.follows_redirects,
        })
    }
}

/// The shortest time of a check.
pub(super) const SHORTEST: Duration = Duration::from_millis(100);

fn span(name: &str, text: Option<&str>, form: Form) -> Result<Option<Duration>, String> {
    let Some(text) = text else { return Ok(None) };
    let span = time(text.trim()).map_err(|error| format!("{name} {text:?}: {error}"))?;
    let (longest, in_words) = match form {
        Form::Native => (Duration::from_secs(86_400), "1day"),
        Form::Consul => (Duration::from_nanos(i64::MAX.unsigned_abs()), "292years"),
    };
    if !(SHORTEST..=longest).contains(&span) {
        return Err(format!("{name} {text:?} is out of range; use 100ms to {in_words}"));
    }
    Ok(Some(span))
}
