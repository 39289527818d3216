use std::collections::BTreeMap;

use mingle_wire::State;
use mingle_wire::memberlist::{self, PART_OVERHEAD};
use serde::{Deserialize, Serialize};

use crate::members::MemberKey;

/// The queue of claims to gossip (memberlist's `TransmitLimitedQueue`), with at most one claim
/// about each member. The one that was sent least often goes first; among equals the longest that
/// fits, then the newest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Broadcasts {
    /// In the order of sending.
    groups: Vec<Group>,
    by_member: BTreeMap<MemberKey, u32>,
    claims: Vec<Claim>,
    /// Indices of unused claims, whose buffers are reused.
    free: Vec<u32>,
    next_id: u64,
    /// The total length of the queued claims.
    bytes: usize,
    /// The number of acks in a row, since the newest claim, whose sender had our view.
    known_by: u32,
    #[serde(skip)]
    taken: Vec<u32>,
    #[serde(skip)]
    encoded: Vec<u8>,
}

const SHORT: &str = "a claim is far shorter than 64 KiB";
/// The number of unused claims that stay allocated when the queue is empty.
const SPARE_CLAIMS: usize = 16;

/// Claims of equal length that were sent equally often: a linked list of indices, newest first.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Group {
    turn: Turn,
    newest: u32,
    oldest: u32,
    /// The claim added last. Usually the next one belongs near it, so the search starts there.
    last: u32,
}

/// The sort key of a group: the number of transmissions, then the length in descending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Turn(u64);

impl Turn {
    fn new(transmits: u32, length: u16) -> Self {
        Self(u64::from(transmits) << 16 | u64::from(u16::MAX - length))
    }

    /// Returns the first key with the same number of transmissions and at most this length.
    fn at_most(self, length: u16) -> Self {
        Self((self.0 | u64::from(u16::MAX)) - u64::from(length))
    }

    fn length(self) -> usize {
        let [.., high, low] = self.0.to_be_bytes();
        usize::from(u16::MAX - u16::from_be_bytes([high, low]))
    }
}

/// Marks the end of a list.
const NONE: u32 = u32::MAX;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Claim {
    about: MemberKey,
    transmits: u32,
    /// The length in a packet, without the overhead of the first part.
    length: u16,
    /// The start of the second message, or the end of `bytes` if there is only one.
    second: u16,
    id: u64,
    /// The neighbours in the group.
    newer: u32,
    older: u32,
    /// The encoded messages.
    bytes: Vec<u8>,
}

impl Claim {
    /// Returns the first message, and the second if there is one.
    fn parts(&self) -> (&[u8], Option<&[u8]>) {
        let (first, second) = self.bytes.split_at(usize::from(self.second));
        (first, Some(second).filter(|second| !second.is_empty()))
    }

    fn part_count(&self) -> usize {
        if usize::from(self.second) < self.bytes.len() { 2 } else { 1 }
    }
}

impl Broadcasts {
    pub(crate) fn len(&self) -> usize {
        self.by_member.len()
    }

    /// Returns the total length of the queued claims.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_member.is_empty()
    }

    /// Returns whether a claim about the member is queued.
    pub(crate) fn contains(&self, about: MemberKey) -> bool {
        self.by_member.contains_key(&about)
    }

    /// Returns whether the queued claim about the member says that it is alive.
    pub(crate) fn announces(&self, about: MemberKey) -> bool {
        self.by_member.get(&about).is_some_and(|&index| {
            let (first, second) = self.claims[index as usize].parts();
            memberlist::claimed(second.unwrap_or(first)) == Some(State::Alive)
        })
    }

    /// Records whether the sender of an ack has our view, and so knows all queued claims.
    pub(crate) fn note_known(&mut self, is_known: bool) {
        self.known_by = if is_known { self.known_by.saturating_add(1) } else { 0 };
    }

    /// Returns the number of acks in a row, since the newest claim, whose sender had our view.
    pub(crate) fn known_by(&self) -> u32 {
        self.known_by
    }

    /// Queues a claim, and drops an older one about the same member. `encode` writes it.
    pub(crate) fn push(&mut self, about: MemberKey, encode: impl FnOnce(&mut Vec<u8>)) {
        self.push_pair(about, encode, |_| {});
    }

    /// Queues a claim of two messages that must be sent together. The second one may be empty.
    pub(crate) fn push_pair(
        &mut self,
        about: MemberKey,
        first: impl FnOnce(&mut Vec<u8>),
        second: impl FnOnce(&mut Vec<u8>),
    ) {
        let index = self.index_for(about);
        // Encode into a shared buffer first, so that the claim allocates no more than it needs.
        self.encoded.clear();
        first(&mut self.encoded);
        let claim = &mut self.claims[index as usize];
        claim.second = u16::try_from(self.encoded.len()).expect(SHORT);
        second(&mut self.encoded);
        claim.bytes.clear();
        claim.bytes.extend_from_slice(&self.encoded);
        let more = (claim.part_count() - 1) * PART_OVERHEAD;
        claim.length = u16::try_from(claim.bytes.len() + more).expect(SHORT);
        (claim.transmits, claim.id) = (0, self.next_id);
        self.next_id += 1;
        self.known_by = 0;
        self.enqueue(index);
    }

    /// Returns the index of a group, or where to insert it.
    fn find_group(&self, turn: Turn) -> Result<usize, usize> {
        self.groups.binary_search_by_key(&turn, |group| group.turn)
    }

    fn enqueue(&mut self, index: u32) {
        let Claim { transmits, length, id, .. } = self.claims[index as usize];
        self.bytes += usize::from(length);
        let turn = Turn::new(transmits, length);
        let at = self.find_group(turn).unwrap_or_else(|at| {
            let group = Group { turn, newest: NONE, oldest: NONE, last: NONE };
            self.groups.insert(at, group);
            at
        });
        let Group { newest, oldest, last, .. } = self.groups[at];
        let is_newer = |other: u32| other != NONE && self.claims[other as usize].id > id;
        let mut newer = [oldest, last].into_iter().find(|&other| is_newer(other)).unwrap_or(NONE);
        let after = |newer: u32| match newer {
            NONE => newest,
            newer => self.claims[newer as usize].older,
        };
        while is_newer(after(newer)) {
            newer = after(newer);
        }
        let older = after(newer);
        self.join(at, newer, index);
        self.join(at, index, older);
        self.groups[at].last = index;
    }

    /// Removes a claim from the group at this index, and then the group if it is empty.
    fn unlink(&mut self, index: u32, at: usize) {
        let Claim { length, newer, older, .. } = self.claims[index as usize];
        self.bytes -= usize::from(length);
        if newer == NONE && older == NONE {
            self.groups.remove(at);
            return;
        }
        self.join(at, newer, older);
        let group = &mut self.groups[at];
        if group.last == index {
            group.last = if newer == NONE { older } else { newer };
        }
    }

    /// Links two neighbours in a group. Either may be `NONE`, at an end of the list.
    fn join(&mut self, at: usize, newer: u32, older: u32) {
        match newer {
            NONE => self.groups[at].newest = older,
            newer => self.claims[newer as usize].older = older,
        }
        match older {
            NONE => self.groups[at].oldest = newer,
            older => self.claims[older as usize].newer = newer,
        }
    }

    fn dequeue(&mut self, index: u32) {
        let Claim { transmits, length, .. } = self.claims[index as usize];
        let at = self.find_group(Turn::new(transmits, length));
        self.unlink(index, at.expect("every claim in the queue has its group"));
    }

    /// Returns a claim that is not queued: the one about this member, or an unused one.
    fn index_for(&mut self, about: MemberKey) -> u32 {
        if let Some(&index) = self.by_member.get(&about) {
            self.dequeue(index);
            return index;
        }
        let index = self.free.pop().unwrap_or_else(|| {
            let (transmits, length, second, id) = (0, 0, 0, 0);
            let (newer, older, bytes) = (NONE, NONE, Vec::new());
            self.claims.push(Claim { about, transmits, length, second, id, newer, older, bytes });
            u32::try_from(self.claims.len() - 1).expect("there are no more claims than members")
        });
        self.claims[index as usize].about = about;
        self.by_member.insert(about, index);
        index
    }

    pub(crate) fn remove(&mut self, about: MemberKey) {
        if let Some(index) = self.by_member.remove(&about) {
            self.dequeue(index);
            self.free.push(index);
            self.shrink();
        }
    }

    /// Frees the memory once the queue is empty, because it can grow large for a short time.
    fn shrink(&mut self) {
        if self.by_member.is_empty() && self.claims.len() > SPARE_CLAIMS {
            (self.claims, self.free) = (Vec::new(), Vec::new());
        }
    }

    /// Takes claims from the queue that fit into `room` bytes and `most` parts, where each part
    /// adds `overhead`. Call [`Broadcasts::put_back`] after reading [`Broadcasts::taken`].
    pub(crate) fn take(&mut self, room: usize, overhead: usize, most: usize) {
        debug_assert!(self.taken.is_empty(), "the claims taken before were put back");
        let (mut left, mut parts, mut at) = (room, 0, 0);
        while parts + 1 < most && left > overhead {
            let Some(&Group { turn, newest, .. }) = self.groups.get(at) else { break };
            let length = turn.length() + overhead;
            if length > left {
                let fits = u16::try_from(left - overhead).unwrap_or(u16::MAX);
                at = self.find_group(turn.at_most(fits)).unwrap_or_else(|next| next);
                continue;
            }
            self.unlink(newest, at);
            left -= length;
            parts += self.claims[newest as usize].part_count();
            self.taken.push(newest);
        }
    }

    /// Returns the messages of the claims that were taken.
    pub(crate) fn taken(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut taken = self.taken.iter();
        let mut second = None;
        std::iter::from_fn(move || {
            second.take().or_else(|| {
                let (first, more) = self.claims[*taken.next()? as usize].parts();
                second = more;
                Some(first)
            })
        })
    }

    /// Returns the number of claims that were taken.
    pub(crate) fn taken_count(&self) -> usize {
        self.taken.len()
    }

    /// Counts one transmission of each claim that was taken, and queues it again below `limit`.
    pub(crate) fn put_back(&mut self, limit: u32) {
        let mut taken = std::mem::take(&mut self.taken);
        for index in taken.drain(..) {
            let claim = &mut self.claims[index as usize];
            claim.transmits += 1;
            if claim.transmits >= limit {
                self.by_member.remove(&claim.about);
                self.free.push(index);
            } else {
                self.enqueue(index);
            }
        }
        self.taken = taken;
        self.shrink();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;
    use crate::test_util::keys;

    fn push(queue: &mut Broadcasts, about: MemberKey, bytes: &[u8]) {
        queue.push(about, |out| out.extend_from_slice(bytes));
    }

    fn take(queue: &mut Broadcasts, room: usize, limit: u32) -> Vec<Vec<u8>> {
        queue.take(room, 2, 255);
        let taken = queue.taken().map(<[u8]>::to_vec).collect();
        queue.put_back(limit);
        taken
    }

    #[test]
    fn the_longest_claim_that_fits_goes_first_and_then_the_newest() {
        let mut queue = Broadcasts::default();
        let keys = keys(4);
        push(&mut queue, keys[0], b"aaaa");
        push(&mut queue, keys[1], b"bbbbbbbb");
        push(&mut queue, keys[2], b"cccc");
        push(&mut queue, keys[3], b"dddddddddddd");
        let expected: [&[u8]; 2] = [b"dddddddddddd", b"cccc"];
        assert_eq!(take(&mut queue, 22, 9), expected);
        let expected: [&[u8]; 3] = [b"bbbbbbbb", b"aaaa", b"cccc"];
        assert_eq!(take(&mut queue, 22, 9), expected);
    }

    #[test]
    fn a_claim_is_sent_as_often_as_its_limit_says() {
        let mut queue = Broadcasts::default();
        let key = keys(1)[0];
        push(&mut queue, key, b"claim");
        for _ in 0..3 {
            assert_eq!(take(&mut queue, 100, 3).len(), 1);
        }
        assert!(take(&mut queue, 100, 3).is_empty());
        assert!(!queue.contains(key) && queue.is_empty());
    }

    #[test]
    fn a_claim_of_two_messages_needs_space_for_two_parts() {
        let mut queue = Broadcasts::default();
        let part = |out: &mut Vec<u8>| out.extend_from_slice(b"claim");
        queue.push_pair(keys(1)[0], part, part);
        let room = 2 * (b"claim".len() + PART_OVERHEAD);
        for (room, parts) in [(room - 1, 0), (room, 2)] {
            queue.take(room, PART_OVERHEAD, 255);
            assert_eq!(queue.taken().count(), parts, "in {room} bytes");
            queue.put_back(9);
        }
    }

    #[test]
    fn a_newer_claim_replaces_an_older_one_about_the_same_member() {
        let mut queue = Broadcasts::default();
        let key = keys(1)[0];
        push(&mut queue, key, b"old");
        take(&mut queue, 100, 3);
        push(&mut queue, key, b"new");
        assert_eq!(queue.len(), 1);
        for _ in 0..3 {
            assert_eq!(take(&mut queue, 100, 3), [b"new"]);
        }
        assert!(queue.is_empty());
    }

    #[test]
    fn taken_claims_match_a_simple_search() {
        let mut rng = Rng::new(3);
        let mut queue = Broadcasts::default();
        let keys = keys(40);
        for round in 0..500 {
            let key = keys[rng.index(keys.len())];
            push(&mut queue, key, &vec![7; 1 + rng.index(60)]);
            let room = rng.index(300);
            let places = |queue: &Broadcasts, indices: &mut dyn Iterator<Item = &u32>| {
                let claims = indices.map(|&index| &queue.claims[index as usize]);
                claims.map(|claim| (claim.transmits, claim.length, claim.id)).collect::<Vec<_>>()
            };
            let mut oracle = places(&queue, &mut queue.by_member.values());
            let mut left = room;
            let mut expected = Vec::new();
            for transmits in 0..8 {
                loop {
                    let fitting = oracle
                        .iter()
                        .filter(|place| place.0 == transmits && usize::from(place.1) + 2 <= left);
                    let Some(&best) = fitting.max_by_key(|place| (place.1, place.2)) else { break };
                    left -= usize::from(best.1) + 2;
                    oracle.retain(|place| *place != best);
                    expected.push(best);
                }
            }
            queue.take(room, 2, 255);
            let got = places(&queue, &mut queue.taken.iter());
            assert_eq!(got, expected, "round {round}");
            let bytes = oracle.iter().map(|place| usize::from(place.1)).sum::<usize>();
            assert_eq!(queue.bytes(), bytes);
            queue.put_back(8);
        }
    }
}
