//! Files with flipped bits, and long saves that a crash has interrupted.

use super::*;
use crate::records::{self, CHUNK};

const VALUE: usize = 200;
/// The most entries that share a checksum.
const NEAR: usize = CHUNK / VALUE + 1;

fn with_file(seed: u64) -> Machine {
    let mut machine = machine(seed);
    machine.open_file(None).unwrap();
    machine
}

fn fill(machine: &mut Machine, keys: std::ops::Range<u8>) {
    for n in keys {
        machine.replica.put(&format!("{n:03}"), vec![n; VALUE].into(), None).unwrap();
    }
}

fn entries(machine: &Machine) -> BTreeMap<String, Vec<u8>> {
    machine.replica.list("").map(|item| (item.key.to_string(), item.value.to_vec())).collect()
}

fn closed(mut machine: Machine, mut file: Vec<u8>) -> Vec<u8> {
    machine.close();
    save(&mut machine, &mut file);
    file
}

fn salvaged(seed: u64, file: &[u8]) -> Machine {
    let mut machine = machine(seed);
    assert_eq!(machine.open_file(Some(file)), Err(RestoreError::Damaged));
    machine.salvage(file);
    machine
}

fn flip(file: &mut [u8], value: u8) {
    file[file.windows(VALUE).position(|it| it == [value; VALUE]).unwrap()] ^= 1;
}

/// Returns a machine, and its file with a long snapshot and a long append.
fn long_file() -> (Machine, Vec<u8>, usize) {
    let (mut first, mut file) = (with_file(1), Vec::new());
    fill(&mut first, 0..100);
    save(&mut first, &mut file);
    let snapshot = file.len();
    fill(&mut first, 100..200);
    save(&mut first, &mut file);
    (first, file, snapshot)
}

#[test]
fn a_flipped_bit_costs_only_the_entries_near_it() {
    let (first, file, _) = long_file();
    let (all, appended) = (entries(&first), file.len());
    let file = closed(first, file);
    let starts = records::intact(&file).flat_map(|(offset, _)| offset..offset + 40);
    for place in starts.chain((0..appended).step_by(97)).filter(|&place| place < appended) {
        let mut file = file.clone();
        file[place] ^= 16;
        let mut second = salvaged(2, &file);
        second.adopt_salvage();
        let kept = entries(&second);
        assert!(kept.len() >= all.len() - NEAR, "{place}: {}", kept.len());
        assert!(kept.iter().all(|(key, value)| all[key] == *value), "{place}");
    }
}

#[test]
fn a_long_append_is_restored_whole_or_not_at_all() {
    let (_, file, snapshot) = long_file();
    for start in (snapshot..file.len()).step_by(256) {
        let mut holed = file.clone();
        holed[start..file.len().min(start + 512)].fill(0);
        for torn in [&file[..start], &holed] {
            let mut second = machine(2);
            assert_eq!(second.open_file(Some(torn)), Ok(()), "{start}");
            assert_eq!(second.replica.count(), 100, "{start}");
        }
    }
}

#[test]
fn a_snapshot_that_is_cut_off_keeps_its_first_entries() {
    let (_, file, snapshot) = long_file();
    let mut second = salvaged(2, &file[..snapshot / 2]);
    second.adopt_salvage();
    assert!((50 - NEAR..50).contains(&second.replica.count()));
}

#[test]
fn lost_entries_stay_on_peers_and_removed_ones_stay_away() {
    let (mut pair, mut file) = (pair(), Vec::new());
    pair[0].open_file(None).unwrap();
    fill(&mut pair[0], 0..100);
    exchange(&mut pair);
    save(&mut pair[0], &mut file);
    // Neither has seen these writes of the other.
    pair[1].replica.remove("090");
    pair[0].replica.remove("091");
    pair[0].replica.put("092", "new".into(), None).unwrap();
    pair[0].replica.put("093", "loses".into(), None).unwrap();
    pair[0].replica.put("brief", "".into(), Some(HOUR)).unwrap();
    wait(&mut pair[1], BUSY);
    pair[1].replica.put("093", "wins".into(), None).unwrap();
    let [first, peer] = pair;
    let mut file = closed(first, file);
    flip(&mut file, 50);

    let mut pair = [salvaged(3, &file), peer];
    pair[0].add_peer(address(1));
    exchange(&mut pair);
    assert!(pair[0].has_salvage());
    pair[0].adopt_salvage();
    // The removal of a neighbour must not cover the entries that the file has lost.
    pair[0].replica.remove("020");
    pair.iter_mut().for_each(|machine| wait(machine, IDLE));
    exchange(&mut pair);
    let all = entries(&pair[0]);
    assert_eq!((&all, all.len()), (&entries(&pair[1]), 98));
    assert!(["020", "090", "091"].iter().all(|key| !all.contains_key(*key)));
    assert_eq!((&*all["092"], &*all["093"]), (&b"new"[..], &b"wins"[..]));
    wait(&mut pair[0], HOUR);
    assert_eq!(pair[0].replica.get("brief"), None);
}

#[test]
fn salvaged_messages_arrive_once_and_lost_ones_as_a_gap() {
    let (mut first, mut file) = (with_file(1), Vec::new());
    for n in 0..100 {
        first.replica.publish("t", vec![n; VALUE].into(), HOUR).unwrap();
    }
    let receive = |machine: &mut Machine, file: &mut Vec<u8>, most| {
        let (mut cursor, mut received) = (machine.subscribe("t"), Vec::new());
        for _ in 0..most {
            let next = machine.poll_delivery(&mut cursor).or_else(|| {
                save(machine, file);
                machine.poll_delivery(&mut cursor)
            });
            received.extend(next.map(|it| it.message.map(|item| item.value[0])));
        }
        received
    };
    assert_eq!(receive(&mut first, &mut file, 10).len(), 10);
    let mut file = closed(first, file);
    flip(&mut file, 50);
    let mut second = salvaged(2, &file);
    second.adopt_salvage();
    let received = receive(&mut second, &mut Vec::new(), 100);
    let expected = (10..42).map(Ok).chain([Err(21)]).chain((63..100).map(Ok));
    assert_eq!(received, Vec::from_iter(expected));
}

#[test]
fn a_file_with_one_checksum_for_many_entries_is_written_again() {
    let mut first = machine(1);
    fill(&mut first, 0..100);
    let news = first.replica.take_news();
    let mut record = first.replica.save_shared(&news);
    record.prepend(vec![0; 3]);
    records::seal(&mut record);
    let mut file = [&b"mingle replica\n\x02"[..], &record.into_vec()].concat();
    for is_old in [true, false] {
        let mut next = machine(2);
        next.open_file(Some(&file)).unwrap();
        assert_eq!((next.must_save(), entries(&next)), (is_old, entries(&first)));
        save(&mut next, &mut file);
    }
    assert_eq!(records::intact(&file).count(), 5);
}
