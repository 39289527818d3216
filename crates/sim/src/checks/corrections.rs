//! A node corrects outdated announcements rarely and briefly: one member at most once a second, at
//! most 32 members a second, and never with more bytes than the announcement had. Its sender's
//! address is not verified, so larger or more frequent answers could flood a victim.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Change, Instant};
use mingle_wire::Message;

use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::transmits::Occasion;

/// The corrections that nodes send to members with outdated announcements.
#[derive(Debug, Default)]
pub(super) struct Corrections {
    /// The time of each member's last correction, by (observer, member).
    last: BTreeMap<(u32, NameId), Instant>,
    /// The start of each observer's current period, and the number of its corrections since then.
    periods: BTreeMap<u32, (Instant, u32)>,
    /// The announcements in the input of this step that come from their subject.
    announcements: Vec<Packet>,
    /// The corrections that the node sends in this step.
    corrections: Vec<Packet>,
}

/// The size of a claim about a member, and the address that it comes from or goes to.
#[derive(Clone, Copy, Debug)]
struct Packet {
    about: NameId,
    at: SocketAddr,
    length: usize,
}

/// The shortest time between two corrections of one member, and the period that
/// [`MAX_CORRECTIONS`] is for.
const PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of corrections in one [`PAUSE`].
const MAX_CORRECTIONS: u32 = 32;

impl Corrections {
    pub(super) fn started(&mut self, host: u32, shown: Instant) {
        self.last.retain(|&(of, _), _| of != host);
        self.periods.insert(host, (shown, 0));
    }

    /// Begins a step.
    pub(super) fn before(&mut self) {
        self.announcements.clear();
    }

    /// Records an announcement if it comes from its subject. `from` is the source of the packet. A
    /// push/pull has no such source, and speaks for all members in it.
    pub(super) fn received(
        &mut self,
        names: &mut Names,
        from: Option<SocketAddr>,
        message: &Message<'_>,
    ) {
        let Message::Alive(claim) = message else { return };
        let at = claim.address.socket_addr();
        if from.is_none_or(|from| from == at) {
            let (about, length) = (names.id(claim.node), length_of(message));
            self.announcements.push(Packet { about, at, length });
        }
    }

    /// Records a correction: the only claim of a packet that is sent in response to an input. All
    /// other claims come from the broadcast queue.
    pub(super) fn sent(
        &mut self,
        names: &mut Names,
        to: SocketAddr,
        first: &Message<'_>,
        messages: usize,
        occasion: Occasion,
    ) {
        let about = match first {
            Message::Dead(claim) => claim.node,
            Message::Suspect(claim) => claim.node,
            // This introduces a member to its observers, or repeats a refutation to an accuser.
            Message::Alive(claim)
                if claim.address.socket_addr() != to
                    && self.announcements.iter().all(|it| names.name(it.about) != claim.node) =>
            {
                return;
            }
            Message::Alive(claim) => claim.node,
            _ => return,
        };
        if messages == 1 && occasion != Occasion::Woken {
            let (about, length) = (names.id(about), length_of(first));
            self.corrections.push(Packet { about, at: to, length });
        }
    }

    /// Allows a member that has just joined to be corrected at once.
    pub(super) fn member_changed(&mut self, about: (u32, NameId), change: Change) {
        if change == Change::Joined {
            self.last.remove(&about);
        }
    }

    pub(super) fn handled(
        &mut self,
        results: &mut Results,
        names: &Names,
        host: u32,
        shown: Instant,
    ) {
        for correction in std::mem::take(&mut self.corrections) {
            let Packet { about, at, length } = correction;
            let last = self.last.insert((host, about), shown);
            let has_paused = last.is_none_or(|last| shown.since(last) >= PAUSE);
            results.check(Checker::Corrections, has_paused, || {
                let name = names.name(about);
                format!(
                    "the node corrected {name} at {last:?} and again at {shown:?}; \
                     expected a pause of {PAUSE:?}"
                )
            });
            let of_it = |claim: &&Packet| claim.about == about && claim.at == at;
            let longest = self.announcements.iter().filter(of_it).map(|claim| claim.length).max();
            results.check(Checker::Corrections, Some(length) <= longest, || {
                let name = names.name(about);
                format!(
                    "the node corrected {name} at {at} with {length} bytes; \
                     expected at most the {longest:?} of its announcement"
                )
            });
            let count = self.count(host, shown);
            results.check(Checker::Corrections, count <= MAX_CORRECTIONS, || {
                format!(
                    "the node sent {count} corrections in a second; \
                     expected at most {MAX_CORRECTIONS}"
                )
            });
        }
    }

    fn count(&mut self, host: u32, shown: Instant) -> u32 {
        let (since, count) = self.periods.entry(host).or_insert((shown, 0));
        if shown.since(*since) >= PAUSE {
            (*since, *count) = (shown, 0);
        }
        *count += 1;
        *count
    }
}

fn length_of(message: &Message<'_>) -> usize {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes.len()
}
