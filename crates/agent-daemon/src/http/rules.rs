//! The token that each route needs, and the routes that the audit log covers.

use axum::http::Method;

use crate::settings::grants::{Rule, Scope};

/// Returns `None` for a route that has no scope here.
pub(super) fn of(method: &Method, route: &str) -> Option<Rule> {
    Some(Rule { scope: scope(method, route)?, accepts_limited: accepts_limited(route) })
}

/// Returns `true` for a request that changes something. A renewal only keeps what is there.
pub(super) fn is_change(method: &Method, route: &str) -> bool {
    match route {
        "/v1/doctor" | "/v1/reachability" | "/v1/answers" => false,
        "/v1/leases/{ticket}" => method == Method::DELETE,
        _ => ![Method::GET, Method::HEAD].contains(method),
    }
}

fn accepts_limited(route: &str) -> bool {
    matches!(
        route,
        "/v1/members"
            | "/v1/members/{name}"
            | "/v1/rtt"
            | "/v1/coordinates"
            | "/v1/openapi.json"
            | "/v1/self"
            | "/v1/kv"
            | "/v1/kv/{store}"
            | "/v1/kv/{store}/{*key}"
            | "/v1/watch/kv/{store}"
            | "/v1/services"
            | "/v1/services/{name}"
            | "/v1/services/{name}/owners"
            | "/v1/services/{name}/why"
            | "/v1/watch/services"
            | "/v1/watch/services/{name}"
            | "/v1/targets"
            | "/v1/offers"
            | "/v1/offers/{id}"
            | "/v1/offers/{id}/drain"
            | "/v1/offers/{id}/report"
            | "/v1/council"
            | "/v1/council/{kind}/{name}"
            | "/v1/council/jobs/{name}"
            | "/v1/leases/{ticket}"
            | "/v1/leases/{ticket}/run"
            | "/v1/events"
            | "/v1/queries"
            | "/v1/answers"
    )
}

fn scope(method: &Method, route: &str) -> Option<Scope> {
    let is_read = [Method::GET, Method::HEAD].contains(method);
    let to_change = |scope| if is_read { Scope::Read } else { scope };
    Some(match route {
        "/v1/members"
        | "/v1/members/{name}"
        | "/v1/stats"
        | "/v1/services"
        | "/v1/services/{name}"
        | "/v1/services/{name}/owners"
        | "/v1/watch/services"
        | "/v1/watch/services/{name}"
        | "/v1/targets"
        | "/v1/openapi.json"
        | "/metrics"
        | "/healthz"
        | "/readyz" => {
            if is_read {
                Scope::Metrics
            } else {
                Scope::Admin
            }
        }
        "/"
        | "/page/{name}"
        | "/v1/members/{name}/why"
        | "/v1/recorder"
        | "/v1/rtt"
        | "/v1/coordinates"
        | "/v1/self"
        | "/v1/watch"
        | "/v1/watch/kv/{store}"
        | "/v1/kv"
        | "/v1/services/{name}/why"
        | "/v1/council" => to_change(Scope::Admin),
        "/v1/council/{kind}/{name}" | "/v1/council/jobs/{name}" if method == Method::DELETE => {
            Scope::Admin
        }
        "/v1/offers"
        | "/v1/offers/{id}"
        | "/v1/offers/{id}/drain"
        | "/v1/offers/{id}/report"
        | "/v1/kv/{store}"
        | "/v1/kv/{store}/{*key}"
        | "/v1/council/{kind}/{name}" => to_change(Scope::Write),
        // A client that only listens to `/v1/events` still makes queries wait for its answer.
        "/v1/events"
        | "/v1/queries"
        | "/v1/answers"
        | "/v1/reachability"
        | "/v1/doctor"
        | "/v1/council/jobs/{name}"
        | "/v1/leases/{ticket}/run"
        | "/v1/leases/{ticket}" => Scope::Write,
        "/v1/logs"
        | "/v1/members/{name}/diagnostics"
        | "/v1/keys"
        | "/v1/cluster/keys"
        | "/v1/cluster/keys/rotate"
        | "/v1/reload"
        | "/v1/tags"
        | "/v1/join"
        | "/v1/leave"
        | "/v1/leaving"
        | "/v1/force-leave"
        | "/v1/force-leave/batch"
        | "/v1/council/recover"
        | "/v1/council/leases"
        | "/v1/council/jobs"
        | "/v1/council/voters/{name}" => Scope::Admin,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_has_a_scope_and_no_reader_changes_anything() {
        let routes = Vec::from_iter(include_str!("routes.rs").split(".route").skip(1));
        assert!(routes.len() > 30);
        for route in routes.iter().map(|text| text.split('"').nth(1).unwrap()) {
            assert!(of(&Method::GET, route).is_some(), "{route}");
            for method in [Method::POST, Method::PUT, Method::DELETE] {
                assert!(scope(&method, route) > Some(Scope::Read), "{method} {route}");
            }
        }
    }
}
