//! The members that the state file must not list: departed ones and ephemeral ones.
//!
//! mingle 0.4 waits for every member in the state file. It ignores this file, so a rollback still works.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

use super::saved::{seal, stopped_with, unseal};
use crate::history::member::Member;
use crate::history::roll::{Class, Entries, Entry, MAX_ENTRIES};

/// The content of `NAME.members`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Supplement(Vec<Listed>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Listed {
    name: String,
    address: SocketAddr,
    incarnation: Incarnation,
    has_left: bool,
    grace: Option<Duration>,
    /// The time when the member disappeared, in seconds since 1970; `None` if it was live.
    gone_since: Option<u64>,
    /// The URL of a member that is not reached by its IP address.
    url: Option<String>,
}

/// The first bytes of the file. The checksum and the version follow, as in the state file.
const MAGIC: [u8; 8] = *b"MGLMEMBS";
const VERSION: u8 = 1;

impl Supplement {
    pub(super) fn encode(&self) -> Vec<u8> {
        seal(MAGIC, &postcard::to_vec(&(VERSION, self)).expect("every field can be encoded"))
    }

    /// Returns `None` if the file is corrupt, or has another version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let body = unseal(MAGIC, bytes)?.strip_prefix(&[VERSION])?;
        let decoded: Self = postcard::from_bytes(body).ok()?;
        let is_valid = |listed: &Listed| Incarnation::new(listed.incarnation.get()).is_some();
        decoded.0.iter().all(is_valid).then_some(decoded)
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the members by those that the node `own` knows now, in seconds since 1970.
    pub(super) fn update(&mut self, own: &str, view: &[Arc<Member>], gone: &Entries, now: u64) {
        let find = |name: &str| {
            view.binary_search_by(|member| member.name().cmp(name)).ok().map(|index| &view[index])
        };
        let ours = find(own);
        let is_live = |member: &Member| {
            member.state.is_live() || ours.is_some_and(|ours| stopped_with(ours, member))
        };
        let live = view.iter().filter(|member| is_live(member)).map(|member| {
            (member.name(), Entry { has_left: false, ..Entry::of(member, Duration::ZERO) }, None)
        });
        let gone = gone.iter().filter(|(name, _)| !find(name).is_some_and(|it| is_live(it)));
        let gone = gone.map(|(name, entry)| {
            (&**name, *entry, Some(now.saturating_sub(entry.downtime.as_secs())))
        });
        let mut all: Vec<_> =
            live.chain(gone).filter(|it| it.0 != own && it.1.class() != Class::Absent).collect();
        all.sort_by_key(|(_, entry, _)| (!entry.counts(), entry.downtime));
        let mut previous = std::mem::take(&mut self.0);
        previous.retain(|listed| listed.url.is_some());
        previous.sort_by(|one, other| one.name.cmp(&other.name));
        let url = |name: &str| match find(name) {
            Some(member) => member.url().filter(|_| member.state != State::Left),
            None => {
                let index = previous.binary_search_by(|listed| listed.name.as_str().cmp(name));
                previous[index.ok()?].url.clone()
            }
        };
        for class in [Class::Ephemeral, Class::Departed] {
            let members = all.iter().filter(|it| it.1.class() == class).take(MAX_ENTRIES);
            self.0.extend(members.map(|&(name, entry, gone_since)| {
                let Entry { address, incarnation, has_left, grace, .. } = entry;
                let (url, name) = (url(name), name.to_owned());
                Listed { name, address, incarnation, has_left, grace, gone_since, url }
            }));
        }
    }

    /// Returns the members of each class, the most recently seen first. The grace period of a member
    /// that was live begins now, because the file cannot know when it died.
    pub(super) fn entries(&self, now: u64) -> impl Iterator<Item = (&str, Entry)> {
        self.0.iter().map(move |listed| {
            let Listed { address, incarnation, has_left, grace, gone_since, .. } = *listed;
            let downtime = Duration::from_secs(now.saturating_sub(gone_since.unwrap_or(now)));
            (listed.name.as_str(), Entry { address, incarnation, has_left, grace, downtime })
        })
    }

    pub(super) fn url(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|listed| listed.name == name)?.url.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gone(name: String, grace: Option<u64>, downtime: u64) -> (Arc<str>, Entry) {
        let entry = Entry {
            has_left: grace.is_none(),
            grace: grace.map(Duration::from_secs),
            downtime: Duration::from_secs(downtime),
            ..Entry::new(([10, 0, 0, 1], 1).into(), Incarnation::FIRST)
        };
        (name.into(), entry)
    }

    #[test]
    fn downtime_continues_while_the_node_is_stopped_and_corruption_is_detected() {
        let mut supplement = Supplement::default();
        supplement.update("a", &[], &vec![gone("spot".to_owned(), Some(60), 10)], 1000);
        let bytes = supplement.encode();
        let decoded = Supplement::decode(&bytes).unwrap();
        let counts = |now| decoded.entries(now).all(|(_, entry)| entry.counts());
        assert_eq!([0, 1049, 1050].map(counts), [true, true, false]);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Supplement::decode(&flipped), None, "bit {bit}");
        }
    }

    #[test]
    fn each_class_keeps_its_most_recent_members() {
        let many = |prefix: &'static str, grace| {
            (0..=MAX_ENTRIES as u64).map(move |age| gone(format!("{prefix}{age}"), grace, age))
        };
        let mut supplement = Supplement::default();
        let members = many("left-", None).chain(many("spot-", Some(60))).collect();
        supplement.update("a", &[], &members, 100_000);
        assert_eq!(supplement.0.len(), 2 * MAX_ENTRIES);
        assert!(supplement.0.iter().all(|listed| !listed.name.ends_with("-10000")));
    }
}
