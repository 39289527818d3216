//! The client of a request: the permissions of its token, and its line in the audit log.

use std::sync::Arc;

use axum::RequestExt as _;
use axum::extract::{MatchedPath, RawPathParams, Request};
use axum::http::Method;
use axum::response::Response;

use crate::agent::Agent;
use crate::agent::audit::{Peer, Record};
use crate::api::services::{CheckDefinition, ServiceDefinition};
use crate::error::{Code, Error};
use crate::settings::grants::{Grant, Resource, Rule};
use crate::settings::tokens::Token;

/// A client that has passed the rule of its endpoint. The handler applies the token's prefixes.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) grant: Arc<Grant>,
    pub(crate) record: Arc<Record>,
}

/// Begins the record of an HTTP request. Its resource is the variable part of the path.
pub(crate) async fn record(agent: &Agent, api: &'static str, request: &mut Request) -> Arc<Record> {
    let peer = request.extensions().get().copied().unwrap_or(Peer::Unix(None));
    if !agent.audit.is_on() {
        return Arc::new(agent.audit.begin(api, peer, String::new()));
    }
    let operation = format!("{} {}", method(request), route(request).unwrap_or("elsewhere"));
    let record = agent.audit.begin(api, peer, operation);
    if let Ok(parts) = request.extract_parts::<RawPathParams>().await {
        let public = parts.iter().filter(|(name, _)| *name != "ticket").map(|(_, value)| value);
        record.set_resource(Vec::from_iter(public).join("/"));
    }
    Arc::new(record)
}

/// Ends the record with the result in a response.
pub(crate) fn note_response(record: &Record, response: &Response) {
    let status = response.status();
    let code = response.extensions().get().copied().unwrap_or(Code::InvalidRequest);
    record.respond((status.is_client_error() || status.is_server_error()).then_some(code));
}

pub(crate) fn route(request: &Request) -> Option<&str> {
    request.extensions().get().map(MatchedPath::as_str)
}

/// Returns the method, or OpenTelemetry's word for one that a client has made up.
pub(crate) fn method(request: &Request) -> &'static str {
    match *request.method() {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        _ => "_OTHER",
    }
}

impl Caller {
    /// Fails unless the token exists and passes the rule.
    pub(crate) fn admit(
        agent: &Agent,
        record: &Arc<Record>,
        token: Option<&Token>,
        rule: Rule,
    ) -> Result<Self, Error> {
        let grant = agent.access.authenticate(token)?;
        record.set_token(&grant.name);
        grant.admit(rule).map(|()| Self { grant, record: Arc::clone(record) })
    }

    /// Checks a name that is not in the path, and makes it the resource of the record.
    pub(crate) fn check_write(&self, resource: Resource, name: &str) -> Result<(), Error> {
        self.record.set_resource(name);
        self.grant.check_write(resource, name)
    }

    /// Checks the service that has this ID on the agent, or else the ID itself.
    pub(crate) fn check_service_id(&self, agent: &Agent, id: &str) -> Result<(), Error> {
        if !self.grant.is_limited() {
            return Ok(());
        }
        let service = agent.offers.services().into_iter().find(|service| service.id == id);
        self.grant.check_write(Resource::Service, service.as_ref().map_or(id, |it| &it.name))
    }

    /// Checks a new service. All applications on an agent share the IDs of services and checks, so
    /// those need the prefix too. Otherwise, one application could occupy the IDs of another.
    pub(crate) fn check_registration(
        &self,
        agent: &Agent,
        given: &ServiceDefinition,
    ) -> Result<(), Error> {
        let name = given.name.trim();
        let id = given.id.clone().unwrap_or_else(|| name.to_ascii_lowercase());
        self.check_write(Resource::Service, name)?;
        self.record.set_resource(&id);
        self.check_new_id(&id)?;
        self.check_service_id(agent, &id)?;
        given.checks.iter().flatten().try_for_each(|check| self.check_new_check(check))
    }

    pub(crate) fn check_new_check(&self, check: &CheckDefinition) -> Result<(), Error> {
        let id = check.id.as_deref();
        id.map_or(Ok(()), |id| self.check_new_id(id.strip_prefix("service:").unwrap_or(id)))
    }

    fn check_new_id(&self, id: &str) -> Result<(), Error> {
        self.grant.check_write(Resource::Service, id).map_err(|Error { code, detail }| {
            Error::new(code, format!("the IDs of services and checks need a prefix too: {detail}"))
        })
    }
}
