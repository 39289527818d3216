//! Checks every request before it reaches a handler: its token, and the site that it comes from.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use futures_util::StreamExt as _;
use tracing::field::Empty;
use tracing::{Instrument, Span, info_span};

use super::parameters::AgentState;
use super::rules;
use crate::agent::Agent;
use crate::agent::audit::Record;
use crate::api::council::MAX_ADDITION;
use crate::error::{Code, Error};
use crate::listener::caller::{self, Caller};
use crate::listener::guards::{self, only};
use crate::listener::slots::Purpose;
use crate::settings::access::{Access, Reach};
use crate::settings::grants::{Rule, Scope};
use crate::settings::tokens::Token;

/// Rejects requests without the token or from other web sites, and limits the time for the others.
pub(super) async fn guard(State(agent): AgentState, request: Request, next: Next) -> Response {
    let span = span(&request);
    let response = answer(&agent, request, next).instrument(span.clone()).await;
    // OpenTelemetry has only signed integers.
    span.record("http.response.status_code", i64::from(response.status().as_u16()));
    response
}

/// Returns the span of a request, with the field names of OpenTelemetry. It has the route and not
/// the path, because clients can make up any number of paths. For an event stream it ends when the
/// response begins.
fn span(request: &Request) -> Span {
    let route = request.extensions().get().map_or("elsewhere", MatchedPath::as_str);
    let method = caller::method(request);
    info_span!(
        "request",
        otel.name = format!("{method} {route}"),
        otel.kind = "server",
        http.request.method = method,
        http.route = route,
        http.response.status_code = Empty
    )
}

async fn answer(agent: &Agent, mut request: Request, next: Next) -> Response {
    let record = caller::record(agent, "http", &mut request).await;
    let result = admit(agent, &record, request, next).await;
    let mut response = result.unwrap_or_else(|error| guards::reject::<Error>(&agent.access, error));
    caller::note_response(&record, &response);
    if response.status() == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    guards::protect(response)
}

async fn admit(
    agent: &Agent,
    record: &Arc<Record>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    check(&agent.access, &request)?;
    let (purpose, wait) = (purpose(&request), wait(&request));
    if OPEN.contains(&request.uri().path()) {
        record.set_token("-");
        return guards::answer(request, next, purpose, wait).await;
    }
    let token = only(request.headers(), &header::AUTHORIZATION)?.and_then(Token::in_header);
    let (method, route) = (request.method(), caller::route(&request));
    // Any token may learn that a path does not exist.
    let rule = route.map_or(Some(Rule::any(Scope::Metrics)), |route| rules::of(method, route));
    let caller = Caller::admit(agent, record, token.as_ref(), rule.unwrap_or(Rule::ADMIN))?;
    record.set_change(route.is_some_and(|route| rules::is_change(method, route)));
    let (access, grant) = (Arc::clone(&agent.access), Arc::clone(&caller.grant));
    request.extensions_mut().insert(caller);
    let response = guards::answer(request, next, purpose, wait).await?;
    if !guards::is_stream(&response) {
        return Ok(response);
    }
    // A stream ends when a reload takes permissions from its token.
    let is_granted = move |_: &_| ready(access.still_grants(token.as_ref(), &grant));
    Ok(response.map(|body| Body::from_stream(body.into_data_stream().take_while(is_granted))))
}

/// Returns the time that a request may take beyond the usual limit.
fn wait(request: &Request) -> Duration {
    let route = request.extensions().get().map(MatchedPath::as_str);
    let adds_voter = request.method() == Method::PUT && route == Some("/v1/council/voters/{name}");
    if adds_voter { MAX_ADDITION } else { Duration::ZERO }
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
        "/v1/queries" | "/v1/doctor" => Purpose::Query,
        _ => Purpose::Write,
    }
}

/// Makes browsers ask the user for a password, and then send it with every request.
const CHALLENGE: &str = "Basic realm=\"mingle\", charset=\"UTF-8\"";

/// In this header, browsers say which site started the request.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Paths that need no token, because supervisors have none.
const OPEN: [&str; 2] = ["/healthz", "/readyz"];
/// Paths that other sites, such as a dashboard, may link to.
const LINKED: [&str; 4] = ["/", "/healthz", "/metrics", "/readyz"];

/// Rejects requests that a page of another site has started.
///
/// Such a page can send requests from the browser of a user who has access, and the browser adds
/// the token. It cannot forge these headers, however: `Host` reveals a foreign name that resolves
/// to the agent, and `Origin` and `Sec-Fetch-Site` reveal the site of the page.
/// [`super::body::Body`] checks `Content-Type`.
fn check(access: &Access, request: &Request) -> Result<(), Error> {
    let (method, headers) = (request.method(), request.headers());
    let forbid = |detail: &str| Err(Error::new(Code::ForeignSite, detail));
    let host = only(headers, &header::HOST)?;
    if !host.is_some_and(|host| access.is_own_host(host, access.reach)) {
        return forbid(
            "the Host header does not name this agent; use its IP address or localhost, or allow \
             the name with --http-allowed-host",
        );
    }
    let origin = only(headers, &header::ORIGIN)?;
    if origin.is_some() && own(origin, access) != host {
        return forbid("the Origin header names another site; send the request without it");
    }
    // Another site cannot read the response, but its requests would still cost the agent work.
    let is_linked = LINKED.contains(&request.uri().path());
    let is_linked = is_linked && [Method::GET, Method::HEAD].contains(method);
    let site = only(headers, &SEC_FETCH_SITE)?;
    if !is_linked && !matches!(site, None | Some("same-origin" | "none")) {
        return forbid(
            "another web site started this request; open the agent's web UI at / instead",
        );
    }
    Ok(())
}

/// Returns the host of an `Origin`, if its scheme is one that the agent's own page can have.
fn own<'a>(origin: Option<&'a str>, access: &Access) -> Option<&'a str> {
    let origin = origin?;
    let secure = origin.strip_prefix("https://");
    match (access.tls().is_some(), access.reach) {
        (true, _) => secure,
        // A proxy in front of the agent may add TLS.
        (false, Reach::Network) => secure.or_else(|| origin.strip_prefix("http://")),
        (false, Reach::Loopback | Reach::Socket) => origin.strip_prefix("http://"),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Uri;
    use axum::response::IntoResponse as _;

    use super::*;

    /// Returns the status of the error, if a request with these headers is rejected.
    fn refused(method: &Method, headers: &[(&'static str, &str)]) -> Option<u16> {
        refused_at("/", method, headers)
    }

    fn refused_at(
        path: &'static str,
        method: &Method,
        headers: &[(&'static str, &str)],
    ) -> Option<u16> {
        let mut request = Request::default();
        *request.uri_mut() = Uri::from_static(path);
        *request.method_mut() = method.clone();
        for (name, value) in headers {
            request.headers_mut().append(HeaderName::from_static(name), value.parse().unwrap());
        }
        check(&Access::loopback(), &request)
            .err()
            .map(|error| error.into_response().status().as_u16())
    }

    const HOST: (&str, &str) = ("host", "127.0.0.1:7374");

    #[test]
    fn only_loopback_hosts_are_accepted() {
        let accepted =
            ["127.0.0.1", "127.9.9.9:1", "[::1]:7374", "[::1]", "localhost", "LOCALHOST:1"];
        let foreign = ["example.org", "127.0.0.1.example.org", "10.0.0.1:7374", "", "localhost:x"];
        for host in accepted {
            assert_eq!(refused(&Method::GET, &[("host", host)]), None, "{host:?}");
        }
        for host in foreign {
            assert_eq!(refused(&Method::GET, &[("host", host)]), Some(403), "{host:?}");
        }
        assert_eq!(refused(&Method::GET, &[]), Some(403));
        assert_eq!(refused(&Method::GET, &[HOST, HOST]), Some(400));
    }

    #[test]
    fn other_origins_are_refused() {
        for origin in ["http://example.org", "null", "https://127.0.0.1:7374", "http://127.0.0.1"] {
            let origin = ("origin", origin);
            assert_eq!(refused(&Method::GET, &[HOST, origin]), Some(403), "{origin:?}");
            assert_eq!(refused(&Method::POST, &[HOST, origin]), Some(403), "{origin:?}");
        }
        let own = ("origin", "http://127.0.0.1:7374");
        assert_eq!(refused(&Method::POST, &[HOST, own]), None);
        assert_eq!(refused(&Method::POST, &[HOST, own, own]), Some(400));
    }

    #[test]
    fn other_sites_may_link_to_the_page_and_start_nothing_else() {
        let table = [
            ("cross-site", Some(403)),
            ("same-site", Some(403)),
            ("same-origin", None),
            ("none", None),
        ];
        for (site, expected) in table {
            let site = ("sec-fetch-site", site);
            assert_eq!(refused(&Method::POST, &[HOST, site]), expected, "{site:?}");
            assert_eq!(
                refused_at("/v1/members", &Method::GET, &[HOST, site]),
                expected,
                "{site:?}"
            );
            assert_eq!(refused_at("/", &Method::GET, &[HOST, site]), None, "{site:?}");
        }
    }
}
