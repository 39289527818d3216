use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

use crate::history::member::Member;
use crate::history::roll::{Class, Entry, MAX_ENTRIES};

/// The content of a state file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) name: String,
    pub(crate) label: String,
    pub(crate) incarnation: Incarnation,
    /// All other permanent members by name.
    pub(crate) members: BTreeMap<String, Remembered>,
    /// The URLs of members that are not reached by their IP addresses, by name.
    #[serde(skip)]
    pub(crate) urls: BTreeMap<String, String>,
}

/// Another member, with the data that is useful after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remembered {
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: Incarnation,
    pub(crate) presence: Presence,
    /// The time when this presence began, in seconds since 1970.
    pub(crate) since: u64,
}

/// The presence of a member when the state was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Presence {
    /// Alive or suspect.
    Live,
    /// Dead, or not seen since an earlier run.
    Gone,
}

/// The reason a state file can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unreadable {
    /// It is cut off or corrupt.
    Damaged,
    /// A newer program wrote it.
    Newer { version: u8 },
}

/// The most members to store.
const MAX_MEMBERS: usize = MAX_ENTRIES;
/// The first bytes of a state file. The CRC-32 of the rest follows in little-endian order, and then
/// the version. All future versions will begin like this.
const MAGIC: [u8; 8] = *b"MGLSTATE";
/// The version of a file without URLs. The state follows it, encoded with postcard.
const WITHOUT_URLS: u8 = 1;
/// The version of a file with URLs, which follow the state. It is the latest.
pub(super) const VERSION: u8 = 2;

impl Saved {
    /// Encodes the content of the file.
    pub(super) fn encode(&self) -> Vec<u8> {
        let version = if self.urls.is_empty() { WITHOUT_URLS } else { VERSION };
        let mut rest = postcard::to_vec(&(version, self)).expect("every field can be encoded");
        if version == VERSION {
            postcard::to_extend(&self.urls, &mut rest).expect("text can be encoded");
        }
        seal(MAGIC, &rest)
    }

    /// Decodes the whole content of a file.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        match unseal(MAGIC, bytes).ok_or(Unreadable::Damaged)?.split_first() {
            Some((&version @ (WITHOUT_URLS | VERSION), body)) => Self::decode_body(version, body),
            Some((&version, _)) if version > VERSION => Err(Unreadable::Newer { version }),
            Some(_) | None => Err(Unreadable::Damaged),
        }
    }

    fn decode_body(version: u8, body: &[u8]) -> Result<Self, Unreadable> {
        let (mut saved, mut rest): (Self, _) =
            postcard::take_from_bytes(body).map_err(|_| Unreadable::Damaged)?;
        if version == VERSION {
            (saved.urls, rest) =
                postcard::take_from_bytes(rest).map_err(|_| Unreadable::Damaged)?;
        }
        let incarnations = saved.members.values().map(|member| member.incarnation);
        let valid = |number: Incarnation| Incarnation::new(number.get()).is_some();
        let sound = incarnations.chain([saved.incarnation]).all(valid);
        if sound && rest.is_empty() { Ok(saved) } else { Err(Unreadable::Damaged) }
    }

    /// Updates the members from the present view. `now` is in seconds since 1970.
    ///
    /// Members that have left are removed, unless they left after this node did: when a whole
    /// cluster is stopped, each node must still know others at the next start. Members that are not
    /// in the view were reaped, or not met in this run. They are stored as gone.
    pub(super) fn update(&mut self, view: &[Arc<Member>], now: u64) {
        let before = std::mem::take(&mut self.members);
        let ours = view.iter().find(|member| member.name() == self.name);
        let has_urls = ours.is_some_and(|ours| ours.url().is_some());
        let permanent = view.iter().filter(|member| member.grace_period().is_none());
        for member in permanent.filter(|member| member.name() != self.name) {
            let presence = match member.state {
                State::Alive | State::Suspect => Presence::Live,
                State::Dead => Presence::Gone,
                State::Left if ours.is_some_and(|ours| stopped_with(ours, member)) => {
                    Presence::Live
                }
                State::Left => continue,
            };
            if let Some(url) = has_urls.then(|| member.url()).flatten() {
                self.urls.insert(member.name().to_owned(), url);
            }
            self.members.insert(member.name().to_owned(), Remembered::new(member, presence));
        }
        let in_view = |name: &str| view.binary_search_by(|member| member.name().cmp(name)).is_ok();
        for (name, mut remembered) in before {
            if in_view(&name) {
                continue;
            }
            if remembered.presence == Presence::Live {
                remembered.presence = Presence::Gone;
                remembered.since = now;
            }
            self.members.insert(name, remembered);
        }
        self.truncate();
        self.urls.retain(|name, _| self.members.contains_key(name));
    }

    /// Removes the least promising members above [`MAX_MEMBERS`].
    fn truncate(&mut self) {
        if self.members.len() <= MAX_MEMBERS {
            return;
        }
        let mut members: Vec<_> = std::mem::take(&mut self.members).into_iter().collect();
        members.sort_by_key(|(_, remembered)| remembered.sort_key());
        members.truncate(MAX_MEMBERS);
        self.members = members.into_iter().collect();
    }

    /// Records the absent members, and removes those that have left or are ephemeral.
    pub(super) fn enrol(&mut self, gone: &[(Arc<str>, Entry)], now: u64) {
        for (name, entry) in gone {
            let Entry { address, incarnation, downtime, .. } = *entry;
            if entry.class() == Class::Absent {
                let (presence, since) = (Presence::Gone, now.saturating_sub(downtime.as_secs()));
                let remembered = Remembered { address, incarnation, presence, since };
                self.members.insert(name.to_string(), remembered);
            } else {
                self.members.remove(&**name);
            }
        }
    }

    /// Returns the members, the most promising first. `now` is in seconds since 1970.
    pub(super) fn entries(&self, now: u64) -> Vec<(String, Entry)> {
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|(_, remembered)| remembered.sort_key());
        let entry = |&Remembered { address, incarnation, presence, since }| {
            let downtime = match presence {
                Presence::Live => Duration::ZERO,
                Presence::Gone => Duration::from_secs(now.saturating_sub(since)),
            };
            Entry { downtime, ..Entry::new(address, incarnation) }
        };
        members.into_iter().map(|(name, remembered)| (name.clone(), entry(remembered))).collect()
    }
}

impl Remembered {
    fn new(member: &Member, presence: Presence) -> Self {
        Self {
            address: member.address(),
            incarnation: member.incarnation,
            presence,
            since: unix_seconds(member.since),
        }
    }

    /// Returns the key for sorting, with the most promising members first: those that had been live
    /// for the longest time, then those that disappeared last.
    fn sort_key(&self) -> (Presence, u64) {
        match self.presence {
            Presence::Live => (self.presence, self.since),
            Presence::Gone => (self.presence, u64::MAX - self.since),
        }
    }
}

/// Returns `true` if a member left after the local one did, as happens when a whole cluster is stopped.
pub(super) fn stopped_with(ours: &Member, member: &Member) -> bool {
    ours.state == State::Left && member.state == State::Left && member.since >= ours.since
}

/// Prepends a file's first bytes, and the checksum of its content.
pub(super) fn seal(magic: [u8; 8], content: &[u8]) -> Vec<u8> {
    [&magic[..], &crc32fast::hash(content).to_le_bytes(), content].concat()
}

/// Returns the content of a file if its checksum is right.
pub(super) fn unseal(magic: [u8; 8], bytes: &[u8]) -> Option<&[u8]> {
    let (sum, content) = bytes.strip_prefix(&magic)?.split_first_chunk()?;
    (u32::from_le_bytes(*sum) == crc32fast::hash(content)).then_some(content)
}

pub(super) fn unix_seconds(moment: SystemTime) -> u64 {
    moment.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incarnation(number: u32) -> Incarnation {
        Incarnation::new(number).unwrap()
    }

    fn address(n: u16) -> SocketAddr {
        ([10, 0, 0, 1], n).into()
    }

    fn member(name: &str, state: State, since: u64) -> Arc<Member> {
        let since = UNIX_EPOCH + Duration::from_secs(since);
        Arc::new(crate::history::member::tests::member(name, state, since))
    }

    fn saved(members: &[(&str, Presence, u64)]) -> Saved {
        let remembered = |&(name, presence, since): &(&str, Presence, u64)| {
            let address = address(u16::try_from(since).unwrap());
            let remembered = Remembered { address, incarnation: incarnation(3), presence, since };
            (name.to_owned(), remembered)
        };
        Saved {
            name: "a".to_owned(),
            label: "blue".to_owned(),
            incarnation: incarnation(42),
            members: members.iter().map(remembered).collect(),
            urls: BTreeMap::new(),
        }
    }

    fn summary(saved: &Saved) -> Vec<(&str, Presence, u64)> {
        let members = saved.members.iter();
        members.map(|(name, member)| (name.as_str(), member.presence, member.since)).collect()
    }

    #[test]
    fn urls_need_the_latest_version_and_other_files_stay_as_they_were() {
        let mut state = saved(&[("b", Presence::Live, 1)]);
        let magic = MAGIC.len() + 4;
        assert_eq!(state.encode()[magic], 1);
        state.urls.insert("b".to_owned(), "https://b/x".to_owned());
        let bytes = state.encode();
        assert_eq!(bytes[magic], 2);
        assert_eq!(Saved::decode(&bytes), Ok(state));
    }

    #[test]
    fn a_written_state_can_be_read() {
        let saved = saved(&[("b", Presence::Live, 1), ("c", Presence::Gone, 2)]);
        assert_eq!(Saved::decode(&saved.encode()), Ok(saved));
    }

    #[test]
    fn truncated_and_corrupt_files_are_detected() {
        let whole = saved(&[("b", Presence::Live, 1)]).encode();
        for length in 0..whole.len() {
            assert_eq!(Saved::decode(&whole[..length]), Err(Unreadable::Damaged), "{length}");
        }
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Saved::decode(&flipped), Err(Unreadable::Damaged), "bit {bit}");
        }
        let longer = [&whole[..], &[0]].concat();
        assert_eq!(Saved::decode(&longer), Err(Unreadable::Damaged));
    }

    /// Returns a file with a valid checksum.
    fn sealed(rest: &[u8]) -> Vec<u8> {
        [&MAGIC[..], &crc32fast::hash(rest).to_le_bytes()[..], rest].concat()
    }

    #[test]
    fn newer_versions_are_distinguished_from_damage() {
        assert_eq!(Saved::decode(&sealed(&[3, 9])), Err(Unreadable::Newer { version: 3 }));
        let whole = saved(&[]).encode();
        let body = &whole[MAGIC.len() + 5..];
        let mut zero = saved(&[]);
        assert!(Saved::decode(&sealed(&[&[WITHOUT_URLS], body].concat())).is_ok());
        for rest in [&[][..], &[0], &[WITHOUT_URLS], &[&[WITHOUT_URLS], body, &[0]].concat()] {
            assert_eq!(Saved::decode(&sealed(rest)), Err(Unreadable::Damaged), "{rest:?}");
        }
        zero.incarnation = postcard::from_bytes(&[0]).unwrap();
        assert_eq!(Saved::decode(&zero.encode()), Err(Unreadable::Damaged));
    }

    #[test]
    fn live_and_dead_members_are_stored_but_not_those_that_left() {
        let mut kept = saved(&[
            ("bb", Presence::Live, 1),
            ("not-met", Presence::Live, 2),
            ("reaped", Presence::Gone, 3),
        ]);
        kept.update(
            &[
                member("a", State::Alive, 1),
                member("bb", State::Left, 10),
                member("ccc", State::Alive, 11),
                member("dddd", State::Suspect, 12),
                member("eeeee", State::Dead, 13),
            ],
            99,
        );
        let expected = [
            ("ccc", Presence::Live, 11),
            ("dddd", Presence::Live, 12),
            ("eeeee", Presence::Gone, 13),
            ("not-met", Presence::Gone, 99),
            ("reaped", Presence::Gone, 3),
        ];
        assert_eq!(summary(&kept), expected);
        assert_eq!(kept.members["ccc"].address, address(3));
        assert_eq!(kept.members["ccc"].incarnation, incarnation(7));
    }

    #[test]
    fn members_that_left_after_this_node_are_stored() {
        let mut kept = saved(&[("bb", Presence::Live, 1)]);
        let view = [
            member("a", State::Left, 10),
            member("bb", State::Left, 9),
            member("ccc", State::Left, 10),
            member("dddd", State::Left, 11),
        ];
        kept.update(&view, 99);
        assert_eq!(summary(&kept), [("ccc", Presence::Live, 10), ("dddd", Presence::Live, 11)]);
    }

    #[test]
    fn above_the_limit_live_and_recently_dead_members_remain() {
        let mut kept = saved(&[("old", Presence::Gone, 1), ("new", Presence::Gone, 5)]);
        let living: Vec<_> =
            (1..MAX_MEMBERS).map(|n| member(&format!("m{n:05}"), State::Alive, 9)).collect();
        kept.update(&living, 99);
        assert_eq!(kept.members.len(), MAX_MEMBERS);
        assert!(kept.members.contains_key("new") && !kept.members.contains_key("old"));
    }

    #[test]
    fn the_most_promising_addresses_come_first() {
        let saved = saved(&[
            ("gone-last", Presence::Gone, 60),
            ("gone-first", Presence::Gone, 10),
            ("live-long", Presence::Live, 20),
            ("live-new", Presence::Live, 50),
        ]);
        let ports: Vec<_> =
            saved.entries(99).iter().map(|(_, entry)| entry.address.port()).collect();
        assert_eq!(ports, [20, 50, 60, 10]);
    }
}
