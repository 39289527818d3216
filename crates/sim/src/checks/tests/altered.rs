use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle_proto::{Cause, Done, Local, Profile};
use mingle_wire::{Dead, Incarnation, Ip, State};

use super::*;
use crate::checks::packets::claim_in;

/// A deliberate error in a history.
pub(super) type Alteration = fn(&mut Vec<Call>);

/// Checks that the recorded history is clean, and that the checker finds each of these errors.
pub(super) fn check(checker: Checker, alterations: &[(&str, Alteration)]) {
    check_of(BUSY, checker, alterations);
}

/// Does the same with another world.
pub(super) fn check_of(text: &str, checker: Checker, alterations: &[(&str, Alteration)]) {
    let (calls, outcome) = recorded(text, 2);
    assert_eq!(outcome.findings, []);
    assert_eq!(replay(&calls, |_| true).findings(), []);
    for (what, alter) in alterations {
        let mut altered = calls.clone();
        alter(&mut altered);
        let is_it = |finding: &Finding| finding.checker == checker.name();
        let checks = replay(&altered, is_it);
        let found = checks.findings().iter().any(is_it);
        assert!(found, "{what} was not found; the findings are {:?}", checks.findings());
    }
}

/// Alters the first call for which `change` returns true, and returns its position.
pub(super) fn first(calls: &mut [Call], change: impl FnMut(&mut Call) -> bool) -> usize {
    calls.iter_mut().position(change).expect("the history has something to change")
}

/// Alters the first event of this kind for which `change` returns true.
pub(super) fn event(
    calls: &mut [Call],
    kind: Change,
    mut change: impl FnMut(&mut Member, &mut Evidence) -> bool,
) -> usize {
    first(calls, |call| match &mut call.what {
        What::Event { event: Event::Member { change: is, member, evidence }, .. } => {
            *is == kind && change(member, evidence)
        }
        _ => false,
    })
}

/// Returns the position of the first event that matches.
fn find_event(calls: &[Call], mut is: impl FnMut(&Event) -> bool) -> usize {
    let found = calls.iter().position(|call| match &call.what {
        What::Event { event, .. } => is(event),
        _ => false,
    });
    found.expect("the history has such an event")
}

fn later(by: u64) -> Duration {
    Duration::from_secs(by)
}

/// Returns the profile of a node with this name, address and meta.
fn profile(name: &str, ip: [u8; 4], meta: &[u8]) -> Profile {
    let address = SocketAddr::from((ip, 7946));
    let local = Local { meta: meta.to_vec(), ..Local::new(name.to_owned(), address.into()) };
    Node::new(Config::lan(), local, 1, Instant::ORIGIN).unwrap().local().profile
}

#[test]
fn a_falling_incarnation_or_a_new_profile_without_a_new_incarnation_is_found() {
    let falls: Alteration = |calls| {
        let mut before = BTreeMap::new();
        let rose = first(calls, |call| {
            let What::Handled { node, .. } = &call.what else { return false };
            let first = before.entry(call.host).or_insert_with(|| Rc::clone(node));
            node.local().incarnation > first.local().incarnation
        });
        let host = calls[rose].host;
        let again = first(&mut calls[rose + 1..], |call| match &mut call.what {
            What::Handled { node, .. } if call.host == host => {
                *node = Rc::clone(&before[&host]);
                true
            }
            _ => false,
        });
        assert!(again > 0);
    };
    let changes_profile: Alteration = |calls| {
        first(calls, |call| {
            let What::Handled { node, .. } = &mut call.what else { return false };
            let Member { profile, incarnation, .. } = node.local();
            let local = Local::new(profile.name().to_owned(), profile.address());
            let local = Local { meta: b"else".to_vec(), incarnation, ..local };
            *node = Rc::new(Node::new(Config::lan(), local, 1, Instant::ORIGIN).unwrap());
            true
        });
    };
    let cases = [("an incarnation that falls", falls), ("a new profile", changes_profile)];
    check(Checker::Incarnation, &cases);
}

fn accuses(body: &[u8]) -> bool {
    let mut messages = memberlist::messages(body).flatten().chain(claim_in(body));
    messages.any(|message| matches!(message, Message::Suspect(_)))
}

#[test]
fn verdicts_without_a_proper_suspicion_are_found() {
    check(
        Checker::Verdicts,
        &[
            ("a suspicion that was not gossiped", |calls| {
                calls.retain(|call| match &call.what {
                    What::Sent { body, .. } => !accuses(body),
                    _ => true,
                });
            }),
            ("a suspicion that is reported as longer", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::SuspicionExpired { ran, .. } => {
                        *ran += later(1);
                        true
                    }
                    _ => false,
                });
            }),
            ("a suspicion of one second", |calls| short_suspicion(calls)),
            ("an accuser that never accused", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::SuspicionExpired { accusers, .. } => {
                        accusers.push("stranger".into());
                        true
                    }
                    _ => false,
                });
            }),
            ("a wrong first accuser", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::SuspicionExpired { accusers, .. } if accusers.len() > 1 => {
                        accusers.swap(0, 1);
                        true
                    }
                    _ => false,
                });
            }),
            ("a verdict without a suspicion", |calls| {
                let at = event(calls, Change::Failed, |_, evidence| {
                    matches!(evidence.cause, Cause::SuspicionExpired { .. })
                });
                let (host, name) = subject(&calls[at]);
                calls.retain(|call| {
                    let of_it =
                        matches!(&call.what, What::Event { event: Event::Member { .. }, .. })
                            && subject(call) == (host, name.clone());
                    let change = changed(call);
                    !(of_it && matches!(change, Some(Change::Suspected)))
                });
            }),
            ("a verdict by a node that never gave it", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::Declared { by } => {
                        *by = "stranger".into();
                        true
                    }
                    _ => false,
                });
            }),
            ("a leave that was not announced", |calls| {
                let at = event(calls, Change::Left, |_, evidence| evidence.via == Via::Own);
                calls.remove(at);
            }),
            ("a forged verdict in a world without forgers", |calls| {
                calls.retain(|call| !matches!(call.what, What::Fault(Fault::Forge { .. })));
            }),
        ],
    );
}

/// Returns the observer and the member of an event.
fn subject(call: &Call) -> (u32, String) {
    match &call.what {
        What::Event { event: Event::Member { member, .. }, .. } => {
            (call.host, member.name().to_owned())
        }
        _ => (call.host, String::new()),
    }
}

fn changed(call: &Call) -> Option<Change> {
    match &call.what {
        What::Event { event: Event::Member { change, .. }, .. } => Some(*change),
        _ => None,
    }
}

/// Shortens the first suspicion that expires to one second.
fn short_suspicion(calls: &mut [Call]) {
    let second = later(1);
    let mut verdict = None;
    let end = first(calls, |call| {
        let host = call.host;
        let What::Event { shown, event: Event::Member { member, evidence, .. } } = &mut call.what
        else {
            return false;
        };
        let Cause::SuspicionExpired { ran, .. } = &mut evidence.cause else { return false };
        let began = Instant::from_nanos(shown.as_nanos() - 1_000_000_000);
        *ran = second;
        verdict = Some((host, member.name().to_owned(), began));
        true
    });
    let (host, name, began) = verdict.expect("`first` found a verdict");
    for call in calls[..end].iter_mut().rev() {
        if changed(call) == Some(Change::Suspected) && subject(call) == (host, name.clone()) {
            if let What::Event { shown, .. } = &mut call.what {
                *shown = began;
            }
            return;
        }
    }
    panic!("the verdict has no suspicion");
}

#[test]
fn a_member_that_returns_without_a_higher_incarnation_is_found() {
    check(
        Checker::Resurrection,
        &[
            ("a return at the same incarnation", |calls| {
                event(calls, Change::Joined, |member, evidence| {
                    let back = evidence.before.is_some();
                    if back {
                        member.incarnation = Incarnation::FIRST;
                    }
                    back
                });
            }),
            ("a member whose death was known before it joined", |calls| {
                let at = event(calls, Change::Joined, |_, evidence| evidence.before.is_none());
                let host = calls[at].host;
                let What::Event { event: Event::Member { member, .. }, .. } = &calls[at].what
                else {
                    unreachable!()
                };
                let (incarnation, node) = (member.incarnation, member.name());
                let mut body = Vec::new();
                Message::Dead(Dead { incarnation, node, from: "n9" }).encode(&mut body);
                let before = calls[..at].iter().rposition(|call| {
                    call.host == host && matches!(call.what, What::Handled { .. })
                });
                let handled = calls[before.unwrap()].clone();
                let from = ([10, 0, 0, 1], 7946).into();
                let received = handled.now;
                let packet =
                    Call { what: What::Packet { from, received, body }, ..handled.clone() };
                calls.insert(before.unwrap() + 1, packet);
                calls.insert(before.unwrap() + 2, handled);
            }),
            ("a return after the member was reaped", |calls| {
                let mut gone = BTreeSet::new();
                first(calls, |call| {
                    let about = subject(call);
                    let What::Event { event: Event::Member { change, member, .. }, .. } =
                        &mut call.what
                    else {
                        return false;
                    };
                    match change {
                        Change::Reaped => !gone.insert(about),
                        Change::Joined if gone.contains(&about) => {
                            member.incarnation = Incarnation::FIRST;
                            true
                        }
                        _ => false,
                    }
                });
            }),
        ],
    );
}

#[test]
fn events_out_of_order_are_found() {
    check(
        Checker::Order,
        &[
            ("an event that is reported twice", |calls| {
                let at = event(calls, Change::Suspected, |_, _| true);
                calls.insert(at, calls[at].clone());
            }),
            ("a member that is reaped before it died", |calls| {
                let at = event(calls, Change::Reaped, |_, _| true);
                let death = event(calls, Change::Failed, |_, _| true);
                assert!(death < at);
                let call = calls[at].clone();
                calls.insert(death, call);
            }),
            ("a wrong state before the event", |calls| {
                event(calls, Change::Suspected, |_, evidence| {
                    evidence.before = Some(State::Dead);
                    true
                });
            }),
            ("a wrong state after the event", |calls| {
                event(calls, Change::Failed, |member, _| {
                    member.state = State::Left;
                    true
                });
            }),
            ("an incarnation that falls", |calls| {
                event(calls, Change::Suspected, |member, _| {
                    let falls = member.incarnation > Incarnation::FIRST;
                    member.incarnation = Incarnation::FIRST;
                    falls
                });
            }),
            ("a wrong date of the state change", |calls| {
                event(calls, Change::Failed, |member, _| {
                    member.since = Instant::ORIGIN;
                    true
                });
            }),
            ("a live member at another address", |calls| {
                event(calls, Change::Updated, |member, _| {
                    member.profile = profile(member.name(), [10, 9, 9, 9], b"");
                    true
                });
            }),
            ("a new profile after a recovery without an update", |calls| {
                event(calls, Change::Recovered, |member, _| {
                    let Ip::V4(ip) = member.address().ip else { return false };
                    member.profile = profile(member.name(), ip, b"news");
                    true
                });
            }),
            ("an update without a change", |calls| {
                let at = event(calls, Change::Updated, |_, _| true);
                calls.insert(at, calls[at].clone());
            }),
        ],
    );
}

#[test]
fn views_that_events_do_not_explain_are_found() {
    check(
        Checker::Views,
        &[
            ("a missing event", |calls| {
                let at = event(calls, Change::Updated, |_, _| true);
                calls.remove(at);
            }),
            ("a wrong member in an event", |calls| {
                event(calls, Change::Suspected, |member, _| {
                    member.since = Instant::ORIGIN;
                    true
                });
            }),
            ("a health score that is not reported", |calls| {
                let at = find_event(calls, |event| matches!(event, Event::Health { .. }));
                calls.remove(at);
            }),
            ("a refutation at a wrong incarnation", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Event { event: Event::Refuted { incarnation, .. }, .. } => {
                        *incarnation = incarnation.next();
                        true
                    }
                    _ => false,
                });
            }),
            ("a pong with a wrong incarnation", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Event { event: Event::Pong { member, .. }, .. } => {
                        member.incarnation = member.incarnation.next();
                        true
                    }
                    _ => false,
                });
            }),
        ],
    );
}

#[test]
fn packets_that_are_too_large_or_cannot_be_decoded_are_found() {
    check(
        Checker::Packets,
        &[
            ("a packet above its size limit", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Sent { room, body, .. } => {
                        *room = body.len() - 1;
                        true
                    }
                    _ => false,
                });
            }),
            ("a truncated packet", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Sent { body, .. } => body.pop().is_some(),
                    _ => false,
                });
            }),
            ("a truncated stream message", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Said { body, .. } => {
                        body.truncate(body.len() / 2);
                        true
                    }
                    _ => false,
                });
            }),
        ],
    );
}

/// Returns whether a node sent a packet that begins with a claim, as gossip does.
pub(super) fn is_gossip(call: &Call) -> bool {
    let What::Sent { body, .. } = &call.what else { return false };
    matches!(
        memberlist::messages(body).next(),
        Some(Ok(Message::Alive(_) | Message::Suspect(_) | Message::Dead(_)))
    )
}

#[test]
fn claims_sent_too_often_or_not_often_enough_are_found() {
    check(
        Checker::Transmits,
        &[
            ("too often", |calls| {
                let woken = |i: usize| {
                    let before = calls[..i].iter().rev();
                    let input = before.clone().find(|call| {
                        matches!(call.what, What::Woken | What::Packet { .. } | What::Opened { .. })
                    });
                    matches!(input.map(|call| &call.what), Some(What::Woken))
                };
                let at = (0..calls.len()).find(|&i| is_gossip(&calls[i]) && woken(i)).unwrap();
                let packet = calls[at].clone();
                let host = packet.host;
                let mut rest = calls.split_off(at);
                for call in rest.drain(..) {
                    let ends = call.host == host && matches!(call.what, What::Handled { .. });
                    if ends {
                        calls.push(packet.clone());
                    }
                    calls.push(call);
                }
            }),
            ("not often enough", |calls| {
                let mut turn = 0;
                calls.retain(|call| {
                    turn += u32::from(is_gossip(call));
                    !(is_gossip(call) && turn % 2 == 0)
                });
            }),
            ("one transmission too few", |calls| {
                let at = first(calls, |call| is_gossip(call));
                calls.remove(at);
            }),
            ("a change that is not gossiped", |calls| {
                event(calls, Change::Joined, |member, evidence| {
                    member.incarnation = member.incarnation.next();
                    evidence.incarnation = member.incarnation;
                    true
                });
            }),
            ("twice in a packet", |calls| {
                first(calls, |call| {
                    if !is_gossip(call) {
                        return false;
                    }
                    let What::Sent { body, .. } = &mut call.what else { return false };
                    if memberlist::part_count(body) != 1 {
                        return false;
                    }
                    let part =
                        memberlist::split(body).flatten().next().expect("it has one").to_vec();
                    memberlist::append_part(body, &part);
                    true
                });
            }),
        ],
    );
}

#[test]
fn evidence_that_does_not_explain_the_change_is_found() {
    check(
        Checker::Evidence,
        &[
            ("no accusers", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::SuspicionExpired { accusers, .. } => {
                        accusers.clear();
                        true
                    }
                    _ => false,
                });
            }),
            ("an accuser that is listed twice", |calls| {
                event(calls, Change::Failed, |_, evidence| match &mut evidence.cause {
                    Cause::SuspicionExpired { accusers, .. } => {
                        accusers.push(std::sync::Arc::clone(&accusers[0]));
                        true
                    }
                    _ => false,
                });
            }),
            ("more nacks than helpers", |calls| {
                event(calls, Change::Suspected, |_, evidence| match &mut evidence.cause {
                    Cause::ProbeFailed(report) => {
                        report.nacks = report.helpers + 1;
                        true
                    }
                    _ => false,
                });
            }),
            ("a probe that ended too early", |calls| {
                event(calls, Change::Suspected, |_, evidence| match &mut evidence.cause {
                    Cause::ProbeFailed(report) => {
                        report.waited /= 2;
                        true
                    }
                    _ => false,
                });
            }),
            ("a cause that belongs to another change", |calls| {
                event(calls, Change::Suspected, |_, evidence| {
                    evidence.cause = Cause::Goodbye;
                    true
                });
            }),
            ("a wrong source", |calls| {
                event(calls, Change::Reaped, |_, evidence| {
                    evidence.via = Via::Packet(([10, 0, 0, 1], 7946).into());
                    true
                });
            }),
            ("a wrong incarnation", |calls| {
                event(calls, Change::Suspected, |_, evidence| {
                    evidence.incarnation = evidence.incarnation.next();
                    true
                });
            }),
            ("a refutation that is not above the claim", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Event { event: Event::Refuted { incarnation, evidence }, .. } => {
                        evidence.incarnation = *incarnation;
                        true
                    }
                    _ => false,
                });
            }),
        ],
    );
}

/// Changes the age of the last answer in all events, because not every answer is visible.
fn answers(calls: &mut [Call], change: fn(Duration) -> Option<Duration>) {
    for call in calls {
        if let What::Event { event: Event::Member { evidence, .. }, .. } = &mut call.what {
            evidence.last_ack = evidence.last_ack.and_then(change);
        }
    }
}

#[test]
fn evidence_of_answers_that_never_arrived_is_found() {
    check(
        Checker::Answers,
        &[
            ("missing answers", |calls| answers(calls, |_| None)),
            ("answers that are too old", |calls| answers(calls, |age| Some(age + later(1)))),
            ("an answer from an unknown member", |calls| {
                event(calls, Change::Joined, |_, evidence| {
                    evidence.last_ack = Some(later(1));
                    evidence.before.is_none()
                });
            }),
            ("nacks that never arrived", |calls| {
                event(calls, Change::Suspected, |_, evidence| match &mut evidence.cause {
                    Cause::ProbeFailed(report) if report.nacks < report.nacks_expected => {
                        report.nacks += 1;
                        true
                    }
                    _ => false,
                });
            }),
            ("an accusation at a wrong incarnation", |calls| {
                event(calls, Change::Suspected, |_, evidence| {
                    let is_it = matches!(evidence.cause, Cause::ProbeFailed(_));
                    if is_it {
                        evidence.incarnation = evidence.incarnation.next();
                    }
                    is_it
                });
            }),
            ("a probe without a ping", |calls| {
                let ping = |body: &[u8]| {
                    matches!(memberlist::messages(body).next(), Some(Ok(Message::Ping(_))))
                };
                calls.retain(|call| match &call.what {
                    What::Sent { body, .. } => !ping(body),
                    _ => true,
                });
            }),
        ],
    );
}

#[test]
fn requests_completed_twice_or_never_are_found() {
    check(
        Checker::Requests,
        &[
            ("twice", |calls| {
                let at = find_event(calls, |event| matches!(event, Event::Completed { .. }));
                calls.insert(at, calls[at].clone());
            }),
            ("never", |calls| {
                let at = find_event(calls, |event| {
                    let Event::Completed { result, .. } = event else { return false };
                    matches!(result, Ok(Done::MetaSet))
                });
                calls.remove(at);
            }),
        ],
    );
    let once = "nodes = 5\nduration = \"60s\"\n[[fault]]\nat = \"2s\"\ndo = \"broadcast\"\nnodes = \"0\"\nbytes = 100";
    check_of(
        once,
        Checker::Requests,
        &[("a broadcast without a receipt", |calls| {
            calls.remove(find_event(calls, |event| {
                let Event::Completed { result, .. } = event else { return false };
                matches!(result, Ok(Done::Broadcast { .. }))
            }));
        })],
    );
}

/// Packets are lost, so that nodes send some broadcasts again.
const BROADCASTS: &str = r#"
nodes = 20
duration = "20s"
[network]
disturbance = [{ effect = "loss", share = 0.1 }]
[[fault]]
at = "2s"
again = "1s"
do = "broadcast"
nodes = "0"
bytes = 100
"#;

#[test]
fn broadcasts_received_twice_and_receipts_that_count_too_many_are_found() {
    fn first_delivery(calls: &[Call]) -> usize {
        find_event(calls, |event| matches!(event, Event::Broadcast { .. }))
    }
    check_of(
        BROADCASTS,
        Checker::Broadcasts,
        &[
            ("received twice", |calls| {
                let at = first_delivery(calls);
                calls.insert(at, calls[at].clone());
            }),
            ("received by its sender", |calls| {
                let at = first_delivery(calls);
                calls[at].host = 0;
            }),
            ("counted but not received", |calls| {
                // With lost packets, the receipt may count one member too few.
                (0..3).for_each(|_| drop(calls.remove(first_delivery(calls))));
            }),
            ("more receivers than members", |calls| {
                first(calls, |call| match &mut call.what {
                    What::Event {
                        event: Event::Completed { result: Ok(Done::Broadcast { reached, of }), .. },
                        ..
                    } => {
                        *of = *reached - 1;
                        true
                    }
                    _ => false,
                });
            }),
        ],
    );
}

#[test]
fn reused_exchange_numbers_and_messages_on_closed_exchanges_are_found() {
    fn again(calls: &mut Vec<Call>, turn: Turn) {
        let at = first(calls, |call| matches!(call.what, What::Turn(_, is) if is == turn));
        calls.insert(at, calls[at].clone());
    }
    check(
        Checker::Exchanges,
        &[
            ("a number used twice", |calls| again(calls, Turn::Dial)),
            ("a second reply", |calls| again(calls, Turn::Reply)),
            ("an exchange closed twice", |calls| again(calls, Turn::Close)),
        ],
    );
}

#[test]
fn a_node_that_wakes_forever_at_the_same_instant_is_found() {
    let again: Alteration = |calls| {
        let at = first(calls, |call| match &mut call.what {
            What::Handled { shown, node } => {
                *shown = node.poll_timeout().unwrap();
                true
            }
            _ => false,
        });
        let handled = calls[at].clone();
        let woken = Call { what: What::Woken, ..handled.clone() };
        for _ in 0..20 {
            calls.insert(at, handled.clone());
            calls.insert(at, woken.clone());
        }
    };
    check(Checker::Progress, &[("a node that is woken forever", again)]);
}

#[test]
fn corrupted_data_that_is_accepted_is_found() {
    let accepted: Alteration = |calls| {
        let to = ([10, 0, 0, 1], 7946).into();
        let last = calls.last().unwrap().clone();
        calls.push(Call { what: What::Corrupted { to }, ..last });
    };
    check(Checker::Corruption, &[("accepted corruption", accepted)]);
}
