//! Services, their instances and their checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use mingle_services::{ConsulFields, Status};
use serde::{Deserialize, Serialize};

/// A service registered on an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceDefinition {
    /// The name under which clients look for it: up to 63 letters, digits, dashes and underscores.
    pub(crate) name: String,
    /// The port, or 0 if it has none.
    pub(crate) port: u16,
    /// The name of this instance on its agent. By default it is `name`.
    pub(crate) id: Option<String>,
    /// Its IP address or host name. By default it is the address that the agent advertises.
    pub(crate) address: Option<String>,
    /// Words by which clients select instances.
    #[serde(default)]
    pub(crate) tags: Vec<String>,
    /// Further facts for clients.
    #[serde(default)]
    pub(crate) meta: BTreeMap<String, String>,
    /// Its share of the traffic, from 1, which is the default.
    pub(crate) weight: Option<u16>,
    /// Up to 16 checks, of which the worst counts. By default the agent connects to the port.
    pub(crate) checks: Option<Vec<CheckDefinition>>,
    #[serde(skip)]
    pub(crate) form: Form,
    #[serde(skip)]
    pub(crate) consul: ConsulFields,
}

/// The form in which a service was defined, whose rules its checks follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Form {
    #[default]
    Native,
    Consul,
}

/// A check of a service. It has one of `http`, `tcp`, `grpc`, `ttl` and `command`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CheckDefinition {
    /// Its name on the agent. By default it is `service:ID`, and with several `service:ID:1` and so on.
    pub(crate) id: Option<String>,
    /// A URL, or a path at the address of the service. 2xx is passing, and 429 a warning.
    pub(crate) http: Option<String>,
    /// `HOST:PORT` to connect to, or an empty text for the address of the service.
    pub(crate) tcp: Option<String>,
    /// `HOST:PORT/SERVICE` for the health service of gRPC. Without `HOST:PORT` it is the address of the
    /// service, and without `/SERVICE` the whole server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) grpc: Option<String>,
    /// `true` to use TLS for `grpc`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) grpc_use_tls: bool,
    /// The time within which the application reports again, such as `30s`.
    pub(crate) ttl: Option<String>,
    /// A command for `/bin/sh`. Only the settings of the agent can have one.
    pub(crate) command: Option<String>,
    /// The time between two runs. By default it is `2s`.
    pub(crate) interval: Option<String>,
    /// The longest time for a run. By default it is `2s`.
    pub(crate) timeout: Option<String>,
    /// The number of good results in a row that improve the status. By default it is 2.
    pub(crate) successes: Option<u8>,
    /// The number of bad results in a row that worsen the status. By default it is 2.
    pub(crate) failures: Option<u8>,
    /// The status until the first result. By default it is `critical`.
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub(crate) status: Option<Status>,
    /// Remove a service that a request has added once this check has been critical for so long.
    pub(crate) remove_after: Option<String>,
    /// The method of `http`. By default it is `GET`.
    pub(crate) method: Option<String>,
    /// The headers of `http`.
    pub(crate) headers: BTreeMap<String, String>,
    /// `true` to accept any certificate for `http` or `grpc`.
    pub(crate) tls_skip_verify: bool,
    #[serde(skip)]
    pub(crate) consul: ConsulCheck,
}

/// The fields of a check that only Consul's form has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConsulCheck {
    pub(crate) name: String,
    pub(crate) notes: String,
    pub(crate) follows_redirects: bool,
}

impl CheckDefinition {
    /// Returns the default check, which connects to the port of its service.
    pub(crate) fn connect() -> Self {
        Self { tcp: Some(String::new()), ..Self::default() }
    }
}

/// An application's report to a check with `ttl`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ReportRequest {
    /// `passing`, which is the default, `warning` or `critical`.
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub(crate) status: Option<Status>,
    /// The reason, for `mingle why`.
    #[serde(default)]
    pub(crate) output: String,
}

/// A service, with the numbers of its instances by status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct ServiceView {
    /// The name.
    pub(crate) name: String,
    /// The instances that work.
    pub(crate) passing: usize,
    /// Those that get traffic only if none is passing.
    pub(crate) warning: usize,
    /// Those that are about to stop.
    pub(crate) draining: usize,
    /// Those that do not work.
    pub(crate) critical: usize,
    /// Those of all four whose status is only the last known one, because the agent is partitioned.
    pub(crate) last_known: usize,
    /// The tags of all instances.
    pub(crate) tags: Vec<String>,
}

/// One member's instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct InstanceView {
    /// The name of the service.
    pub(crate) service: String,
    /// The name of the instance on its member.
    pub(crate) id: String,
    /// The name of the member.
    pub(crate) member: String,
    /// The address to which clients connect, as `ip:port`. With the parameter `hosts` it can be `host:port`.
    pub(crate) address: String,
    /// `passing`, `warning`, `draining` or `critical`.
    pub(crate) status: String,
    /// A sentence, if the status depends on the member and not only on the checks.
    pub(crate) reason: Option<String>,
    /// `true` if the member is silent and the agent is partitioned, so that the status may be old. Each owner of a key has it then.
    pub(crate) last_known: bool,
    /// Its share of the traffic.
    pub(crate) weight: u16,
    /// Its tags.
    pub(crate) tags: Vec<String>,
    /// Its metadata.
    pub(crate) meta: BTreeMap<String, String>,
    /// The zone of its member, if that has one.
    pub(crate) zone: Option<String>,
}

/// The state of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct CheckView {
    /// Its name on its agent.
    pub(crate) id: String,
    /// `http`, `tcp`, `grpc`, `ttl` or `command`, or `maintenance` if a client of Consul has asked for that.
    pub(crate) kind: String,
    /// `true` for a check of the whole node, which counts for all its services.
    #[serde(default)]
    pub(crate) of_node: bool,
    /// `passing`, `warning` or `critical`.
    pub(crate) status: String,
    /// The time at which it got this status, by the clock of its agent.
    pub(crate) since: String,
    /// The last result, with up to 4 KiB of what the service or the command has written.
    pub(crate) output: String,
}

/// An instance with its checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct CheckedView {
    /// The instance.
    pub(crate) instance: InstanceView,
    /// Its checks; `null` if its member was not asked, or has not responded.
    pub(crate) checks: Option<Vec<CheckView>>,
    /// The reason why `checks` is `null`.
    pub(crate) unknown: Option<String>,
}

/// A service of this agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct OfferView {
    /// The name of the service.
    pub(crate) service: String,
    /// The name of the instance.
    pub(crate) id: String,
    /// The address to which clients connect, as `ip:port`. With `host`, the IP is `0.0.0.0`.
    #[cfg_attr(test, schema(value_type = String))]
    pub(crate) address: SocketAddr,
    /// The host name that it has instead of an IP address.
    pub(crate) host: Option<String>,
    /// `passing`, `warning`, `draining` or `critical`.
    pub(crate) status: String,
    /// `settings`, or `request` if it was added while the agent ran.
    pub(crate) source: String,
    /// `true` if a restart would keep it, and would keep it drained or not.
    pub(crate) saved: bool,
    /// Its checks, and then those of the node.
    pub(crate) checks: Vec<CheckView>,
}

impl OfferView {
    /// Returns the host name or the IP address, with the port.
    pub(crate) fn endpoint(&self) -> String {
        let named = |host| format!("{host}:{}", self.address.port());
        self.host.as_ref().map_or_else(|| self.address.to_string(), named)
    }
}

/// A group of targets for the HTTP service discovery of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct TargetGroup {
    /// The address of the instance.
    pub(crate) targets: Vec<String>,
    /// `__meta_mingle_` with `service`, `id`, `member`, `status`, `tags`, `meta_KEY` and
    /// `member_tag_KEY`.
    pub(crate) labels: BTreeMap<String, String>,
}
