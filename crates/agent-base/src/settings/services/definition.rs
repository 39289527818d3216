//! A service with its checks, after everything in it was checked.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use mingle_services::{Service, Services};

use super::check::Check;
use super::shorthand;
use crate::api::services::{CheckDefinition, Form, ServiceDefinition};
use crate::secrets;

/// The most checks of a service.
const MAX_CHECKS: usize = 16;
/// The most checks of an agent. The catalogue has room for these and for all maintenance.
const MAX_ALL_CHECKS: usize = 256;

/// The place from which a definition comes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Settings,
    Request,
}

/// Everything that the settings of an agent offer.
#[derive(Clone, Debug, Default)]
pub struct Definitions {
    pub services: Vec<Definition>,
    pub node_checks: Vec<NodeCheck>,
}

/// A check that counts for all services of the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCheck {
    pub check: Check,
    pub given: CheckDefinition,
}

impl NodeCheck {
    pub fn new(given: CheckDefinition) -> Result<Self, String> {
        let invalid = |flaw| format!("a check of the node is invalid: {flaw}");
        Ok(Self { check: Check::new(&given, "", 0, Form::Consul).map_err(invalid)?, given })
    }
}

/// Checks the limits for all services of an agent, and that their ids and those of all checks differ.
pub fn check_together<'a>(
    services: impl Iterator<Item = &'a Definition> + Clone,
    node_checks: impl Iterator<Item = &'a NodeCheck>,
) -> Result<(), String> {
    Services::check(services.clone().map(|it| it.service.clone())).map_err(|it| it.to_string())?;
    let of_services =
        services.flat_map(|it| it.checks.iter().map(|check| (check, Some(&it.service.id))));
    let name =
        |owner: Option<_>| owner.map_or_else(|| "the node".to_owned(), |id| format!("{id:?}"));
    let mut owners = BTreeMap::new();
    for (Check { id, .. }, owner) in of_services.chain(node_checks.map(|it| (&it.check, None))) {
        if let Some(other) = owners.insert(id, owner) {
            let (one, other) = (name(other), name(owner));
            return Err(format!(
                "two checks have the id {id:?}, of {one} and of {other}; rename one"
            ));
        }
    }
    if owners.len() > MAX_ALL_CHECKS {
        return Err(format!("an agent can have {MAX_ALL_CHECKS} checks; remove some"));
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub service: Service,
    pub checks: Vec<Check>,
    /// The form in which it is sent and saved.
    pub given: ServiceDefinition,
}

impl Definition {
    /// Returns the cause and the remedy if the definition is invalid.
    pub fn new(mut given: ServiceDefinition) -> Result<Self, String> {
        let mut service = Service::new(given.name.trim(), given.port).spelled(given.name.trim());
        service = service.consul(given.consul.clone()).weight(given.weight.unwrap_or(1));
        service.id = given.id.clone().unwrap_or(service.id);
        if let Some(text) = &mut given.address {
            match text.trim().trim_matches(['[', ']']).parse::<IpAddr>() {
                // mingle 0.3 reads it from the saved file only in this form.
                Ok(ip) => (service, *text) = (service.address(ip), ip.to_string()),
                Err(_) => service = service.host(text.trim()),
            }
        }
        (service.tags, service.meta) = (given.tags.clone(), Vec::from_iter(given.meta.clone()));
        Services::check([service.clone()]).map_err(|error| error.to_string())?;
        let connect = [CheckDefinition::connect()];
        let all = given.checks.as_deref().unwrap_or(&connect);
        let invalid = |flaw| format!("the service {:?} is invalid: {flaw}", service.id);
        if all.len() > MAX_CHECKS {
            return Err(invalid(format!("it has more than {MAX_CHECKS} checks; remove some")));
        }
        let check = |(number, check)| {
            // Consul's clients report to checks under these names.
            let number = if all.len() == 1 { String::new() } else { format!(":{number}") };
            Check::new(check, &format!("service:{}{number}", service.id), service.port, given.form)
        };
        let checks = (1..).zip(all).map(check).collect::<Result<_, _>>().map_err(invalid)?;
        Ok(Self { service, checks, given })
    }

    /// Returns the given checks with their ids, which would otherwise change with their number.
    pub fn named_checks(&self) -> Vec<CheckDefinition> {
        let all = self.given.checks.clone().unwrap_or_else(|| vec![CheckDefinition::connect()]);
        all.into_iter()
            .zip(&self.checks)
            .map(|(given, check)| CheckDefinition { id: Some(check.id.clone()), ..given })
            .collect()
    }

    /// Returns the text of a setting, or only the service's name and port if its checks may have secrets.
    pub(crate) fn without_secrets(text: &str) -> String {
        let Ok(Self { given, .. }) = text.parse() else { return "(invalid)".to_owned() };
        let is_public = |check: &CheckDefinition| {
            check.command.as_deref().is_none_or(secrets::is_public_command)
                && check.headers.keys().all(|name| secrets::is_public_header(name))
                && check.http.as_ref().is_none_or(|url| secrets::hide_url(url) == url)
        };
        if given.checks.iter().flatten().all(is_public) {
            return text.to_owned();
        }
        format!("{}:{},(hidden, because its checks may have secrets)", given.name, given.port)
    }
}

/// Parses the short form, or JSON. A table in a file of settings arrives as that.
impl FromStr for Definition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.trim_start().starts_with('{') {
            return Self::new(shorthand::parse(text)?);
        }
        let value: serde_json::Value = serde_json::from_str(text).map_err(|it| it.to_string())?;
        let name = value["name"].as_str().map(|name| format!(" {name:?}")).unwrap_or_default();
        let is_check = ["http", "tcp", "grpc", "ttl", "command", "check"]
            .iter()
            .any(|key| value.get(key).is_some());
        let hint = if is_check { r#"; write checks = [{ http = "/healthz" }]"# } else { "" };
        // An error about a value has no line and column, which would be wrong for a table.
        let given =
            serde_path_to_error::deserialize(value).map_err(|error| secrets::hide_value(&error));
        Self::new(given.map_err(|error| format!("the service{name} is invalid: {error}{hint}"))?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::settings::services::check::Kind;

    fn parse(text: &str) -> Definition {
        text.parse().unwrap()
    }

    #[test]
    fn a_mistake_shows_no_secret() {
        for text in [
            r#"{"name": "a", "port": 1, "checks": [{"http": "/", "headers": "Key: sesame"}]}"#,
            "a:1,http=http://user:open,sesame@host/",
        ] {
            let error = text.parse::<Definition>().unwrap_err();
            assert!(!error.contains("sesame"), "{error}");
        }
    }

    #[test]
    fn the_short_form_has_a_check_unless_it_says_otherwise() {
        let kinds = |text| Vec::from_iter(parse(text).checks.iter().map(|it| it.kind.as_str()));
        assert_eq!(kinds("web:80"), ["tcp"]);
        assert_eq!(kinds("web:80,interval=9s"), ["tcp"]);
        assert_eq!(kinds("web:80,http=/a?b=c,ttl=1m"), ["http", "ttl"]);
        assert_eq!(kinds("web:80,grpc,address=db"), ["grpc"]);
        assert_eq!(kinds("web:80,check=none"), [""; 0]);
        let Definition { service, checks, .. } =
            parse(" Web:80 , TAG=a,tag=b, meta.Zone=x,weight=3,id=w1,interval=1m,command=a, b=c");
        let expected = Service::new("web", 80)
            .spelled("Web")
            .id("w1")
            .tag("a")
            .tag("b")
            .meta("Zone", "x")
            .weight(3);
        assert_eq!(service, expected);
        assert_eq!(checks[0].kind, Kind::Command("a, b=c".to_owned()));
        assert_eq!((&*checks[0].id, checks[0].interval), ("service:w1", Duration::from_secs(60)));
    }

    #[test]
    fn invalid_definitions_are_refused_with_a_remedy() {
        for (text, expected) in [
            ("web", "write it as web:8080"),
            ("web:0", "from 1 to 65535"),
            ("web:http", "from 1 to 65535"),
            ("my.web:80", "DNS cannot carry"),
            ("web:80,htp=/", "is not an option"),
            ("web:80,http=", "write a path"),
            ("web:80,http=healthz", "write a path"),
            ("web:80,http=ftp://a/", "write a path"),
            ("web:80,tcp=db", "HOST:PORT"),
            ("web:80,address=db:80", "no IP address and no host name"),
            ("web:80,address=10.0.0.256", "no IP address and no host name"),
            ("web:80,address=-rf", "no IP address and no host name"),
            ("web:80,address=", "no IP address and no host name"),
            ("web:80,grpc=db", "HOST:PORT"),
            ("web:80,interval=1ms", "100ms to 1day"),
            ("web:80,ttl=soon", "write it as 250ms"),
            ("web:80,weight=0", "1 or more"),
            ("web:80,weight=1,weight=2", "twice"),
            ("web:80,command=true,tag=a", "after all other options"),
            ("web:80,check=tcp", "can only be none"),
            (
                r#"{"name":"web","port":1,"checks":[{"interval":5}]}"#,
                r#""web" is invalid: checks[0].interval"#,
            ),
            ("web:80,check=none,http=/", "remove one"),
            (r#"{"name":"web","port":80,"http":"/"}"#, "unknown field `http`"),
            (r#"{"name":"web","port":0}"#, "has no port"),
            (r#"{"name":"web","port":1,"checks":[{}]}"#, "exactly one of"),
            (r#"{"name":"web","port":1,"checks":[{"tcp":"","method":"GET"}]}"#, "only for http"),
            (r#"{"name":"web","port":1,"checks":[{"http":"/","headers":{"a":"\n"}}]}"#, "header"),
        ] {
            let error = text.parse::<Definition>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
