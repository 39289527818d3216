//! Machines that are reverted to a snapshot, or whose clocks stand still.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use mingle_reconcile::{Change, Item};

use super::pushing::{Cluster, member};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn cluster(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size);
    for machine in &mut cluster.machines {
        (0..size).for_each(|peer| machine.set_comparing(address(peer), true));
    }
    cluster
}

/// Machine 0 is the one that is reverted. Without a sign, its clocks catch up before it continues.
fn revert(cluster: &mut Cluster, mut snapshot: Machine, has_sign: bool) {
    if !has_sign {
        snapshot.replica.advance(cluster.machines[1].replica.now());
    }
    cluster.machines[0] = snapshot;
}

fn put(cluster: &mut Cluster, key: &str, value: &str) -> Id {
    cluster.machines[0].replica.put(key, value.to_owned().into(), None).unwrap()
}

fn entries(machine: &Machine) -> BTreeMap<String, Bytes> {
    machine.replica.list("").map(|item| (item.key.to_string(), item.value.clone())).collect()
}

/// Returns the keys and values on which all machines agree, as `key=value`.
#[track_caller]
fn agreed(cluster: &Cluster) -> Vec<String> {
    let (first, others) = cluster.machines.split_first().unwrap();
    for other in others {
        assert_eq!(entries(first), entries(other));
        assert_eq!(first.replica.content(), other.replica.content());
        assert!(first.replica.seen().agrees_with(&other.replica.seen().digest(0)));
    }
    let text = |(key, value): (String, Bytes)| format!("{key}={}", str::from_utf8(&value).unwrap());
    entries(first).into_iter().map(text).collect()
}

fn undecided(cluster: &mut Cluster) -> Vec<Arc<Item>> {
    cluster.machines.iter_mut().flat_map(Machine::take_undecided).collect()
}

/// Runs `before` in the time that a revert undoes, and `after` before the next contact.
fn fork(
    (size, has_sign): (usize, bool),
    before: impl FnOnce(&mut Cluster),
    after: impl FnOnce(&mut Cluster),
) -> Cluster {
    let mut cluster = cluster(size);
    put(&mut cluster, "old", "0");
    cluster.run(3 * IDLE);
    let snapshot = cluster.machines[0].clone();
    cluster.run(SECOND);
    before(&mut cluster);
    cluster.run(3 * IDLE);
    revert(&mut cluster, snapshot, has_sign);
    after(&mut cluster);
    cluster.run(if has_sign { IDLE } else { MINUTE });
    cluster
}

#[test]
fn the_writes_before_and_after_a_revert_all_survive() {
    for case in [2, 3, 4, 12].into_iter().flat_map(|size| [(size, true), (size, false)]) {
        for (before, after) in [(3, 2), (2, 2), (2, 5)] {
            let write = |prefix: &'static str, count| {
                move |it: &mut Cluster| {
                    (0..count).for_each(|n| _ = put(it, &format!("{prefix}{n}"), ""));
                }
            };
            let mut cluster = fork(case, write("before", before), write("after", after));
            assert_eq!(agreed(&cluster).len(), 1 + before + after, "{case:?}");
            assert_eq!(undecided(&mut cluster), []);
            let repairers = cluster.machines.iter().filter(|it| it.counters.repairs > 0);
            assert_eq!(repairers.count(), 1, "{case:?}");
        }
    }
}

#[test]
fn a_write_after_the_revert_is_later_than_those_before() {
    let cluster = fork((3, true), |it| _ = put(it, "key", "1"), |it| _ = put(it, "key", "2"));
    assert_eq!(agreed(&cluster), ["key=2", "old=0"]);
}

#[test]
fn removals_on_either_side_of_a_revert_hold() {
    let remove = |it: &mut Cluster| _ = it.machines[0].replica.remove("old");
    let add = |it: &mut Cluster| _ = put(it, "new", "1");
    for case in [(2, true), (2, false), (3, true), (3, false)] {
        assert_eq!(agreed(&fork(case, remove, add)), ["new=1"], "{case:?}");
        assert_eq!(agreed(&fork(case, add, remove)), ["new=1"], "{case:?}");
    }
}

#[test]
fn overwrites_after_a_revert_remove_nothing_from_before() {
    let overwrite = |it: &mut Cluster| (0..5).for_each(|n| _ = put(it, "beat", &n.to_string()));
    let cluster = fork((3, true), |it| _ = put(it, "key", "1"), overwrite);
    assert_eq!(agreed(&cluster), ["beat=4", "key=1", "old=0"]);
}

#[test]
fn a_write_whose_number_has_left_no_trace_is_set_aside_and_never_confirmed() {
    let overwrite = |it: &mut Cluster| (0..5).for_each(|n| _ = put(it, "beat", &n.to_string()));
    let mut id = None;
    let mut cluster = fork((3, true), overwrite, |it| id = Some(put(it, "key", "1")));
    assert_eq!(agreed(&cluster), ["beat=4", "old=0"]);
    let [item] = &undecided(&mut cluster)[..] else { panic!() };
    assert_eq!((&*item.key, &item.value[..]), ("key", &b"1"[..]));
    cluster.machines[0].request_confirmation(address(1), id.unwrap());
    cluster.run(SECOND);
    assert_eq!(cluster.machines[0].holders(id.unwrap()).count(), 0);
}

#[test]
fn a_peer_confirms_a_reused_number_only_when_it_has_that_write() {
    fork(
        (3, true),
        |it| _ = put(it, "before", "1"),
        |cluster| {
            let id = put(cluster, "after", "1");
            while cluster.machines[0].holders(id).count() == 0 {
                cluster.machines[0].request_confirmation(address(1), id);
                cluster.run(Duration::from_millis(10));
                assert!(cluster.machines[1].now() < Instant::ORIGIN + MINUTE);
            }
            assert!(cluster.machines[1].replica.get("after").is_some());
        },
    );
}

#[test]
fn each_message_around_a_revert_arrives_once() {
    for (has_sign, before, after) in [(true, 3, 2), (true, 2, 4), (false, 3, 2), (false, 2, 4)] {
        let publish = |cluster: &mut Cluster, numbers: std::ops::Range<u8>| {
            for number in numbers {
                cluster.machines[0].replica.publish("t", vec![number].into(), HOUR).unwrap();
            }
        };
        let read = |machine: &mut Machine, cursor: &mut _| {
            let all = std::iter::from_fn(|| machine.poll_delivery(cursor));
            Vec::from_iter(all.filter_map(|delivery| Some(delivery.message.ok()?.value[0])))
        };
        let mut cluster = cluster(3);
        publish(&mut cluster, 0..1);
        cluster.run(3 * IDLE);
        let snapshot = cluster.machines[0].clone();
        publish(&mut cluster, 1..1 + before);
        cluster.run(3 * IDLE);
        revert(&mut cluster, snapshot, has_sign);
        publish(&mut cluster, 1 + before..1 + before + after);
        let mut cursors = [0, 1].map(|n| cluster.machines[n].subscribe("t"));
        let mut received = [0, 1].map(|n| read(&mut cluster.machines[n], &mut cursors[n]));
        cluster.run(MINUTE);
        for n in [0, 1] {
            received[n].extend(read(&mut cluster.machines[n], &mut cursors[n]));
            received[n].sort_unstable();
            assert!(received[n].is_sorted_by(|a, b| a < b), "{received:?}");
        }
        assert_eq!(received[1], Vec::from_iter(0..1 + before + after));
        agreed(&cluster);
    }
}

#[test]
fn a_paused_machine_drops_what_has_expired_and_repeats_no_write() {
    for size in [2, 5] {
        let mut cluster = cluster(size);
        for (key, ttl) in [("short", MINUTE), ("long", HOUR)] {
            cluster.machines[1].replica.put(key, Bytes::new(), Some(ttl)).unwrap();
        }
        cluster.run(3 * IDLE);
        // The write is on its way when the machine stops.
        put(&mut cluster, "sent", "1");
        let mut paused = cluster.machines[0].clone();
        drop(outputs(&mut paused));
        cluster.run(SECOND);
        cluster.cut_off = Some(0);
        cluster.run(2 * MINUTE);
        (cluster.machines[0], cluster.cut_off) = (paused, None);
        cluster.run(4 * IDLE);
        assert_eq!(agreed(&cluster), ["long=", "sent=1"]);
        let left = |it: &Machine| it.replica.get("long").unwrap().expires.unwrap().since(it.now());
        assert!(left(&cluster.machines[0]).abs_diff(left(&cluster.machines[1])) < SECOND);
        assert_eq!(
            (cluster.machines[0].counters.repairs, cluster.machines[0].replica.seen().count()),
            (0, 3)
        );
    }
}

#[test]
fn a_peer_whose_clock_is_set_makes_no_time_uncertain() {
    let mut cluster = cluster(5);
    cluster.machines[1].replica.put("key", Bytes::new(), Some(HOUR)).unwrap();
    cluster.run(MINUTE);
    let Now { instant, wall, .. } = cluster.machines[0].replica.now();
    cluster.machines[0].replica.advance(Now::new(instant, wall + 50_000));
    for _ in 0..600 {
        cluster.run(SECOND / 10);
        assert!(cluster.machines.iter().all(|machine| machine.replica.guesses() == 0));
    }
}

/// Machine 0 has sent a write, and has heard nothing since. A peer has removed that write. Then the
/// clocks of the peers seem to jump by these seconds, with pauses in between. Returns the number of
/// undecided items.
fn undecided_after_jumps(jumps: &[(usize, u64)], pause: Duration) -> usize {
    let mut cluster = cluster(3);
    cluster.run(MINUTE);
    put(&mut cluster, "key", "1");
    let mut writer = cluster.machines[0].clone();
    drop(outputs(&mut writer));
    cluster.run(SECOND);
    cluster.cut_off = Some(0);
    cluster.machines[1].replica.remove("key");
    cluster.run(3 * IDLE);
    revert(&mut cluster, writer, false);
    cluster.cut_off = None;
    for &(peer, seconds) in jumps {
        let Now { instant, wall, .. } = cluster.machines[peer].replica.now();
        cluster.machines[peer].replica.advance(Now::new(instant, wall + 1000 * seconds));
        let probe = cluster.machines[peer].encode_probe(address(0), Via::Packet);
        cluster.machines[0].handle_packet(address(peer), &probe);
        cluster.machines.iter_mut().for_each(|machine| wait(machine, pause));
    }
    assert!(cluster.machines[0].pauses.is_in_doubt());
    cluster.run(MINUTE);
    assert_eq!(agreed(&cluster), [""; 0]);
    undecided(&mut cluster).len()
}

#[test]
fn a_removal_is_ordinary_once_a_jump_is_attributed_to_a_peer() {
    for pause in [Duration::ZERO, 4 * SECOND] {
        assert_eq!(undecided_after_jumps(&[(2, 50), (1, 0)], pause), 0, "{pause:?}");
        assert_eq!(undecided_after_jumps(&[(2, 50), (1, 50)], pause), 1, "{pause:?}");
    }
    let second_jump = [(2, 50), (1, 50), (2, 9), (1, 0)];
    assert_eq!(undecided_after_jumps(&second_jump, Duration::ZERO), 1);
}

#[test]
fn a_first_message_that_was_slow_is_no_sign_of_a_revert() {
    let mut cluster = cluster(2);
    put(&mut cluster, "key", "1");
    let mut peer = member(1, 2, 7);
    let [node, ..] = &mut cluster.machines[..] else { unreachable!() };
    node.remove_peer(address(1));
    node.add_peer_in_zone(address(1), None);
    for delay in [3 * SECOND, Duration::ZERO] {
        peer.replica.advance(node.replica.now());
        let probe = peer.encode_probe(address(0), Via::Packet);
        wait(node, delay);
        node.handle_packet(address(1), &probe);
        assert!(!node.pauses.is_in_doubt());
    }
}

#[test]
fn steady_expiries_cause_no_audit() {
    let mut cluster = cluster(4);
    for n in 0..2000 {
        let ttl = Some(Duration::from_millis(50 * n + 1));
        cluster.machines[0].replica.put(&n.to_string(), Bytes::new(), ttl).unwrap();
    }
    // The others get the entries with the times that they had a second ago.
    let lacking = cluster.machines[0].replica.seen().lacking(&Digest::default()).unwrap();
    let delta = cluster.machines[0].replica.share(&lacking, usize::MAX).unwrap();
    cluster.cut_off = Some(0);
    cluster.run(SECOND);
    cluster.machines[1].replica.merge(&delta).unwrap();
    cluster.cut_off = None;
    cluster.run(3 * IDLE);
    let pulls = |it: &Cluster| it.machines.iter().map(|it| it.counters.pulls).sum::<u64>();
    let before = pulls(&cluster);
    cluster.run(2 * MINUTE);
    assert_eq!(pulls(&cluster), before);
}

/// A machine, a key, and `true` for a put or `false` for a removal.
type Write = (usize, u8, bool);

fn writes(machines: usize) -> impl Strategy<Value = Vec<Write>> {
    vec((prop_oneof![3 => Just(0), 1 => 0..machines], 0..5_u8, prop::bool::weighted(0.7)), 0..7)
}

/// The values that were written, and those that a write has replaced or removed.
#[derive(Default)]
struct Model {
    written: Vec<(String, Bytes)>,
    removed: BTreeSet<Bytes>,
}

impl Model {
    fn apply(&mut self, cluster: &mut Cluster, writes: &[Write], pause: Duration) {
        for &(machine, key, is_put) in writes {
            let (replica, key) = (&mut cluster.machines[machine].replica, key.to_string());
            self.removed.extend(replica.get(&key).map(|item| item.value.clone()));
            if is_put {
                let value = Bytes::from(self.written.len().to_string());
                replica.put(&key, value.clone(), None).unwrap();
                self.written.push((key, value));
            } else {
                replica.remove(&key);
            }
            cluster.run(pause);
        }
    }
}

proptest! {
    #[test]
    fn after_any_revert_replicas_agree_and_lose_nothing_in_silence(
        size in 2..5_usize, has_sign: bool, is_cut_off: bool,
        first in writes(2), before in writes(2), after in writes(1),
    ) {
        let (mut cluster, mut model, pause) = (cluster(size), Model::default(), SECOND / 20);
        put(&mut cluster, "old", "-");
        model.apply(&mut cluster, &first, pause);
        cluster.run(3 * IDLE);
        let snapshot = cluster.machines[0].clone();
        model.apply(&mut cluster, &before, pause);
        cluster.run(3 * IDLE);
        revert(&mut cluster, snapshot, has_sign);
        cluster.cut_off = is_cut_off.then_some(0);
        model.apply(&mut cluster, &after, if is_cut_off { pause } else { Duration::ZERO });
        cluster.cut_off = None;
        cluster.run(MINUTE);
        agreed(&cluster);
        let changes = cluster.machines[0].replica.take_changes();
        let (present, undecided) = (entries(&cluster.machines[0]), undecided(&mut cluster));
        // Without a reused number, nothing shows whether a write came before or after the pause. It
        // keeps its stamp, and can lose to a concurrent write like any other.
        let is_outdated = |value: &Bytes| {
            changes.iter().any(|it| matches!(it, Change::Lost { ours, .. } if ours.value == *value))
        };
        for (place, (key, value)) in model.written.iter().enumerate() {
            let is_present = present.get(key) == Some(value);
            if model.removed.contains(value) {
                prop_assert!(!is_present, "{value:?} has returned");
            } else if has_sign {
                let is_replaced = model.written[place + 1..].iter().any(|(later, _)| later == key);
                let is_told = is_outdated(value) || undecided.iter().any(|it| it.value == *value);
                prop_assert!(is_present || is_replaced || is_told, "{value:?} is lost");
            }
        }
    }
}

/// The messages and the total length of the gaps that one subscriber has received.
#[derive(Debug)]
struct Subscriber {
    cursor: crate::Cursor,
    received: Vec<u8>,
    missed: u64,
}

impl Subscriber {
    fn new(machine: &Machine) -> Self {
        Self { cursor: machine.subscribe("t"), received: Vec::new(), missed: 0 }
    }

    fn read(&mut self, machine: &mut Machine) {
        while let Some(delivery) = machine.poll_delivery(&mut self.cursor) {
            match delivery.message {
                Ok(message) => self.received.push(message.value[0]),
                Err(missed) => self.missed += missed,
            }
        }
    }
}

/// Publishes the message 0, then `before` more that the machine `away` misses, and `after` more once
/// the publisher is reverted. Each subscriber reads after every `period` steps of 100 ms.
fn publish_around_revert(
    (size, away, has_sign): (usize, usize, bool),
    (before, after): (u8, u8),
    period: usize,
) -> Vec<Subscriber> {
    let publish = |cluster: &mut Cluster, numbers: std::ops::Range<u8>| {
        for number in numbers {
            cluster.machines[0].replica.publish("t", vec![number].into(), HOUR).unwrap();
        }
    };
    let mut cluster = cluster(size);
    // Only a machine with the publisher's name repeats a message.
    cluster.machines[0].replica =
        Replica::new("publisher", 0, 1 << 20, cluster.machines[0].replica.now());
    publish(&mut cluster, 0..1);
    cluster.run(3 * IDLE);
    let snapshot = cluster.machines[0].clone();
    let mut subscribers = Vec::from_iter(cluster.machines.iter().map(Subscriber::new));
    cluster.cut_off = Some(away);
    publish(&mut cluster, 1..1 + before);
    cluster.run(3 * IDLE);
    revert(&mut cluster, snapshot, has_sign);
    cluster.cut_off = None;
    publish(&mut cluster, 1 + before..1 + before + after);
    for step in 0..=1200 {
        if step % period == 0 {
            subscribers.iter_mut().zip(&mut cluster.machines).for_each(|(it, own)| it.read(own));
        }
        cluster.run(SECOND / 10);
    }
    agreed(&cluster);
    assert!(cluster.machines.iter().all(|machine| machine.pending() == 0));
    subscribers
}

#[test]
fn a_member_that_missed_the_lost_messages_receives_the_later_ones_once() {
    let mut gaps = 0;
    for case in (1..5).flat_map(|away| [(5, away, true), (5, away, false)]) {
        let subscribers = publish_around_revert(case, (1, 1), 1);
        match &subscribers[case.1] {
            Subscriber { received, missed: 0, .. } => assert_eq!(received, &[0, 1, 2], "{case:?}"),
            Subscriber { received, missed, .. } => {
                assert_eq!((&received[..], *missed), (&[0, 2][..], 1), "{case:?}");
                gaps += 1;
            }
        }
    }
    assert!(gaps > 0, "the reused number has never reached the member first");
}

#[test]
fn a_restart_forgets_neither_a_withdrawn_message_nor_its_gap() {
    let all = |replica: &mut Replica| {
        let lacking = replica.seen().lacking(&Digest::default()).unwrap();
        replica.share(&lacking, usize::MAX).unwrap()
    };
    let [mut lost, mut reverted] = [1, 2].map(|number| {
        let mut replica = Replica::new("publisher", 0, 1 << 20, Now::ORIGIN);
        replica.publish("t", vec![number].into(), HOUR).unwrap();
        replica
    });
    let (mut first, mut second, mut file) = (machine(1), machine(2), Vec::new());
    first.open_file(None).unwrap();
    first.replica.merge(&all(&mut reverted)).unwrap();
    let mut subscriber = Subscriber::new(&first);
    let read = |machine: &mut Machine, subscriber: &mut Subscriber, file: &mut Vec<u8>| {
        subscriber.read(machine);
        save(machine, file);
        subscriber.read(machine);
    };
    read(&mut first, &mut subscriber, &mut file);
    first.repair(&mut &all(&mut lost)[..], Duration::ZERO).unwrap();
    save(&mut first, &mut file);

    second.open_file(Some(&file)).unwrap();
    reverted.repair(&mut &all(&mut lost)[..], Duration::ZERO, None).unwrap();
    second.replica.merge(&all(&mut reverted)).unwrap();
    assert_eq!(second.replica.count(), 2);
    subscriber.cursor = second.subscribe("t");
    read(&mut second, &mut subscriber, &mut file);
    assert_eq!((subscriber.received, subscriber.missed), (vec![2], 1));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn around_any_revert_each_message_arrives_once_or_leaves_a_gap(
        size in 5..8_usize, away in 1..5_usize, has_sign: bool,
        before in 0..5_u8, after in 0..5_u8, period in prop::sample::select(&[1, 30, 400, 1200]),
    ) {
        for subscriber in publish_around_revert((size, away, has_sign), (before, after), period) {
            let distinct = BTreeSet::from_iter(&subscriber.received).len();
            prop_assert_eq!(distinct, subscriber.received.len(), "{:?}", subscriber);
            let all = u64::from(1 + before + after);
            prop_assert!(distinct as u64 + subscriber.missed >= all, "{subscriber:?}");
        }
    }
}
