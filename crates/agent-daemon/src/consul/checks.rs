//! The checks of members and instances in Consul's JSON. Clients take the worst of them for the status.

use mingle::Member;
use mingle_services::{Check, Doubt, Instance, Service, Status};
use serde_json::{Value, json};

use crate::settings::services::consul::{MEMBER_CHECK, SERVICE_MAINTENANCE};

/// A check with its result.
pub(super) struct Outcome<'a> {
    pub(super) node: &'a str,
    pub(super) service: Option<&'a Service>,
    pub(super) check: &'a Check,
    pub(super) status: Status,
    pub(super) output: &'a str,
}

impl Outcome<'_> {
    pub(super) fn view(&self, index: u64) -> Value {
        let Self { node, service, check: Check { id, kind, name, notes, .. }, status, output } =
            self;
        let (service_id, service_name, tags) =
            service.map_or(("", "", &[][..]), |it| (&*it.id, it.spelling(), &*it.tags));
        // Spring Cloud recognises maintenance by its name.
        let name = match (status, service) {
            (Status::Draining, Some(_)) => "Service Maintenance Mode".to_owned(),
            (Status::Draining, None) => "Node Maintenance Mode".to_owned(),
            _ if !name.is_empty() => name.to_string(),
            (_, Some(_)) => format!("Service '{service_name}' check"),
            (_, None) => id.to_string(),
        };
        json!({
            "Node": node, "CheckID": id, "Name": name, "Status": word(*status), "Notes": notes,
            "Output": output, "Type": if &**kind == "command" { "script" } else { kind },
            "ServiceID": service_id, "ServiceName": service_name, "ServiceTags": tags,
            "CreateIndex": 1, "ModifyIndex": index,
        })
    }
}

/// Consul has no status for draining.
const fn word(status: Status) -> &'static str {
    if matches!(status, Status::Draining) { Status::Critical } else { status }.as_str()
}

/// Returns the checks of an instance's member, as far as they count for the instance.
pub(super) fn of_its_node(instance: &Instance, index: u64) -> Vec<Value> {
    let doubt = instance.doubt.filter(|it| {
        matches!(it, Doubt::Suspect | Doubt::Dead | Doubt::CutOff | Doubt::Restarting)
    });
    let output = doubt.map_or_else(|| "its member is alive".to_owned(), |it| it.to_string());
    let listed = instance.checks().into_iter().flatten().filter(|it| it.0.service.is_none());
    node(&instance.member, (doubt.map_or(Status::Passing, Doubt::status), &output), listed, index)
}

/// Returns the checks of a member that offers no service.
pub(super) fn of_node<'a>(
    member: &Member,
    listed: impl Iterator<Item = (&'a Check, Status)>,
) -> Vec<Value> {
    let status = if member.state.is_live() { Status::Passing } else { Status::Critical };
    node(member.name(), (status, &format!("the member is {}", member.state)), listed, 1)
}

fn node<'a>(
    node: &str,
    (status, output): (Status, &str),
    listed: impl Iterator<Item = (&'a Check, Status)>,
    index: u64,
) -> Vec<Value> {
    let mut membership = Check::new(MEMBER_CHECK, None, "");
    membership.name = "Serf Health Status".into();
    let first = Outcome { node, service: None, check: &membership, status, output }.view(index);
    let output = "see /v1/agent/checks on its member";
    let view = |(check, status)| Outcome { node, service: None, check, status, output }.view(index);
    [first].into_iter().chain(listed.map(view)).collect()
}

/// Returns the checks of an instance itself. One more stands for its status, unless the listed ones explain that.
pub(super) fn of_service(instance: &Instance, index: u64) -> Vec<Value> {
    let doubt = instance.doubt.filter(|it| matches!(it, Doubt::Leaving | Doubt::Outdated));
    let status = doubt.map_or(instance.reported, |it| instance.reported.max(it.status()));
    let (node, service) = (&*instance.member, &*instance.service);
    let is_explained = instance.checks().is_some_and(|mut all| match status {
        Status::Passing => true,
        Status::Draining => all.any(|(_, listed)| listed == status),
        Status::Warning | Status::Critical => all.any(|(_, listed)| listed >= status),
    });
    let (prefix, kind) = match (status, instance.checks()) {
        (Status::Draining, _) => (SERVICE_MAINTENANCE, "maintenance"),
        (_, None) => ("service:", ""),
        (_, Some(_)) => ("_service_status:", ""),
    };
    let summary = Check::new(&format!("{prefix}{}", service.id), Some(&service.id), kind);
    let listed = instance.checks().into_iter().flatten().filter(|it| it.0.service.is_some());
    let output = &format!("see \"mingle why --service {}\"", service.name);
    let view = |(check, status)| {
        Outcome { node, service: Some(service), check, status, output }.view(index)
    };
    listed.chain((!is_explained).then_some((&summary, status))).map(view).collect()
}
