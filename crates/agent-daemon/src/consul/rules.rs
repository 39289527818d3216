//! The token that each route needs.

use crate::settings::grants::{Rule, Scope};

/// Returns `None` for a route that is not listed here.
pub(super) fn of(is_read: bool, route: &str) -> Option<Rule> {
    let or_write = |scope| if is_read { scope } else { Scope::Write };
    Some(match route {
        "/"
        | "/v1/catalog/services"
        | "/v1/catalog/service/{name}"
        | "/v1/catalog/nodes"
        | "/v1/catalog/node/{name}"
        | "/v1/catalog/datacenters"
        | "/v1/health/service/{name}"
        | "/v1/health/checks/{name}"
        | "/v1/health/node/{name}"
        | "/v1/health/state/{state}"
        | "/v1/status/leader"
        | "/v1/agent/self"
        | "/v1/agent/members" => Rule::any(or_write(Scope::Metrics)),
        "/v1/agent/services"
        | "/v1/agent/checks"
        | "/v1/agent/service/{id}"
        | "/v1/agent/service/register"
        | "/v1/agent/service/deregister/{*id}"
        | "/v1/agent/service/maintenance/{*id}"
        | "/v1/agent/check/register"
        | "/v1/agent/check/deregister/{*id}"
        | super::REPORT => Rule::any(or_write(Scope::Read)),
        "/v1/agent/maintenance" => Rule::unlimited(or_write(Scope::Read)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_has_a_rule_and_no_reader_changes_anything() {
        let paths = include_str!("mod.rs").split(".route(").skip(1);
        let path = |text: &'static str| match text.strip_prefix('"') {
            Some(rest) => rest.split('"').next().unwrap(),
            None if text.starts_with("REPORT,") => super::super::REPORT,
            None => panic!("unknown route: {text}"),
        };
        let routes = Vec::from_iter(paths.map(path));
        assert!(routes.len() > 20);
        for route in routes {
            assert!(of(true, route).is_some(), "{route}");
            assert_eq!(of(false, route).unwrap().scope, Scope::Write, "{route}");
        }
    }
}
