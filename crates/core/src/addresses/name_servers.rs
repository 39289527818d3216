//! Decides which DNS servers to query for records that the system's resolver does not return.
//!
//! The order of the servers matters, because a later one is often a public fallback. It does not
//! know internal names, and should not learn them.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_resolver::net::NetError;
use hickory_resolver::proto::rr::{Name, RData};
use tokio::time::Instant;

use super::dns_client::{self, Wanted};
use super::dns_settings::DnsSettings;
use super::resolver::Resolve;
use crate::host::runtime::{JoinSet, sleep_until};

/// DNS servers, and the search domains for relative names.
pub(super) struct NameServers {
    settings: DnsSettings,
    /// The positions of the servers whose last query has timed out. They keep their head start, in
    /// case only one domain has failed, but do not cost another timeout for each search domain.
    silent: BTreeSet<usize>,
}

/// The time for which a server is the only one to receive a query. Hickory repeats a lost packet
/// twice within this time.
const HEAD_START: Duration = Duration::from_secs(1);

impl NameServers {
    pub(super) fn at(address: SocketAddr) -> Self {
        Self { settings: DnsSettings::new(vec![address]), silent: BTreeSet::new() }
    }

    pub(super) fn of_system() -> io::Result<Self> {
        let settings = DnsSettings::of_system().map_err(|error| {
            io::Error::other(format!("can't read the DNS settings of this machine: {error}"))
        })?;
        Ok(Self { settings, silent: BTreeSet::new() })
    }

    /// Returns the addresses of a host. `/etc/hosts` takes precedence.
    pub(super) async fn host(self, name: &str) -> io::Result<Vec<IpAddr>> {
        let records = self.search(name, Wanted::Addresses).await?;
        Ok(records.iter().filter_map(RData::ip_addr).collect())
    }

    /// Returns the hosts and ports of a service by priority.
    pub(super) async fn service(self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let records = self.search(name, Wanted::Services).await?;
        let services = records.iter().filter_map(|record| match record {
            RData::SRV(service) => Some(service),
            _ => None,
        });
        let mut services: Vec<_> = services.collect();
        services.sort_by_key(|service| service.priority);
        // The system's resolver and certificates need international names in their ASCII form.
        Ok(services.iter().map(|service| (service.target.to_ascii(), service.port)).collect())
    }

    /// Returns the records of the first candidate for a name that has any.
    async fn search(mut self, name: &str, wanted: Wanted) -> io::Result<Vec<RData>> {
        // The strict parser rejects names such as `web_1`.
        let name = Name::from_str_relaxed(name).map_err(io::Error::other)?;
        let mut otherwise = Ok(Vec::new());
        for candidate in self.settings.candidates(name) {
            for attempts_left in (0..self.settings.attempts).rev() {
                match self.query(&candidate, wanted).await {
                    Ok(records) if records.is_empty() => break,
                    Ok(records) => return Ok(records),
                    Err(error) if attempts_left == 0 => otherwise = otherwise.and(Err(error)),
                    Err(_) => {}
                }
            }
        }
        otherwise
    }

    /// Queries each server once the previous one has failed or used up its head start. Records count
    /// immediately, but their absence counts only when all earlier servers have failed.
    async fn query(&mut self, name: &Name, wanted: Wanted) -> io::Result<Vec<RData>> {
        let Self { settings, silent } = self;
        let mut unused = settings.servers.iter().copied().enumerate();
        let (mut queries, mut pending) = (JoinSet::new(), BTreeSet::new());
        // The position of the first server that has found no records.
        let mut denial: Option<usize> = None;
        let (mut failures, mut next_turn) = (Vec::new(), Instant::now());
        loop {
            if let Some(denial) = denial {
                if pending.range(..denial).all(|earlier| silent.contains(earlier)) {
                    return Ok(Vec::new());
                }
            } else if Instant::now() >= next_turn
                && let Some((position, server)) = unused.next()
            {
                let query = dns_client::query(server, settings.query, name.clone(), wanted);
                queries.spawn(async move { (position, server, Box::pin(query).await) });
                pending.insert(position);
                next_turn = Instant::now() + HEAD_START;
            }
            let ended = tokio::select! {
                biased;
                ended = queries.join_next() => ended,
                () = sleep_until(next_turn), if denial.is_none() && unused.len() > 0 => continue,
            };
            let Some(ended) = ended else { return Err(io::Error::other(failures.join(", and "))) };
            let (position, server, result) = ended?;
            pending.remove(&position);
            // The failure of an earlier server does not end the head start of a later one.
            if pending.last() < Some(&position) {
                next_turn = Instant::now();
            }
            if matches!(result, Err(NetError::Timeout)) {
                silent.insert(position);
            } else {
                silent.remove(&position);
            }
            match result {
                Ok(records) if records.is_empty() => {
                    denial = Some(denial.map_or(position, |other| other.min(position)));
                }
                Ok(records) => return Ok(records),
                Err(error) => failures.push(format!("the name server {server} failed ({error})")),
            }
        }
    }
}

/// A DNS server that the application has chosen.
pub(super) struct NameServer(pub(super) SocketAddr);

impl Resolve for NameServer {
    async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        NameServers::at(self.0).host(name).await
    }

    async fn service(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        NameServers::at(self.0).service(name).await
    }
}
