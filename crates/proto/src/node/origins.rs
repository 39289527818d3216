//! Members whose packets come from another IP address than the one that they advertise, like those
//! of containers behind NAT. Only their peers can notice, because packets to the advertised address
//! are lost.

use std::net::{IpAddr, SocketAddr};

use super::Node;
use crate::Member;
use crate::members::MemberKey;

/// The maximum number of origins. Without it, forged pings could add one for each member.
const MAX_ORIGINS: usize = 64;

/// The address from which a member sends its pings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    ip: IpAddr,
    /// `true` once a probe of the advertised address has failed. Until then nothing is wrong,
    /// because a machine with several addresses may send from one and listen on another.
    is_unreachable: bool,
}

impl Node {
    /// Returns the members that do not answer at their advertised address, with the IP address that
    /// their packets come from.
    pub fn behind_nat(&self) -> impl Iterator<Item = (Member, IpAddr)> + '_ {
        let unreachable = self.origins.iter().filter(|(_, origin)| origin.is_unreachable);
        unreachable.map(|(&key, origin)| (self.members.member(key), origin.ip))
    }

    /// The released name of [`Node::behind_nat`].
    #[doc(hidden)]
    pub fn translated(&self) -> impl Iterator<Item = (Member, IpAddr)> + '_ {
        self.behind_nat()
    }

    /// Returns whether any ping came from an unadvertised address, which is rare.
    pub(super) fn has_origins(&self) -> bool {
        !self.origins.is_empty()
    }

    /// Records where a ping of this member came from.
    pub(super) fn note_origin(&mut self, key: MemberKey, from: SocketAddr) {
        let (slot, ip) = (self.members.get(key), from.ip().to_canonical());
        let is_stated = slot.profile.address().socket_addr().ip() == ip;
        // A round trip proves that the advertised address works. An ack may be from before a move.
        if is_stated || slot.rtt.smoothed().is_some() {
            self.origins.remove(&key);
        } else if let Some(origin) = self.origins.get_mut(&key) {
            origin.ip = ip;
        } else if self.origins.len() < MAX_ORIGINS {
            self.origins.insert(key, Origin { ip, is_unreachable: false });
        }
    }

    /// Records that the member did not answer at its advertised address.
    pub(super) fn note_unreachable(&mut self, key: MemberKey) {
        if let Some(origin) = self.origins.get_mut(&key) {
            origin.is_unreachable = true;
        }
    }

    /// Forgets the origin of a member that answered at its advertised address, left, or was reaped.
    pub(super) fn forget_origin(&mut self, key: MemberKey) {
        self.origins.remove(&key);
    }
}
