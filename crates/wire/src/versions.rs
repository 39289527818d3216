use std::fmt;

use serde::{Deserialize, Serialize};

/// The six version bytes of a node: `[pmin, pmax, pcur, dmin, dmax, dcur]`.
///
/// They are stored and forwarded unchanged. [`Capabilities::of`] derives what a peer supports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Versions(pub [u8; 6]);

impl Versions {
    /// Bit 7 of pmax, which marks a mingle node. Go only compares the byte as a number, so to a Go
    /// node 149 means "supports all versions up to 149".
    pub const MINGLE: u8 = 0x80;

    /// The version of the second dialect, used only between mingle nodes, that this release
    /// supports.
    pub const DIALECT: u8 = 5;

    /// Returns the version bytes that a node of this release advertises: memberlist protocol 1 to
    /// 5, speaking 2, with the given delegate versions and [`Versions::DIALECT`].
    #[must_use]
    pub const fn current(delegate: Delegate, mark: Mark) -> Self {
        let Self([pmin, pmax, rest @ ..]) = Self::ours(delegate, mark);
        let pmax = match mark {
            Mark::Mingle => pmax | (Self::DIALECT << DIALECT_SHIFT),
            Mark::Plain => pmax,
        };
        let [pcur, dmin, dmax, dcur] = rest;
        Self([pmin, pmax, pcur, dmin, dmax, dcur])
    }

    /// Returns the version bytes that a mingle 0.1 node advertises, with version 0 of the second
    /// dialect. Programs compare them with stored ones, so they must not change. Current nodes use
    /// [`Versions::current`].
    #[must_use]
    pub const fn ours(delegate: Delegate, mark: Mark) -> Self {
        let pmax = match mark {
            Mark::Mingle => 5 | Self::MINGLE,
            Mark::Plain => 5,
        };
        Self([1, pmax, 2, delegate.min, delegate.max, delegate.current])
    }

    /// Returns the version of the second dialect that the node supports, from bits 3 to 6 of pmax.
    /// `None` means that it is not a mingle node, and `Some(0)` that it runs mingle 0.1, which had
    /// no such version.
    ///
    /// Before relying on a message, field or behaviour, check for the version that introduced it:
    /// `versions.dialect() >= Some(1)`.
    #[must_use]
    pub const fn dialect(&self) -> Option<u8> {
        let [_, pmax, ..] = self.0;
        if pmax & Self::MINGLE == 0 { None } else { Some((pmax & !Self::MINGLE) >> DIALECT_SHIFT) }
    }

    /// Returns `true` if a mingle node has announced that it is leaving, with bit 1 of pmax.
    ///
    /// All nodes store and forward version bytes, so the announcement passes through those that do not
    /// know the bit. It also needs no room in the meta.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        let [_, pmax, ..] = self.0;
        matches!(self.dialect(), Some(2..)) && pmax & LEAVING != 0
    }

    /// Returns the version bytes that announce that the node is leaving. Returns `None` if they
    /// cannot, because they are not those of version 2 of the second dialect or above.
    #[must_use]
    pub fn leaving(self) -> Option<Self> {
        let Self([pmin, pmax, pcur, dmin, dmax, dcur]) = self;
        Some(Self([pmin, pmax | LEAVING, pcur, dmin, dmax, dcur])).filter(Self::is_leaving)
    }

    /// Returns `true` if an honest node could advertise this memberlist range: neither end is 0,
    /// and they are in order.
    #[must_use]
    pub const fn is_sane(&self) -> bool {
        let [pmin, pmax, ..] = self.0;
        pmin > 0 && pmax > 0 && pmin <= pmax
    }
}

/// Position of the lowest of the pmax bits that contain the version of the second dialect.
const DIALECT_SHIFT: u32 = 3;
/// The pmax bit of a mingle node that is leaving. It is clear in memberlist's highest version, 5.
const LEAVING: u8 = 0x02;

impl fmt::Debug for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [pmin, pmax, pcur, dmin, dmax, dcur] = self.0;
        write!(f, "{pmin:02x}-{pmax:02x}@{pcur:02x}/{dmin:02x}-{dmax:02x}@{dcur:02x}")
    }
}

/// The protocol versions of the application (Go's "delegate"): the range it supports, and the one
/// it speaks.
///
/// A Serf agent supports 2 to 5 and speaks 5. It accepts only peers whose range overlaps its own.
/// Applications on bare memberlist use 0 for all three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegate {
    /// Lowest supported version.
    pub min: u8,
    /// Highest supported version.
    pub max: u8,
    /// Version that the application speaks.
    pub current: u8,
}

impl Delegate {
    /// The versions of a Serf agent.
    pub const SERF: Self = Self { min: 2, max: 5, current: 5 };
    /// The versions of an application on bare memberlist.
    pub const NONE: Self = Self { min: 0, max: 0, current: 0 };
}

/// Selects whether a node's version bytes identify it as a mingle node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mark {
    /// Set bit 7 of pmax, and put [`Versions::DIALECT`] into bits 3 to 6.
    Mingle,
    /// Use the same version bytes as a Go node.
    Plain,
}

/// The features that a peer supports, derived only from its version bytes. Like Go, it goes by pmax
/// and not by pcur.
///
/// For features of particular mingle releases, see [`Versions::dialect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// `true` if the peer answers pings on a stream (pmax >= 3).
    pub stream_ping: bool,
    /// `true` if the peer sends nacks on request (pmax >= 4).
    pub nack: bool,
    /// `true` if the peer understands the checksum header (pmax >= 5).
    pub checksum: bool,
    /// `true` if the peer is a mingle node.
    pub mingle: bool,
}

impl Capabilities {
    /// Derives the features from version bytes.
    #[must_use]
    pub const fn of(versions: Versions) -> Self {
        let pmax = versions.0[1];
        Self {
            stream_ping: pmax >= 3,
            nack: pmax >= 4,
            checksum: pmax >= 5,
            mingle: pmax & Versions::MINGLE != 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_version_bytes_mark_mingle_and_all_capabilities() {
        let ours = Versions::current(Delegate::SERF, Mark::Mingle);
        assert_eq!(ours.0, [1, 0xad, 2, 2, 5, 5]);
        let can = Capabilities::of(ours);
        assert!(can.stream_ping && can.nack && can.checksum && can.mingle);
        assert!(!Capabilities::of(Versions::current(Delegate::NONE, Mark::Plain)).mingle);
    }

    #[test]
    fn pmax_contains_the_dialect_version() {
        let dialect = |pmax| Versions([1, pmax, 2, 0, 0, 0]).dialect();
        assert_eq!(Versions::current(Delegate::NONE, Mark::Mingle).dialect(), Some(5));
        assert_eq!(Versions::current(Delegate::NONE, Mark::Plain).dialect(), None);
        let released = Versions::ours(Delegate::SERF, Mark::Mingle);
        assert_eq!((released.0, released.dialect()), ([1, 0x85, 2, 2, 5, 5], Some(0)));
        assert_eq!([dialect(0x95), dialect(0xfd), dialect(0xff)], [Some(2), Some(15), Some(15)]);
        assert_eq!(
            [dialect(5), dialect(0x0d), dialect(0x7f)],
            [None; 3],
            "these are not mingle nodes"
        );
    }

    #[test]
    fn the_leaving_bit_changes_neither_the_dialect_nor_the_capabilities() {
        let ours = Versions::current(Delegate::SERF, Mark::Mingle);
        let leaving = ours.leaving().unwrap();
        assert_eq!(leaving.0, [1, 0xaf, 2, 2, 5, 5]);
        assert!(leaving.is_leaving() && !ours.is_leaving());
        assert_eq!(leaving.dialect(), ours.dialect());
        assert_eq!(Capabilities::of(leaving), Capabilities::of(ours));
        // Old Go nodes have pmax 2 or 3, which contain the same bit.
        for pmax in [2, 3, 5, 0x85, 0x8d] {
            let other = Versions([1, pmax, 2, 2, 5, 5]);
            assert_eq!((other.is_leaving(), other.leaving()), (false, None), "{pmax:#x}");
        }
    }

    #[test]
    fn capabilities_depend_on_pmax() {
        let can = |pmax| Capabilities::of(Versions([1, pmax, 1, 0, 0, 0]));
        assert!(!can(2).stream_ping && can(3).stream_ping);
        assert!(!can(3).nack && can(4).nack);
        assert!(!can(4).checksum && can(5).checksum);
    }
}
