//! Stores that have had very many writers.

use super::*;

const MEMBERS: u64 = 1000;

/// Returns a run without state of a member, with the smallest hard limit.
fn run(member: u64, day: u64) -> Replica {
    Replica::new(&format!("member-{member}"), (day * MEMBERS + member) << 8, 1 << 20, Now::ORIGIN)
}

/// Lets a run write its member's key, and passes that on to a replica.
fn write(run: &mut Replica, key: &str, to: &mut Replica) {
    run.put(key, "value".into(), None).unwrap();
    let news = run.take_news();
    // A real run would fetch the old value first, and replace it itself.
    to.remove(key);
    to.merge(&run.share(&news, usize::MAX).unwrap()).unwrap();
}

/// Lets a pair agree, and returns the bytes that the second one has sent for that.
fn agree(pair: &mut [Machine; 2]) -> u64 {
    let before = pair[1].counters.bytes_sent;
    pair.iter_mut().for_each(|machine| wait(machine, IDLE));
    exchange(pair);
    assert!(pair[0].replica.seen().agrees_with(&pair[1].replica.seen().digest(0)));
    pair[1].counters.bytes_sent - before
}

#[test]
fn a_year_of_daily_restarts_fills_no_store_and_lengthens_no_digest() {
    let mut pair = pair();
    (pair[0].replica, pair[1].replica) = (run(0, 400), run(1, 400));
    // Each of these has a long run, and writes on the first day and on one later day.
    let mut quiet = Vec::from_iter((0..365).map(|member| run(member, 401)));
    quiet.iter_mut().for_each(|run| write(run, "quiet", &mut pair[0].replica));
    agree(&mut pair);
    let bytes = Vec::from_iter((0..365).zip(&mut quiet).map(|(day, quiet)| {
        for member in 0..MEMBERS {
            write(&mut run(member, day), &member.to_string(), &mut pair[0].replica);
            if member == MEMBERS / 2 {
                write(quiet, "quiet", &mut pair[0].replica);
            }
        }
        agree(&mut pair)
    }));
    let most = |days: &[u64]| *days.iter().max().unwrap();
    assert!(most(&bytes) <= most(&bytes[..14]) * 21 / 20, "{bytes:?}");

    pair[1] = Machine::new(run(0, 365), 7, ROOM);
    pair[1].add_peer(address(0));
    pair[1].replica.put("early", "value".into(), None).unwrap();
    agree(&mut pair);
    pair[1].replica.put("0", "new".into(), None).unwrap();
    assert!(agree(&mut pair) < 1000);
    assert!(pair[1].replica.seen().writers() > 365_000);
    assert_eq!(pair[0].replica.get("0").unwrap().value, "new");
    assert_eq!(pair.each_ref().map(|machine| machine.replica.count()), [1002; 2]);
}

#[test]
fn a_member_that_was_away_for_weeks_keeps_its_write_and_brings_no_removed_one_back() {
    let mut pair = pair();
    for day in 0..30 {
        for member in 0..MEMBERS {
            write(&mut run(member, day), &member.to_string(), &mut pair[0].replica);
        }
        if day == 9 {
            agree(&mut pair);
            pair[1].replica.put("away", "value".into(), None).unwrap();
        }
    }
    pair[0].replica.remove_prefix("");
    let bytes = agree(&mut pair);
    assert!(bytes < 10_000, "it has sent {bytes} bytes, as if it had listed its 10,000 writers");
    assert_eq!(pair.each_ref().map(keys), [["away"]; 2]);
}
