//! Tests of the checkers of packets and streams.

use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{
    Alive, Dead, Delegate, Incarnation, Mark, NodeState, SeqNo, State, StreamMessage, Versions,
};

use super::altered::{Alteration, check, check_of, first, is_gossip};
use super::*;

/// Returns the first message of a packet.
fn begins(body: &[u8]) -> Option<Message<'_>> {
    memberlist::messages(body).next()?.ok()
}

fn sent(call: &Call) -> Option<Message<'_>> {
    let What::Sent { body, .. } = &call.what else { return None };
    begins(body)
}

/// Returns the input that the node handled when it made this call.
fn input(calls: &[Call], at: usize) -> &What {
    let is_input = |call: &&Call| {
        !matches!(
            call.what,
            What::Sent { .. } | What::Said { .. } | What::Turn(..) | What::Event { .. }
        )
    };
    &calls[..at].iter().rfind(is_input).expect("every output follows an input").what
}

/// Returns the position of the first sent packet whose first message and input match.
fn packet(calls: &[Call], is: impl Fn(&Message<'_>, &What) -> bool) -> usize {
    let fits = |&at: &usize| sent(&calls[at]).is_some_and(|it| is(&it, input(calls, at)));
    (0..calls.len()).find(fits).expect("the history has such a packet")
}

/// Returns the position of an ack that a helper passes on.
fn relayed_ack(calls: &[Call]) -> usize {
    packet(calls, |message, input| {
        let What::Packet { body, .. } = input else { return false };
        matches!((message, begins(body)), (Message::Ack(_), Some(Message::Ack(_))))
    })
}

fn ack(calls: &[Call]) -> usize {
    packet(calls, |message, input| {
        let What::Packet { body, .. } = input else { return false };
        matches!((message, begins(body)), (Message::Ack(_), Some(Message::Ping(_))))
    })
}

fn nack(calls: &[Call]) -> usize {
    packet(calls, |message, _| matches!(message, Message::Nack(_)))
}

fn indirect_ping(calls: &[Call]) -> usize {
    packet(calls, |message, _| matches!(message, Message::IndirectPing(_)))
}

fn again(calls: &mut Vec<Call>, at: usize) {
    calls.insert(at, calls[at].clone());
}

fn send_instead(call: &mut Call, message: &Message<'_>) {
    let What::Sent { body, .. } = &mut call.what else { return };
    body.clear();
    message.encode(body);
}

fn send_elsewhere(call: &mut Call, address: SocketAddr) {
    if let What::Sent { to, .. } = &mut call.what {
        *to = address;
    }
}

fn numbered_otherwise(call: &mut Call) {
    let Some(Message::Ack(ack)) = sent(call) else { return };
    let seq = SeqNo(ack.seq.0 + 1);
    send_instead(call, &Message::Ack(mingle_wire::Ack { seq, payload: &[] }));
}

#[test]
fn missing_and_unexpected_acks_are_found() {
    check(
        Checker::Pings,
        &[
            ("no ack", |calls| drop(calls.remove(ack(calls)))),
            ("two acks", |calls| again(calls, ack(calls))),
            ("a wrong sequence number", |calls| {
                let at = ack(calls);
                numbered_otherwise(&mut calls[at]);
            }),
            ("an ack to a wrong address", |calls| {
                let at = ack(calls);
                send_elsewhere(&mut calls[at], ([10, 9, 9, 9], 7946).into());
            }),
        ],
    );
}

#[test]
fn missing_and_repeated_answers_to_indirect_pings_are_found() {
    check(
        Checker::Relays,
        &[
            ("no ping to the target", |calls| {
                let at = packet(calls, |message, input| {
                    let What::Packet { body, .. } = input else { return false };
                    let asked = matches!(begins(body), Some(Message::IndirectPing(_)));
                    asked && matches!(message, Message::Ping(_))
                });
                calls.remove(at);
            }),
            ("an ack that is not passed on", |calls| drop(calls.remove(relayed_ack(calls)))),
            ("an ack that is passed on with a wrong number", |calls| {
                let at = relayed_ack(calls);
                numbered_otherwise(&mut calls[at]);
            }),
            ("a nack after the ack", |calls| {
                let at = relayed_ack(calls);
                let Some(Message::Ack(ack)) = sent(&calls[at]) else { return };
                let nack = Message::Nack(mingle_wire::Nack { seq: ack.seq });
                let mut call = calls[at].clone();
                send_instead(&mut call, &nack);
                calls.insert(at + 1, call);
            }),
            ("no nack", |calls| drop(calls.remove(nack(calls)))),
            ("two nacks", |calls| again(calls, nack(calls))),
            ("a nack to a wrong address", |calls| {
                let at = nack(calls);
                send_elsewhere(&mut calls[at], ([10, 9, 9, 9], 7946).into());
            }),
        ],
    );
}

#[test]
fn helpers_that_cannot_help_are_found() {
    check(
        Checker::Helpers,
        &[
            ("the target as a helper", |calls| {
                let at = indirect_ping(calls);
                let Some(Message::IndirectPing(ping)) = sent(&calls[at]) else { return };
                let target = ping.target.socket_addr();
                send_elsewhere(&mut calls[at], target);
            }),
            ("a helper that is asked twice", |calls| again(calls, indirect_ping(calls))),
            ("a request that belongs to no probe", |calls| {
                let at = indirect_ping(calls);
                let Some(Message::IndirectPing(ping)) = sent(&calls[at]) else { return };
                let seq = SeqNo(ping.seq.0 + 1);
                let node = ping.node.to_owned();
                let other = mingle_wire::IndirectPing { seq, node: &node, ..ping };
                let mut body = Vec::new();
                Message::IndirectPing(other).encode(&mut body);
                if let What::Sent { body: sent, .. } = &mut calls[at].what {
                    *sent = body;
                }
            }),
        ],
    );
}

#[test]
fn two_gossip_packets_to_one_member_are_found() {
    let twice: Alteration = |calls| {
        let woken = |&at: &usize| is_gossip(&calls[at]) && matches!(input(calls, at), What::Woken);
        let at = (0..calls.len()).find(woken).unwrap();
        again(calls, at);
    };
    check(Checker::Gossip, &[("a second packet", twice)]);
}

fn correction(calls: &[Call]) -> usize {
    packet(calls, |message, input| {
        // An announcement can also repeat a refutation, which is no correction.
        let is_claim = matches!(message, Message::Dead(_) | Message::Suspect(_));
        is_claim && matches!(input, What::Packet { .. } | What::Opened { .. })
    })
}

/// Lets `many` unknown members announce themselves in one packet, and the node correct them all.
fn many_corrected(calls: &mut Vec<Call>, many: u32) {
    let from = SocketAddr::from(([10, 0, 0, 1], 7946));
    let input = first(calls, |call| matches!(call.what, What::Packet { .. }));
    let sample = calls[correction(calls)].clone();
    let names: Vec<String> = (0..many).map(|i| format!("stranger-{i}")).collect();
    let encoded = |message: Message<'_>| {
        let mut body = Vec::new();
        message.encode(&mut body);
        body
    };
    let incarnation = Incarnation::FIRST;
    let versions = Versions::current(Delegate::SERF, Mark::Mingle);
    let claim = |node| Alive { incarnation, node, address: from.into(), meta: &[], versions };
    let claims: Vec<_> = names.iter().map(|name| encoded(Message::Alive(claim(name)))).collect();
    let mut all = Vec::new();
    memberlist::write_packet(claims.iter().map(Vec::as_slice), &mut all);
    calls[input].what = What::Packet { from, received: calls[input].now, body: all };
    let (now, host) = (calls[input].now, calls[input].host);
    for node in &names {
        let mut answer = Call { now, host, ..sample.clone() };
        send_instead(&mut answer, &Message::Dead(Dead { incarnation, node, from: "n1" }));
        send_elsewhere(&mut answer, from);
        calls.insert(input + 1, answer);
    }
}

#[test]
fn corrections_that_are_too_many_too_long_or_unprovoked_are_found() {
    check(
        Checker::Corrections,
        &[
            ("a correction that is sent twice", |calls| again(calls, correction(calls))),
            ("a correction to a wrong address", |calls| {
                let at = correction(calls);
                send_elsewhere(&mut calls[at], ([10, 0, 0, 99], 7946).into());
            }),
            ("a correction longer than the announcement", |calls| {
                let at = correction(calls);
                let What::Sent { body, .. } = calls[at].what.clone() else { return };
                let (node, incarnation) = match begins(&body).unwrap() {
                    Message::Dead(claim) => (claim.node, claim.incarnation),
                    Message::Suspect(claim) => (claim.node, claim.incarnation),
                    Message::Alive(claim) => (claim.node, claim.incarnation),
                    other => panic!("{other:?} is not a correction"),
                };
                let from = &"x".repeat(200);
                send_instead(&mut calls[at], &Message::Dead(Dead { incarnation, node, from }));
            }),
            ("33 corrections in a second", |calls| many_corrected(calls, 33)),
        ],
    );
}

#[test]
fn thirty_two_corrections_in_a_second_are_allowed() {
    let (mut calls, _) = recorded(BUSY, 2);
    many_corrected(&mut calls, 32);
    let is_it = |finding: &Finding| finding.checker == Checker::Corrections.name();
    assert!(!replay(&calls, |_| true).findings().iter().any(is_it));
}

/// For 20 seconds, two nodes exchange packets only by way of the third.
const ODD: &str = r#"
nodes = 3
duration = "40s"
[[fault]]
at = "5s"
for = "20s"
do = "link"
from = "0"
to = "1"
both_ways = true
carrier = "packets"
effect = "cut"
"#;

#[test]
fn links_that_change_twice_or_belong_to_dead_members_are_found() {
    fn link(event: &mut Event) -> Option<&mut Member> {
        match event {
            Event::LinkDegraded { member, .. } => Some(member),
            _ => None,
        }
    }
    fn degraded(call: &mut Call) -> Option<&mut Member> {
        match &mut call.what {
            What::Event { event, .. } => link(event),
            _ => None,
        }
    }
    check_of(
        ODD,
        Checker::Links,
        &[
            ("a link that degrades twice", |calls| {
                let at = first(calls, |call| degraded(call).is_some());
                again(calls, at);
            }),
            ("a link that recovers without having degraded", |calls| {
                let at = first(calls, |call| degraded(call).is_some());
                calls.remove(at);
            }),
            ("a link to a dead member", |calls| {
                first(calls, |call| match degraded(call) {
                    Some(member) => {
                        member.state = State::Dead;
                        true
                    }
                    None => false,
                });
            }),
        ],
    );
}

/// Rewrites the first view of this turn for which `change` returns true.
fn shown(
    calls: &mut [Call],
    turn: Turn,
    mut change: impl FnMut(&Node, &mut Vec<NodeState<'_>>) -> bool,
) {
    for at in 1..calls.len() {
        let What::Said { body, .. } = &calls[at].what else { continue };
        let said = matches!(calls[at - 1].what, What::Turn(_, is) if is == turn);
        let Ok(StreamMessage::PushPull(view)) = memberlist::decode_stream(body) else { continue };
        let handled = calls[at..].iter().find_map(|call| match &call.what {
            What::Handled { node, .. } => Some(node),
            _ => None,
        });
        let mut records: Vec<NodeState<'_>> = view.records().flatten().collect();
        if said && change(handled.expect("every step ends with `Handled`"), &mut records) {
            let mut rewritten = Vec::new();
            let count = u32::try_from(records.len()).unwrap();
            let mut writer = PushPullWriter::new(&mut rewritten, view.join, count);
            records.iter().for_each(|record| writer.record(record));
            writer.finish();
            memberlist::append_user_state(&mut rewritten, &[]);
            if let What::Said { body, .. } = &mut calls[at].what {
                *body = rewritten;
            }
            return;
        }
    }
    panic!("the history has no such view");
}

fn down<'r, 'b>(records: &'r mut [NodeState<'b>]) -> Option<&'r mut NodeState<'b>> {
    records.iter_mut().find(|record| !record.state.is_live())
}

#[test]
fn wrong_views_on_streams_are_found() {
    check(
        Checker::Shown,
        &[
            ("a member that replaces another", |calls| {
                shown(calls, Turn::Dial, |_, records| {
                    records[1] = records[0];
                    true
                });
            }),
            ("a wrong incarnation", |calls| {
                shown(calls, Turn::Reply, |_, records| {
                    records[0].alive.incarnation = records[0].alive.incarnation.next();
                    true
                });
            }),
        ],
    );
}

/// Node 2 returns shortly after node 3 has left, and receives a view that says so.
const LEFT: &str = r#"
nodes = 4
duration = "20s"
[[fault]]
at = "5s"
do = "leave"
nodes = "3"
[[fault]]
at = "8s"
do = "crash"
nodes = "2"
machine = true
for = "2s"
"#;

#[test]
fn a_reply_that_is_not_the_view_before_the_merge_is_found() {
    let as_dead: Alteration = |calls| {
        shown(calls, Turn::Reply, |_, records| {
            let left = down(records).filter(|record| record.state == State::Left);
            left.map(|record| record.state = State::Dead).is_some()
        });
    };
    let without: Alteration = |calls| {
        shown(calls, Turn::Reply, |_, records| {
            let before = records.len();
            records.retain(|record| record.state.is_live());
            records.len() < before
        });
    };
    let merged: Alteration = |calls| {
        shown(calls, Turn::Reply, |node, records| {
            let mut changed = false;
            for record in records {
                let Some(after) = node.member(record.alive.node) else { continue };
                changed |= record.state != after.state;
                changed |= record.alive.incarnation != after.incarnation;
                record.state = after.state;
                record.alive.incarnation = after.incarnation;
            }
            changed
        });
    };
    let alterations = [
        ("a left member as dead", as_dead),
        ("without those that are gone", without),
        ("the view after the merge", merged),
    ];
    check_of(LEFT, Checker::Shown, &alterations);
}

#[test]
fn exchanges_that_stay_open_or_are_counted_wrongly_are_found() {
    fn without_the_first(calls: &mut Vec<Call>, is: fn(&What) -> bool) {
        let at = first(calls, |call| is(&call.what));
        calls.remove(at);
    }
    check(
        Checker::Exchanges,
        &[
            ("an open exchange that a peer dialled", |calls| {
                without_the_first(calls, |what| {
                    matches!(what, What::Turn(ExchangeId::Theirs(_), Turn::Close))
                });
            }),
            ("an exchange that was counted but not dialled", |calls| {
                without_the_first(calls, |what| matches!(what, What::Turn(_, Turn::Dial)));
            }),
            ("an open exchange that is not counted", |calls| {
                without_the_first(calls, |what| {
                    matches!(what, What::Turn(ExchangeId::Ours(_), Turn::Close))
                });
            }),
        ],
    );
}
