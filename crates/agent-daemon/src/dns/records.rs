//! Finds the records for a question.

use std::net::IpAddr;
use std::sync::Arc;

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use mingle::{Cluster, State};
use mingle_services::{Instance, Instances, Service, Services, Status};

use super::names::{self, Meaning};
use crate::agent::Agent;

/// The domain, and the settings for its records.
pub(super) struct Zone {
    domain: Name,
    /// The parent of the targets of SRV records.
    addresses: Name,
    datacenter: String,
    pub(super) ttl: u32,
}

/// The content of one record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    Address(IpAddr),
    Server {
        ip: IpAddr,
        port: u16,
        weight: u16,
    },
    /// An SRV record for an instance with a host name.
    NamedServer {
        host: Arc<Name>,
        port: u16,
        weight: u16,
    },
    /// The host name of an instance, for any other question.
    Alias(Arc<Name>),
    Authority,
}

/// The answer to a question.
#[derive(Default)]
pub(super) struct Records {
    /// The chain of CNAME records that leads from the name in the question.
    pub(super) aliases: Vec<Arc<Name>>,
    /// The records of the last name.
    pub(super) found: Vec<Found>,
    /// The reason why the last name has none.
    pub(super) error: Option<ResponseCode>,
}

/// The most host names that one question follows.
const MAX_FOLLOWED: usize = 8;

/// The search for the answer to one question.
struct Search<'a> {
    zone: &'a Zone,
    cluster: &'a Cluster,
    /// `None` until the agent has joined.
    services: Option<&'a Services>,
    query: &'a Query,
    aliases: Vec<Arc<Name>>,
    followed: usize,
}

impl Zone {
    pub(super) fn new(domain: &str, datacenter: &str, ttl: u32) -> Self {
        let name = |text: String| Name::from_ascii(text).expect("the domain was checked");
        let (domain, addresses) = (name(format!("{domain}.")), name(format!("addr.{domain}.")));
        Self { domain, addresses, datacenter: datacenter.to_owned(), ttl }
    }

    /// Returns the records, each once. A name that exists may have none of the type.
    pub(super) async fn find(&self, agent: &Agent, query: &Query) -> Result<Records, ResponseCode> {
        if !self.domain.zone_of(&query.name) {
            return Err(ResponseCode::Refused);
        }
        let (cluster, services) = (&agent.cluster, agent.catalogue.read().await.ok());
        let mut search =
            Search { zone: self, cluster, services, query, aliases: Vec::new(), followed: 0 };
        let result = search.follow(&query.name);
        let error = result.as_ref().err().copied();
        let mut found = result.unwrap_or_default();
        found.retain(|record| record.answers(query.query_type));
        found.sort_unstable();
        found.dedup();
        Ok(Records { aliases: search.aliases, found, error })
    }

    pub(super) fn data(&self, found: &Found) -> RData {
        match *found {
            Found::Address(ip) => RData::from(ip),
            Found::Server { ip, port, weight } => {
                RData::SRV(SRV::new(1, weight, port, self.target(ip)))
            }
            Found::NamedServer { ref host, port, weight } => {
                RData::SRV(SRV::new(1, weight, port, Name::clone(host)))
            }
            Found::Alias(ref host) => RData::CNAME(CNAME(Name::clone(host))),
            // The last number is the time for which negative answers are cached.
            Found::Authority => RData::SOA(SOA::new(
                self.domain.clone(),
                self.domain.clone(),
                1,
                3600,
                600,
                86_400,
                self.ttl,
            )),
        }
    }

    pub(super) fn authority(&self) -> Record {
        Record::from_rdata(self.domain.clone(), self.ttl, self.data(&Found::Authority))
    }

    /// Returns the address record of the target of an SRV record.
    pub(super) fn glue(&self, ip: IpAddr) -> Record {
        Record::from_rdata(self.target(ip), self.ttl, ip.into())
    }

    fn target(&self, ip: IpAddr) -> Name {
        self.addresses.prepend_label(names::label(ip).as_bytes()).expect("the domain is short")
    }
}

impl Search<'_> {
    /// Returns the records of a name, of any type, or those of the host that the name is an alias for.
    fn follow(&mut self, name: &Name) -> Result<Vec<Found>, ResponseCode> {
        let (mut found, mut hosts) = (Vec::new(), Vec::new());
        for record in self.at(name)? {
            match record {
                Found::Alias(host) => hosts.push(host),
                record => found.push(record),
            }
        }
        // Caches apply a CNAME to queries of every type (RFC 1034, section 3.6.2). A CNAME in the
        // response for AAAA would therefore hide all A records.
        if !found.is_empty() || hosts.is_empty() {
            return Ok(found);
        }
        fastrand::shuffle(&mut hosts);
        let (depth, mut result) = (self.aliases.len(), Err(ResponseCode::ServFail));
        let mut other_type = None;
        // A name that leads nowhere must not hide the other instances.
        for host in hosts {
            self.followed += 1;
            if self.followed > MAX_FOLLOWED {
                break;
            }
            self.aliases.splice(depth.., [Arc::clone(&host)]);
            let is_own = self.zone.domain.zone_of(&host);
            result = if is_own { self.follow(&host) } else { Ok(Vec::new()) };
            let leads_out = self.aliases.last().is_some_and(|it| !self.zone.domain.zone_of(it));
            let found = result.as_deref().unwrap_or_default();
            if leads_out || found.iter().any(|record| record.answers(self.query.query_type)) {
                return result;
            }
            if !found.is_empty() {
                other_type = Some((self.aliases.clone(), found.to_vec()));
            }
        }
        // For the same reason, a host with the other IP version is better than a missing host.
        let Some((aliases, found)) = other_type else { return result };
        self.aliases = aliases;
        Ok(found)
    }

    /// Returns the records of a name in the domain, of any type.
    fn at(&self, name: &Name) -> Result<Vec<Found>, ResponseCode> {
        let labels = name.iter().take(name.iter().len() - self.zone.domain.iter().len());
        let name = Vec::from_iter(labels).join(&b'.').to_ascii_lowercase();
        let name = String::from_utf8(name).map_err(|_| ResponseCode::NXDomain)?;
        let services = self.services.ok_or(ResponseCode::ServFail);
        match names::meaning(&name, &self.zone.datacenter) {
            Meaning::Apex => Ok(vec![Found::Authority]),
            Meaning::Parent => Ok(Vec::new()),
            Meaning::Address(ip) => Ok(vec![Found::Address(ip)]),
            Meaning::Member(name) => services.and_then(|_| member(self.cluster, name)),
            Meaning::Service { name, tag } => {
                self.healthy(services?, &services?.instances(name), tag)
            }
            Meaning::Udp(name) => {
                let all = services?.instances(name);
                let tag = Some("udp").filter(|tag| all.iter().any(|it| it.service.has_tag(tag)));
                self.healthy(services?, &all, tag)
            }
            Meaning::Unknown => Err(ResponseCode::NXDomain),
        }
    }

    fn healthy(
        &self,
        services: &Services,
        all: &Instances,
        tag: Option<&str>,
    ) -> Result<Vec<Found>, ResponseCode> {
        if all.is_empty() {
            return Err(ResponseCode::NXDomain);
        }
        let healthy = services.preferred(all, |it| tag.is_none_or(|tag| it.service.has_tag(tag)));
        Ok(healthy.into_iter().map(|instance| self.record(instance)).collect())
    }

    fn record(&self, instance: &Instance) -> Found {
        let (service, asked) = (&instance.service, self.query.query_type);
        let warning = service.consul_fields().warning_weight;
        let weight = warning.filter(|_| instance.status() == Status::Warning);
        let (port, weight) = (service.port, weight.unwrap_or(service.weight));
        let ip = match (tagged(service, asked), service.host_name().map(absolute)) {
            (Some(ip), _) => ip,
            (None, None) => instance.address().ip(),
            // As in Consul, a name that leads back to itself stands for its member.
            (None, Some(host)) if *host == self.query.name || self.aliases.contains(&host) => {
                instance.member_ip
            }
            (None, Some(host)) if asked == RecordType::SRV => {
                return Found::NamedServer { host, port, weight };
            }
            // A tagged address of the other IP version rules out a CNAME too.
            (None, Some(host)) => {
                return tagged(service, RecordType::ANY).map_or(Found::Alias(host), Found::Address);
            }
        };
        let ip = ip.to_canonical();
        if asked == RecordType::SRV {
            Found::Server { ip, port, weight }
        } else {
            Found::Address(ip)
        }
    }
}

/// Returns the tagged address of the family that is asked for, which lets a service have one of each.
fn tagged(service: &Service, asked: RecordType) -> Option<IpAddr> {
    let of = |tag| service.consul_fields().tagged_addresses.get(tag)?.0.parse().ok();
    match asked {
        RecordType::A => of("lan_ipv4"),
        RecordType::AAAA => of("lan_ipv6"),
        // An SRV record has one target, for which Consul prefers IPv6.
        _ => of("lan_ipv6").or(service.address.filter(IpAddr::is_ipv6)).or_else(|| of("lan_ipv4")),
    }
}

fn absolute(host: &str) -> Arc<Name> {
    let name = Name::from_labels(host.split_terminator('.').map(str::as_bytes));
    name.expect("the catalogue has checked the name").into()
}

impl Found {
    fn answers(&self, asked: RecordType) -> bool {
        let own = match self {
            Self::Address(IpAddr::V4(_)) => RecordType::A,
            Self::Address(IpAddr::V6(_)) => RecordType::AAAA,
            Self::Server { .. } | Self::NamedServer { .. } => RecordType::SRV,
            Self::Authority => RecordType::SOA,
            Self::Alias(_) => return false,
        };
        [own, RecordType::ANY].contains(&asked)
    }
}

/// Finds a member that has not left. Its name may have capitals and dots.
fn member(cluster: &Cluster, name: &str) -> Result<Vec<Found>, ResponseCode> {
    let all = cluster.member(name).map_or_else(|| cluster.members(), |exact| vec![exact]);
    let mut present = all.iter().filter(|member| member.state != State::Left);
    if let Some(member) = present.clone().find(|member| member.name().eq_ignore_ascii_case(name)) {
        return Ok(vec![Found::Address(member.address().ip().to_canonical())]);
    }
    let below = format!(".{name}");
    let is_parent = present.any(|member| member.name().to_ascii_lowercase().ends_with(&below));
    is_parent.then(Vec::new).ok_or(ResponseCode::NXDomain)
}
