use super::*;

const LATER: Duration = Duration::from_secs(3600);

fn poll(machine: &mut Machine, now: Duration) -> Output {
    machine.poll(now, 1400, |_| Duration::ZERO)
}

fn delta(base: u64, version: u64, key: &str, value: &[u8]) -> Vec<u8> {
    encode(&Delta { base, version, changes: vec![(key, Some(value))] })
}

/// Returns a reader, and its first fetch from run 7 of the owner.
fn reader() -> (Machine, Call) {
    let mut reader = Machine::new("reader", 1);
    reader.handle_member("owner", Ok(7));
    let call = poll(&mut reader, Duration::ZERO).calls.remove(0);
    (reader, call)
}

#[test]
fn messages_from_before_a_false_death_do_not_become_the_first_copy() {
    let ((mut reader, call), old) = (reader(), delta(0, 2, "key", b"old"));
    reader.handle_member("owner", Err(Departure::Failed));
    reader.handle_member("owner", Ok(7));
    reader.handle_response(Duration::ZERO, &call, Some(&old)).unwrap();
    reader.handle_note("owner", Note::Changed(Stamp { run: 7, version: 2 }, old));
    assert_eq!(reader.table.version("owner"), 0);
    assert_eq!(poll(&mut reader, Duration::ZERO).calls.len(), 1);
}

#[test]
fn only_a_delta_that_continues_the_copy_is_applied() {
    for (run, base, version, expected, fetches) in
        [(7, 5, 6, 6, 0), (7, 3, 6, 6, 0), (7, 3, 4, 5, 0), (7, 6, 7, 5, 1), (8, 5, 6, 5, 0)]
    {
        let (mut reader, call) = reader();
        reader.handle_response(Duration::ZERO, &call, Some(&delta(0, 5, "a", b""))).unwrap();
        reader.handle_note(
            "owner",
            Note::Changed(Stamp { run, version }, delta(base, version, "b", b"")),
        );
        assert_eq!(reader.table.version("owner"), expected);
        assert_eq!(poll(&mut reader, Duration::ZERO).calls.len(), fetches);
    }
}

#[test]
fn a_malformed_or_oversized_response_changes_nothing_and_is_fetched_again_later() {
    for response in [
        vec![],
        vec![0, 2, 255, 255, 255, 127],
        delta(0, 2, "", b""),
        delta(0, 2, "a", &vec![0; MAX_STATE]),
    ] {
        let (mut reader, call) = reader();
        let _ = reader.handle_response(Duration::ZERO, &call, Some(&response));
        assert!(reader.table.entries("owner").is_none());
        assert!(poll(&mut reader, Duration::ZERO).calls.is_empty());
        assert_eq!(poll(&mut reader, LATER).calls.len(), 1);
    }
}

#[test]
fn above_the_total_states_only_shrink_and_readers_stop_at_twice_the_total() {
    let write = |bytes| Changes::from([("a".to_owned(), Some(Value::from(vec![0; bytes])))]);
    let (mut machine, large) =
        (Machine::new("own", 1), delta(0, 2, "a", &vec![0; MAX_STATE - 100]));
    machine.commit(write(10)).unwrap();
    for number in 1..=129 {
        machine.handle_member(&number.to_string(), Ok(number));
        let call = poll(&mut machine, Duration::ZERO).calls.remove(0);
        assert_eq!(
            machine.handle_response(Duration::ZERO, &call, Some(&large)).is_ok(),
            number <= 128
        );
        assert_eq!(matches!(machine.commit(write(11)), Err(Error::ClusterFull(_))), number > 64);
        machine.commit(write(9)).unwrap();
    }
    assert_eq!(Vec::from_iter(machine.behind()), [&Arc::from("129")]);
    (1..100).for_each(|number| machine.handle_member(&number.to_string(), Err(Departure::Left)));
    machine.commit(write(11)).unwrap();
}

#[test]
fn unreachable_owners_delay_other_fetches_only_briefly() {
    let mut reader = Machine::new("reader", 1);
    (0..20).for_each(|run| reader.handle_member(&run.to_string(), Ok(run)));
    let calls =
        [Duration::ZERO, FETCH_SLOT / 2, FETCH_SLOT].map(|now| poll(&mut reader, now).calls.len());
    assert_eq!(calls, [FETCHES, 0, 20 - FETCHES]);
}
