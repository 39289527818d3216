use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::history::event::Conflict;
use crate::refusals::RECENT;
use crate::sync::lock;

/// Name conflicts and members behind NAT. Each name is logged at most once a minute.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    seen: Mutex<BTreeMap<String, Seen>>,
    /// The address of another node with this node's name, and whether members know only that node.
    conflicting_node: Mutex<Option<(SocketAddr, bool)>>,
    behind_nat: Mutex<Vec<NatMember>>,
}

/// A member that can't be reached at the address it advertises, while its packets come from another
/// IP. It is behind NAT, for example in a container. Its text says what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NatMember {
    /// The member's name.
    pub name: String,
    /// The address that it advertises.
    pub stated: SocketAddr,
    /// The source IP of its packets.
    pub from: IpAddr,
}

impl fmt::Display for NatMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, stated, from } = self;
        let advertised = SocketAddr::new(*from, stated.port());
        write!(
            f,
            "{name:?} advertises {stated}, where it can't be reached, and its packets come from {from}: start it \
             with --advertise {advertised}, and forward that port to it (UDP and TCP)"
        )
    }
}

#[derive(Debug)]
struct Seen {
    logged: Instant,
    /// The number of conflicts since then.
    unlogged: u64,
    /// The last conflict and its time, unless the second node has stopped.
    last: Option<(Instant, Conflict)>,
}

const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The most names to track. Peers that have the key can make up any number.
const MAX_NAMES: usize = 64;

impl Conflicts {
    pub(crate) fn set_conflicting_node(&self, node: Option<(SocketAddr, bool)>) {
        *lock(&self.conflicting_node) = node;
    }

    pub(crate) fn conflicting_node(&self) -> Option<SocketAddr> {
        lock(&self.conflicting_node).map(|(at, _)| at)
    }

    pub(crate) fn name_holder(&self) -> Option<SocketAddr> {
        lock(&self.conflicting_node).and_then(|(at, holds_name)| holds_name.then_some(at))
    }

    pub(crate) fn set_behind_nat(&self, members: Vec<NatMember>) {
        *lock(&self.behind_nat) = members;
    }

    pub(crate) fn behind_nat(&self) -> Vec<NatMember> {
        lock(&self.behind_nat).clone()
    }

    /// Records a conflict. If a log line is due, returns the number of conflicts about this name
    /// since the last line, including this one.
    pub(crate) fn note(&self, conflict: &Conflict, now: Instant) -> Option<u64> {
        let mut seen = lock(&self.seen);
        let is_due = |seen: &Seen| now.duration_since(seen.logged) >= LOG_INTERVAL;
        if let Some(last) = seen.get_mut(&*conflict.name) {
            last.last = Some((now, conflict.clone()));
            last.unlogged += 1;
            if !is_due(last) {
                return None;
            }
            last.logged = now;
            return Some(std::mem::take(&mut last.unlogged));
        }
        if seen.len() >= MAX_NAMES {
            seen.retain(|_, last| !is_due(last));
        }
        if seen.len() >= MAX_NAMES {
            return None;
        }
        let last = Some((now, conflict.clone()));
        seen.insert(conflict.name.to_string(), Seen { logged: now, unlogged: 0, last });
        Some(1)
    }

    /// Ends the conflict with the node at this address, which has stopped.
    pub(crate) fn end(&self, name: &str, claimed: SocketAddr) {
        if let Some(seen) = lock(&self.seen).get_mut(name) {
            seen.last.take_if(|(_, conflict)| conflict.claimed == claimed);
        }
    }

    /// Returns the last conflict of each name that had one within [`RECENT`].
    pub(crate) fn recent(&self, now: Instant) -> Vec<Conflict> {
        let seen = lock(&self.seen);
        let lasts = seen.values().filter_map(|seen| seen.last.as_ref());
        let recent = lasts.filter(|(at, _)| now.duration_since(*at) < RECENT);
        recent.map(|(_, conflict)| conflict.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(name: &str) -> Conflict {
        let [held, claimed] = [1, 2].map(|host| ([10, 0, 0, host], 7946).into());
        Conflict { name: name.into(), held, claimed }
    }

    #[test]
    fn a_conflict_is_logged_once_a_minute_with_a_count() {
        let conflicts = Conflicts::default();
        let start = Instant::now();
        let note =
            |name, second| conflicts.note(&conflict(name), start + Duration::from_secs(second));
        assert_eq!(note("a", 0), Some(1));
        assert_eq!(note("a", 1), None);
        assert_eq!(note("b", 1), Some(1));
        assert_eq!(note("a", 59), None);
        assert_eq!(note("a", 60), Some(3));
        assert_eq!(note("a", 61), None);
        let names = |second| {
            let recent = conflicts.recent(start + Duration::from_secs(second));
            recent.iter().map(|conflict| conflict.name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!((names(62), names(302)), (vec!["a".into(), "b".into()], vec!["a".into()]));
    }

    #[test]
    fn made_up_names_do_not_fill_the_log() {
        let conflicts = Conflicts::default();
        let start = Instant::now();
        let seen = |second| {
            let now = start + Duration::from_secs(second);
            let names = (0..1000).map(|n| format!("{second}-{n}"));
            names.filter(|name| conflicts.note(&conflict(name), now).is_some()).count()
        };
        assert_eq!((seen(0), seen(30), seen(60)), (MAX_NAMES, 0, MAX_NAMES));
    }
}
