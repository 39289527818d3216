//! The definition of a check, after its texts were parsed.

use std::time::Duration;

use mingle_services::Status;
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};

use crate::api::services::{CheckDefinition, Form};
use crate::secrets;
use crate::settings::timing::time;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub id: String,
    pub kind: Kind,
    pub interval: Duration,
    pub timeout: Duration,
    /// The numbers of results in a row that make the status better, and worse.
    pub successes: u8,
    pub failures: u8,
    /// The status until the first result.
    pub first: Status,
    pub remove_after: Option<Duration>,
    pub form: Form,
    /// The texts for people that Consul's form has.
    pub name: String,
    pub notes: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Http(Box<Http>),
    /// `None` for the address of the service.
    Tcp(Option<String>),
    Grpc(Box<Grpc>),
    Ttl(Duration),
    Command(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// A URL, or a path at the address of the service.
    pub target: Uri,
    pub method: Method,
    pub headers: HeaderMap,
    pub skips_verification: bool,
    pub follows_redirects: bool,
    /// The text that replaces a target with secrets in messages.
    pub placeholder: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grpc {
    /// `HOST:PORT`; `None` for the address of the service.
    pub to: Option<String>,
    /// The name to ask for. An empty one means the whole server.
    pub service: String,
    pub uses_tls: bool,
    pub skips_verification: bool,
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
        if port == 0 && kind.uses_own_address() {
            return Err(
                "it has no port to check; give it one, or give the check a full address".to_owned()
            );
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
            name: given.consul.name.clone(),
            notes: given.consul.notes.clone(),
        })
    }

    pub const fn takes_reports(&self) -> bool {
        matches!(self.kind, Kind::Ttl(_))
    }
}

/// Fails for the one status that no check can have.
pub fn result(status: Status) -> Result<Status, String> {
    let refusal = || "a check cannot be draining; use passing, warning or critical".to_owned();
    (status != Status::Draining).then_some(status).ok_or_else(refusal)
}

impl Kind {
    fn new(given: &CheckDefinition, form: Form) -> Result<Self, String> {
        let CheckDefinition { http, tcp, grpc, ttl, command, method, headers, .. } = given;
        if http.is_none() && (method.is_some() || !headers.is_empty()) {
            return Err("method and headers are only for http; remove them".into());
        }
        if given.grpc_use_tls && grpc.is_none() {
            return Err("grpc_use_tls is only for grpc; remove it".into());
        }
        if given.tls_skip_verify && http.is_none() && !given.grpc_use_tls {
            return Err("tls_skip_verify is only for http and grpc_use_tls; remove it".into());
        }
        match (http, tcp, grpc, span("ttl", ttl.as_deref(), form)?, command) {
            (Some(target), None, None, None, None) => {
                Ok(Self::Http(Http::new(target, given)?.into()))
            }
            (None, Some(to), None, None, None) => place(to).map(Self::Tcp),
            (None, None, Some(target), None, None) => {
                Ok(Self::Grpc(Grpc::new(target, given)?.into()))
            }
            (None, None, None, Some(ttl), None) => Ok(Self::Ttl(ttl)),
            (None, None, None, None, Some(command)) if !command.trim().is_empty() => {
                Ok(Self::Command(command.clone()))
            }
            _ => Err("a check needs exactly one of http, tcp, grpc, ttl and command".to_owned()),
        }
    }

    fn uses_own_address(&self) -> bool {
        match self {
            Self::Http(http) => http.target.host().is_none(),
            Self::Tcp(to) => to.is_none(),
            Self::Grpc(grpc) => grpc.to.is_none(),
            Self::Ttl(_) | Self::Command(_) => false,
        }
    }

    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Http(_) => "http",
            Self::Tcp(_) => "tcp",
            Self::Grpc(_) => "grpc",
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
        let method = method.parse().map_err(|_| format!("{method:?} is not a method; use GET"))?;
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
            follows_redirects: given.consul.follows_redirects,
        })
    }
}

impl Grpc {
    fn new(text: &str, given: &CheckDefinition) -> Result<Self, String> {
        let (to, service) = text.trim().split_once('/').unwrap_or((text, ""));
        if service.len() > MAX_GRPC_SERVICE {
            return Err(format!("the name of a gRPC service has up to {MAX_GRPC_SERVICE} bytes"));
        }
        let (uses_tls, skips_verification) = (given.grpc_use_tls, given.tls_skip_verify);
        Ok(Self { to: place(to)?, service: service.to_owned(), uses_tls, skips_verification })
    }
}

const MAX_GRPC_SERVICE: usize = 1024;

/// Parses `HOST:PORT`. An empty text means the address of the service.
fn place(text: &str) -> Result<Option<String>, String> {
    let to = text.trim();
    match to.rsplit_once(':') {
        _ if to.is_empty() => Ok(None),
        Some((host, port)) if port.parse::<u16>().is_ok() => {
            Ok(Some(format!("{}:{port}", if host.is_empty() { "localhost" } else { host })))
        }
        _ => Err(format!("{to:?} is not an address to connect to; write HOST:PORT")),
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
