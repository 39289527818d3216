use crate::Counter;
use crate::members::MemberKey;

/// The hashes of recent claims that changed nothing. Gossip delivers most claims many times, so a
/// repeated claim is recognised by its hash, and neither decoded nor applied. It stays a duplicate
/// until the belief about its subject changes.
///
/// A missing entry only costs time.
#[derive(Clone, Debug, Default)]
pub(crate) struct DuplicateFilter {
    table: Option<Box<Table>>,
    /// The hash of the claim that is being applied.
    pending: Option<u64>,
}

const SIZE: usize = 128;

/// A direct-mapped cache: a hash has one possible place, and replaces the hash that was there.
#[derive(Clone, Debug)]
struct Table {
    hashes: [u64; SIZE],
    /// The subjects of the claims, in an array of their own, so that [`DuplicateFilter::forget`] is
    /// fast.
    about: [Option<MemberKey>; SIZE],
    counters: [Counter; SIZE],
}

impl DuplicateFilter {
    /// Returns the counter to raise if this claim is a duplicate. Otherwise the hash becomes
    /// pending, and the caller applies the claim.
    pub(crate) fn lookup(&mut self, hash: u64) -> Option<Counter> {
        let known = self.table.as_ref().and_then(|table| table.find(hash));
        self.pending = known.is_none().then_some(hash);
        known
    }

    /// Clears the pending hash, because the next claim does not come from a packet.
    pub(crate) fn forget_pending(&mut self) {
        self.pending = None;
    }

    /// Stores the pending hash, because its claim changed nothing.
    pub(crate) fn note(&mut self, about: MemberKey, counter: Counter) {
        let Some(hash) = self.pending.take() else { return };
        let table = self.table.get_or_insert_with(|| {
            let counters = [Counter::ClaimsKnown; SIZE];
            Box::new(Table { hashes: [0; SIZE], about: [None; SIZE], counters })
        });
        let place = place(hash);
        table.hashes[place] = hash;
        table.about[place] = Some(about);
        table.counters[place] = counter;
    }

    /// Removes all claims about a member, because the belief about it changed.
    pub(crate) fn forget(&mut self, member: MemberKey) {
        if let Some(table) = &mut self.table {
            for about in &mut table.about {
                *about = about.filter(|about| *about != member);
            }
        }
    }

    /// Frees the table while gossip is quiet.
    pub(crate) fn clear(&mut self) {
        self.table = None;
    }
}

impl Table {
    fn find(&self, hash: u64) -> Option<Counter> {
        let place = place(hash);
        let is_there = self.hashes[place] == hash && self.about[place].is_some();
        is_there.then_some(self.counters[place])
    }
}

fn place(hash: u64) -> usize {
    usize::try_from(hash % SIZE as u64).expect("the remainder is small")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_util::keys;

    #[test]
    fn a_claim_is_a_duplicate_until_its_subject_changes() {
        let mut duplicates = DuplicateFilter::default();
        let keys = keys(2);
        for (hash, about) in [(1, keys[0]), (2, keys[1])] {
            assert_eq!(duplicates.lookup(hash), None);
            duplicates.note(about, Counter::ClaimsStale);
            assert_eq!(duplicates.lookup(hash), Some(Counter::ClaimsStale));
        }
        duplicates.forget(keys[0]);
        assert_eq!(duplicates.lookup(1), None);
        assert_eq!(duplicates.lookup(2), Some(Counter::ClaimsStale));
        assert_eq!(duplicates.lookup(2 + SIZE as u64), None, "another hash with the same place");
    }

    #[test]
    fn a_claim_without_a_pending_hash_is_not_remembered() {
        let mut duplicates = DuplicateFilter::default();
        assert_eq!(duplicates.lookup(1), None);
        duplicates.forget_pending();
        duplicates.note(keys(1)[0], Counter::ClaimsKnown);
        assert_eq!(duplicates.lookup(1), None);
    }
}
