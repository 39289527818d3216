use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use super::canonical;
use super::host_port::{AddressError, AddressFault, Host, HostPort, check_name, is_network};
use super::resolver::Resolver;
use crate::addresses::bind::DEFAULT_PORT;

/// An address to join: `IP`, `IP:port`, `[IPv6]:port`, `host`, `host:port`, or `srv+name` for a DNS
/// service. A member's name and a slash may precede it, as in `web-1/10.0.0.1`.
///
/// Parsing does not resolve names.
///
/// ```
/// use mingle::join::JoinAddress;
///
/// assert!("10.0.0.1:7946".parse::<JoinAddress>().is_ok());
/// assert!("srv+_mingle._tcp.example.org".parse::<JoinAddress>().is_ok());
/// assert!("example.org:http".parse::<JoinAddress>().is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinAddress {
    text: String,
    place: Place,
}

/// The part of the address that has to be resolved. Without a port, the node's default port is
/// used.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    Ip(IpAddr, Option<u16>),
    Host(String, Option<u16>),
    /// A DNS service. Each of its records has a host and a port.
    Service(String),
}

/// The reason a join address could not be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// The address is invalid. The message has the reason and the remedy.
    #[error("{}", malformed(.text))]
    Malformed {
        /// The text that was given.
        text: String,
    },
    /// The address does not suit the transport of the node.
    #[error(transparent)]
    Unsuitable(#[from] AddressError),
    /// The lookup failed.
    #[error("{host:?} can't be resolved: {reason}")]
    Lookup {
        /// The name of the host or service.
        host: String,
        /// The resolver's error.
        reason: String,
    },
    /// The lookup found no address.
    #[error("{host:?} has no addresses")]
    Empty {
        /// The name of the host or service.
        host: String,
    },
}

/// The prefix of a service's name.
const SERVICE: &str = "srv+";

impl FromStr for JoinAddress {
    type Err = ResolveError;

    fn from_str(text: &str) -> Result<Self, ResolveError> {
        match Place::parse(text, DEFAULT_PORT) {
            Ok(place) => Ok(Self { text: text.to_owned(), place }),
            Err(AddressError { text, .. }) => Err(ResolveError::Malformed { text }),
        }
    }
}

impl fmt::Display for JoinAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl JoinAddress {
    /// Refuses an IPv6 address without brackets that ends in `default_port`, the port for addresses
    /// without one, because that was probably meant as a port.
    ///
    /// # Errors
    ///
    /// Fails with [`ResolveError::Malformed`] for such an address.
    pub fn check(&self, default_port: u16) -> Result<(), ResolveError> {
        let parsed = Place::parse(&self.text, default_port);
        parsed.map(drop).map_err(|AddressError { text, .. }| ResolveError::Malformed { text })
    }

    /// Returns the IP, if the address has one.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        match self.place {
            Place::Ip(ip, _) => Some(ip),
            Place::Host(..) | Place::Service(_) => None,
        }
    }

    /// Returns `true` if the address has a host name, which must be looked up.
    pub(crate) fn is_host_name(&self) -> bool {
        matches!(self.place, Place::Host(..))
    }

    /// Returns all addresses that this one resolves to, without duplicates. Those of a service are
    /// ordered by priority. The system resolves host names, and its name servers resolve services.
    ///
    /// # Errors
    ///
    /// Fails if no address is found, or if [`JoinAddress::check`] refuses this one.
    pub async fn resolve(&self, default_port: u16) -> Result<Vec<SocketAddr>, ResolveError> {
        self.resolve_with(&Resolver::default(), default_port).await
    }

    /// Returns all addresses that this one resolves to, as [`JoinAddress::resolve`] does, but looks
    /// names up with this resolver.
    ///
    /// # Errors
    ///
    /// Fails if no address is found, or if [`JoinAddress::check`] refuses this one.
    pub async fn resolve_with(
        &self,
        resolver: &Resolver,
        default_port: u16,
    ) -> Result<Vec<SocketAddr>, ResolveError> {
        self.check(default_port)?;
        match &self.place {
            Place::Ip(ip, port) => Ok(vec![(*ip, port.unwrap_or(default_port)).into()]),
            Place::Host(host, port) => {
                let port = port.unwrap_or(default_port);
                each_once(host, resolver.host(host).await?.into_iter().map(|ip| (ip, port).into()))
            }
            Place::Service(name) => look_up_service(resolver, name, default_port).await,
        }
    }
}

impl Place {
    /// Parses an address. `default_port` is the port for addresses without one.
    fn parse(text: &str, default_port: u16) -> Result<Self, AddressError> {
        let refuse = |fault| AddressError::new(text, fault);
        let rest = match text.rsplit_once('/') {
            Some((name, _)) if name.contains('/') && name.contains([' ', ',', ';']) => {
                return Err(refuse(AddressFault::Several));
            }
            Some((_name, rest)) if !text.contains("://") && !is_network(text) => rest,
            Some(_) | None => text,
        };
        if let Some(name) = rest.trim().strip_prefix(SERVICE) {
            let remedy = "write srv+NAME without a port; the records of NAME have the ports";
            return match check_name(name) {
                Ok(()) => Ok(Self::Service(name.to_owned())),
                Err(fault) => Err(AddressError { remedy: remedy.to_owned(), ..refuse(fault) }),
            };
        }
        let parsed = HostPort::parse(rest, default_port);
        let HostPort { host, port } =
            parsed.map_err(|error| AddressError { text: text.to_owned(), ..error })?;
        let port = port.and_then(chosen);
        match host {
            Host::Every => Err(refuse(AddressFault::PortAlone)),
            Host::Ip(ip) => match AddressFault::of_ip(ip) {
                Some(fault) => Err(refuse(fault)),
                None => Ok(Self::Ip(ip.to_canonical(), port)),
            },
            Host::Name(name) => Ok(Self::Host(name, port)),
        }
    }
}

/// Finds the reason why a text was refused. If it is valid alone, it was refused because it ends in
/// the port of the node.
fn malformed(text: &str) -> AddressError {
    let last = text.rsplit_once(':').and_then(|(_, port)| port.trim().parse().ok());
    let ports = [Some(DEFAULT_PORT), last].into_iter().flatten();
    let refused = ports.map(|port| Place::parse(text, port)).find_map(Result::err);
    refused.unwrap_or_else(|| AddressError::new(text, AddressFault::Unbracketed))
}

/// Returns `None` for port 0.
fn chosen(port: u16) -> Option<u16> {
    (port != 0).then_some(port)
}

/// Returns all addresses of all hosts of a service. A host that can't be resolved is an error only
/// if no other can.
async fn look_up_service(
    resolver: &Resolver,
    name: &str,
    default_port: u16,
) -> Result<Vec<SocketAddr>, ResolveError> {
    let mut addresses = Vec::new();
    let mut failure = None;
    for (host, port) in resolver.service(name).await? {
        let port = chosen(port).unwrap_or(default_port);
        match resolver.host(&host).await {
            Ok(ips) => addresses.extend(ips.into_iter().map(|ip| SocketAddr::new(ip, port))),
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(failure) if addresses.is_empty() => Err(failure),
        Some(_) | None => each_once(name, addresses),
    }
}

fn each_once(
    host: &str,
    found: impl IntoIterator<Item = SocketAddr>,
) -> Result<Vec<SocketAddr>, ResolveError> {
    let mut addresses: Vec<SocketAddr> = Vec::new();
    let mut unusable = None;
    for address in found.into_iter().map(canonical) {
        match AddressFault::of_ip(address.ip()) {
            Some(fault) => unusable = Some((address.ip(), fault)),
            None if addresses.contains(&address) => {}
            None => addresses.push(address),
        }
    }
    let host = host.to_owned();
    match unusable {
        _ if !addresses.is_empty() => Ok(addresses),
        Some((ip, fault)) => Err(ResolveError::Lookup { host, reason: format!("{ip} {fault}") }),
        None => Err(ResolveError::Empty { host }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_for_an_address_without_brackets_can_be_joined() {
        for text in ["fd00::1:8000", "web-1/fd00::1:8000"] {
            let error = text.parse::<JoinAddress>().unwrap().check(8000).unwrap_err();
            let sentence = error.to_string();
            assert!(sentence.contains("write [fd00::1]:8000"), "{sentence}");
        }
    }

    #[test]
    fn every_spelling_of_a_join_address_is_understood() {
        let ip = |ip: &str, port: u16| Some(Place::Ip(ip.parse().unwrap(), chosen(port)));
        let host = |host: &str, port: u16| Some(Place::Host(host.to_owned(), chosen(port)));
        let service = |name: &str| Some(Place::Service(name.to_owned()));
        let table = [
            ("10.0.0.1", ip("10.0.0.1", 0)),
            ("10.0.0.1:80", ip("10.0.0.1", 80)),
            ("10.0.0.1:0", ip("10.0.0.1", 0)),
            ("web-1/10.0.0.1:80", ip("10.0.0.1", 80)),
            ("[::1]:80", ip("::1", 80)),
            ("[::1]", ip("::1", 0)),
            ("::1", ip("::1", 0)),
            ("::ffff:10.0.0.1", ip("10.0.0.1", 0)),
            ("example.org", host("example.org", 0)),
            ("web-1/example.org:80", host("example.org", 80)),
            ("srv", host("srv", 0)),
            ("srv+_mingle._tcp.example.org", service("_mingle._tcp.example.org")),
            ("web-1/srv+example.org", service("example.org")),
            ("my node/10.0.0.1", ip("10.0.0.1", 0)),
            ("srv+example.org:80", None),
            ("a/10.0.0.1 b/10.0.0.2", None),
            ("10.0.0.0/8", None),
            ("http://10.0.0.1:80", None),
            ("fe80::1", None),
            ("224.0.0.1", None),
            ("fd00::1:7946", None),
            ("srv+", None),
            ("srv+[::1]", None),
            ("example.org:http", None),
            ("example.org:70000", None),
            ("", None),
            (":80", None),
            ("[::1:80", None),
        ];
        for (text, expected) in table {
            let parsed = text.parse::<JoinAddress>();
            if let Err(error) = &parsed {
                assert!(error.to_string().starts_with(&format!("{text:?} ")), "{error}");
            }
            assert_eq!(parsed.ok().map(|address| address.place), expected, "{text:?}");
        }
    }

    #[tokio::test]
    async fn an_ipv6_address_that_ends_in_the_port_of_the_node_is_refused_and_not_used() {
        let address: JoinAddress = "fd00::1:8000".parse().unwrap();
        assert_eq!(address.resolve(7946).await, Ok(vec!["[fd00::1:8000]:7946".parse().unwrap()]));
        let error = address.resolve(8000).await.unwrap_err();
        assert_eq!(error, ResolveError::Malformed { text: "fd00::1:8000".to_owned() });
        assert!(error.to_string().contains("write [fd00::1]:8000"), "{error}");
    }

    #[test]
    fn addresses_that_no_member_can_have_are_ignored() {
        let of = |ips: &[&str]| {
            each_once("a", ips.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), 1)))
        };
        assert_eq!(of(&["fe80::1", "fd00::1"]), Ok(vec!["[fd00::1]:1".parse().unwrap()]));
        let error = of(&["fe80::1"]).unwrap_err().to_string();
        assert!(error.contains("fe80::1 is a link-local address"), "{error}");
    }

    #[tokio::test]
    async fn an_ip_without_a_port_gets_the_default_port() {
        let resolved = async |text: &str| {
            let address: JoinAddress = text.parse().unwrap();
            address.resolve(7946).await.unwrap()
        };
        assert_eq!(resolved("10.0.0.1").await, ["10.0.0.1:7946".parse().unwrap()]);
        assert_eq!(resolved("[fd00::1]:80").await, ["[fd00::1]:80".parse().unwrap()]);
    }
}
