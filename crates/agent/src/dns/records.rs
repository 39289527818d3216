//! Finds the records for a question.

use std::net::IpAddr;

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::{SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use mingle::{Cluster, State};
use mingle_services::{Instance, Instances, Services};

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
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    Address(IpAddr),
    Server { ip: IpAddr, port: u16, weight: u16 },
    Authority,
}

impl Zone {
    pub(super) fn new(domain: &str, datacenter: &str, ttl: u32) -> Self {
        let name = |text: String| Name::from_ascii(text).expect("the domain was checked");
        let (domain, addresses) = (name(format!("{domain}.")), name(format!("addr.{domain}.")));
        Self { domain, addresses, datacenter: datacenter.to_owned(), ttl }
    }

    /// Returns the records, each once. A name that exists may have none of the type.
    pub(super) async fn find(
        &self,
        agent: &Agent,
        query: &Query,
    ) -> Result<Vec<Found>, ResponseCode> {
        if !self.domain.zone_of(&query.name) {
            return Err(ResponseCode::Refused);
        }
        let labels = query.name.iter().take(query.name.iter().len() - self.domain.iter().len());
        let name = Vec::from_iter(labels).join(&b'.').to_ascii_lowercase();
        let name = String::from_utf8(name).map_err(|_| ResponseCode::NXDomain)?;
        let services = async || agent.catalogue.read().await.map_err(|_| ResponseCode::ServFail);
        let mut found = match names::meaning(&name, &self.datacenter) {
            Meaning::Apex => vec![Found::Authority],
            Meaning::Parent => Vec::new(),
            Meaning::Address(ip) => vec![Found::Address(ip)],
            Meaning::Member(name) => services().await.and_then(|_| member(&agent.cluster, name))?,
            Meaning::Service { name, tag } => {
                let services = services().await?;
                healthy(services, &services.instances(name), tag, query)?
            }
            Meaning::Udp(name) => {
                let services = services().await?;
                let all = services.instances(name);
                let tag = Some("udp").filter(|tag| all.iter().any(|it| it.service.has_tag(tag)));
                healthy(services, &all, tag, query)?
            }
            Meaning::Unknown => return Err(ResponseCode::NXDomain),
        };
        found.retain(|it| [it.record_type(), RecordType::ANY].contains(&query.query_type));
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    pub(super) fn data(&self, found: Found) -> RData {
        match found {
            Found::Address(ip) => RData::from(ip),
            Found::Server { ip, port, weight } => {
                RData::SRV(SRV::new(1, weight, port, self.target(ip)))
            }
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
        Record::from_rdata(self.domain.clone(), self.ttl, self.data(Found::Authority))
    }

    /// Returns the address record of the target of an SRV record.
    pub(super) fn glue(&self, ip: IpAddr) -> Record {
        Record::from_rdata(self.target(ip), self.ttl, ip.into())
    }

    fn target(&self, ip: IpAddr) -> Name {
        self.addresses.prepend_label(names::label(ip).as_bytes()).expect("the domain is short")
    }
}

impl Found {
    fn of(instance: &Instance, asked: RecordType) -> Self {
        let (address, weight) = (instance.address(), instance.service.weight);
        let (ip, port) = (address.ip().to_canonical(), address.port());
        if asked == RecordType::SRV { Self::Server { ip, port, weight } } else { Self::Address(ip) }
    }

    const fn record_type(self) -> RecordType {
        match self {
            Self::Address(IpAddr::V4(_)) => RecordType::A,
            Self::Address(IpAddr::V6(_)) => RecordType::AAAA,
            Self::Server { .. } => RecordType::SRV,
            Self::Authority => RecordType::SOA,
        }
    }
}

fn healthy(
    services: &Services,
    all: &Instances,
    tag: Option<&str>,
    query: &Query,
) -> Result<Vec<Found>, ResponseCode> {
    if all.is_empty() {
        return Err(ResponseCode::NXDomain);
    }
    let healthy = services.preferred(all, |it| tag.is_none_or(|tag| it.service.has_tag(tag)));
    Ok(healthy.into_iter().map(|instance| Found::of(instance, query.query_type)).collect())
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
