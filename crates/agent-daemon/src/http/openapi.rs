//! Generates `api/openapi.json`. The types in [`crate::api`] and the handlers
//! describe themselves; `openapi.md` has the rules that hold for all of them.

use std::sync::LazyLock;

use utoipa::openapi::path::{PathItem, Paths};
use utoipa::openapi::schema::{Components, Schema, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{self, InfoBuilder, RefOr};
use utoipa::{Modify, OpenApi};

// A module in the list below would become a tag, by which generated clients name their classes.
use super::itself::__path_document;
use super::{
    cluster_keys, council, doctor, health, itself, jobs, joining, leases, logs, members, messages,
    metrics, network, offers, services, settings, stores, watch, why,
};
use crate::api::council::TurnEvent;
use crate::api::keys::RotationStep;
use crate::api::problem_docs;
use crate::api::{
    AnswerView, ChangeEvent, Details, EntryEvent, GapEvent, LogLine, Problem, QueryView,
    SnapshotEvent, StatusEvent, UserEventView,
};
use crate::error::Code;
use crate::settings::choices::LogLevel;

#[derive(OpenApi)]
#[openapi(
    paths(
        members::list,
        members::one,
        why::of,
        why::recorder,
        doctor::examine,
        doctor::diagnostics,
        network::rtt,
        network::coordinates,
        network::reachability,
        itself::itself,
        itself::stats,
        watch::watch,
        logs::follow,
        messages::receive,
        messages::send,
        messages::ask,
        messages::answer,
        services::list,
        services::instances,
        services::owners,
        services::explain,
        services::watch_services,
        services::watch_instances,
        services::targets,
        offers::offers,
        offers::offer,
        offers::withdraw,
        offers::drain,
        offers::resume,
        offers::report,
        stores::stores,
        stores::entries,
        stores::value,
        stores::put,
        stores::put_all,
        stores::remove,
        stores::remove_prefix,
        stores::watch_store,
        council::status,
        council::init,
        council::add_voter,
        council::backlog,
        council::remove_voter,
        council::recover,
        leases::holder,
        leases::acquire,
        leases::renew,
        leases::release,
        leases::revoke,
        leases::revoke_all,
        jobs::inquire,
        jobs::forget,
        jobs::forget_all,
        jobs::report,
        itself::tags,
        joining::join,
        joining::leave,
        joining::announce_leaving,
        joining::force_leave,
        joining::force_leave_batch,
        settings::keys,
        settings::change_keys,
        cluster_keys::list,
        cluster_keys::change,
        cluster_keys::rotate,
        settings::reload,
        metrics::page,
        health::alive,
        health::ready,
        document,
    ),
    components(schemas(
        Problem,
        SnapshotEvent,
        ChangeEvent,
        GapEvent,
        StatusEvent,
        LogLine,
        UserEventView,
        QueryView,
        AnswerView,
        RotationStep,
        EntryEvent,
        TurnEvent,
        LogLevel,
        Code,
        Details,
    )),
    modifiers(&About)
)]
struct Document;

/// Adds what all paths have in common: the general rules and the token.
struct About;

impl Modify for About {
    fn modify(&self, document: &mut openapi::OpenApi) {
        document.info = InfoBuilder::new()
            .title("mingle agent")
            .version(env!("CARGO_PKG_VERSION"))
            .description(Some(
                include_str!("openapi.md").replace("{codes}\n", &problem_docs::table()),
            ))
            .build();
        document.servers = None;
        flatten_details(document.components.get_or_insert_default());
        allow_empty_flags(&mut document.paths);
        let schemes = [("bearer", HttpAuthScheme::Bearer), ("password", HttpAuthScheme::Basic)];
        let components = document.components.get_or_insert_default();
        for (name, scheme) in schemes {
            components.add_security_scheme(name, SecurityScheme::Http(Http::new(scheme)));
        }
        let needed = |name| SecurityRequirement::new(name, Vec::<String>::new());
        // The empty requirement is for agents without a token.
        let none = SecurityRequirement::default();
        document.security = Some(vec![none, needed("bearer"), needed("password")]);
    }
}

/// Describes what [`flag`](super::parameters::flag) accepts besides `true` and `false`.
fn allow_empty_flags(paths: &mut Paths) {
    let operations = paths.paths.values_mut();
    let operations =
        operations.flat_map(|PathItem { get, put, post, delete, .. }| [get, put, post, delete]);
    for parameter in operations.flatten().flat_map(|it| it.parameters.iter_mut().flatten()) {
        if let RefOr::T(parameter) = parameter
            && let Some(RefOr::T(Schema::Object(schema))) = &parameter.schema
            && schema.schema_type == Type::Boolean.into()
        {
            // utoipa has no field for it.
            parameter.extensions = Some([("allowEmptyValue", true)].into_iter().collect());
        }
    }
}

/// Describes the details of an event as what they are: optional fields of the event.
fn flatten_details(components: &mut Components) {
    let details = components.schemas.remove("Details");
    let event = components.schemas.get_mut("DecisionView");
    let (Some(RefOr::T(Schema::OneOf(details))), Some(RefOr::T(Schema::Object(event)))) =
        (details, event)
    else {
        unreachable!("the types of events are described")
    };
    for variant in details.items {
        let RefOr::T(Schema::Object(variant)) = variant else { continue };
        for (name, mut field) in variant.properties {
            match &mut field {
                RefOr::Ref(link) => {
                    link.description = variant.description.clone().unwrap_or_default();
                }
                RefOr::T(Schema::Object(field)) => {
                    field.description.clone_from(&variant.description);
                }
                RefOr::T(_) => {}
            }
            event.properties.insert(name, field);
        }
    }
}

pub(crate) static DOCUMENT: LazyLock<openapi::OpenApi> = LazyLock::new(Document::openapi);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn every_route_is_described() {
        let routes = include_str!("routes.rs").split(".route").skip(1);
        let path = |text: &'static str| text.split('"').nth(1).unwrap();
        let is_page = |path: &&str| *path == "/" || path.starts_with("/page/");
        let routes: BTreeSet<_> = routes
            .map(path)
            .filter(|path| !is_page(path))
            .map(|path| path.replace('*', ""))
            .collect();
        let described: BTreeSet<_> = DOCUMENT.paths.paths.keys().cloned().collect();
        assert_eq!(routes, described);
    }

    #[test]
    fn only_a_flag_may_be_empty() {
        let targets = serde_json::to_value(&DOCUMENT.paths.paths["/v1/targets"]).unwrap();
        let all = targets["get"]["parameters"].as_array().unwrap().iter();
        let flags = all.filter(|it| it["allowEmptyValue"] == true).map(|it| &it["name"]);
        assert_eq!(Vec::from_iter(flags), ["healthy", "agents"]);
    }

    /// Returns every value of `$ref` in a document.
    fn references(value: &Value) -> Vec<&str> {
        match value {
            Value::Object(fields) => {
                let own = fields.get("$ref").and_then(Value::as_str);
                own.into_iter().chain(fields.values().flat_map(references)).collect()
            }
            Value::Array(items) => items.iter().flat_map(references).collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
        }
    }

    #[test]
    fn every_reference_points_into_the_document() {
        let document = serde_json::to_value(&*DOCUMENT).unwrap();
        let references = references(&document);
        assert!(references.len() > 20, "{references:?}");
        for reference in references {
            let part = reference.strip_prefix('#').and_then(|path| document.pointer(path));
            assert!(part.is_some(), "{reference}");
        }
    }
}
