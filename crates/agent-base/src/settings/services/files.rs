//! The files of `--service-file`, which have Consul's JSON.

use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use super::consul::{self, Fields};
use super::{Definition, Definitions, NodeCheck, Source};
use crate::api::services::{CheckDefinition, ServiceDefinition};
use crate::exit::Failure;
use crate::output;
use crate::settings::files;

/// The most bytes to read from a file, far above what the services of an agent can take.
const MAX_FILE: u64 = 16 << 20;

#[derive(Default)]
struct Found {
    definitions: Definitions,
    /// The checks that stand alone, each with the id of its service, which may be in another file.
    checks: Vec<(String, CheckDefinition)>,
}

/// Reads files, and the files of folders that end in `.json`.
pub(super) fn read(paths: &[PathBuf]) -> Result<Definitions, Failure> {
    let mut found = Found::default();
    for path in paths {
        // A folder may also have files with only the settings of Consul's agent.
        if found.read(path)? == 0 && !path.is_dir() {
            return Err(Failure::Invalid(format!(
                "--service-file {path:?} has no service; write it under the key \"service\""
            )));
        }
    }
    found.finish().map_err(|why| Failure::Invalid(format!("--service-file: {why}")))
}

impl Found {
    /// Returns the number of services and checks.
    fn read(&mut self, path: &Path) -> Result<usize, Failure> {
        let name = output::escape(&path.display().to_string());
        let invalid = |why: String| Failure::Invalid(format!("--service-file {name}: {why}"));
        let unreadable =
            |it: io::Error| invalid(format!("{}; check its path", output::reason(&it)));
        if path.extension() == Some(OsStr::new("hcl")) {
            return Err(invalid("mingle does not read HCL; write it as JSON".to_owned()));
        }
        if path.is_dir() {
            let entries = path.read_dir().and_then(|all| all.map(|it| Ok(it?.path())).collect());
            let mut paths: Vec<_> = entries.map_err(unreadable)?;
            // Consul would read HCL too, so skipping it would lose services in silence.
            paths.retain(|it| {
                it.is_file() && it.extension().is_some_and(|it| it == "json" || it == "hcl")
            });
            paths.sort();
            return paths.iter().map(|it| self.read(it)).sum();
        }
        let mut content = Vec::new();
        let file = files::open(path).map_err(unreadable)?;
        file.take(MAX_FILE).read_to_end(&mut content).map_err(unreadable)?;
        let text = mingle::decode_text(&content).map_err(|error| invalid(error.to_string()))?;
        self.add(text).map_err(|why| invalid(output::printable(&why)))
    }

    fn add(&mut self, text: &str) -> Result<usize, String> {
        let mut file = Fields::of(serde_json::from_str(text).map_err(|error| error.to_string())?)?;
        // The other keys of such a file are settings of Consul's agent.
        if file.has("name") {
            return Err("write each service under \"service\"".to_owned());
        }
        let services = file.one_or_many("service", "services")?;
        let checks = file.one_or_many("check", "checks")?;
        let count = services.len() + checks.len();
        for service in services {
            let given = consul::service(service, Source::Settings)?;
            self.definitions.services.push(Definition::new(given)?);
        }
        for check in checks {
            match consul::single_check(check)? {
                (Some(service), check) => self.checks.push((service, check)),
                (None, check) => self.definitions.node_checks.push(NodeCheck::new(check)?),
            }
        }
        Ok(count)
    }

    fn finish(mut self) -> Result<Definitions, String> {
        for (id, check) in self.checks {
            let service = self.definitions.services.iter_mut().find(|it| it.service.id == id);
            let service = service.ok_or_else(|| {
                format!(
                    "a check is for the service {id:?}, which no file has; correct its service_id"
                )
            })?;
            let checks = Some([service.named_checks(), vec![check]].concat());
            *service = Definition::new(ServiceDefinition { checks, ..service.given.clone() })?;
        }
        Ok(self.definitions)
    }
}

#[cfg(test)]
mod tests {
    use mingle_services::{ConsulFields, Service};

    use super::*;
    use crate::settings::services::check::Kind;

    fn services_in(text: &str) -> Result<Vec<Definition>, String> {
        let mut found = Found::default();
        found.add(text)?;
        Ok(found.finish()?.services)
    }

    #[test]
    fn a_check_that_stands_alone_belongs_to_the_node_or_to_a_service_of_any_file() {
        let mut found = Found::default();
        let checks = r#"{"check": {"name": "disk", "args": ["df"]},
            "checks": [{"id": "beat", "name": "x", "service_id": "web", "ttl": "1s"}]}"#;
        assert_eq!(found.add(checks), Ok(2));
        assert_eq!(found.add(r#"{"service": {"name": "web", "check": {"grpc": ":1/a"}}}"#), Ok(1));
        let Definitions { services, node_checks } = found.finish().unwrap();
        let checks = services[0].checks.iter().chain(node_checks.iter().map(|it| &it.check));
        assert_eq!(Vec::from_iter(checks.map(|it| &it.id)), ["service:web", "beat", "disk"]);
    }

    #[test]
    fn files_and_clients_may_spell_keys_in_their_own_way() {
        let file = r#"{"data_dir": "/x", "services": [{"name": "db"}], "service": {
            "Name": "web", "ID": "w1", "port": 80, "Meta": {"a": ""}, "Proxy": {"Expose": {}},
            "Weights": {"Passing": 3}, "enable_tag_override": false, "Check": {},
            "checks": [{"args": ["test", "it's"], "name": "x"}, {"TTL": "9s", "check_id": "beat"}]}}"#;
        let [web, db] = services_in(file).unwrap().try_into().unwrap();
        let mut fields = ConsulFields::default();
        fields.warning_weight = Some(1);
        let expected = Service::new("web", 80).id("w1").meta("a", "").weight(3).consul(fields);
        assert_eq!(web.service, expected);
        assert_eq!(web.checks[0].kind, Kind::Command(r"'test' 'it'\''s'".to_owned()));
        assert_eq!([&web.checks[0].id, &web.checks[1].id], ["service:w1:1", "beat"]);
        assert_eq!((db.service.port, db.checks.len()), (0, 0));
    }

    #[test]
    fn checks_have_the_defaults_and_the_times_of_consul() {
        for (fields, expected) in [
            (r#""args": ["x"], "interval": "1m0.5s", "timeout": "0s""#, [60, 30, 0]),
            (r#""tcp": "a:1", "interval": 5e9, "ttl": "0s", "tls_skip_verify": true"#, [5, 10, 0]),
            (r#""tcp": "a:1", "interval": ".5s", "timeout": "-1s", "service_id": "a""#, [1, 10, 0]),
            (r#""ttl": "48h", "DeregisterCriticalServiceAfter": "5s""#, [2, 10, 60]),
            (r#""ttl": "1s", "DeregisterCriticalServiceAfter": "168h""#, [2, 10, 604_800]),
        ] {
            let file =
                format!(r#"{{"service": {{"name": "a", "tags": [""], "check": {{{fields}}}}}}}"#);
            let check = &services_in(&file).unwrap()[0].checks[0];
            let times = [check.interval, check.timeout, check.remove_after.unwrap_or_default()];
            assert_eq!(times.map(|time| time.as_secs()), expected, "{fields}");
            assert_eq!((check.successes, check.failures), (1, 1));
        }
    }

    #[test]
    fn nothing_that_would_change_the_traffic_is_ignored() {
        for (file, expected) in [
            (r#"{"service": {"name": "a", "kind": "connect-proxy"}}"#, "no service mesh"),
            (r#"{"service": {"name": "a", "check": {"udp": "a:1"}}}"#, r#"field "udp""#),
            (r#"{"service": {"name": "a", "check": {"alias_service": "b"}}}"#, "no alias checks"),
            (r#"{"service": {"name": "a", "weights": {"critical": 5}}}"#, r#"field "critical""#),
            (r#"{"service": {"name": "a", "address": "http://db"}}"#, "no host name"),
            (r#"{"service": {"name": "a", "port": "80"}}"#, r#""port" is invalid"#),
            (r#"{"check": {"ttl": "1s"}}"#, "has no name"),
            (r#"{"check": {"name": "serfHealth", "ttl": "1s"}}"#, "use another id"),
            (r#"{"check": {"name": "a", "ttl": "1s", "service_id": "b"}}"#, "which no file has"),
            (r#"{"service": {"name": "a", "connect": {"sidecar_service": {}}}}"#, r#""connect""#),
            (r#"{"name": "a"}"#, r#"under "service""#),
            (
                r#"{"service": {"name": "a", "tagged_addresses": {"lan_ipv4": {"address": "::1"}}}}"#,
                "that lan_ipv4 names",
            ),
            ("[]", "an object"),
            (
                r#"{"service": {"name": "a", "check": {"http": "/", "header": {"Key": "x"}}}}"#,
                "string, expected",
            ),
        ] {
            let error = services_in(file).unwrap_err();
            assert!(error.contains(expected), "{file}: {error}");
        }
    }
}
