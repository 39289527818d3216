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

use std::net::SocketAddr;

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
