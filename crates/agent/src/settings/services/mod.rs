//! The services that an agent offers, and the ports on which it answers questions about all services.

pub(crate) mod arguments;
pub(crate) mod check;
pub(crate) mod consul;
mod definition;
mod files;
mod shorthand;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use mingle_services::Service;

pub(crate) use self::definition::{Definition, Definitions, NodeCheck, Source, check_together};
use crate::exit::Failure;
use crate::settings::timing::time;
use crate::settings::{endpoint, heading};

/// The settings for services.
#[derive(Args, Clone, Debug)]
pub(crate) struct ServiceArgs {
    /// Offer a service, such as web:8080 (repeatable)
    ///
    /// The agent checks it every 2s, by default with a connection to its port. Options follow after
    /// commas, as in web:8080,http=/healthz. They are http=PATH or URL, tcp=HOST:PORT, grpc, ttl=TIME,
    /// command=COMMAND (as the last one), check=none, interval=TIME, timeout=TIME, tag=WORD,
    /// meta.KEY=VALUE, weight=NUMBER, address=IP or HOST, and id=ID. A file has a list of such texts, or tables
    /// [[service]].
    #[arg(long, value_name = "NAME:PORT", env = "MINGLE_SERVICE", hide_env_values = true, help_heading = heading::SERVICES)]
    pub(crate) service: Vec<Definition>,
    /// Offer the services in this file in Consul's JSON, or in all *.json of this folder (repeatable)
    #[arg(
        long,
        value_name = "PATH",
        env = "MINGLE_SERVICE_FILE",
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) service_file: Vec<PathBuf>,
    /// List only instances in this agent's zone while this share of them is healthy, such as 50%
    ///
    /// It applies to DNS and to handlers. With a smaller share, they list the healthy instances of all
    /// zones. With 0%, one healthy instance suffices.
    #[arg(
        long,
        value_name = "PERCENT",
        env = "MINGLE_PREFER_ZONE",
        value_parser = percent,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) prefer_zone: Option<u8>,
    /// Answer DNS on this address, such as 127.0.0.1:8600
    ///
    /// It has names for services and members. A port alone means the loopback address. DNS has no
    /// tokens, so every host that reaches the address can list services.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_DNS",
        value_parser = |text: &str| endpoint::beside(text, 8600),
        help_heading = heading::SERVICES
    )]
    pub(crate) dns: Option<SocketAddr>,
    /// Domain of the names in DNS, as in web.service.mingle
    #[arg(
        long,
        value_name = "DOMAIN",
        env = "MINGLE_DNS_DOMAIN",
        default_value = DOMAIN,
        value_parser = domain,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) dns_domain: String,
    /// Time for which resolvers may cache answers, also negative ones
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_DNS_TTL",
        default_value = "0s",
        value_parser = whole_seconds,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) dns_ttl: u32,
    /// Answer Consul's HTTP routes for discovery on this address, such as 127.0.0.1:8500
    ///
    /// A port alone means the loopback address. Clients need a token from --http-token-file if there is
    /// one. If other machines can reach the address, it needs that file, and TLS or --http-insecure, like
    /// --http. On a loopback address it never uses TLS.
    #[arg(
        long,
        value_name = "ADDR",
        env = "MINGLE_CONSUL_API",
        value_parser = |text: &str| endpoint::beside(text, 8500),
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) consul_api: Option<SocketAddr>,
    /// Name of this cluster for Consul's clients, also in DNS, as in web.service.dc1.mingle
    #[arg(
        long,
        value_name = "NAME",
        env = "MINGLE_CONSUL_DATACENTER",
        default_value = DATACENTER,
        value_parser = name,
        hide_short_help = true,
        help_heading = heading::SERVICES
    )]
    pub(crate) consul_datacenter: String,
}

const DOMAIN: &str = "mingle";
const DATACENTER: &str = "dc1";

impl ServiceArgs {
    /// Returns the defaults with DNS on this address, whatever the environment says.
    pub(crate) fn only_dns(address: SocketAddr) -> Self {
        Self {
            service: Vec::new(),
            service_file: Vec::new(),
            prefer_zone: None,
            dns: Some(address),
            dns_domain: DOMAIN.to_owned(),
            dns_ttl: 0,
            consul_api: None,
            consul_datacenter: DATACENTER.to_owned(),
        }
    }

    /// Returns the services of the flags and of the files, checked as a whole.
    pub(crate) fn definitions(&self) -> Result<Definitions, Failure> {
        let mut all = files::read(&self.service_file)?;
        all.services.splice(..0, self.service.clone());
        check_together(all.services.iter(), all.node_checks.iter()).map_err(Failure::Invalid)?;
        Ok(all)
    }
}

/// Parses the name of a service.
pub(crate) fn name(text: &str) -> Result<String, String> {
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
