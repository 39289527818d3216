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
    from.share_as(Format::V2, &lacking, usize::MAX).unwrap().into_vec()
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
    written: BTreeMap<Id, (String, Stamp)>,
    /// The values that have lost here.
    beaten: BTreeSet<Id>,
    tombstones: BTreeSet<Id>,
}

impl Naive {
    fn remove(&mut self, prefix: &str) {
        let old = self.written.iter().filter(|(_, (key, _))| key.starts_with(prefix));
        self.tombstones.extend(old.map(|(id, _)| id));
    }

    /// Returns the values of each key, with the winner first.
    fn values(&self) -> Vec<Vec<Id>> {
        let mut keys = BTreeMap::<_, BTreeSet<_>>::new();
        for (&id, (key, stamp)) in self.written.iter().filter(|it| !self.tombstones.contains(it.0))
        {
            keys.entry(key).or_default().insert((*stamp, id));
        }
        keys.into_values().map(|it| it.into_iter().rev().map(|(_, id)| id).collect()).collect()
    }

    /// Removes the losers that would win again, and those that were reported as lost.
    fn settle(&mut self, changes: &[Change]) {
        for values in self.values().iter().filter(|values| self.beaten.contains(&values[0])) {
            self.tombstones.extend(values.iter().filter(|id| self.beaten.contains(id)));
        }
        let lost = changes.iter().filter(|change| matches!(change, Change::Lost { .. }));
        self.tombstones.extend(lost.map(|change| change.item().id));
        self.beaten = self.values().iter().flat_map(|values| &values[1..]).copied().collect();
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
                    let Naive { written, tombstones, .. } = naive[other].clone();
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
                    let id = real[n].put(&key, Bytes::new(), None)?;
                    let stamp = real[n].get(&key).unwrap().stamp;
                    naive[n].written.insert(id, (key, stamp));
                }
            }
            naive[n].settle(&real[n].take_changes());
            let Naive { written, tombstones, .. } = &naive[n];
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

#[test]
fn a_delta_may_use_the_room_that_it_frees() {
    let mut small = Replica::new("small", 1, 1000, at(0));
    let mut large = Replica::new("large", 2, usize::MAX, at(0));
    for _ in 0..2 {
        large.put("a", vec![0; small.hard_limit() * 3 / 4].into(), None).unwrap();
        pull(&mut small, &mut large);
    }
}

#[test]
fn values_of_any_length_arrive_in_both_formats() {
    let [mut a] = replicas();
    for length in [0, 1, 127, 128, 16_383, 16_384] {
        a.put(&"k".repeat(length % 200 + 1), vec![7; length].into(), Some(SECOND)).unwrap();
    }
    for format in [Format::V1, Format::V2] {
        let [_, mut b] = replicas();
        let lacking = a.seen().lacking(&b.seen().whole_digest()).unwrap();
        b.merge(&a.share_as(format, &lacking, usize::MAX).unwrap().into_vec()).unwrap();
        assert!(b.list("").eq(a.list("")), "{format:?}");
    }
}

#[test]
fn a_value_that_has_lost_stays_lost_and_one_that_never_met_the_winner_stays() {
    for is_removed in [false, true] {
        let [mut away, mut witness, mut winner] = replicas();
        away.put("met", "old".into(), None).unwrap();
        pull(&mut witness, &mut away);
        away.put("unmet", "old".into(), None).unwrap();
        winner.advance(at(5));
        for key in ["met", "unmet"] {
            winner.put(key, "new".into(), Some(SECOND)).unwrap();
        }
        pull(&mut witness, &mut winner);
        if is_removed {
            winner.remove_prefix("");
            pull(&mut witness, &mut winner);
        } else {
            witness.advance(at(2000));
        }
        assert_eq!(witness.count(), 0);
        pull(&mut away, &mut witness);
        pull(&mut witness, &mut away);
        for replica in [&away, &witness] {
            assert_eq!([value(replica, "met"), value(replica, "unmet")], [None, Some("old")]);
        }
    }
}

/// Returns the replica after a restart, in which its wall clock has moved to `wall`.
fn restart(replica: &Replica, wall: u64) -> Replica {
    let all = replica.seen().lacking(&Seen::default().whole_digest()).unwrap();
    let now = Now::new(replica.now().instant, wall);
    let mut next = Replica::new(&replica.node, mix(replica.seed ^ 1), replica.limit, now);
    next.restore(&replica.save(&all), Duration::ZERO, replica.now().wall).unwrap();
    next
}

fn ask(asker: &mut Replica, peer: &Replica) {
    let answer = peer.answer_times(&asker.ask_times(None, 1000), 1000).unwrap();
    asker.learn_times(&answer, asker.now().instant).unwrap();
}

/// Returns two replicas with an entry that has 45 seconds left, between two that have no expiry.
fn with_route() -> [Replica; 2] {
    let [mut a, mut b] = replicas();
    for (key, ttl) in [("before", None), ("route", Some(45 * SECOND)), ("after", None)] {
        a.put(key, "1".into(), ttl).unwrap();
    }
    pull(&mut b, &mut a);
    [a, b]
}

#[test]
fn an_entry_that_a_wrong_clock_hides_is_removed_nowhere_and_returns() {
    for jump in [50_000, 2 * HOUR] {
        let [mut a, b] = with_route();
        let mut b = restart(&restart(&b, jump), jump);
        let mut copy = Replica::new("copy", 9, 1 << 20, at(0));
        pull(&mut copy, &mut b);
        for (replica, key) in [(&mut b, "before"), (&mut copy, "after")] {
            assert_eq!(value(replica, "route"), None);
            replica.put(key, "2".into(), None).unwrap();
            pull(&mut a, replica);
            ask(replica, &a);
            assert_eq!((value(&a, "route"), replica.guesses()), (Some("1"), 0));
            assert_eq!(replica.get("route"), a.get("route"));
        }
    }
}

#[test]
fn a_hidden_entry_returns_with_the_right_clock_unless_it_was_removed() {
    let [mut a, b] = with_route();
    let mut ahead = restart(&b, HOUR);
    assert_eq!(restart(&ahead, 5000).next_expiry(), Some(Instant::from_millis(40_000)));
    ahead.advance(Now::new(Instant::ORIGIN, 5000));
    assert_eq!(ahead.next_expiry(), Some(Instant::from_millis(40_000)));

    let mut ahead = restart(&b, HOUR);
    ahead.remove("route");
    ask(&mut ahead, &a);
    pull(&mut a, &mut ahead);
    assert_eq!([value(&ahead, "route"), value(&a, "route")], [None, None]);
}

#[test]
fn a_hidden_value_that_returns_and_loses_during_a_restart_is_reported() {
    let [mut ours, mut theirs] = replicas();
    ours.put("k", "ours".into(), Some(45 * SECOND)).unwrap();
    theirs.advance(at(5));
    theirs.put("k", "theirs".into(), None).unwrap();
    let mut ahead = restart(&ours, HOUR);
    pull(&mut ahead, &mut theirs);
    let changes = restart(&ahead, 0).take_changes();
    assert!(matches!(&changes[..], [Change::Lost { ours, .. }] if ours.value == "ours"));
}

#[test]
fn of_two_guesses_the_later_counts_and_a_witness_overrules_both() {
    let [mut witness, b] = with_route();
    let (mut early, mut late) = (restart(&b, HOUR), restart(&b, 5000));
    ask(&mut late, &early);
    ask(&mut early, &late);
    assert_eq!([early.next_expiry(), late.next_expiry()], [Some(Instant::from_millis(40_000)); 2]);
    witness.advance(at(HOUR));
    ask(&mut late, &witness);
    assert_eq!((value(&late, "route"), late.hidden().count()), (None, 0));
}

#[test]
fn a_hidden_entry_is_dropped_when_its_time_is_over_for_certain() {
    let mut b = restart(&with_route()[1], HOUR);
    b.advance(Now::new(Instant::from_millis(45_000), HOUR + 45_000));
    assert_eq!((b.guesses(), b.stored_bytes()), (0, b.bytes()));
}

proptest! {
    #[test]
    fn short_chunks_restore_the_same_replica_as_one_delta(
        steps in vec((0..3_usize, 0..4_u8, 0..12_usize), 0..120), saved in 0..60_usize, bytes in 1..90_usize,
    ) {
        let (mut all, mut base) = (replicas::<3>(), Vec::new());
        let everything = |replica: &Replica| {
            replica.save(&replica.seen().lacking(&Seen::default().whole_digest()).unwrap())
        };
        for (step, (node, action, other)) in steps.into_iter().enumerate() {
            match action {
                0 => _ = all[node].remove(&other.to_string()),
                1 => {
                    if let Ok([to, from]) = all.get_disjoint_mut([node, other % 3]) {
                        pull(to, from);
                    }
                }
                _ => _ = all[node].put(&other.to_string(), step.to_string().into(), None)?,
            }
            if step == saved {
                base = everything(&all[0]);
            }
        }
        let [mut whole, mut chunked] = replicas();
        whole.replay(&mut &base[..], Duration::ZERO)?;
        chunked.replay(&mut &base[..], Duration::ZERO)?;
        let lacking = all[0].seen().lacking(&whole.seen().whole_digest()).unwrap();
        whole.replay(&mut &all[0].save(&lacking)[..], Duration::ZERO)?;
        let chunks = all[0].save_in_chunks(&lacking, bytes);
        prop_assert!(chunks.iter().rev().skip(1).all(|chunk| chunk.size() >= bytes));
        for chunk in chunks {
            chunked.replay(&mut &chunk.into_vec()[..], Duration::ZERO)?;
        }
        prop_assert_eq!(chunked.seen().whole_digest(), all[0].seen().whole_digest());
        prop_assert!(chunked.items.range(..).eq(whole.items.range(..)));
        prop_assert!(chunked.removed.iter().eq(whole.removed.iter()));
    }
}
