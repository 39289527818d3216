//! Addresses that users write: the only parser for them, and the lookup of their names.

pub(crate) mod bind;
#[cfg(feature = "dns")]
mod dns_client;
#[cfg(feature = "dns")]
mod dns_settings;
pub(crate) mod host_port;
pub(crate) mod join_address;
#[cfg(feature = "dns")]
mod name_servers;
pub(crate) mod resolver;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Converts IPv4-mapped IPv6 addresses to IPv4. The scope of an IPv6 address stays.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(_) => address,
        SocketAddr::V6(v6) => match v6.ip().to_ipv4_mapped() {
            Some(v4) => SocketAddr::new(v4.into(), v6.port()),
            None => address,
        },
    }
}

/// Returns the source address for a destination. Connecting a UDP socket sends nothing, but makes
/// the system choose a route.
pub(crate) fn source_towards(destination: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match destination {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(destination).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
