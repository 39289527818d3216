use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

/// The bytes of an IP address, exactly as a peer encoded them.
///
/// An IPv4 address can be encoded in 4 bytes or, IPv4-mapped, in 16. memberlist's `aliveNode`
/// compares addresses byte by byte, so an address must be forwarded in its original encoding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Ip {
    /// Four bytes.
    V4([u8; 4]),
    /// Sixteen bytes, possibly an IPv4-mapped address.
    V6([u8; 16]),
}

impl Ip {
    /// Returns `None` unless there are 4 or 16 bytes.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes.len() {
            4 => bytes.try_into().ok().map(Self::V4),
            16 => bytes.try_into().ok().map(Self::V6),
            _ => None,
        }
    }

    /// Returns the bytes as they are encoded on the wire.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::V4(bytes) => bytes,
            Self::V6(bytes) => bytes,
        }
    }

    /// Returns the address for comparing and sending, with IPv4-mapped addresses converted to IPv4.
    #[must_use]
    pub fn canonical(&self) -> IpAddr {
        match self {
            Self::V4(bytes) => IpAddr::V4(Ipv4Addr::from(*bytes)),
            Self::V6(bytes) => Ipv6Addr::from(*bytes).to_canonical(),
        }
    }
}

impl From<IpAddr> for Ip {
    fn from(ip: IpAddr) -> Self {
        match ip {
            IpAddr::V4(ip) => Self::V4(ip.octets()),
            IpAddr::V6(ip) => Self::V6(ip.octets()),
        }
    }
}

/// The address of a node: an IP address in its original encoding, and a port.
///
/// `==` compares encodings, as Go does. [`Address::same_endpoint`] ignores the encoding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address {
    /// The IP address in its original encoding.
    pub ip: Ip,
    /// The port for both packets and streams. 0 means the receiver's own port.
    pub port: u16,
}

impl Address {
    /// Returns the address to send to, with IPv4-mapped addresses converted to IPv4.
    #[must_use]
    pub fn socket_addr(&self) -> SocketAddr {
        SocketAddr::new(self.ip.canonical(), self.port)
    }

    /// Returns `true` if both refer to the same endpoint, regardless of their encoding.
    #[must_use]
    pub fn same_endpoint(&self, other: &Self) -> bool {
        self.socket_addr() == other.socket_addr()
    }
}

impl From<SocketAddr> for Address {
    fn from(addr: SocketAddr) -> Self {
        Self { ip: addr.ip().into(), port: addr.port() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket_addr().fmt(f)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket_addr().fmt(f)
    }
}

impl fmt::Debug for Ip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::V4(bytes) => Ipv4Addr::from(*bytes).fmt(f),
            Self::V6(bytes) => Ipv6Addr::from(*bytes).fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_and_its_mapped_form_are_the_same_endpoint() {
        let plain = Address { ip: Ip::V4([127, 0, 0, 1]), port: 7946 };
        let mut bytes = [0; 16];
        bytes[10..].copy_from_slice(&[0xff, 0xff, 127, 0, 0, 1]);
        let mapped = Address { ip: Ip::V6(bytes), port: 7946 };
        assert_ne!(plain, mapped);
        assert!(plain.same_endpoint(&mapped));
        assert_eq!(mapped.ip.as_bytes(), bytes);
    }

    #[test]
    fn an_address_has_four_or_sixteen_bytes() {
        for length in [0, 1, 3, 5, 15, 17] {
            assert_eq!(Ip::from_bytes(&vec![1; length]), None);
        }
    }
}
