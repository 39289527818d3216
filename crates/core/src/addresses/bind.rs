use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use super::host_port::{AddressError, AddressFault, HostPort};

/// The default port of memberlist and Serf.
pub const DEFAULT_PORT: u16 = 7946;

/// An address to listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BindAddress {
    /// The IP. The IPv6 wildcard stands for all addresses of both IP versions.
    pub ip: IpAddr,
    /// The port for packets and streams. With 0, the system chooses a free one.
    pub port: u16,
}

impl From<SocketAddr> for BindAddress {
    fn from(address: SocketAddr) -> Self {
        Self { ip: address.ip(), port: address.port() }
    }
}

impl FromStr for BindAddress {
    type Err = BindParseError;

    fn from_str(text: &str) -> Result<Self, BindParseError> {
        let address = HostPort::parse(text, DEFAULT_PORT).map_err(BindParseError)?;
        let ip = address.ip().map_err(BindParseError)?;
        match AddressFault::of_ip(ip) {
            // A node can bind a link-local IPv4 address, and advertise another one.
            Some(fault) if fault == AddressFault::Multicast || ip.is_ipv6() => {
                Err(BindParseError(AddressError::new(text, fault)))
            }
            Some(_) | None => Ok(Self { ip, port: address.port.unwrap_or(DEFAULT_PORT) }),
        }
    }
}

impl fmt::Display for BindAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        SocketAddr::new(self.ip, self.port).fmt(f)
    }
}

/// An invalid bind address, with the reason and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct BindParseError(AddressError);

impl BindParseError {
    /// Finds the reason why a text was refused.
    pub(crate) fn of(text: &str) -> Self {
        let refused = text.parse::<BindAddress>().err();
        refused.unwrap_or_else(|| Self(AddressError::new(text, AddressFault::Name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_and_the_ip_may_be_missing() {
        let table = [
            ("127.0.0.1:1", Some("127.0.0.1:1")),
            ("127.0.0.1", Some("127.0.0.1:7946")),
            ("[::1]:1", Some("[::1]:1")),
            ("[::1]", Some("[::1]:7946")),
            ("::1", Some("[::1]:7946")),
            (":0", Some("[::]:0")),
            ("[127.0.0.1]:7946", Some("127.0.0.1:7946")),
            ("169.254.1.1", Some("169.254.1.1:7946")),
            ("fe80::1", None),
            ("224.0.0.1", None),
            ("fd00::1:7946", None),
            ("7946", None),
            ("", None),
            (":", None),
            ("localhost:7946", None),
            ("127.0.0.1:70000", None),
        ];
        for (text, expected) in table {
            let parsed = text.parse::<BindAddress>().ok().map(|address| address.to_string());
            assert_eq!(parsed.as_deref(), expected, "{text:?}");
        }
    }
}
