//! The HTTP client of the commands.

mod dial;
mod failover;
mod follow;
mod route;
#[cfg(unix)]
mod socket;
mod streams;
mod tls;

use std::fmt::Write;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::sync::lock;
use mingle::transport::unstable::explain;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use tokio_rustls::rustls;
use ureq::http::{Method, Response, StatusCode, header};
use ureq::{Agent, Body, Error, RequestBuilder};

pub(crate) use self::follow::{Step, gap_json, gap_line};
use self::route::Route;
pub(crate) use self::streams::read_ahead;
use crate::api::Problem;
use crate::exit::Failure;
use crate::output;
use crate::process::unit;
use crate::settings::access;
use crate::settings::cli::AgentAddress;
use crate::settings::endpoint::{self, Plaintext, Target};
use crate::settings::local::{Layout, UNIT_SOCKET};
use crate::settings::tokens::Tokens;

/// A client for the agents of `--http`.
#[derive(Clone)]
pub(crate) struct Client {
    routes: Arc<[Route]>,
    /// The connections and the address of the route in use.
    http: Agent,
    target: Target,
    token_file: Option<PathBuf>,
    /// The setup of `mingle init`, unless the user has named the agent and its token.
    setup: Option<Layout>,
    /// The header for the token that the file contained when it was last read.
    authorization: Arc<Mutex<Option<String>>>,
    timeout: Duration,
    /// A shorter time for connecting, while another route remains.
    connect_within: Option<Duration>,
    deadline: Option<Instant>,
    reconnects: bool,
    is_backup: bool,
}

/// A successful response, with a client for the agent that has sent it.
type Accepted = (Client, Response<Body>);

fn answer<T: DeserializeOwned>((client, response): Accepted) -> Result<T, Failure> {
    serde_json::from_slice(&client.body(response)?).map_err(|_| client.not_an_agent())
}

/// Returns `true` if TLS failed.
fn is_tls_error(error: &Error) -> bool {
    match error {
        Error::Tls(_) | Error::Rustls(_) => true,
        Error::Io(error) => error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()),
        _ => false,
    }
}

/// Returns the cause of a failed handshake, and its remedy.
fn tls_cause(error: &Error) -> String {
    let inner = match error {
        Error::Rustls(inner) => Some(inner),
        Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
        _ => None,
    };
    inner.map_or_else(|| error.to_string(), |inner| explain(inner).to_string())
}

/// Returns `true` if the server does not use TLS.
fn uses_no_tls(error: &Error) -> bool {
    is_tls_error(error) && error.to_string().contains("InvalidContentType")
}

/// Returns `true` if the server closed the connection without a valid response.
fn closed_early(error: &Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match error {
        Error::Protocol(_) => true,
        Error::Io(error) => [BrokenPipe, ConnectionReset, UnexpectedEof].contains(&error.kind()),
        _ => false,
    }
}

/// Encodes a text as one segment of a path, or as the value of a parameter.
pub(crate) fn encode(name: &str) -> String {
    let mut segment = String::with_capacity(name.len());
    for byte in name.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                segment.push(char::from(byte));
            }
            _ => {
                let _ = write!(segment, "%{byte:02X}");
            }
        }
    }
    segment
}

/// The fields that every member has in JSON.
#[derive(Deserialize)]
struct MemberLike {
    #[serde(rename = "name")]
    _name: IgnoredAny,
    #[serde(rename = "state")]
    _state: IgnoredAny,
}

/// The time for a connection to the last agent. A command that may take a minute must not wait that long
/// for an address that drops packets.
const LAST_CONNECT: Duration = Duration::from_secs(10);

/// The longest response, in bytes. Far more than a list of all members takes.
const MAX_ANSWER: u64 = 1 << 30;

/// Returns the header for the token in this file.
fn authorization(file: Option<&Path>) -> Result<Option<String>, Failure> {
    Ok(file.map(Tokens::read).transpose()?.map(|tokens| tokens.strongest().header()))
}

impl Client {
    /// Makes a client whose requests fail after `timeout`.
    pub(crate) fn new(agent: &AgentAddress, timeout: Duration) -> Result<Self, Failure> {
        let plaintext = if agent.http_insecure { Plaintext::Anywhere } else { Plaintext::Here };
        let given = agent.http.as_deref().map(|it| Target::parse_list(it, plaintext));
        let given = given.transpose()?.unwrap_or_default();
        let is_socket = matches!(given[..], [] | [Target::Socket(_)]);
        let found = (is_socket && agent.http_token_file.is_none()).then(Layout::find);
        let (setup, contact) = found.transpose()?.flatten().unzip();
        let contact = contact.filter(|contact| {
            let socket = Target::Socket(contact.socket.clone());
            given.iter().all(|given| *given == socket) && contact.is_permitted()
        });
        let (mut targets, token_file) = match contact {
            Some(contact) => (vec![Target::Socket(contact.socket)], Some(contact.token_file)),
            None => (given, agent.http_token_file.clone()),
        };
        if targets.is_empty() {
            targets.push(Target::Url(format!("http://{}", endpoint::DEFAULT)));
        }
        let authorization = Arc::new(Mutex::new(authorization(token_file.as_deref())?));
        let trust = agent.http_ca.as_deref().map(access::trust_unrevoked).transpose()?;
        let routes = targets.into_iter().map(|target| Route::new(target, trust.as_ref()));
        let routes: Arc<[Route]> = routes.collect::<Result<_, _>>()?;
        Ok(Self {
            http: routes[0].http.clone(),
            target: routes[0].target.clone(),
            routes,
            token_file,
            setup,
            authorization,
            timeout,
            connect_within: None,
            deadline: None,
            reconnects: false,
            is_backup: false,
        })
    }

    /// Returns a client whose requests fail after another time.
    pub(crate) fn within(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a client whose requests and streams fail at the deadline at the latest.
    pub(crate) fn until(&self, deadline: Option<Instant>) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// Reads the token file again, and returns the header for its token.
    fn read_token(&self) -> Result<Option<String>, Failure> {
        let header = authorization(self.token_file.as_deref())?;
        lock(&self.authorization).clone_from(&header);
        Ok(header)
    }

    fn url(&self, path: &str) -> String {
        match &self.target {
            Target::Url(url) => format!("{url}{path}"),
            Target::Socket(_) => format!("http://127.0.0.1{path}"),
        }
    }

    /// Sends a request with the token. If the agent rejects that token and the file contains another
    /// one, it repeats the request.
    fn send<B>(
        &self,
        request: impl Fn() -> RequestBuilder<B>,
        finish: impl Fn(RequestBuilder<B>) -> Result<Response<Body>, Error>,
    ) -> Result<Response<Body>, Error> {
        let attempt = |authorization: Option<&String>| match authorization {
            Some(value) => finish(request().header(header::AUTHORIZATION, value)),
            None => finish(request()),
        };
        let sent = lock(&self.authorization).clone();
        let response = attempt(sent.as_ref())?;
        // A pipe can be read only once, and then the rejection is the more useful error.
        if response.status() == StatusCode::UNAUTHORIZED
            && let Ok(current) = self.read_token()
            && current != sent
        {
            return attempt(current.as_ref());
        }
        Ok(response)
    }

    /// Limits the time for the whole response.
    fn limited<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let left = self.left().map_or(self.timeout, |left| left.min(self.timeout));
        let connect = self.connect_within.unwrap_or(LAST_CONNECT);
        request.config().timeout_global(Some(left)).timeout_connect(Some(connect)).build()
    }

    /// Returns the time until the deadline.
    fn left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        answer(self.send_get(path, &[])?)
    }

    fn send_get(&self, path: &str, query: &[(&str, &str)]) -> Result<Accepted, Failure> {
        self.call((Method::GET, path), |it| {
            let request = || it.limited(it.http.get(it.url(path)));
            it.send(request, |request| request.query_pairs(query.iter().copied()).call())
        })
    }

    /// Sends a GET request, and fails unless it succeeds.
    pub(crate) fn check(&self, path: &str) -> Result<(), Failure> {
        let (client, response) = self.send_get(path, &[])?;
        client.body(response).map(drop)
    }

    /// Returns the agent's response for the members that match a query, ordered by name. The text
    /// was checked to be a JSON list of members.
    pub(crate) fn members(&self, query: &[(&str, &str)]) -> Result<String, Failure> {
        let (client, response) = self.send_get("/v1/members", query)?;
        let text = String::from_utf8(client.body(response)?).map_err(|_| client.not_an_agent())?;
        serde_json::from_str::<Vec<MemberLike>>(&text).map_err(|_| client.not_an_agent())?;
        Ok(text)
    }

    /// Returns the error for a stream that broke off without an `end` event.
    pub(crate) fn lost(&self) -> Failure {
        Failure::Unreachable(format!(
            "lost the connection to the agent at {}: see its log",
            self.target
        ))
    }

    pub(crate) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: impl Serialize,
    ) -> Result<T, Failure> {
        answer(self.call((Method::POST, path), |it| {
            it.send(|| it.limited(it.http.post(it.url(path))), |request| request.send_json(&body))
        })?)
    }

    /// Sends a body that is JSON already.
    pub(crate) fn post_text<T: DeserializeOwned>(
        &self,
        path: &str,
        json: &str,
    ) -> Result<T, Failure> {
        answer(self.call((Method::POST, path), |it| {
            let request = || it.limited(it.http.post(it.url(path)));
            it.send(request, |request| request.content_type("application/json").send(json))
        })?)
    }

    pub(crate) fn put<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> Result<T, Failure> {
        answer(self.call((Method::PUT, path), |it| {
            it.send(|| it.limited(it.http.put(it.url(path))), |request| request.send(body))
        })?)
    }

    pub(crate) fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        answer(self.call((Method::DELETE, path), |it| {
            it.send(|| it.limited(it.http.delete(it.url(path))), |request| request.call())
        })?)
    }

    /// Returns a successful response. Otherwise returns the agent's error.
    fn accepted(
        &self,
        result: Result<Response<Body>, (Error, bool)>,
    ) -> Result<Response<Body>, Failure> {
        let response = result.map_err(|(error, is_sent)| match error {
            Error::Timeout(_) if !is_sent => Failure::Unreachable(format!(
                "the agent at {} did not respond to a connection attempt in time: see its log, \
                 check the network, or select another agent with --http or MINGLE_HTTP",
                self.target
            )),
            Error::HostNotFound => Failure::Unreachable(format!(
                "can't resolve the hostname of {}: check the name in --http or MINGLE_HTTP, and the \
                 DNS settings",
                self.target
            )),
            error => self.unreachable(&error),
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(match serde_json::from_slice::<Problem>(&self.body(response)?) {
            Ok(problem) if problem.status == 401 => {
                let remedy = match (&self.setup, &self.token_file) {
                    (Some(_), None) => "run the command as root, or ",
                    (Some(_), Some(_)) => {
                        "send the agent SIGHUP if its token file has changed, or "
                    }
                    (None, _) => "",
                };
                let detail = format!(
                    "the token is missing or wrong; {remedy}name its file with --http-token-file \
                     or MINGLE_HTTP_TOKEN_FILE"
                );
                Problem { detail, ..problem }.into()
            }
            Ok(problem) => problem.into(),
            Err(_) if (502..=504).contains(&status.as_u16()) => Failure::Unreachable(format!(
                "the proxy at {} does not reach an agent ({status}): see the logs of both",
                self.target
            )),
            Err(_) => self.not_an_agent(),
        })
    }

    fn body(&self, mut response: Response<Body>) -> Result<Vec<u8>, Failure> {
        let body = response.body_mut().with_config().limit(MAX_ANSWER).read_to_vec();
        body.map_err(|error| self.unreachable(&error))
    }

    fn unreachable(&self, error: &Error) -> Failure {
        if let Error::Http(error) = error {
            return Failure::Invalid(format!("can't make the request: {error}; shorten its names"));
        }
        let target = &self.target;
        let within = match error {
            _ if self.left() == Some(Duration::ZERO) => "in time".to_owned(),
            Error::Timeout(ureq::Timeout::Global) => format!("within {:?}", self.timeout),
            _ => format!("within {:?}", self.pause()),
        };
        let is_of_unit = match target {
            Target::Url(url) => url.ends_with(endpoint::DEFAULT),
            Target::Socket(path) => path == Path::new(UNIT_SOCKET),
        };
        Failure::Unreachable(match error {
            Error::Timeout(_) => format!(
                "the agent at {target} did not respond {within}, and may still apply a change: \
                 see its log, or select another agent with --http or MINGLE_HTTP"
            ),
            Error::Io(error)
                if error.kind() == ErrorKind::PermissionDenied
                    && matches!(target, Target::Socket(_)) =>
            {
                format!(
                    "this user may not open {target}: run the command as root or as the agent's user"
                )
            }
            _ if uses_no_tls(error) => {
                format!("the agent at {target} does not use TLS: write http:// instead of https://")
            }
            _ if is_tls_error(error) => format!(
                "the certificate of the agent at {target} does not match --http-ca: {}",
                tls_cause(error)
            ),
            _ if closed_early(error) => format!(
                "the server at {target} closed the connection without an HTTP response: the agent \
                 may have just stopped, this may be its gossip port, or it may need https://"
            ),
            _ if let Some(setup) = &self.setup
                && !setup.is_system
                && *target == Target::Socket(setup.socket.clone()) =>
            {
                let file = output::quoted(&setup.config_file().to_string_lossy());
                format!(
                    "no agent responds at {target}: start it with \"mingle agent --config {file}\""
                )
            }
            _ if *target != Target::Socket(UNIT_SOCKET.into())
                && Path::new(UNIT_SOCKET).exists() =>
            {
                let variable = format!("MINGLE_HTTP=unix:{UNIT_SOCKET}");
                let remedy = if unit::is_unit() {
                    format!("put {variable} into /etc/default/mingle, and restart this unit")
                } else {
                    format!("run \"export {variable}\"")
                };
                format!(
                    "no agent responds at {target}, but the systemd service has a socket: {remedy}"
                )
            }
            _ if is_of_unit && unit::is_installed() => format!(
                "no agent responds at {target}: see \"systemctl status mingle\", or set the \
                 agent's address with --http or MINGLE_HTTP"
            ),
            _ => format!(
                "no agent responds at {target}: start one with \"mingle agent\", or set its \
                 address with --http or MINGLE_HTTP"
            ),
        })
    }

    /// Returns the error for a server that is not an agent.
    pub(crate) fn not_an_agent(&self) -> Failure {
        let target = &self.target;
        Failure::Unreachable(format!(
            "the server at {target} is not a mingle agent: set the agent's address with --http or \
             MINGLE_HTTP"
        ))
    }
}
