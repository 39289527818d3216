//! Services, their instances and their checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use mingle_services::{ConsulFields, Status};
use serde::{Deserialize, Serialize};

/// A service registered on an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ServiceDefinition {
    /// The name under which clients look for it: up to 63 letters, digits, dashes and underscores.
    pub name: String,
    /// The port, or 0 if it has none.
    pub port: u16,
    /// The name of this instance on its agent. By default it is `name`.
    pub id: Option<String>,
    /// Its IP address or host name. By default it is the address that the agent advertises.
    pub address: Option<String>,
    /// Words by which clients select instances.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Further facts for clients.
    #[serde(default)]
    pub meta: BTreeMap<String, String>,
    /// Its share of the traffic, from 1, which is the default.
    pub weight: Option<u16>,
    /// Up to 16 checks, of which the worst counts. By default the agent connects to the port.
    pub checks: Option<Vec<CheckDefinition>>,
    #[serde(skip)]
    pub form: Form,
    #[serde(skip)]
    pub consul: ConsulFields,
}

/// The form in which a service was defined, whose rules its checks follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    #[default]
    Native,
    Consul,
}

/// A check of a service. It has one of `http`, `tcp`, `grpc`, `ttl` and `command`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CheckDefinition {
    /// Its name on the agent. By default it is `service:ID`, and with several `service:ID:1` and so on.
    pub id: Option<String>,
    /// A URL, or a path at the address of the service. 2xx is passing, and 429 a warning.
    pub http: Option<String>,
    /// `HOST:PORT` to connect to, or an empty text for the address of the service.
    pub tcp: Option<String>,
    /// `HOST:PORT/SERVICE` for the health service of gRPC. Without `HOST:PORT` it is the address of the
    /// service, and without `/SERVICE` the whole server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc: Option<String>,
    /// `true` to use TLS for `grpc`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub grpc_use_tls: bool,
    /// The time within which the application reports again, such as `30s`.
    pub ttl: Option<String>,
    /// A command for `/bin/sh`. Only the settings of the agent can have one.
    pub command: Option<String>,
    /// The time between two runs. By default it is `2s`.
    pub interval: Option<String>,
    /// The longest time for a run. By default it is `2s`.
    pub timeout: Option<String>,
    /// The number of good results in a row that improve the status. By default it is 2.
    pub successes: Option<u8>,
    /// The number of bad results in a row that worsen the status. By default it is 2.
    pub failures: Option<u8>,
    /// The status until the first result. By default it is `critical`.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub status: Option<Status>,
    /// Remove a service that a request has added once this check has been critical for so long.
    pub remove_after: Option<String>,
    /// The method of `http`. By default it is `GET`.
    pub method: Option<String>,
    /// The headers of `http`.
    pub headers: BTreeMap<String, String>,
    /// `true` to accept any certificate for `http` or `grpc`.
    pub tls_skip_verify: bool,
    #[serde(skip)]
    pub consul: ConsulCheck,
}

/// The fields of a check that only Consul's form has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsulCheck {
    pub name: String,
    pub notes: String,
    pub follows_redirects: bool,
}

impl CheckDefinition {
    /// Returns the default check, which connects to the port of its service.
    pub fn connect() -> Self {
        Self { tcp: Some(String::new()), ..Self::default() }
    }
}

/// An application's report to a check with `ttl`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReportRequest {
    /// `passing`, which is the default, `warning` or `critical`.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub status: Option<Status>,
    /// The reason, for `mingle why`.
    #[serde(default)]
    pub output: String,
}

/// A service, with the numbers of its instances by status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ServiceView {
    /// The name.
    pub name: String,
    /// The instances that work.
    pub passing: usize,
    /// Those that get traffic only if none is passing.
    pub warning: usize,
    /// Those that are about to stop.
    pub draining: usize,
    /// Those that do not work.
    pub critical: usize,
    /// Those of all four whose status is only the last known one, because the agent is partitioned.
    pub last_known: usize,
    /// The tags of all instances.
    pub tags: Vec<String>,
}

/// One member's instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct InstanceView {
    /// The name of the service.
    pub service: String,
    /// The name of the instance on its member.
    pub id: String,
    /// The name of the member.
    pub member: String,
    /// The address to which clients connect, as `ip:port`. With the parameter `hosts` it can be `host:port`.
    pub address: String,
    /// `passing`, `warning`, `draining` or `critical`.
    pub status: String,
    /// A sentence, if the status depends on the member and not only on the checks.
    pub reason: Option<String>,
    /// `true` if the member is silent and the agent is partitioned, so that the status may be old. Each owner of a key has it then.
    pub last_known: bool,
    /// Its share of the traffic.
    pub weight: u16,
    /// Its tags.
    pub tags: Vec<String>,
    /// Its metadata.
    pub meta: BTreeMap<String, String>,
    /// The zone of its member, if that has one.
    pub zone: Option<String>,
}

/// The state of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CheckView {
    /// Its name on its agent.
    pub id: String,
    /// `http`, `tcp`, `grpc`, `ttl` or `command`, or `maintenance` if a client of Consul has asked for that.
    pub kind: String,
    /// `true` for a check of the whole node, which counts for all its services.
    #[serde(default)]
    pub of_node: bool,
    /// `passing`, `warning` or `critical`.
    pub status: String,
    /// The time at which it got this status, by the clock of its agent.
    pub since: String,
    /// The last result, with up to 4 KiB of what the service or the command has written.
    pub output: String,
}

/// An instance with its checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CheckedView {
    /// The instance.
    pub instance: InstanceView,
    /// Its checks; `null` if its member was not asked, or has not responded.
    pub checks: Option<Vec<CheckView>>,
    /// The reason why `checks` is `null`.
    pub unknown: Option<String>,
}

/// A service of this agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OfferView {
    /// The name of the service.
    pub service: String,
    /// The name of the instance.
    pub id: String,
    /// The address to which clients connect, as `ip:port`. With `host`, the IP is `0.0.0.0`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub address: SocketAddr,
    /// The host name that it has instead of an IP address.
    pub host: Option<String>,
    /// `passing`, `warning`, `draining` or `critical`.
    pub status: String,
    /// `settings`, or `request` if it was added while the agent ran.
    pub source: String,
    /// `true` if a restart would keep it, and would keep it drained or not.
    pub saved: bool,
    /// Its checks, and then those of the node.
    pub checks: Vec<CheckView>,
}

impl OfferView {
    /// Returns the host name or the IP address, with the port.
    pub fn endpoint(&self) -> String {
        let named = |host| format!("{host}:{}", self.address.port());
        self.host.as_ref().map_or_else(|| self.address.to_string(), named)
    }
}

/// A group of targets for the HTTP service discovery of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TargetGroup {
    /// The address of the instance.
    pub targets: Vec<String>,
    /// `__meta_mingle_` with `service`, `id`, `member`, `status`, `tags`, `meta_KEY` and
    /// `member_tag_KEY`.
    pub labels: BTreeMap<String, String>,
}
