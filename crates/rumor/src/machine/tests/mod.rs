mod damage;
mod history;
mod pushing;
mod reverts;
mod transfers;

use std::collections::BTreeSet;

use mingle_reconcile::Now;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::RestoreError;

const HOUR: Duration = Duration::from_secs(3600);
const ROOM: usize = 1400;

fn address(n: usize) -> SocketAddr {
    ([10, 0, 0, 1], u16::try_from(n).unwrap()).into()
}

fn machine(seed: u64) -> Machine {
    Machine::new(Replica::new("peer", seed, 64 << 20, Now::ORIGIN), !seed, ROOM)
}

fn pair() -> [Machine; 2] {
    let mut pair = [machine(1), machine(2)];
    pair[0].add_peer(address(1));
    pair[1].add_peer(address(0));
    pair
}

fn wait(machine: &mut Machine, time: Duration) {
    let wall = machine.replica.now().wall + u64::try_from(time.as_millis()).unwrap();
    machine.replica.advance(Now::new(machine.now() + time, wall));
}

fn outputs(machine: &mut Machine) -> Vec<Output> {
    std::iter::from_fn(|| machine.poll_output()).collect()
}

/// Returns the receiver and the bytes of a message.
fn content(output: &Output) -> Option<(SocketAddr, &[u8])> {
    match output {
        Output::Packet { to, bytes }
        | Output::Request { to, bytes }
        | Output::Transfer { to, bytes }
        | Output::Feed { to, bytes } => Some((*to, bytes)),
        Output::Cancel { .. } | Output::EndFeed { .. } => None,
    }
}

/// Passes on all messages until both are quiet, and returns the packets for the second one.
fn exchange(pair: &mut [Machine; 2]) -> Vec<Vec<u8>> {
    let mut packets = Vec::new();
    for turn in [0, 1].repeat(12) {
        for output in outputs(&mut pair[turn]) {
            match output {
                Output::Packet { bytes, .. } => {
                    assert!(bytes.len() <= ROOM);
                    pair[1 - turn].handle_packet(address(turn), &bytes);
                    packets.extend((turn == 0).then_some(bytes));
                }
                Output::Request { to, bytes } => {
                    let response = pair[1 - turn].handle_request(address(turn), &bytes);
                    pair[turn].handle_response(to, response.as_deref());
                }
                other => panic!("a driver without transfers got {other:?}"),
            }
        }
    }
    assert!(pair.iter_mut().all(|machine| machine.poll_output().is_none()));
    packets
}

#[test]
fn a_message_of_any_length_arrives_in_a_few_steps() {
    let mut pair = pair();
    let mut cursor = pair[1].subscribe("t");
    for length in 0..5000 {
        wait(&mut pair[0], ANNOUNCEMENT_PAUSE);
        pair[0].replica.publish("t", vec![7; length].into(), HOUR).unwrap();
        exchange(&mut pair);
        let delivery = pair[1].poll_delivery(&mut cursor).unwrap();
        assert_eq!(delivery.message.unwrap().value.len(), length);
    }
    assert_eq!(pair[1].counters.deltas, 5000);
}

#[test]
fn a_write_spreads_within_a_second_after_an_outage() {
    let step = Duration::from_millis(100);
    for steps in 10..80 {
        let mut pair = pair();
        exchange(&mut pair);
        pair[0].replica.publish("t", vec![7].into(), HOUR).unwrap();
        for turn in 0..steps + 7 {
            pair.iter_mut().for_each(|machine| wait(machine, step));
            if turn < steps {
                drop(pair.each_mut().map(outputs));
            } else {
                exchange(&mut pair);
            }
        }
        assert_eq!(pair[1].replica.seen().count(), 1, "after {steps} steps");
    }
}

#[test]
fn a_packet_that_waited_for_a_paused_process_does_not_set_its_clock_back() {
    // The pause in minutes, the time that the clock gains during the pause, and the error.
    for (pause, gain, error) in [(2, 0, 0), (60, 0, 0), (2, 10, 10)] {
        let mut pair = pair();
        exchange(&mut pair);
        wait(&mut pair[0], IDLE);
        let waiting = outputs(&mut pair[0]);
        wait(&mut pair[1], IDLE + HOUR * pause / 60);
        let now = pair[1].replica.now();
        pair[1].replica.advance(Now::new(now.instant, now.wall + gain * 60_000));
        pair[1].replica.put("k", vec![1].into(), None).unwrap();
        outputs(&mut pair[1]);
        pair[1].handle_packet(address(0), content(&waiting[0]).unwrap().1);
        assert_eq!((pair[1].replica.clock_error() + 30_000) / 60_000, error, "{pause} min");
        assert_eq!(pair[1].replica.restamped().is_some(), error > 0);
    }
}

#[test]
fn the_first_write_after_an_idle_day_gets_the_time_of_the_peers() {
    let mut pair = pair();
    pair.iter_mut().for_each(Machine::assume_listed);
    exchange(&mut pair);
    pair.iter_mut().for_each(|machine| wait(machine, 24 * HOUR));
    let now = pair[0].replica.now();
    pair[0].replica.advance(Now::new(now.instant, now.wall + 3_600_000));
    pair[0].replica.put("k", vec![1].into(), None).unwrap();
    exchange(&mut pair);
    assert_eq!(pair[1].replica.get("k").unwrap().stamp.millis(), now.wall);
}

#[test]
fn the_search_waits_for_the_answers_of_slow_peers() {
    let mut machine = machine(1);
    Rtt::add(&mut machine.rtt, Duration::from_millis(500));
    (0..300).for_each(|n| machine.add_peer(address(n)));
    let mut probes = 0;
    for _ in 0..25 {
        probes += outputs(&mut machine).len();
        wait(&mut machine, SEARCH_PAUSE);
    }
    assert!((16..32).contains(&probes), "{probes} probes");
}

#[test]
fn all_peers_of_a_list_in_stable_order_are_probed_again_and_again() {
    let mut machine = machine(1);
    (0..50).for_each(|n| machine.add_peer(address(n)));
    for _ in 0..2 {
        let mut used = BTreeSet::new();
        for _ in 0..500 {
            wait(&mut machine, IDLE);
            used.extend(outputs(&mut machine).iter().filter_map(content).map(|(to, _)| to));
        }
        assert_eq!(used.len(), 50);
    }
}

#[test]
fn an_unused_replica_in_a_cluster_has_no_timer() {
    let mut pair = pair();
    pair.iter_mut().for_each(Machine::assume_listed);
    exchange(&mut pair);
    assert_eq!(pair.map(|machine| machine.poll_timeout()), [None, None]);
}

#[test]
fn an_unproven_address_gets_at_most_three_times_what_it_sent() {
    let mut machine = machine(1);
    let id = machine.replica.publish("t", vec![0; 1000].into(), HOUR).unwrap();
    for kind in [Kind::News, Kind::Probe(0), Kind::Pull, Kind::Confirm(id), Kind::TooLong] {
        let digest = Digest::default();
        let sent = Message { wall: 0, token: 0, echo: 0, digest, kind, extension: None }.encode(0);
        let before = machine.counters.bytes_sent;
        machine.handle_packet(address(9), &sent);
        for _ in 0..20 {
            outputs(&mut machine);
            wait(&mut machine, IDLE);
        }
        assert!(machine.counters.bytes_sent - before <= 3 * sent.len() as u64, "{kind:?}");
    }
}

#[test]
fn a_peer_that_refuses_a_delta_is_not_caught_up_and_pauses_its_pulls() {
    let mut pair = pair();
    pair[1].replica = Replica::new("small", 3, 1, Now::ORIGIN);
    pair[0].replica.put("x", vec![0; 16 << 20].into(), None).unwrap();
    for _ in 0..45 {
        exchange(&mut pair);
        assert!(!pair[1].is_caught_up());
        pair.iter_mut().for_each(|machine| wait(machine, IDLE));
    }
    assert_eq!((pair[1].counters.too_large, pair[1].is_behind_for_size()), (2, true));
    pair[0].replica.remove("x");
    exchange(&mut pair);
    assert!(pair[1].is_caught_up() && !pair[1].is_behind_for_size());
}

proptest! {
    #[test]
    fn damaged_packets_neither_crash_a_peer_nor_keep_it_busy(
        damage in vec((0..100_usize, any::<u8>()), 0..4), keep in 0..200_usize,
    ) {
        let mut recorded = pair();
        let id = recorded[0].replica.publish("t", "hello".into(), HOUR)?;
        recorded[0].request_confirmation(address(1), id);
        let mut pair = pair();
        for mut packet in exchange(&mut recorded) {
            let length = packet.len();
            damage.iter().for_each(|&(place, byte)| packet[place % length] = byte);
            packet.truncate(keep);
            pair[1].handle_packet(address(0), &packet);
            pair[1].handle_request(address(0), &packet);
        }
        let id = pair[1].replica.publish("t", "still here".into(), HOUR)?;
        exchange(&mut pair);
        prop_assert!(pair[0].is_stored(id));
    }
}

/// Returns a file with a snapshot and two more records, and the end of each.
fn file() -> (Vec<u8>, [usize; 3]) {
    let (mut machine, mut file) = (machine(1), Vec::new());
    machine.open_file(None).unwrap();
    let ends = ["a", "b", "a"].map(|key| {
        let id = machine.replica.put(key, "value".into(), Some(HOUR)).unwrap();
        file.extend(machine.poll_save().unwrap().bytes);
        assert!(!machine.is_stored(id));
        machine.handle_saved(&Ok::<(), ()>(()));
        assert!(machine.is_stored(id));
        file.len()
    });
    (file, ends)
}

#[test]
fn a_file_that_is_cut_off_or_damaged_anywhere_keeps_the_records_before() {
    let (file, ends) = file();
    for place in 0..file.len() {
        let whole = ends.iter().filter(|&&end| end <= place).count() as u64;
        let mut cut = machine(2);
        assert_eq!(cut.open_file(Some(&file[..place])).is_ok(), whole > 0, "{place}");
        assert_eq!(cut.replica.seen().count(), whole);

        let (mut damaged, mut bytes) = (machine(2), file.clone());
        bytes[place] ^= 2;
        let expected = if place < ends[1] { Err(RestoreError::Damaged) } else { Ok(()) };
        assert_eq!(damaged.open_file(Some(&bytes)), expected, "{place}");
        assert_eq!(damaged.replica.seen().count(), whole);
    }
}

/// Writes everything that a machine has to save.
fn save(machine: &mut Machine, file: &mut Vec<u8>) {
    while let Some(save) = machine.poll_save() {
        file.truncate(if save.replaces { 0 } else { file.len() });
        file.extend(save.bytes);
        machine.handle_saved(&Ok::<(), ()>(()));
    }
}

#[test]
fn only_the_last_append_before_a_crash_can_be_torn() {
    let (mut first, mut file) = (machine(1), Vec::new());
    first.open_file(None).unwrap();
    let [start, end] = ["a", "b"].map(|key| {
        first.replica.put(key, vec![7; 100].into(), None).unwrap();
        save(&mut first, &mut file);
        file.len()
    });
    first.close();
    save(&mut first, &mut file);
    for hole in [start..start + 20, start + 50..start + 70, end - 20..end] {
        let mut file = file.clone();
        file[hole].fill(0);
        assert_eq!(machine(2).open_file(Some(&file)), Err(RestoreError::Damaged));
        file.truncate(end);
        let (mut second, mut third) = (machine(2), machine(3));
        second.open_file(Some(&file)).unwrap();
        assert_eq!(second.torn_bytes(), end - start);
        second.replica.put("c", "".into(), None).unwrap();
        save(&mut second, &mut file);
        third.open_file(Some(&file)).unwrap();
        assert_eq!(keys(&third), ["a", "c"]);
    }
}

fn keys(machine: &Machine) -> Vec<&str> {
    machine.replica.list("").map(|item| &*item.key).collect()
}

/// The result of [`file`] in mingle 0.2.
const OLD_FILE: &[u8] = include_bytes!("../version-1.replica");

#[test]
fn the_formats_of_files_and_packets_do_not_change() {
    let packets = |add_peer: fn(&mut Machine, SocketAddr)| {
        let mut pair = [machine(1), machine(2)];
        add_peer(&mut pair[0], address(1));
        add_peer(&mut pair[1], address(0));
        pair[0].open_file(Some(OLD_FILE)).unwrap();
        let without_tokens = |packet: &Vec<u8>| {
            Message { token: 1, echo: 2, ..Message::decode(packet, 0).unwrap() }.encode(0)
        };
        let packets: BTreeSet<_> = exchange(&mut pair).iter().map(without_tokens).collect();
        assert_eq!(keys(&pair[1]), ["a", "b"]);
        Vec::from_iter(packets).concat()
    };
    let (old, new) = (packets(Machine::add_old_peer), packets(Machine::add_peer));
    assert_eq!([OLD_FILE, &old].map(crc32fast::hash), [2_351_609_175, 3_130_651_102]);
    assert_eq!([&file().0[..], &new].map(crc32fast::hash), [3_128_825_896, 2_069_430_945]);
}

#[test]
fn older_members_receive_nothing_new() {
    let mut pair = pair();
    pair[0].enable_transfers();
    for (own, machine) in pair.iter_mut().enumerate() {
        machine.assume_listed();
        machine.set_tree(Some(address(own)));
    }
    for (writer, length) in [(0, 1), (0, 1), (0, 5000), (1, 1), (1, 5000)] {
        pair.iter_mut().for_each(|machine| wait(machine, BUSY));
        let id = pair[writer].replica.put("key", vec![1; length].into(), None).unwrap();
        for packet in exchange(&mut pair) {
            let Message { kind, extension, .. } = Message::decode(&packet, 0).unwrap();
            assert_eq!(extension.and_then(|extension| extension.report), None);
            assert!(!matches!(kind, Kind::Push { has_ages: true, .. }));
        }
        assert!(pair[1 - writer].is_stored(id));
    }
    assert_eq!(pair[0].first_sync(), FirstSync::Complete);
}

#[test]
fn a_file_and_its_draft_stay_within_twice_the_limit() {
    const LIMIT: usize = 4 << 20;
    let mut machine = Machine::new(Replica::new("peer", 1, LIMIT, Now::ORIGIN), 1, ROOM);
    machine.open_file(None).unwrap();
    let (mut length, mut written) = (0, 0);
    for n in 0..400 {
        machine.replica.put(&format!("{}", n % 56), vec![0; 64 << 10].into(), None).unwrap();
        let save = machine.poll_save_shared().unwrap();
        assert!(length + save.bytes.size() <= 2 * LIMIT);
        length = save.bytes.size() + if save.replaces { 0 } else { length };
        written += save.bytes.size();
        machine.handle_saved(&Ok::<(), ()>(()));
    }
    assert!(written < 10 * 400 * (64 << 10), "{written}");
    machine.replica.remove_prefix("");
    assert!(machine.poll_save().unwrap().replaces, "an empty store frees the disk");
}

#[test]
fn a_file_does_not_grow_with_overwritten_values() {
    let (mut machine, mut length) = (machine(1), 0);
    machine.open_file(None).unwrap();
    for _ in 0..5000 {
        machine.replica.put("a", vec![0; 1000].into(), None).unwrap();
        let save = machine.poll_save().unwrap();
        length = save.bytes.len() + if save.replaces { 0 } else { length };
        assert!(length < 1_100_000);
        machine.handle_saved(&Ok::<(), ()>(()));
    }
}

#[test]
fn an_expired_entry_does_not_return_if_the_wall_clock_is_set_back() {
    let (mut first, mut second, mut file) = (machine(1), machine(2), file().0);
    first.open_file(Some(&file)).unwrap();
    wait(&mut first, HOUR);
    save(&mut first, &mut file);
    second.open_file(Some(&file)).unwrap();
    assert_eq!(second.replica.count(), 0);
}

fn with_clock(seed: u64, hours: u64) -> Machine {
    let mut machine = machine(seed);
    machine.replica.advance(Now::new(Instant::ORIGIN, hours * 3_600_000));
    machine
}

#[test]
fn most_clocks_decide_whether_entries_expired_during_a_restart() {
    for (clocks, expected) in [([0, 0], &["b"][..]), ([0, 2], &[]), ([2, 0], &[])] {
        let (mut restarted, mut file) = (with_clock(2, 2), file().0);
        restarted.open_file(Some(&file)).unwrap();
        restarted.replica.remove("a");
        for (peer, hours) in clocks.into_iter().enumerate() {
            assert_eq!(restarted.replica.count(), 0);
            save(&mut restarted, &mut file);
            let probe =
                with_clock(3, hours).encode((address(9), 0), Digest::default(), Kind::Probe(0));
            restarted.handle_request(address(peer), &probe);
        }
        let mut again = with_clock(4, 2);
        restarted.close();
        save(&mut restarted, &mut file);
        again.open_file(Some(&file)).unwrap();
        for mut machine in [restarted, again] {
            assert_eq!(keys(&machine), expected);
            wait(&mut machine, HOUR);
            assert_eq!(machine.replica.count() + machine.replica.hidden().count(), 0);
        }
    }
}

#[test]
fn a_restart_with_a_clock_that_is_ahead_removes_only_what_it_should_from_a_peer() {
    let mut pair = [with_clock(2, 2), with_clock(3, 0)];
    pair[0].add_peer(address(1));
    pair[1].add_peer(address(0));
    pair.iter_mut().for_each(|machine| machine.open_file(Some(&file().0)).unwrap());
    pair[0].replica.remove("a");
    exchange(&mut pair);
    assert_eq!([keys(&pair[0]), keys(&pair[1])], [["b"]; 2]);
}

#[test]
fn many_entries_return_with_one_probe_after_a_restart_with_a_wrong_clock() {
    let (mut pair, mut file) = (pair(), Vec::new());
    pair[0].open_file(None).unwrap();
    for n in 0..1000 {
        pair[1].replica.put(&n.to_string(), "".into(), Some(HOUR)).unwrap();
    }
    exchange(&mut pair);
    save(&mut pair[0], &mut file);
    pair[0] = with_clock(3, 2);
    pair[0].open_file(Some(&file)).unwrap();
    assert_eq!(pair[0].replica.count(), 0);
    pair[0].add_peer(address(1));
    exchange(&mut pair);
    assert_eq!((pair[0].replica.count(), pair[0].replica.guesses()), (1000, 0));
}

#[test]
fn a_value_that_lost_to_a_returning_one_stays_lost_after_a_crash() {
    let (mut first, mut file) = (machine(1), Vec::new());
    first.open_file(None).unwrap();
    wait(&mut first, Duration::from_secs(1));
    first.replica.put("k", "winner".into(), Some(HOUR)).unwrap();
    save(&mut first, &mut file);
    let mut ahead = with_clock(2, 2);
    ahead.open_file(Some(&file)).unwrap();
    let mut other = Replica::new("other", 3, 1 << 20, Now::ORIGIN);
    let loser = other.put("k", "loser".into(), None).unwrap();
    ahead.replica.merge(&other.save(&[loser.writer.at(0)])).unwrap();
    save(&mut ahead, &mut file);
    assert_eq!(ahead.replica.get("k").unwrap().value, "loser");

    let answer = first.replica.answer_times(&ahead.replica.ask_times(None, ROOM), ROOM).unwrap();
    ahead.replica.learn_times(&answer, ahead.now()).unwrap();
    save(&mut ahead, &mut file);
    let mut after_crash = with_clock(4, 2);
    after_crash.open_file(Some(&file)).unwrap();
    assert_eq!(after_crash.replica.get("k").unwrap().value, "winner");
}

#[test]
fn a_clock_that_is_corrected_during_a_run_does_not_count_as_downtime() {
    let (mut first, mut second, mut file) = (machine(1), with_clock(2, 2), file().0);
    first.open_file(Some(&file)).unwrap();
    first.replica.advance(second.replica.now());
    save(&mut first, &mut file);
    second.open_file(Some(&file)).unwrap();
    assert_eq!(keys(&second), ["a", "b"]);
}

#[test]
fn many_waiting_writes_are_confirmed_together() {
    let mut pair = pair();
    let ids = Vec::from_iter((0..5000).map(|_| {
        let id = pair[0].replica.publish("t", "news".into(), HOUR).unwrap();
        pair[0].announce_to(address(1));
        pair[0].request_confirmation(address(1), id);
        id
    }));
    assert!(exchange(&mut pair).len() < 20);
    assert!(ids.into_iter().all(|id| pair[0].holders(id).eq([address(1)])));
}

#[test]
fn a_pull_that_outgrows_a_packet_while_it_waits_uses_a_stream() {
    let [mut puller, mut peer] = pair();
    peer.replica.remove("a");
    for kind in [Kind::News, Kind::Ambiguous] {
        let digest = peer.replica.seen().whole_digest();
        let packet = peer.encode((address(0), puller.token(address(1))), digest, kind);
        puller.handle_packet(address(1), &packet);
        outputs(&mut puller);
    }
    for topic in 0..200 {
        puller.replica.publish(&topic.to_string(), "news".into(), HOUR).unwrap();
    }
    wait(&mut puller, IDLE);
    assert!(
        matches!(&outputs(&mut puller)[0], Output::Request { bytes, .. } if bytes.len() > ROOM)
    );
}

#[test]
fn the_corrected_downtime_still_counts_against_the_time_to_live() {
    let mut restarted = with_clock(2, 2);
    restarted.open_file(Some(&file().0)).unwrap();
    (0..2).for_each(|peer| restarted.replica.compare_clock(peer, 45 * 60_000));
    assert!(restarted.replica.settle_downtime());
    assert_eq!(restarted.replica.next_expiry(), Some(Instant::ORIGIN + HOUR / 4));
}

#[test]
fn a_request_for_confirmation_or_an_announcement_is_due_at_once() {
    let mut pair = pair();
    let id = pair[0].replica.remove("a");
    exchange(&mut pair);
    assert!(pair.iter().all(|machine| machine.poll_timeout() > Some(Instant::ORIGIN)));
    pair[0].request_confirmation(address(1), id);
    pair[1].announce_to(address(0));
    assert_eq!(pair.map(|machine| machine.poll_timeout()), [Some(Instant::ORIGIN); 2]);
}

#[test]
fn messages_that_a_small_peer_has_dropped_become_a_gap_only_if_no_other_peer_answers() {
    for finds_publisher in [true, false] {
        let mut peers = pair();
        peers[1].replica = Replica::new("small", 3, 3000, Now::ORIGIN);
        for _ in 0..5 {
            peers[0].replica.publish("t", vec![0; 1000].into(), HOUR).unwrap();
        }
        exchange(&mut peers);
        let publisher = std::mem::replace(&mut peers[0], machine(4));
        peers[0].add_peer(address(1));
        for round in 0..8 {
            exchange(&mut peers);
            peers.iter_mut().for_each(|machine| wait(machine, IDLE));
            if finds_publisher && round == 2 {
                peers[1] = publisher;
                break;
            }
        }
        for _ in 0..3 {
            exchange(&mut peers);
            peers.iter_mut().for_each(|machine| wait(machine, IDLE));
        }
        assert_eq!(peers[0].replica.count(), if finds_publisher { 5 } else { 2 });
    }
}
