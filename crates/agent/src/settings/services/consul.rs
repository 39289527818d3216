//! Definitions of services in Consul's JSON, from files and from its clients.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::check::SHORTEST;
use super::{Definition, shorthand};
use crate::api::services::{CheckDefinition, Form, ServiceDefinition};
use crate::exit::Failure;
use crate::settings::files;
use crate::settings::timing::time;
use crate::{output, secrets};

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
    let name: String = fields.take("name")?.ok_or("the service has no name; give it one")?;
    // Clients use the id as they have spelled it.
    let id: String = fields.take("id")?.unwrap_or_else(|| name.clone());
    let mut checks = Vec::new();
    for one in fields.one_or_many("check", "checks")? {
        let mut one = Fields::of(one)?;
        one.0.retain(|key, service| key != "serviceid" || *service != id);
        checks.extend((!one.0.is_empty()).then(|| check(one)).transpose()?);
    }
    let mut tags: Vec<String> = fields.take("tags")?.unwrap_or_default();
    // They come from splitting an empty text, and no client can select them.
    tags.retain(|tag| !tag.is_empty());
    let service = ServiceDefinition {
        port: fields.take("port")?.unwrap_or(0),
        id: Some(id),
        name,
        address: fields.take::<String>("address")?.as_deref().map(shorthand::ip).transpose()?,
        tags,
        meta: fields.take("meta")?.unwrap_or_default(),
        weight: weights.take("passing")?,
        checks: Some(checks),
        form: Form::Consul,
    };
    // It only says how Consul's agent registers the service at the servers.
    fields.take::<String>("token")?;
    weights.0.retain(|key, weight| {
        key != "warning" || *weight != 1 && *weight != service.weight.unwrap_or(1)
    });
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

/// Converts a check, with Consul's defaults and its lower limits.
fn check(mut fields: Fields) -> Result<CheckDefinition, String> {
    if !fields.0.contains_key("http") {
        fields.0.retain(|key, _| !["header", "method", "tlsskipverify"].contains(&key.as_str()));
    }
    let quoted = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    let words: Option<Vec<String>> = fields.take("args")?.or(fields.take("scriptargs")?);
    let headers: BTreeMap<String, Vec<String>> = fields.take("header")?.unwrap_or_default();
    let timeout = if words.is_some() { "30s" } else { "10s" };
    let check = CheckDefinition {
        id: fields.take("checkid")?.or(fields.take("id")?),
        follows_redirects: fields.take::<bool>("disableredirects")?.is_none()
            && fields.0.contains_key("http"),
        http: fields.take("http")?,
        tcp: fields.take("tcp")?,
        ttl: fields.take_time("ttl", SHORTEST)?,
        command: words.map(|words| Vec::from_iter(words.iter().map(quoted)).join(" ")),
        interval: fields.take_time("interval", Duration::from_secs(1))?,
        timeout: fields.take_time("timeout", SHORTEST)?.or_else(|| Some(timeout.to_owned())),
        successes: fields.take("successbeforepassing")?.or(Some(1)),
        failures: fields.take("failuresbeforecritical")?.or(Some(1)),
        status: fields.take("status")?,
        remove_after: fields
            .take_time("deregistercriticalserviceafter", Duration::from_secs(60))?,
        method: fields.take("method")?,
        headers: headers.into_iter().map(|(name, values)| (name, values.join(", "))).collect(),
        tls_skip_verify: fields.take("tlsskipverify")?.unwrap_or(false),
    };
    // These are only for people.
    fields.0.retain(|key, _| !["name", "notes"].contains(&key.as_str()));
    fields.take::<String>("token")?;
    fields.0.retain(|key, count| {
        key != "failuresbeforewarning" || count.as_u64() != check.failures.map(u64::from)
    });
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
        Ok(Self(used.map(|(key, it)| (folded(&key), it)).collect()))
    }

    pub(crate) fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, String> {
        let value = self.0.remove(key).map(serde_json::from_value).transpose();
        value.map_err(|error| {
            format!("the field {key:?} is invalid: {}", secrets::hide_value(&error))
        })
    }

    /// Takes a duration of Go, as text or in nanoseconds, and raises it to `least`. One of zero or less is not set.
    fn take_time(&mut self, key: &str, least: Duration) -> Result<Option<String>, String> {
        let invalid = |why| format!("the field {key:?} is invalid: {why}");
        let given = match self.take(key)? {
            None => Duration::ZERO,
            Some(Value::String(text)) => {
                let bare = text.trim().trim_start_matches(['+', '-']);
                let zero = if bare.starts_with('.') { "0" } else { "" };
                let length = time(&format!("{zero}{bare}")).map_err(invalid)?;
                if text.trim().starts_with('-') { Duration::ZERO } else { length }
            }
            Some(other) => {
                let length = other
                    .as_f64()
                    .and_then(|nanos| Duration::try_from_secs_f64(nanos.max(0.0) / 1e9).ok());
                length.ok_or_else(|| invalid("write it as \"10s\"".to_owned()))?
            }
        };
        Ok((!given.is_zero()).then(|| humantime::format_duration(given.max(least)).to_string()))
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

fn folded(key: &str) -> String {
    key.to_ascii_lowercase().replace('_', "")
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        // Metadata with an empty value is data, and an empty object asks for a sidecar.
        Value::Object(fields) => fields.iter().all(|(key, it)| {
            !(it.is_string() || it.is_object() && folded(key) == "sidecarservice") && is_zero(it)
        }),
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
            (r#"{"service": {"name": "a", "kind": "connect-proxy"}}"#, r#"field "kind""#),
            (r#"{"service": {"name": "a", "check": {"grpc": "a:1"}}}"#, r#"field "grpc""#),
            (r#"{"service": {"name": "a", "weights": {"warning": 5}}}"#, r#"field "warning""#),
            (r#"{"service": {"name": "a", "address": "db.example.org"}}"#, "no IP address"),
            (r#"{"service": {"name": "a", "port": "80"}}"#, r#""port" is invalid"#),
            (r#"{"check": {"ttl": "1s"}}"#, "its checks inside it"),
            (r#"{"service": {"name": "a", "connect": {"sidecar_service": {}}}}"#, r#""connect""#),
            (r#"{"name": "a"}"#, r#"under "service""#),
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
