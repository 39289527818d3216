//! Definitions of services in Consul's JSON, from files and from its clients.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Definition, shorthand};
use crate::api::services::{CheckDefinition, ServiceDefinition};
use crate::exit::Failure;
use crate::output;
use crate::settings::files;

/// The most bytes to read from a file, far above what the services of an agent can take.
const MAX_FILE: u64 = 16 << 20;

/// Reads a file, or the files of a folder that end in `.json`.
pub(super) fn read(path: &Path) -> Result<Vec<Definition>, Failure> {
    let name = output::escape(&path.display().to_string());
    let invalid = |why: String| Failure::Invalid(format!("--service-file {name}: {why}"));
    let unreadable = |it: io::Error| invalid(format!("{}; check its path", output::reason(&it)));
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
        return Ok(paths.iter().map(|it| read(it)).collect::<Result<Vec<_>, _>>()?.concat());
    }
    let mut content = Vec::new();
    let file = files::open(path).map_err(unreadable)?;
    file.take(MAX_FILE).read_to_end(&mut content).map_err(unreadable)?;
    let text = mingle::decode_text(&content).map_err(|error| invalid(error.to_string()))?;
    services_in(text).map_err(|why| invalid(output::printable(&why)))
}

fn services_in(text: &str) -> Result<Vec<Definition>, String> {
    let mut file = Fields::of(serde_json::from_str(text).map_err(|error| error.to_string())?)?;
    let all = file.one_or_many("service", "services")?;
    // The other keys of such a file are settings of Consul's agent. Checks are not.
    if file.0.keys().any(|key| ["check", "checks", "name"].contains(&key.as_str())) {
        return Err("write each service under \"service\", and its checks inside it".to_owned());
    }
    all.into_iter().map(|one| Definition::new(service(one)?)).collect()
}

/// Converts one service.
pub(crate) fn service(value: Value) -> Result<ServiceDefinition, String> {
    let mut fields = Fields::of(value)?;
    let mut weights = Fields::of(fields.take("weights")?.unwrap_or_default())?;
    let checks = fields.one_or_many("check", "checks")?.into_iter().map(Fields::of);
    let checks = checks.map(|fields| check(fields?)).collect::<Result<_, _>>()?;
    let name: String = fields.take("name")?.ok_or("the service has no name; give it one")?;
    let service = ServiceDefinition {
        port: fields.take("port")?.unwrap_or(0),
        // Clients use the id as they have spelled it.
        id: fields.take("id")?.or_else(|| Some(name.clone())),
        name,
        address: fields.take::<String>("address")?.as_deref().map(shorthand::ip).transpose()?,
        tags: fields.take("tags")?.unwrap_or_default(),
        meta: fields.take("meta")?.unwrap_or_default(),
        weight: weights.take("passing")?,
        checks: Some(checks),
    };
    // It only says how Consul's agent registers the service at the servers.
    fields.take::<String>("token")?;
    weights.0.retain(|key, weight| key != "warning" || *weight != 1);
    weights.finish("the weights").and(fields.finish("a service")).map(|()| service)
}

/// Converts a check that is registered alone. Returns the id of its service too.
pub(crate) fn check_of_service(value: Value) -> Result<(String, CheckDefinition), String> {
    let mut fields = Fields::of(value)?;
    let missing = "mingle checks services and not nodes; give the check a ServiceID";
    let service = fields.take("serviceid")?.ok_or(missing)?;
    let id = fields.take("id")?.or_else(|| Some(fields.0.get("name")?.as_str()?.to_owned()));
    let check = check(fields)?;
    Ok((service, CheckDefinition { id: check.id.clone().or(id), ..check }))
}

fn check(mut fields: Fields) -> Result<CheckDefinition, String> {
    let quoted = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    let words: Option<Vec<String>> = fields.take("args")?.or(fields.take("scriptargs")?);
    let headers: BTreeMap<String, Vec<String>> = fields.take("header")?.unwrap_or_default();
    let check = CheckDefinition {
        id: fields.take("checkid")?.or(fields.take("id")?),
        http: fields.take("http")?,
        tcp: fields.take("tcp")?,
        ttl: fields.take("ttl")?,
        command: words.map(|words| Vec::from_iter(words.iter().map(quoted)).join(" ")),
        interval: fields.take("interval")?,
        timeout: fields.take("timeout")?.or_else(|| Some("10s".to_owned())),
        successes: fields.take("successbeforepassing")?,
        failures: fields.take("failuresbeforecritical")?,
        status: fields.take("status")?,
        remove_after: fields.take("deregistercriticalserviceafter")?,
        method: fields.take("method")?,
        headers: headers.into_iter().map(|(name, values)| (name, values.join(", "))).collect(),
        tls_skip_verify: fields.take("tlsskipverify")?.unwrap_or(false),
    };
    // The first two are only for people, and mingle follows no redirects anyway.
    fields.0.retain(|key, _| !["name", "notes", "disableredirects"].contains(&key.as_str()));
    fields.finish("a check").map(|()| check)
}

/// The fields of an object. Consul ignores the case of keys and underscores in them, and its clients
/// send zero values for fields that they do not use.
pub(crate) struct Fields(BTreeMap<String, Value>);

impl Fields {
    pub(crate) fn of(value: Value) -> Result<Self, String> {
        let fields = match value {
            Value::Object(fields) => fields,
            Value::Null => serde_json::Map::new(),
            _ => return Err("expected an object in braces".to_owned()),
        };
        let used = fields.into_iter().filter(|(_, value)| !is_zero(value));
        Ok(Self(used.map(|(key, it)| (key.to_ascii_lowercase().replace('_', ""), it)).collect()))
    }

    pub(crate) fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, String> {
        let value = self.0.remove(key).map(serde_json::from_value).transpose();
        value.map_err(|error| format!("the field {key:?} is invalid: {error}"))
    }

    fn one_or_many(&mut self, one: &str, many: &str) -> Result<Vec<Value>, String> {
        let values = [self.take(one)?, self.take(many)?].into_iter().flatten();
        let each = |value| if let Value::Array(all) = value { all } else { vec![value] };
        Ok(values.flat_map(each).filter(|value| !is_zero(value)).collect())
    }

    /// Fails if a field is left, because ignoring it could send traffic to a wrong place.
    fn finish(self, of: &str) -> Result<(), String> {
        let refusal = |key| format!("mingle does not have the field {key:?} of {of}; remove it");
        self.0.into_keys().next().map(refusal).map_or(Ok(()), Err)
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        // Metadata with an empty value is data.
        Value::Object(fields) => fields.values().all(|it| !it.is_string() && is_zero(it)),
    }
}

#[cfg(test)]
mod tests {
    use mingle_services::Service;

    use super::*;
    use crate::settings::services::check::Kind;

    #[test]
    fn files_and_clients_may_spell_keys_in_their_own_way() {
        let file = r#"{"data_dir": "/x", "services": [{"name": "db"}], "service": {
            "Name": "web", "ID": "w1", "port": 80, "Meta": {"a": ""}, "Proxy": {"Expose": {}},
            "Weights": {"Passing": 3, "Warning": 1}, "enable_tag_override": false, "Check": {},
            "checks": [{"args": ["test", "it's"], "name": "x"}, {"TTL": "9s", "check_id": "beat"}]}}"#;
        let [web, db] = services_in(file).unwrap().try_into().unwrap();
        assert_eq!(web.service, Service::new("web", 80).id("w1").meta("a", "").weight(3));
        assert_eq!(web.checks[0].kind, Kind::Command(r"'test' 'it'\''s'".to_owned()));
        assert_eq!([&web.checks[0].id, &web.checks[1].id], ["service:w1:1", "beat"]);
        assert_eq!((db.service.port, db.checks.len()), (0, 0));
    }

    #[test]
    fn nothing_that_would_change_the_traffic_is_ignored() {
        for (file, expected) in [
            (r#"{"service": {"name": "a", "kind": "connect-proxy"}}"#, r#"field "kind""#),
            (r#"{"service": {"name": "a", "check": {"grpc": "a:1"}}}"#, r#"field "grpc""#),
            (r#"{"service": {"name": "a", "weights": {"warning": 5}}}"#, r#"field "warning""#),
            (r#"{"service": {"name": "a", "address": "db.example.org"}}"#, "no IP address"),
            (r#"{"service": {"name": "a", "port": "80"}}"#, r#""port" is invalid"#),
            (r#"{"check": {"ttl": "1s"}}"#, "its checks inside it"),
            (r#"{"name": "a"}"#, r#"under "service""#),
            ("[]", "an object"),
        ] {
            let error = services_in(file).unwrap_err();
            assert!(error.contains(expected), "{file}: {error}");
        }
    }
}
