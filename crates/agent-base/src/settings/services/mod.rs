//! The services that an agent offers, and the ports on which it answers questions about all services.

pub mod arguments;
pub mod check;
pub mod consul;
mod definition;
mod files;
mod shorthand;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use mingle_services::{MAX_RESTART, Service};

pub use self::definition::{Definition, Definitions, NodeCheck, Source, check_together};
use crate::exit::Failure;
use crate::settings::timing::{time, time_without_months};
use crate::settings::{endpoint, heading};

/// The settings for services.
#[derive(Args, Clone, Debug)]
pub struct ServiceArgs {
    /// Register a service, such as web:8080 (repeatable)
    ///
    /// The agent runs a health check every 2s, by default a TCP connection to the port. Append
    /// options with commas, as in web:8080,http=/healthz. The options are http=PATH or URL,
    /// tcp=HOST:PORT, grpc, ttl=TIME, command=COMMAND (must be last), check=none, interval=TIME,
    /// timeout=TIME, tag=WORD, meta.KEY=VALUE, weight=NUMBER, address=IP or HOST, and id=ID. In a
    /// configuration file, use a list of such strings, or [[service]] tables.
    #[arg(long, value_name = "NAME:PORT", env = "MINGLE_SERVICE", hide_env_values = true, help_heading = heading::SERVICES)]
    pub service: Vec<Definition>,
    /// Register the services in this Consul JSON file, or in this directory's *.json files
    /// (repeatable)
    #[arg(
        long,
        value_name = "PATH",
        env = "MINGLE_SERVICE_FILE",
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub service_file: Vec<PathBuf>,
    /// Prefer instances in this agent's zone while at least this percentage is healthy, such as 50%
    ///
    /// Applies to DNS and handlers, which list only the local zone's instances. Below the
    /// threshold, they list the healthy instances of all zones. With 0%, one healthy instance is
    /// enough.
    #[arg(
        long,
        value_name = "PERCENT",
        env = "MINGLE_PREFER_ZONE",
        value_parser = percent,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub prefer_zone: Option<u8>,
    /// Keep this agent's services in DNS while it restarts, for at most this time, such as 2m
    ///
    /// On SIGTERM or SIGINT, the agent announces a restart. Other agents then keep its instances with
    /// their last status, and return its registrations even if it has lost its state directory. No
    /// health check runs meanwhile. `mingle leave` still removes the instances immediately. The
    /// limit is 10m, and 0s turns it off.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_KEEP_SERVICES",
        default_value = "0s",
        value_parser = keep_services,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub keep_services: Duration,
    /// Serve DNS on this address, such as 127.0.0.1:8600
    ///
    /// The agent resolves service and member names. A port alone means the loopback address. DNS is
    /// unauthenticated, so any host that can reach the address can list services.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_DNS",
        value_parser = |text: &str| endpoint::beside(text, 8600),
        help_heading = heading::SERVICES
    )]
    pub dns: Option<SocketAddr>,
    /// DNS domain, as in web.service.mingle
    #[arg(
        long,
        value_name = "DOMAIN",
        env = "MINGLE_DNS_DOMAIN",
        default_value = DOMAIN,
        value_parser = domain,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub dns_domain: String,
    /// TTL of DNS answers, including negative answers
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_DNS_TTL",
        default_value = "0s",
        value_parser = whole_seconds,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub dns_ttl: u32,
    /// Serve Consul's service discovery HTTP API on this address, such as 127.0.0.1:8500
    ///
    /// A port alone means the loopback address. Clients need a token from --http-token-file if
    /// there is one. An address that other machines can reach requires that file, and TLS or
    /// --http-insecure, like --http. A loopback address never uses TLS.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_CONSUL_API",
        value_parser = |text: &str| endpoint::beside(text, 8500),
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub consul_api: Option<SocketAddr>,
    /// Datacenter name for Consul clients and DNS, as in web.service.dc1.mingle
    #[arg(
        long,
        value_name = "NAME",
        env = "MINGLE_CONSUL_DATACENTER",
        default_value = DATACENTER,
        value_parser = name,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub consul_datacenter: String,
}

fn keep_services(text: &str) -> Result<Duration, String> {
    let grace = time_without_months(text.trim())?;
    (grace <= MAX_RESTART).then_some(grace).ok_or_else(|| {
        "the limit is 10m, because no health check runs meanwhile; write it as 2m".to_owned()
    })
}

const DOMAIN: &str = "mingle";
const DATACENTER: &str = "dc1";

impl ServiceArgs {
    /// Returns the defaults with DNS on this address, whatever the environment says.
    pub fn only_dns(address: SocketAddr) -> Self {
        Self {
            service: Vec::new(),
            service_file: Vec::new(),
            prefer_zone: None,
            keep_services: Duration::ZERO,
            dns: Some(address),
            dns_domain: DOMAIN.to_owned(),
            dns_ttl: 0,
            consul_api: None,
            consul_datacenter: DATACENTER.to_owned(),
        }
    }

    /// Returns the services of the flags and of the files, checked as a whole.
    pub fn definitions(&self) -> Result<Definitions, Failure> {
        let mut all = files::read(&self.service_file)?;
        all.services.splice(..0, self.service.clone());
        check_together(all.services.iter(), all.node_checks.iter()).map_err(Failure::Invalid)?;
        Ok(all)
    }
}

/// Parses the name of a service.
pub fn name(text: &str) -> Result<String, String> {
    let name = text.trim();
    Service::flaw_of_name(name).map_or_else(|| Ok(name.to_ascii_lowercase()), Err)
}

fn percent(text: &str) -> Result<u8, &'static str> {
    let number = text.trim().trim_end_matches('%').trim_end().parse().ok();
    number
        .filter(|&percent| percent <= 100)
        .ok_or("write a whole percentage up to 100, such as 50%")
}

fn domain(text: &str) -> Result<String, String> {
    let domain = text.trim().trim_matches('.');
    // The longest name below it, that of a tag and a service, needs the rest of 253 bytes.
    if domain.len() > 100 {
        return Err("the domain is too long; use up to 100 characters".to_owned());
    }
    Ok(domain.split('.').map(name).collect::<Result<Vec<_>, _>>()?.join("."))
}

fn whole_seconds(text: &str) -> Result<u32, String> {
    let is_valid = |time: &Duration| time.subsec_nanos() == 0 && time.as_secs() <= 86_400;
    let seconds = Some(time(text)?).filter(is_valid).and_then(|it| it.as_secs().try_into().ok());
    seconds.ok_or_else(|| "DNS counts whole seconds; use 0s to 1day".to_owned())
}
