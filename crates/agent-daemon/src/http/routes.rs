//! The paths, and their handlers.

use std::future::ready;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::middleware::from_fn_with_state;
use axum::routing::{MethodRouter, delete, get, post, put};

use super::parameters::{AgentState, Name};
use super::{
    body, cluster_keys, council, doctor, guard, health, itself, jobs, joining, leases, logs,
    members, messages, metrics, network, offers, page, services, settings, stores, watch, why,
};
use crate::agent::Agent;
use crate::api::{MAX_BATCH, document};
use crate::error::{Code, Error};

pub(super) fn router(agent: Arc<Agent>) -> Router {
    let voter = get(council::backlog).put(council::add_voter).delete(council::remove_voter);
    let entry = get(stores::value).put(stores::put).delete(stores::remove);
    let member = get(|State(agent): AgentState, name: Name| ready(members::one(&agent, name)));
    let batch = post(stores::put_all).layer(DefaultBodyLimit::max(MAX_BATCH));
    Router::new()
        .route("/", get(|| ready(page::index())))
        .route("/page/{name}", get(|name: Name| ready(page::file(name))))
        .route("/v1/members", get(members::list))
        .route("/v1/members/{name}", member)
        .route("/v1/members/{name}/why", get(why::of))
        .route("/v1/members/{name}/diagnostics", get(doctor::diagnostics))
        .route("/v1/doctor", post(doctor::examine))
        .route("/v1/recorder", get(|State(agent): AgentState| ready(why::recorder(&agent))))
        .route("/v1/self", get(itself::itself))
        .route("/v1/watch", get(watch::watch))
        .route("/v1/logs", get(logs::follow))
        .route("/v1/events", get(messages::receive).merge(with_payload(post(messages::send))))
        .route("/v1/queries", with_payload(post(messages::ask)))
        .route("/v1/answers", with_payload(post(messages::answer)))
        .route("/v1/services", get(services::list))
        .route("/v1/services/{name}", get(services::instances))
        .route("/v1/services/{name}/owners", get(services::owners))
        .route("/v1/services/{name}/why", get(services::explain))
        .route("/v1/watch/services", get(services::watch_services))
        .route("/v1/watch/services/{name}", get(services::watch_instances))
        .route("/v1/targets", get(services::targets))
        .route("/v1/offers", get(offers::offers).post(offers::offer))
        .route("/v1/offers/{id}", delete(offers::withdraw))
        .route("/v1/offers/{id}/drain", put(offers::drain).delete(offers::resume))
        .route("/v1/offers/{id}/report", post(offers::report))
        .route("/v1/kv", get(stores::stores))
        .route("/v1/kv/{store}", get(stores::entries).delete(stores::remove_prefix).merge(batch))
        .route("/v1/kv/{store}/{*key}", entry.layer(DefaultBodyLimit::max(mingle_store::MAX_VALUE)))
        .route("/v1/watch/kv/{store}", get(stores::watch_store))
        .route("/v1/council", get(council::status).post(council::init))
        .route("/v1/council/recover", post(council::recover))
        .route("/v1/council/voters/{name}", voter)
        .route(
            "/v1/council/{kind}/{name}",
            get(leases::holder).post(leases::acquire).delete(leases::revoke),
        )
        .route("/v1/council/leases", delete(leases::revoke_all))
        .route("/v1/council/jobs", delete(jobs::forget_all))
        .route("/v1/council/jobs/{name}", get(jobs::inquire).delete(jobs::forget))
        .route("/v1/leases/{ticket}/run", post(jobs::report))
        .route("/v1/leases/{ticket}", put(leases::renew).delete(leases::release))
        .route("/v1/stats", get(itself::stats))
        .route("/v1/openapi.json", get(|| ready(itself::document())))
        .route("/v1/tags", post(itself::tags))
        .route("/v1/join", post(joining::join))
        .route("/v1/leave", post(joining::leave))
        .route("/v1/leaving", post(joining::announce_leaving))
        .route("/v1/force-leave", post(joining::force_leave))
        .route("/v1/force-leave/batch", post(joining::force_leave_batch))
        .route("/v1/keys", get(settings::keys).post(settings::change_keys))
        .route("/v1/cluster/keys", get(cluster_keys::list).post(cluster_keys::change))
        .route("/v1/cluster/keys/rotate", post(cluster_keys::rotate))
        .route("/v1/rtt", get(network::rtt))
        .route("/v1/coordinates", get(network::coordinates))
        .route("/v1/reachability", post(network::reachability))
        .route("/v1/reload", post(settings::reload))
        .route("/metrics", get(metrics::page))
        .route("/healthz", get(health::alive))
        .route("/readyz", get(health::ready))
        .fallback(|| ready(unknown_path()))
        .method_not_allowed_fallback(|| ready(unknown_method()))
        .layer(DefaultBodyLimit::max(body::MAX_BODY))
        .layer(from_fn_with_state(Arc::clone(&agent), guard::guard))
        .with_state(agent)
}

/// Allows bodies that are long enough for a payload.
fn with_payload(route: MethodRouter<Arc<Agent>>) -> MethodRouter<Arc<Agent>> {
    route.layer(DefaultBodyLimit::max(messages::MAX_BODY))
}

fn unknown_path() -> Error {
    static PATHS: LazyLock<String> =
        LazyLock::new(|| document::keys(&document::part("/paths")).join(", "));
    let detail = format!("there is no endpoint at this path; the paths are /, {}", *PATHS);
    Error::new(Code::UnknownPath, detail)
}

fn unknown_method() -> Error {
    let detail = "this path needs another method; use one from the Allow header of this response";
    Error::new(Code::MethodNotAllowed, detail)
}
