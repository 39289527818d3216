use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mingle_messaging::{Attempt, Relay, fanout};

fn members(range: std::ops::Range<usize>) -> Vec<Arc<str>> {
    range.map(|number| format!("m{number:03}").into()).collect()
}

fn attempts(relay: &mut Relay) -> Vec<Attempt> {
    std::iter::from_fn(|| relay.poll_attempt()).collect()
}

fn names(attempts: &[Attempt]) -> Vec<(&str, usize)> {
    attempts.iter().map(|attempt| (&*attempt.to, attempt.rest.len())).collect()
}

#[test]
fn long_messages_go_to_fewer_members_at_once() {
    assert_eq!([0, (64 << 10) - 1, 64 << 10, 64 << 20].map(fanout), [8, 8, 2, 2]);
}

#[test]
fn each_member_is_in_one_part() {
    for (count, fanout) in [(0, 2), (1, 2), (2, 2), (7, 2), (127, 2), (127, 8), (3, 8), (5, 0)] {
        let all = members(0..count);
        let mut relay = Relay::new(all.clone(), fanout);
        let attempts = attempts(&mut relay);
        assert!(attempts.len() <= fanout.max(1));
        let reached = attempts.iter().flat_map(|a| std::iter::once(&a.to).chain(&a.rest));
        assert_eq!(reached.cloned().collect::<Vec<_>>(), all);
        for attempt in attempts {
            relay.finished(attempt.id, Vec::new());
        }
        assert_eq!(relay.result(), Some(&[][..]));
    }
}

#[test]
fn the_next_member_takes_over_when_one_fails() {
    let mut relay = Relay::new(members(0..6), 2);
    let first = attempts(&mut relay);
    assert_eq!(names(&first), [("m000", 2), ("m003", 2)]);
    relay.failed(first[0].id);
    assert_eq!(relay.result(), None);
    assert_eq!(relay.unconfirmed().count(), 6);
    let mut second = attempts(&mut relay);
    assert_eq!(names(&second), [("m001", 0), ("m002", 0), ("m000", 0)]);
    for tries in 1..3 {
        let again = second.pop().unwrap();
        assert_eq!((&*again.to, again.tries), ("m000", tries));
        relay.failed(again.id);
        second.extend(attempts(&mut relay));
    }
    for attempt in second.iter().chain(&first[1..]) {
        relay.finished(attempt.id, Vec::new());
    }
    assert_eq!(relay.result(), Some(&members(0..1)[..]));
}

#[test]
fn a_member_that_is_gone_is_not_tried_again() {
    let mut relay = Relay::new(members(0..2), 1);
    let gone = relay.poll_attempt().unwrap();
    relay.gone(gone.id);
    let next = relay.poll_attempt().unwrap();
    assert_eq!(&*next.to, "m001");
    relay.finished(next.id, Vec::new());
    assert_eq!(relay.result(), Some(&members(0..1)[..]));
}

#[test]
fn the_publisher_tries_members_that_another_could_not_reach() {
    let mut relay = Relay::new(members(0..6), 2).of_publisher();
    let [first, second] = attempts(&mut relay).try_into().unwrap();
    relay.finished(second.id, Vec::new());
    // A relay cannot report members of another part, and each of its own only once.
    let missing = ["m001", "m001", "m003", "unknown"].map(Arc::from).to_vec();
    relay.finished(first.id, missing);
    let [again] = attempts(&mut relay).try_into().unwrap();
    assert_eq!((names(std::slice::from_ref(&again)), again.tries), (vec![("m001", 0)], 0));
    relay.gone(again.id);
    assert_eq!(relay.result(), Some(&members(1..2)[..]));
}

#[test]
fn only_the_publisher_waits_again_for_a_member_that_does_not_react() {
    let mut relay = Relay::new(members(0..2), 1);
    let first = relay.poll_attempt().unwrap();
    relay.stalled(first.id);
    let second = relay.poll_attempt().unwrap();
    relay.finished(second.id, Vec::new());
    assert_eq!(relay.result(), Some(&members(0..1)[..]));

    let mut publisher = Relay::new(members(0..1), 1).of_publisher();
    let first = publisher.poll_attempt().unwrap();
    publisher.stalled(first.id);
    assert_eq!(publisher.poll_attempt().map(|attempt| attempt.tries), Some(1));
}

/// Fails attempts in all ways, and checks that each member ends in exactly one place.
#[test]
fn every_member_is_confirmed_or_missing() {
    let mut state = 1_u64;
    let mut draw = move |below: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        (state >> 33) % below
    };
    for round in 0..2000 {
        let all = members(0..round % 40);
        let relay = Relay::new(all.clone(), 1 + round % 4);
        let mut relay = if round % 2 == 0 { relay } else { relay.of_publisher() };
        let mut confirmed = BTreeMap::new();
        let mut running = Vec::new();
        while relay.result().is_none() {
            running.extend(attempts(&mut relay));
            let which = draw(running.len() as u64);
            let attempt = running.swap_remove(usize::try_from(which).unwrap());
            match draw(7) {
                0 => relay.failed(attempt.id),
                1 => relay.gone(attempt.id),
                2 => relay.stalled(attempt.id),
                3 => {
                    relay.bypass(attempt.id);
                    running.push(Attempt { rest: Vec::new(), ..attempt });
                }
                _ => {
                    let (missing, reached): (Vec<_>, Vec<_>) =
                        attempt.rest.into_iter().partition(|_| draw(5) == 0);
                    for name in reached.into_iter().chain([attempt.to]) {
                        *confirmed.entry(name).or_insert(0) += 1;
                    }
                    relay.finished(attempt.id, missing);
                }
            }
            let open: BTreeSet<_> = relay.unconfirmed().cloned().collect();
            assert!(all.iter().all(|name| confirmed.contains_key(name) != open.contains(name)));
        }
        let missing = relay.result().unwrap();
        assert_eq!(confirmed.len() + missing.len(), all.len());
        assert!(confirmed.values().all(|count| *count == 1));
    }
}
