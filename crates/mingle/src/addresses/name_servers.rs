//! Queries DNS servers for records that the system's resolver does not return.

use std::io;
use std::net::{IpAddr, SocketAddr};

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData};
use hickory_resolver::system_conf;

/// DNS servers, and the search domains for relative names.
pub(super) struct NameServers {
    config: ResolverConfig,
    options: ResolverOpts,
}

impl NameServers {
    pub(super) fn at(address: SocketAddr) -> Self {
        let mut server = NameServerConfig::udp_and_tcp(address.ip());
        for connection in &mut server.connections {
            connection.port = address.port();
        }
        let config = ResolverConfig::from_name_servers(vec![server]);
        Self { config, options: ResolverOpts::default() }
    }

    pub(super) fn of_system() -> io::Result<Self> {
        let (config, mut options) = system_settings().map_err(|error| {
            io::Error::other(format!("can't read the DNS settings of this machine: {error}"))
        })?;
        let (domain, search, servers) = config.into_parts();
        // A search list replaces the domain of the hostname (resolv.conf(5)), but hickory tries both.
        let domain = domain.filter(|_| search.is_empty());
        // By default, two servers that are down use up the timeout before the third is queried.
        options.num_concurrent_reqs = servers.len();
        Ok(Self { config: ResolverConfig::from_parts(domain, search, servers), options })
    }

    /// Returns the addresses of a host. `/etc/hosts` takes precedence.
    pub(super) async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        let found = self.query(name, |client, name| async move { client.lookup_ip(name).await });
        Ok(found.await?.map(|found| found.iter().collect()).unwrap_or_default())
    }

    /// Returns the hosts and ports of a service by priority.
    pub(super) async fn service(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let found = self.query(name, |client, name| async move { client.srv_lookup(name).await });
        let Some(found) = found.await? else { return Ok(Vec::new()) };
        let services = found.answers().iter().filter_map(|record| match &record.data {
            RData::SRV(service) => Some(service),
            _ => None,
        });
        let mut services: Vec<_> = services.collect();
        services.sort_by_key(|service| service.priority);
        // The system's resolver and certificates need international names in their ASCII form.
        Ok(services.iter().map(|service| (service.target.to_ascii(), service.port)).collect())
    }

    /// Runs a lookup, and returns `None` if the name has no such records.
    async fn query<T, F: Future<Output = Result<T, NetError>>>(
        &self,
        name: &str,
        lookup: impl Fn(TokioResolver, Name) -> F,
    ) -> io::Result<Option<T>> {
        // The strict parser rejects names such as `web_1`.
        let name = Name::from_str_relaxed(name).map_err(io::Error::other)?;
        let mut options = self.options.clone();
        let all = self.config.name_servers();
        let (mut servers, mut each) = (all, all.chunks(1));
        loop {
            match lookup(self.client(servers, &options)?, name.clone()).await {
                Ok(found) => return Ok(Some(found)),
                Err(error) if error.is_no_records_found() => return Ok(None),
                // A server without EDNS responds with FORMERR (RFC 6891, section 7).
                Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::FormErr)))
                    if options.edns0 =>
                {
                    options.edns0 = false;
                }
                // Hickory gives up if the fastest server refuses the query, although another may respond.
                Err(error) => {
                    let is_refused = matches!(
                        error,
                        NetError::Dns(DnsError::ResponseCode(ResponseCode::Refused))
                    );
                    let may_continue = is_refused && all.len() > 1 || servers.len() < all.len();
                    servers = each
                        .next()
                        .filter(|_| may_continue)
                        .ok_or_else(|| io::Error::other(error))?;
                }
            }
        }
    }

    fn client(
        &self,
        servers: &[NameServerConfig],
        options: &ResolverOpts,
    ) -> io::Result<TokioResolver> {
        let (domain, search, _) = self.config.clone().into_parts();
        let config = ResolverConfig::from_parts(domain, search, servers.to_vec());
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
            .with_options(options.clone())
            .build()
            .map_err(io::Error::other)
    }
}

#[cfg(target_os = "linux")]
fn system_settings() -> io::Result<(ResolverConfig, ResolverOpts)> {
    let text = match crate::host::files::read("/etc/resolv.conf".as_ref(), u64::MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    // Without a listed server, resolv.conf(5) selects the local machine, but hickory fails.
    let with_default = [&text[..], b"\nnameserver 127.0.0.1"].concat();
    system_conf::parse_resolv_conf(text)
        .or_else(|_| system_conf::parse_resolv_conf(with_default))
        .map_err(io::Error::other)
}

#[cfg(not(target_os = "linux"))]
fn system_settings() -> io::Result<(ResolverConfig, ResolverOpts)> {
    system_conf::read_system_conf().map_err(io::Error::other)
}
