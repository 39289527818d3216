//! Tries every endpoint on the other application's names. A new endpoint is included by itself, and
//! must reject the request, unless it is listed here as open.

use super::{ADMIN, Host, PROMETHEUS, SHOP};

const TICKET: &str = "00000000000000000000000000000001";

/// The endpoints that a limited token may call without a name of its own.
const OPEN_TO_LIMITED: &str = "
    GET /healthz, GET /readyz, GET /v1/openapi.json, GET /v1/members, GET /v1/members/{name},
    GET /v1/rtt, GET /v1/coordinates, GET /v1/kv, GET /v1/kv/{store}, GET /v1/watch/kv/{store},
    GET /v1/services, GET /v1/watch/services, GET /v1/targets, GET /v1/offers, GET /v1/council,
    PUT /v1/leases/{ticket}, DELETE /v1/leases/{ticket}, POST /v1/leases/{ticket}/run,
    GET /v1/events, POST /v1/answers, GET /v1/self,
    GET /, GET /v1/catalog/services, GET /v1/catalog/nodes, GET /v1/catalog/node/{name},
    GET /v1/catalog/datacenters, GET /v1/health/node/{name}, GET /v1/health/state/{state},
    GET /v1/status/leader, GET /v1/agent/self, GET /v1/agent/members, GET /v1/agent/services,
    GET /v1/agent/checks, GET /v1/agent/service/{id},";

const OPEN_TO_METRICS: &str = "
    GET /healthz, GET /readyz, GET /v1/openapi.json, GET /metrics, GET /v1/stats, GET /v1/members,
    GET /v1/members/{name}, GET /v1/services, GET /v1/services/{name}, GET /v1/targets,
    GET /v1/services/{name}/owners, GET /v1/watch/services, GET /v1/watch/services/{name},
    GET /, GET /v1/catalog/services, GET /v1/catalog/service/{name}, GET /v1/catalog/nodes,
    GET /v1/catalog/node/{name}, GET /v1/catalog/datacenters, GET /v1/health/service/{name},
    GET /v1/health/checks/{name}, GET /v1/health/node/{name}, GET /v1/health/state/{state},
    GET /v1/status/leader, GET /v1/agent/self, GET /v1/agent/members,";

/// Returns the port, and the method and route of each endpoint.
fn endpoints(host: &Host) -> Vec<(&'static str, String)> {
    let (document, mut all) = (host.http(ADMIN, "GET /v1/openapi.json", "").json(), Vec::new());
    for (path, item) in document["paths"].as_object().unwrap() {
        let methods = item.as_object().unwrap().keys();
        all.extend(methods.map(|method| ("http", format!("{} {path}", method.to_uppercase()))));
    }
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../agent-daemon/src/consul/mod.rs");
    let source = std::fs::read_to_string(source).unwrap();
    let source = source.replace("(REPORT,", "(\"/v1/agent/check/{verb}/{*check}\",");
    for route in source.split(".route(\"").skip(1) {
        let (path, rest) = route.split_once("\", ").unwrap();
        let method = rest.split_once('(').unwrap().0.to_uppercase();
        all.push(("consul_api", format!("{method} {path}")));
    }
    assert!(all.len() > 80, "{all:?}");
    all
}

/// Returns a valid request that concerns `bank`, and its body.
fn request(endpoint: &str) -> (String, &'static str) {
    let member = endpoint.contains("/members/") || endpoint.contains("/node/");
    let names = [
        ("check/deregister/{*id}", "check/deregister/service:bank"),
        ("{name}", if member { "a" } else { "bank" }),
        ("{store}", "default"),
        ("{key}", "bank/key"),
        ("{id}", "bank"),
        ("{*id}", "bank"),
        ("{*check}", "service:bank"),
        ("{verb}", "fail"),
        ("{kind}", "locks"),
        ("{state}", "any"),
        ("{ticket}", TICKET),
    ];
    let line = names.iter().fold(endpoint.to_owned(), |line, (from, to)| line.replace(from, to));
    let (query, body) = match endpoint {
        "DELETE /v1/kv/{store}" => ("?prefix=", ""),
        "PUT /v1/agent/service/maintenance/{*id}" | "PUT /v1/agent/maintenance" => {
            ("?enable=true", "")
        }
        "POST /v1/kv/{store}" => ("", r#"{"entries": [{"key": "bank/key", "value": "2"}]}"#),
        "POST /v1/offers" => ("", r#"{"name": "bank", "port": 2}"#),
        "POST /v1/events" | "POST /v1/queries" | "PUT /v1/agent/service/register" => {
            ("", r#"{"name": "bank"}"#)
        }
        "PUT /v1/agent/check/register" => {
            ("", r#"{"Name": "x", "ServiceID": "bank", "TTL": "1h"}"#)
        }
        _ if endpoint.starts_with("POST") => ("", "{}"),
        _ => ("", ""),
    };
    (line + query, body)
}

#[test]
fn every_endpoint_rejects_a_limited_token_or_hides_the_other_application() {
    let host = Host::start(&[]);
    for (port, endpoint) in endpoints(&host) {
        let (line, body) = request(&endpoint);
        let reply = host.send(port, SHOP, &line, body);
        let (status, text) = (reply.status, reply.text());
        assert_eq!(
            status != 403,
            OPEN_TO_LIMITED.contains(&format!("{endpoint},")),
            "{line}: {text}"
        );
        // An error may repeat the request. All services depend on the checks of their node.
        let text = text.replace("bank-disk", "");
        assert!(status != 200 || !text.contains("bank"), "{line}: {text}");
        assert!(status != 200 || endpoint != "GET /v1/agent/service/{id}");
    }
}

#[test]
fn a_token_for_metrics_reads_only_metrics_members_and_services() {
    let host = Host::start(&[]);
    for (port, endpoint) in endpoints(&host) {
        let (line, body) = request(&endpoint);
        let status = host.send(port, PROMETHEUS, &line, body).status;
        assert_eq!(status != 403, OPEN_TO_METRICS.contains(&format!("{endpoint},")), "{line}");
    }
}
