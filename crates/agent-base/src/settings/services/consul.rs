//! Definitions of services in Consul's JSON, from files and from its clients.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use mingle_services::ConsulFields;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Source;
use super::check::SHORTEST;
use crate::api::services::{CheckDefinition, ConsulCheck, Form, ServiceDefinition};
use crate::secrets;
use crate::settings::timing::time;

/// The ids of the checks that Consul makes itself. The last one is a prefix for the id of a service.
pub const MEMBER_CHECK: &str = "serfHealth";
pub const NODE_MAINTENANCE: &str = "_node_maintenance";
pub const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// Converts one service.
pub fn service(value: Value, source: Source) -> Result<ServiceDefinition, String> {
    let mut fields = Fields::of(value)?;
    let (weight, warning_weight) = weights(fields.take("weights")?, source)?;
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
    let mut consul = ConsulFields::default();
    consul.warning_weight = Some(warning_weight).filter(|&it| it != weight.unwrap_or(1));
    consul.enable_tag_override = fields.take("enabletagoverride")?.unwrap_or(false);
    for (tag, place) in fields.take::<BTreeMap<String, _>>("taggedaddresses")?.unwrap_or_default() {
        let mut place = Fields::of(place)?;
        let (address, port) = (place.take("address")?, place.take("port")?);
        let address: String = address.unwrap_or_default();
        let fits = match tag.as_str() {
            "lan_ipv4" | "wan_ipv4" => address.parse::<Ipv4Addr>().is_ok(),
            "lan_ipv6" | "wan_ipv6" => address.parse::<Ipv6Addr>().is_ok(),
            _ => true,
        };
        if !fits {
            return Err(format!(
                "{address:?} is not the kind of address that {tag} names; correct it"
            ));
        }
        consul.tagged_addresses.insert(tag, (address, port.unwrap_or(0)));
        place.finish("a tagged address")?;
    }
    let service = ServiceDefinition {
        port: fields.take("port")?.unwrap_or(0),
        id: Some(id),
        name,
        address: fields.take("address")?,
        tags,
        meta: fields.take("meta")?.unwrap_or_default(),
        weight,
        checks: Some(checks),
        form: Form::Consul,
        consul,
    };
    // It only says how Consul's agent registers the service at the servers.
    fields.take::<String>("token")?;
    if ["kind", "connect", "proxy"].iter().any(|key| fields.has(key)) {
        return Err(
            "mingle has no service mesh; remove the fields \"kind\", \"connect\" and \"proxy\", \
             and let clients connect to the service directly"
                .to_owned(),
        );
    }
    fields.finish("a service").map(|()| service)
}

/// Returns the weight, and the one with a warning.
fn weights(given: Option<Value>, source: Source) -> Result<(Option<u16>, u16), String> {
    let Some(given) = given else { return Ok((None, 1)) };
    // Consul takes a missing weight for 1 in a file, but for 0 in a request.
    let has_warning =
        given.as_object().is_some_and(|it| it.keys().any(|it| folded(it) == "warning"));
    let default = u16::from(source == Source::Settings && !has_warning);
    let mut fields = Fields::of(given)?;
    let both = (fields.take("passing")?, fields.take("warning")?.unwrap_or(default));
    fields.finish("the weights").map(|()| both)
}

/// Converts a check that stands alone. Returns the id of its service too, or `None` for a check of the node.
pub fn single_check(value: Value) -> Result<(Option<String>, CheckDefinition), String> {
    let mut fields = Fields::of(value)?;
    let service = fields.take("serviceid")?;
    if let Some(name) = fields.0.get("name").cloned() {
        fields.0.entry("id".to_owned()).or_insert(name);
    }
    let check = check(fields)?;
    if check.id.is_none() {
        return Err("the check has no name; give it one".to_owned());
    }
    Ok((service, check))
}

/// Converts a check, with Consul's defaults and its lower limits.
fn check(mut fields: Fields) -> Result<CheckDefinition, String> {
    let has = |key| fields.has(key);
    if has("aliasservice") || has("aliasnode") {
        return Err(
            "mingle has no alias checks; give the service the same check as the other one, \
                    or make that a check of the node"
                .to_owned(),
        );
    }
    // Consul ignores the fields of other kinds of checks.
    let (is_http, is_grpc) = (has("http"), has("grpc"));
    let has_tls = is_http || is_grpc && has("grpcusetls");
    fields.0.retain(|key, _| match key.as_str() {
        "header" | "method" => is_http,
        "grpcusetls" => is_grpc,
        "tlsskipverify" => has_tls,
        _ => true,
    });
    let quoted = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    let words: Option<Vec<String>> = fields.take("args")?.or(fields.take("scriptargs")?);
    let headers: BTreeMap<String, Vec<String>> = fields.take("header")?.unwrap_or_default();
    let timeout = if words.is_some() { "30s" } else { "10s" };
    let check = CheckDefinition {
        id: fields.take("checkid")?.or(fields.take("id")?),
        consul: ConsulCheck {
            name: fields.take("name")?.unwrap_or_default(),
            notes: fields.take("notes")?.unwrap_or_default(),
            follows_redirects: fields.take::<bool>("disableredirects")?.is_none() && is_http,
        },
        http: fields.take("http")?,
        tcp: fields.take("tcp")?,
        grpc: fields.take("grpc")?,
        grpc_use_tls: fields.take("grpcusetls")?.unwrap_or(false),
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
    let is_reserved = |id: &&str| {
        [MEMBER_CHECK, NODE_MAINTENANCE].contains(id) || id.starts_with(SERVICE_MAINTENANCE)
    };
    if let Some(id) = check.id.as_deref().filter(is_reserved) {
        return Err(format!("the agent has a check {id:?} of its own; use another id"));
    }
    fields.take::<String>("token")?;
    fields.0.retain(|key, count| {
        key != "failuresbeforewarning" || count.as_u64() != check.failures.map(u64::from)
    });
    fields.finish("a check").map(|()| check)
}

/// The fields of an object. Consul ignores the case of keys and underscores in them, and its clients
/// send zero values for fields that they do not use.
pub struct Fields(BTreeMap<String, Value>);

impl Fields {
    pub fn of(value: Value) -> Result<Self, String> {
        let fields = match value {
            Value::Object(fields) => fields,
            Value::Null => serde_json::Map::new(),
            _ => return Err("expected an object in braces".to_owned()),
        };
        let used = fields.into_iter().filter(|(_, value)| !is_zero(value));
        Ok(Self(used.map(|(key, it)| (folded(&key), it)).collect()))
    }

    pub fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, String> {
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

    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn one_or_many(&mut self, one: &str, many: &str) -> Result<Vec<Value>, String> {
        let values = [self.take(one)?, self.take(many)?].into_iter().flatten();
        let each = |value| if let Value::Array(all) = value { all } else { vec![value] };
        Ok(values.flat_map(each).filter(|value| !is_zero(value)).collect())
    }

    /// Fails if a field is left, because ignoring it could send traffic to a wrong place.
    fn finish(self, of: &str) -> Result<(), String> {
        let refusal = |key| format!("mingle does not support the field {key:?} of {of}; remove it");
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
