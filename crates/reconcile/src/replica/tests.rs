use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const HOUR: u64 = 3_600_000;
const SECOND: Duration = Duration::from_secs(1);

fn at(millis: u64) -> Now {
    Now::new(Instant::from_millis(millis), millis)
}

fn replicas<const N: usize>() -> [Replica; N] {
    std::array::from_fn(|n| Replica::new(&format!("n{n}"), n as u64, 8 << 20, at(0)))
}

fn delta(from: &mut Replica, to: &Replica) -> Vec<u8> {
    let lacking = from.seen().lacking(&to.seen().whole_digest()).unwrap();
    from.share(&lacking, usize::MAX).unwrap()
}

fn pull(to: &mut Replica, from: &mut Replica) {
    to.merge(&delta(from, to)).unwrap();
}

fn value<'a>(replica: &'a Replica, key: &str) -> Option<&'a str> {
    replica.get(key).map(|item| str::from_utf8(&item.value).unwrap())
}

/// A map that remembers every write and every tombstone.
#[derive(Clone, Default)]
struct Naive {
    written: BTreeMap<Id, String>,
    tombstones: BTreeSet<Id>,
}

impl Naive {
    fn remove(&mut self, prefix: &str) {
        let old = self.written.iter().filter(|(_, key)| key.starts_with(prefix));
        self.tombstones.extend(old.map(|(id, _)| id));
    }
}

proptest! {
    #[test]
    fn replicas_have_the_same_items_as_sets_with_tombstones(
        steps in vec((0..7, 0..4_usize, 0..4_usize, "[ab][xy]"), 0..120),
    ) {
        let (mut real, mut naive) = (replicas::<4>(), vec![Naive::default(); 4]);
        let mut sent: [Vec<Vec<u8>>; 4] = Default::default();
        for (kind, n, other, key) in steps {
            match (kind, real.get_disjoint_mut([n, other])) {
                (0..3, Ok([to, from])) => {
                    sent[n].push(delta(from, to));
                    // Old deltas arrive again, which must change nothing.
                    sent[n].iter().rev().try_for_each(|delta| to.merge(delta))?;
                    let Naive { written, tombstones } = naive[other].clone();
                    naive[n].written.extend(written);
                    naive[n].tombstones.extend(tombstones);
                }
                (3, _) => {
                    real[n].remove(&key);
                    naive[n].remove(&key);
                }
                (4, _) => {
                    real[n].remove_prefix(&key[..1]);
                    naive[n].remove(&key[..1]);
                }
                _ => {
                    naive[n].remove(&key);
                    naive[n].written.insert(real[n].put(&key, Bytes::new(), None)?, key);
                }
            }
            let Naive { written, tombstones } = &mut naive[n];
            let mut lost = real[n].take_changes();
            lost.retain(|change| matches!(change, Change::Lost { .. }));
            tombstones.extend(lost.iter().map(|change| change.item().id));
            let expected = written.keys().copied().filter(|id| !tombstones.contains(id));
            prop_assert_eq!(real[n].ids(|items| items.range(..)), expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_damaged_delta_is_refused_whole_or_leaves_a_working_replica(
        damage in vec((0..200_usize, any::<u8>()), 1..4),
    ) {
        let [mut a, mut b, mut c] = replicas();
        b.put("x", "1".into(), None)?;
        pull(&mut a, &mut b);
        a.put("x", "2".into(), Some(SECOND))?;
        a.publish("topic", "3".into(), SECOND)?;
        let mut bytes = delta(&mut a, &b);
        let length = bytes.len();
        damage.into_iter().for_each(|(place, byte)| bytes[place % length] = byte);
        if b.merge(&bytes).is_err() {
            prop_assert_eq!((b.seen().count(), value(&b, "x")), (1, Some("1")));
        }
        b.put("x", "4".into(), None)?;
        pull(&mut c, &mut b);
        prop_assert_eq!(value(&c, "x"), Some("4"));
    }
}

#[test]
fn removed_keys_leave_nothing_behind_even_after_concurrent_removals() {
    let [mut a, mut b, mut away] = replicas();
    for n in 0..10_000 {
        a.put(&format!("{}/{n}", n % 2), Bytes::new(), None).unwrap();
    }
    pull(&mut b, &mut a);
    pull(&mut away, &mut a);
    a.remove_prefix("0/");
    b.remove_prefix("1/");
    pull(&mut a, &mut b);
    a.put("last", Bytes::new(), None).unwrap();
    assert_eq!(a.removed.len(), 1);
    assert!(delta(&mut a, &away).len() < 100);
    pull(&mut away, &mut a);
    assert_eq!(away.count(), 1);
}

#[test]
fn only_a_write_that_the_winner_did_not_know_is_reported_as_lost() {
    let [mut a, mut b] = replicas();
    a.put("known", "a".into(), None).unwrap();
    pull(&mut b, &mut a);
    a.put("unknown", "a".into(), None).unwrap();
    b.advance(at(5));
    b.put("known", "b".into(), None).unwrap();
    b.put("unknown", "b".into(), Some(SECOND)).unwrap();
    a.take_changes();
    pull(&mut a, &mut b);
    let changes = a.take_changes();
    let [Change::Put(_), Change::Put(_), Change::Lost { ours, winner }] = &changes[..] else {
        panic!("{changes:?}")
    };
    assert_eq!((&*ours.key, &*winner.origin.node), ("unknown", "n1"));
    a.advance(at(1000));
    assert_eq!(a.take_changes(), [Change::Expired(Arc::clone(winner))]);
}

#[test]
fn a_write_from_a_clock_that_is_ahead_is_stamped_again() {
    let [mut ahead, mut b] = replicas();
    ahead.advance(Now::new(Instant::ORIGIN, HOUR));
    ahead.put("x", "early".into(), None).unwrap();
    ahead.compare_clock(1, 0);
    assert_eq!(ahead.clock_error(), HOUR.cast_signed());
    b.advance(at(5));
    b.put("x", "late".into(), None).unwrap();
    pull(&mut b, &mut ahead);
    assert_eq!((value(&b, "x"), b.stamps_refused()), (Some("late"), 0));
}

#[test]
fn an_unsent_write_gets_the_time_of_most_clocks_in_any_order() {
    for (own, peers) in [(4, [5, 5]), (5, [4, 5]), (5, [6, 5]), (6, [4, 5])] {
        let [mut replica] = replicas();
        replica.advance(at(own * HOUR));
        replica.put("x", Bytes::new(), None).unwrap();
        (0..).zip(peers).for_each(|(peer, hours)| replica.compare_clock(peer, hours * HOUR));
        assert_eq!(replica.get("x").unwrap().stamp.millis(), 5 * HOUR, "{own} {peers:?}");
    }
}

#[test]
fn a_stamp_from_the_future_freezes_neither_its_key_nor_other_clocks() {
    let [mut ahead, mut b] = replicas();
    ahead.advance(Now::new(Instant::ORIGIN, HOUR));
    ahead.put("x", "future".into(), None).unwrap();
    pull(&mut b, &mut ahead);
    b.put("x", "now".into(), None).unwrap();
    pull(&mut ahead, &mut b);
    assert_eq!((value(&ahead, "x"), b.stamps_refused()), (Some("now"), 1));
    assert_eq!(b.get("x").unwrap().stamp.millis(), 0);
}

#[test]
fn limits_refuse_local_writes_first_and_deltas_much_later() {
    let mut small = Replica::new("small", 1, 1000, at(0));
    let mut large = Replica::new("large", 2, usize::MAX, at(0));
    small.put("a", vec![0; 743].into(), None).unwrap();
    let full = small.put("a", vec![0; 744].into(), None);
    assert_eq!(full, Err(Full { needed: 1, used: 1000, limit: 1000 }));
    large.put("b", vec![0; 5000].into(), Some(SECOND)).unwrap();
    pull(&mut small, &mut large);
    small.put("a", "shorter".into(), None).unwrap();
    large.put("c", vec![0; small.hard_limit()].into(), None).unwrap();
    assert_eq!(small.merge(&delta(&mut large, &small)), Err(MergeError::TooLarge));
    assert_eq!(small.count(), 2);
}
