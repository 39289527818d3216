use std::fmt;
use std::sync::Arc;

use mingle_wire::{Address, Alive, Incarnation, Ip, State, Versions};
use serde::{Deserialize, Serialize};

use crate::Instant;

/// A node's description of itself: name, address, meta and versions.
///
/// It is immutable, and clones share one allocation.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile(Arc<[u8]>);

/// Layout: versions (6), port (2), length of the IP (1), length of the name (1), IP, name, meta.
const FIXED: usize = 10;

impl Profile {
    /// Copies the content of an alive message. `port` replaces its port, which may be 0.
    pub(crate) fn of(alive: &Alive<'_>, port: u16) -> Self {
        let ip = alive.address.ip.as_bytes();
        let (ip_length, name_length) = (ip.len(), alive.node.len());
        let mut bytes = Vec::with_capacity(FIXED + ip_length + name_length + alive.meta.len());
        bytes.extend_from_slice(&alive.versions.0);
        bytes.extend_from_slice(&port.to_be_bytes());
        bytes.push(u8::try_from(ip_length).expect("an IP has 4 or 16 bytes"));
        bytes.push(u8::try_from(name_length).expect("the wire bounds names at 255 bytes"));
        bytes.extend_from_slice(ip);
        bytes.extend_from_slice(alive.node.as_bytes());
        bytes.extend_from_slice(alive.meta);
        Self(bytes.into())
    }

    /// Returns whether the alive message has the same content.
    pub(crate) fn matches(&self, alive: &Alive<'_>, port: u16) -> bool {
        self.versions() == alive.versions
            && self.address() == (Address { ip: alive.address.ip, port })
            && self.meta() == alive.meta
            && self.is_named(alive.node)
    }

    fn ip_length(&self) -> usize {
        usize::from(self.0[8])
    }

    fn name_end(&self) -> usize {
        FIXED + self.ip_length() + usize::from(self.0[9])
    }

    /// Returns the node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        std::str::from_utf8(self.name_bytes()).expect("it was made from a str")
    }

    /// Compares the name as bytes, which is faster than through [`Self::name`].
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name_bytes() == name.as_bytes()
    }

    /// Returns the name as bytes. They sort like the names, but compare faster.
    #[must_use]
    pub fn name_bytes(&self) -> &[u8] {
        &self.0[FIXED + self.ip_length()..self.name_end()]
    }

    /// Returns the node's meta bytes.
    #[must_use]
    pub fn meta(&self) -> &[u8] {
        &self.0[self.name_end()..]
    }

    /// Returns the node's address, in the spelling that the node uses.
    #[must_use]
    pub fn address(&self) -> Address {
        let ip = Ip::from_bytes(&self.0[FIXED..FIXED + self.ip_length()]);
        let ip = ip.expect("it was made from an Ip");
        Address { ip, port: u16::from_be_bytes([self.0[6], self.0[7]]) }
    }

    /// Returns the node's version bytes.
    #[must_use]
    pub fn versions(&self) -> Versions {
        let mut versions = [0; 6];
        versions.copy_from_slice(&self.0[..6]);
        Versions(versions)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the alive message with this content.
    pub(crate) fn alive(&self, incarnation: Incarnation) -> Alive<'_> {
        Alive {
            incarnation,
            node: self.name(),
            address: self.address(),
            meta: self.meta(),
            versions: self.versions(),
        }
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {} meta {} bytes", self.name(), self.address(), self.meta().len())
    }
}

/// A node's belief about another node or itself. It is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's latest announcement.
    pub profile: Profile,
    /// The member's state.
    pub state: State,
    /// The highest incarnation in any claim about the member.
    pub incarnation: Incarnation,
    /// The time of its last change of state.
    pub since: Instant,
}

impl Member {
    /// Returns the member's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.profile.name()
    }

    /// Returns the member's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.profile.address()
    }

    /// Returns the member's meta bytes.
    #[must_use]
    pub fn meta(&self) -> &[u8] {
        self.profile.meta()
    }

    /// Returns the member's version bytes.
    #[must_use]
    pub fn versions(&self) -> Versions {
        self.profile.versions()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_gives_back_what_it_was_made_from() {
        let alive = Alive {
            incarnation: Incarnation::FIRST,
            node: "node-\u{e9}",
            address: Address { ip: Ip::V6([7; 16]), port: 0 },
            meta: b"\xff\x80",
            versions: Versions([1, 5, 2, 2, 5, 5]),
        };
        let profile = Profile::of(&alive, 7946);
        assert!(profile.matches(&alive, 7946));
        assert!(!profile.matches(&alive, 7947));
        let expected = Alive { address: Address { port: 7946, ..alive.address }, ..alive };
        assert_eq!(profile.alive(Incarnation::FIRST), expected);
    }
}
