use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use crate::addresses::bind::DEFAULT_PORT;
use crate::addresses::host_port::{AddressError, AddressFault, Host, HostPort};
use crate::addresses::join_address::JoinAddress;
use crate::addresses::resolver::IpVersion;
use crate::addresses::source_towards;
use crate::error::StartError;
use crate::host::files;

/// The address that other members use to reach a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advertise {
    /// The IP.
    pub ip: IpAddr,
    /// The port; `None` for the bound one.
    pub port: Option<u16>,
}

impl From<SocketAddr> for Advertise {
    fn from(address: SocketAddr) -> Self {
        Self { ip: address.ip(), port: Some(address.port()) }
    }
}

impl From<IpAddr> for Advertise {
    fn from(ip: IpAddr) -> Self {
        Self { ip, port: None }
    }
}

impl FromStr for Advertise {
    type Err = AdvertiseParseError;

    fn from_str(text: &str) -> Result<Self, AdvertiseParseError> {
        Self::parse(text, DEFAULT_PORT).map_err(AdvertiseParseError)
    }
}

/// Writes the form that [`Advertise::from_str`] reads.
impl fmt::Display for Advertise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.ip, self.port) {
            (ip, Some(port)) => SocketAddr::new(ip, port).fmt(f),
            (IpAddr::V4(ip), None) => ip.fmt(f),
            // Without brackets, the end of some addresses looks like a port.
            (IpAddr::V6(ip), None) => write!(f, "[{ip}]"),
        }
    }
}

impl Advertise {
    /// Parses an IP, or an IP and a port, for a node bound to `default_port`.
    ///
    /// # Errors
    ///
    /// Fails if the text has no IP, or one that other machines can't use. See also
    /// [`HostPort::parse`].
    pub fn parse(text: &str, default_port: u16) -> Result<Self, AddressError> {
        let refuse = |fault| Err(AddressError::new(text, fault));
        let address = HostPort::parse(text, default_port)?;
        if address.host == Host::Every {
            return refuse(AddressFault::PortAlone);
        }
        let ip = address.ip()?;
        match AddressFault::of_ip(ip) {
            Some(fault) => refuse(fault),
            None if ip.is_unspecified() => refuse(AddressFault::Unspecified),
            None => Ok(Self { ip, port: address.port.filter(|port| *port != 0) }),
        }
    }
}

/// An invalid advertise address, with the reason and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct AdvertiseParseError(AddressError);

/// Returns the first of these that exists: the explicit address, the bound IP if
/// it is a specific one, the only address of this machine, or a private address with the default
/// route. IPv4-mapped IPv6 addresses become IPv4.
pub(crate) fn choose(
    advertise: Option<Advertise>,
    bound: SocketAddr,
    seeds: &[String],
    preferred: Option<IpVersion>,
) -> Result<SocketAddr, StartError> {
    let ip = match advertise {
        Some(advertise) => advertise.ip,
        None if !bound.ip().is_unspecified() => bound.ip(),
        None => {
            let (families, all) = (Families::of(bound, seeds), Families::of(bound, &[]));
            let own = |families| own_address(own_addresses(families), families);
            let preferred = preferred.filter(|_| families == Families::Both);
            let preferred = preferred.and_then(|version| own(version.into()).ok());
            preferred.map_or_else(|| own(families), Ok).or_else(|error| match error {
                // Most machines with both IP versions can reach each other over both.
                StartError::SeveralAddresses { .. } => private_address(all).ok_or(error),
                // Do not use the other IP version: an address of the right one may appear in a
                // moment.
                _ => Err(error),
            })?
        }
    };
    let ip = ip.to_canonical();
    if let Some(fault) = AddressFault::of_ip(ip) {
        return Err(StartError::AdvertiseAddress(AddressError::new(&ip.to_string(), fault)));
    }
    let port = advertise.and_then(|advertise| advertise.port).unwrap_or(bound.port());
    Ok(SocketAddr::new(ip, port))
}

/// The IP versions that an advertised address may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Families {
    V4,
    V6,
    Both,
}

impl From<IpVersion> for Families {
    fn from(version: IpVersion) -> Self {
        match version {
            IpVersion::V4 => Self::V4,
            IpVersion::V6 => Self::V6,
        }
    }
}

impl Families {
    /// Returns the IP versions that suit a bound wildcard address and the seeds. The IPv4 wildcard
    /// excludes IPv6. If all seeds have the same IP version, other members may have only that one.
    fn of(bound: SocketAddr, seeds: &[String]) -> Self {
        let seeds = seeds.iter().filter_map(|seed| seed.parse::<JoinAddress>().ok()?.ip());
        let (v4, v6): (Vec<_>, Vec<_>) = seeds.partition(IpAddr::is_ipv4);
        match (bound, v4.is_empty(), v6.is_empty()) {
            (SocketAddr::V4(_), ..) | (SocketAddr::V6(_), false, true) => Self::V4,
            (SocketAddr::V6(_), true, false) => Self::V6,
            (SocketAddr::V6(_), ..) => Self::Both,
        }
    }

    fn have(self, ip: IpAddr) -> bool {
        self == Self::Both || (self == Self::V4) == ip.is_ipv4()
    }
}

fn own_address(addresses: Vec<IpAddr>, families: Families) -> Result<IpAddr, StartError> {
    if let [ip] = addresses.as_slice() {
        return Ok(*ip);
    }
    private_address(families).ok_or(if addresses.is_empty() {
        StartError::NoAdvertiseAddress
    } else {
        StartError::SeveralAddresses { addresses }
    })
}

/// Returns the addresses of this machine that others may be able to use, without duplicates. The
/// list is empty if the system can't provide it.
fn own_addresses(families: Families) -> Vec<IpAddr> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let routed: Vec<_> = sources(families).collect();
    let is_usable = |it: &if_addrs::Interface| {
        let ip = it.ip();
        let is_for_others = !ip.is_loopback() && AddressFault::of_ip(ip).is_none();
        is_for_others && families.have(ip) && (routed.contains(&ip) || !is_inner_bridge(&it.name))
    };
    let usable: BTreeSet<_> =
        interfaces.iter().filter(|it| is_usable(it)).map(|it| it.ip()).collect();
    usable.into_iter().collect()
}

/// Returns `true` if an interface is a bridge that leads only to containers or virtual machines.
/// Many machines have one with the same address.
fn is_inner_bridge(interface: &str) -> bool {
    let interfaces = Path::new("/sys/class/net");
    // A port leads out of the machine if it is a device, or has one below it like the ports of a
    // bond or a VLAN.
    let leads_out = |port: &OsStr| {
        let below = files::list(&interfaces.join(port)).unwrap_or_default();
        let mut names = below.iter().filter_map(|path| path.file_name());
        names.any(|name| name == "device" || name.as_encoded_bytes().starts_with(b"lower_"))
    };
    let ports = files::list(&interfaces.join(interface).join("brif"));
    ports.is_ok_and(|ports| !ports.iter().filter_map(|port| port.file_name()).any(leads_out))
}

/// Returns the source address that the system would use towards the internet, if it is private.
/// IPv4 comes before IPv6.
fn private_address(families: Families) -> Option<IpAddr> {
    sources(families).find(|ip| is_private(*ip))
}

/// Returns the source addresses that the system would use towards the internet.
fn sources(families: Families) -> impl Iterator<Item = IpAddr> {
    let far_away: [SocketAddr; 2] = [
        (Ipv4Addr::new(198, 51, 100, 1), 9).into(),
        (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), 9).into(),
    ];
    far_away.into_iter().filter(move |to| families.have(to.ip())).filter_map(source_towards)
}

/// Returns `true` if RFC 6890 lists the address in a block that is not global, but that interfaces
/// can have addresses from.
fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let [a, b, ..] = ip.octets();
            let shared = a == 100 && (64..128).contains(&b);
            let benchmark = a == 198 && (b == 18 || b == 19);
            ip.is_private() || shared || benchmark || ip.is_documentation()
        }
        IpAddr::V6(ip) => {
            let [first, second, ..] = ip.segments();
            ip.is_unique_local() || (first == 0x2001 && second == 0xdb8)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_blocks_are_those_of_rfc_6890() {
        let yes = ["10.1.2.3", "172.31.0.1", "192.168.1.1", "100.64.0.1", "192.0.2.7", "fd00::1"];
        let no = ["8.8.8.8", "172.32.0.1", "100.128.0.1", "127.0.0.1", "169.254.1.1", "2a00::1"];
        assert!(yes.iter().all(|ip| is_private(ip.parse().unwrap())));
        assert!(!no.iter().any(|ip| is_private(ip.parse().unwrap())));
    }

    #[test]
    fn an_explicit_address_precedes_the_bound_one() {
        let bound = "127.0.0.1:7".parse().unwrap();
        let explicit = |text: &str| Some(text.parse().unwrap());
        let chosen = |advertise| choose(advertise, bound, &[], None).unwrap().to_string();
        assert_eq!(chosen(None), "127.0.0.1:7");
        assert_eq!(chosen(explicit("192.0.2.1")), "192.0.2.1:7");
        assert_eq!(chosen(explicit("[::ffff:192.0.2.1]:9")), "192.0.2.1:9");
        assert_eq!(chosen(explicit("[fd00::1]:9")), "[fd00::1]:9");
        assert_eq!(chosen(explicit("[192.0.2.1]:9")), "192.0.2.1:9");
        assert_eq!(chosen(explicit("192.0.2.1:0")), "192.0.2.1:7");
        for text in [
            "example.org",
            "0.0.0.0",
            "fe80::1",
            "ff02::1",
            "169.254.1.1",
            ":7",
            "7",
            "fd00::1:7946",
        ] {
            assert!(text.parse::<Advertise>().is_err(), "{text:?}");
        }
        assert!(Advertise::parse("fd00::1:80", 80).is_err());
    }

    #[test]
    fn addresses_that_others_can_not_use_are_not_advertised() {
        let link_local: SocketAddr = "169.254.1.1:7".parse().unwrap();
        let bound = "0.0.0.0:7".parse().unwrap();
        for error in
            [choose(None, link_local, &[], None), choose(Some(link_local.into()), bound, &[], None)]
        {
            let sentence = error.unwrap_err().to_string();
            assert!(sentence.contains("\"169.254.1.1\" is a link-local address"), "{sentence}");
        }
    }

    #[test]
    fn the_only_address_is_advertised_and_several_are_listed() {
        let own = |ips: &[&str]| {
            own_address(ips.iter().map(|ip| ip.parse().unwrap()).collect(), Families::V4)
        };
        assert_eq!(own(&["8.8.8.8"]), Ok("8.8.8.8".parse().unwrap()));
        match private_address(Families::V4) {
            Some(ip) => assert_eq!(own(&["8.8.8.8", "8.8.4.4"]), Ok(ip)),
            None => {
                let sentence = own(&["8.8.8.8", "8.8.4.4"]).unwrap_err().to_string();
                assert!(sentence.ends_with(": 8.8.8.8, 8.8.4.4"), "{sentence}");
                assert_eq!(own(&[]), Err(StartError::NoAdvertiseAddress));
            }
        }
    }

    #[test]
    fn the_advertised_address_has_the_ip_version_of_the_seeds() {
        let of = |bound: &str, seeds: &[&str]| {
            let seeds: Vec<_> = seeds.iter().map(|seed| (*seed).to_owned()).collect();
            Families::of(bound.parse().unwrap(), &seeds)
        };
        assert_eq!(of("0.0.0.0:7", &["fd00::1"]), Families::V4);
        assert_eq!(of("[::]:7", &["fd00::1", "web-1"]), Families::V6);
        assert_eq!(of("[::]:7", &["10.0.0.1"]), Families::V4);
        assert_eq!(of("[::]:7", &["10.0.0.1", "fd00::1"]), Families::Both);
        assert_eq!(of("[::]:7", &[]), Families::Both);
    }
}
