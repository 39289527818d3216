//! Checks every request before it reaches a handler, and parses its parameters.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, Method, header};
use axum::middleware::Next;
use axum::response::Response;

use super::parameters::Parameters;
use super::{Consul, REPORT, Refusal, rules};
use crate::agent::audit::Record;
use crate::error::{Code, Error};
use crate::listener::caller::{self, Caller};
use crate::listener::guards::{self, only};
use crate::listener::slots::Purpose;
use crate::settings::access::{Access, Reach};
use crate::settings::grants::{Rule, Scope};
use crate::settings::tokens::Token;

pub(super) async fn guard(
    State(consul): State<Arc<Consul>>,
    mut request: Request,
    next: Next,
) -> Response {
    let record = caller::record(&consul.agent, "consul", &mut request).await;
    let result = answer(&consul, &record, request, next).await;
    let response =
        result.unwrap_or_else(|error| guards::reject::<Refusal>(&consul.agent.access, error));
    caller::note_response(&record, &response);
    guards::protect(response)
}

async fn answer(
    consul: &Consul,
    record: &Arc<Record>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let access = &consul.agent.access;
    let (token, parameters) = Parameters::parse(request.uri(), &consul.datacenter);
    let token = token_of(request.headers(), token.as_deref())?;
    check_site(access, &request)?;
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    let route = caller::route(&request);
    // A path that does not exist says so, whatever its parameters are.
    let rule = route.map_or(Some(Rule::any(Scope::Metrics)), |route| rules::of(is_read, route));
    let rule = rule.unwrap_or(Rule::ADMIN);
    let caller = Caller::admit(&consul.agent, record, token.as_ref(), rule)?;
    record.set_change(!is_read && route.is_some());
    let parameters = if route.is_some() { parameters? } else { Parameters::default() };
    let purpose = match (is_read, parameters.index) {
        (true, Some(_)) => Purpose::Blocking,
        (true, None) => Purpose::Read,
        (false, _) if route == Some(REPORT) => Purpose::Vital,
        (false, _) => Purpose::Write,
    };
    let wait = (purpose == Purpose::Blocking).then(|| parameters.wait());
    let grant = Arc::clone(&caller.grant);
    request.extensions_mut().insert(parameters);
    request.extensions_mut().insert(caller);
    let response = guards::answer(request, next, purpose, wait.unwrap_or_default()).await?;
    // A reload may have changed the token while the request waited. A change has happened anyway.
    if is_read && !access.authenticate(token.as_ref())?.covers(&grant) {
        let detail = "the token has lost permissions during this request; send it again";
        return Err(Error::new(Code::MissingScope, detail));
    }
    Ok(response)
}

fn token_of(headers: &HeaderMap, parameter: Option<&str>) -> Result<Option<Token>, Error> {
    let own = only(headers, &HeaderName::from_static("x-consul-token"))?;
    Ok(match own.filter(|text| !text.is_empty()).or(parameter) {
        Some(text) => Token::new(text),
        None => only(headers, &header::AUTHORIZATION)?.and_then(Token::in_header),
    })
}

/// Refuses requests that a web page has started. Without a token, the listener is on the loopback, and
/// a page could also reach it through a name of its own.
fn check_site(access: &Access, request: &Request) -> Result<(), Error> {
    let headers = request.headers();
    let site = headers.get("sec-fetch-site");
    if headers.contains_key(header::ORIGIN) || site.is_some_and(|site| site != "none") {
        return Err(Error::new(Code::ForeignSite, "browsers cannot use the Consul API"));
    }
    let host = only(headers, &header::HOST)?;
    if access.token().is_none()
        && !host.is_some_and(|host| access.is_own_host(host, Reach::Loopback))
    {
        let detail = "the Host header does not name this agent; use its IP address or localhost, or allow \
                      the name with --http-allowed-host";
        return Err(Error::new(Code::ForeignSite, detail));
    }
    Ok(())
}
