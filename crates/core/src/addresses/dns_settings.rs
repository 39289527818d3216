//! The DNS servers and search domains of this machine.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use hickory_resolver::proto::rr::Name;
use hickory_resolver::system_conf;

use super::canonical;
use crate::host::{self, files};

/// The settings of resolv.conf(5) that affect a lookup.
pub(super) struct DnsSettings {
    /// The servers in order of preference; at least one.
    pub(super) servers: Vec<SocketAddr>,
    search: Vec<Name>,
    /// The number of dots from which a name is tried before its search domains.
    ndots: usize,
    /// `false` if a name without a dot is tried only with search domains.
    tries_top_level: bool,
    pub(super) attempts: usize,
    pub(super) query: QuerySettings,
}

/// The settings for one query to one server.
#[derive(Clone, Copy)]
pub(super) struct QuerySettings {
    pub(super) timeout: Duration,
    pub(super) uses_edns: bool,
    pub(super) uses_only_tcp: bool,
}

const PORT: u16 = 53;
/// The C library ignores further servers, so they must not learn our names either.
const MAX_SERVERS: usize = 3;

impl DnsSettings {
    /// Returns the default settings for these servers, without search domains.
    pub(super) const fn new(servers: Vec<SocketAddr>) -> Self {
        let timeout = Duration::from_secs(5);
        let query = QuerySettings { timeout, uses_edns: true, uses_only_tcp: false };
        Self { servers, search: Vec::new(), ndots: 1, tries_top_level: true, attempts: 2, query }
    }

    pub(super) fn of_system() -> io::Result<Self> {
        if cfg!(target_os = "linux") { Self::of_linux() } else { Self::of_other_system() }
    }

    /// Reads the settings as glibc does. Hickory drops `use-vc` and the scopes of addresses, ignores
    /// the variables, and rejects the whole file because of one invalid domain.
    fn of_linux() -> io::Result<Self> {
        let file = match read_text("/etc/resolv.conf") {
            Err(error) if is_absent(&error) => String::new(),
            read => read?,
        };
        let mut settings = Self::new(Vec::new());
        settings.query.uses_edns = false;
        let machine = host::name();
        settings.search = domains(machine.split_once('.').map(|(_, domain)| domain));
        for line in file.lines() {
            settings.apply(line);
        }
        if let Ok(search) = std::env::var("LOCALDOMAIN") {
            settings.search = domains(search.split_whitespace());
        }
        for option in std::env::var("RES_OPTIONS").unwrap_or_default().split_whitespace() {
            settings.apply_option(option);
        }
        settings.servers.truncate(MAX_SERVERS);
        if settings.servers.is_empty() {
            settings.servers.push(([127, 0, 0, 1], PORT).into());
        }
        Ok(settings)
    }

    fn of_other_system() -> io::Result<Self> {
        let (config, options) = system_conf::read_system_conf().map_err(io::Error::other)?;
        let (domain, search, servers) = config.into_parts();
        if servers.is_empty() {
            return Err(io::Error::other("no name server is configured"));
        }
        let mut settings = Self::new(servers.iter().map(|it| (it.ip, PORT).into()).collect());
        settings.search = if search.is_empty() { domain.into_iter().collect() } else { search };
        settings.ndots = options.ndots;
        Ok(settings)
    }

    /// Applies a line of `resolv.conf`, unless it is unknown or invalid.
    fn apply(&mut self, line: &str) {
        let line = line.split(['#', ';']).next().unwrap_or_default().trim_end();
        let Some((keyword, values)) = line.split_once([' ', '\t']) else { return };
        let mut values = values.split_whitespace();
        match keyword {
            "nameserver" => self.servers.extend(values.next().and_then(server)),
            "domain" => self.search = domains(values.next()),
            "search" => self.search = domains(values),
            "options" => values.for_each(|option| self.apply_option(option)),
            _ => {}
        }
    }

    /// Applies an option within the limits of resolv.conf(5). `rotate` has no effect, because a
    /// node sends too few queries to need it.
    fn apply_option(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        let number = |min: u8, max: u8| {
            let value = value.parse::<u64>().unwrap_or_default();
            u8::try_from(value).unwrap_or(max).clamp(min, max)
        };
        match name {
            "ndots" => self.ndots = number(0, 15).into(),
            "attempts" => self.attempts = number(1, 5).into(),
            "timeout" => self.query.timeout = Duration::from_secs(number(1, 30).into()),
            "edns0" => self.query.uses_edns = true,
            "use-vc" => self.query.uses_only_tcp = true,
            "no-tld-query" | "no_tld_query" => self.tries_top_level = false,
            _ => {}
        }
    }

    /// Returns the absolute names to try for a name, in order.
    pub(super) fn candidates(&self, mut name: Name) -> Vec<Name> {
        if name.is_fqdn() {
            return vec![name];
        }
        name.set_fqdn(true);
        let dots = name.iter().count().saturating_sub(1);
        let in_domain = |domain| name.clone().append_domain(domain).ok();
        let mut names: Vec<_> = self.search.iter().filter_map(in_domain).collect();
        if dots >= self.ndots {
            names.retain(|other| *other != name);
            names.insert(0, name);
        } else if (dots > 0 || self.tries_top_level || names.is_empty()) && !names.contains(&name) {
            names.push(name);
        }
        names
    }
}

fn read_text(path: &str) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&files::read(path.as_ref(), u64::MAX)?).into_owned())
}

/// Returns `true` for the errors after which glibc uses its defaults.
fn is_absent(error: &io::Error) -> bool {
    use ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | PermissionDenied | IsADirectory | NotADirectory)
}

fn domains<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<Name> {
    words.into_iter().filter_map(|word| Name::from_str_relaxed(word).ok()).collect()
}

/// Parses an address such as `10.0.0.2` or `fe80::1%eth0`.
fn server(text: &str) -> Option<SocketAddr> {
    let Some((ip, interface)) = text.split_once('%') else {
        return Some(canonical((text.parse::<IpAddr>().ok()?, PORT).into()));
    };
    let scope = interface.parse().ok().or_else(|| interface_index(interface));
    Some(SocketAddrV6::new(ip.parse().ok()?, PORT, 0, scope.unwrap_or_default()).into())
}

/// Returns the index of an interface with an IPv6 address. `if_addrs` omits an interface whose only
/// address is link-local.
fn interface_index(name: &str) -> Option<u32> {
    read_text("/proc/net/if_inet6").ok()?.lines().find_map(|line| {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, index, .., interface] if interface == name => u32::from_str_radix(index, 16).ok(),
            _ => None,
        }
    })
}
