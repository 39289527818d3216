//! Checks every request before it reaches a handler, and parses its parameters.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::IntoResponse as _;

use super::parameters::Parameters;
use super::{Answer, Consul, Refusal};
use crate::error::{Code, Error};
use crate::listener::slots::{Busy, Purpose};
use crate::settings::access::{Access, Reach};
use crate::settings::tokens::{Scope, Token};

pub(super) async fn guard(
    State(consul): State<Arc<Consul>>,
    mut request: Request,
    next: Next,
) -> Answer {
    let access = &consul.agent.access;
    let (token, parameters) = Parameters::parse(request.uri(), &consul.datacenter);
    let token = token_of(request.headers(), token.as_deref());
    // All routes that change something concern services, so the method decides.
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    let scope = if is_read { Scope::Read } else { Scope::Write };
    check_site(access, &request).and_then(|()| access.authorize(token.as_ref(), scope))?;
    // A path that does not exist says so, whatever its parameters are.
    let is_routed = request.extensions().get::<MatchedPath>().is_some();
    let parameters = if is_routed { parameters? } else { Parameters::default() };
    let purpose = match (is_read, parameters.index) {
        (true, Some(_)) => Purpose::Blocking,
        (true, None) => Purpose::Read,
        (false, _) => Purpose::Write,
    };
    let _busy = Busy::begin(request.extensions(), purpose)
        .inspect_err(|_| _ = access.connections_refused.fetch_add(1, Ordering::Relaxed))?;
    request.extensions_mut().insert(parameters);
    let response = next.run(request).await;
    // A reload may have removed the token while the request waited.
    let mut response = access
        .authorize(token.as_ref(), scope)
        .map_or_else(|it| Refusal(it).into_response(), |()| response);
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}

fn token_of(headers: &HeaderMap, parameter: Option<&str>) -> Option<Token> {
    let header = |name| headers.get(name)?.to_str().ok().filter(|text| !text.is_empty());
    match header("x-consul-token").or(parameter) {
        Some(text) => Token::new(text),
        None => Token::in_header(header("authorization")?),
    }
}

/// Refuses requests that a web page has started. Without a token, the listener is on the loopback, and
/// a page could also reach it through a name of its own.
fn check_site(access: &Access, request: &Request) -> Result<(), Error> {
    let headers = request.headers();
    let site = headers.get("sec-fetch-site");
    if headers.contains_key(header::ORIGIN) || site.is_some_and(|site| site != "none") {
        return Err(Error::new(Code::ForeignSite, "web pages cannot use Consul's routes"));
    }
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    if access.token().is_none()
        && !host.is_some_and(|host| access.is_own_host(host, Reach::Loopback))
    {
        let detail = "the Host header does not name this agent; use its IP address or localhost, or allow \
                      the name with --http-allowed-host";
        return Err(Error::new(Code::ForeignSite, detail));
    }
    Ok(())
}
