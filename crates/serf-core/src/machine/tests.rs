use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Command, Config, Input, Local, Member, RequestId};
use mingle_wire::msgpack::Writer;
use mingle_wire::native::Forget;
use mingle_wire::{Delegate, Incarnation, Mark, Versions};

use super::members::{LEAD, MIN_JOIN_INTERVAL, REPEAT_AFTER};
use super::queries::QUERY_COST;
use super::*;
use crate::leavers::PATIENCE;
use crate::message::{Intent, IntentKind, Response};
use crate::{UserEvent, awaited, coalescer, conflict};

const NOW: Instant = Instant::from_nanos(1_000_000_000);

fn local(name: &str, mark: Mark) -> Local {
    let port = 7000 + u16::from(name.as_bytes()[0]);
    let address = SocketAddr::from(([10, 0, 0, 1], port)).into();
    let incarnation = Incarnation::new(500).unwrap();
    let versions = Versions::current(Delegate::SERF, mark);
    Local { incarnation, versions, ..Local::new(name, address) }
}

fn member(name: &str, mark: Mark) -> Member {
    Node::new(Config::lan(), local(name, mark), 0, NOW).unwrap().local()
}

/// Creates the mingle node `m` in a cluster of `members`, and advances its state machine once.
fn cluster_of(members: &[Member]) -> (Node, Serf, Vec<Packets>) {
    let node = Node::among(Config::lan(), local("m", Mark::Mingle), 0, NOW, members).unwrap();
    let mut serf = Serf::new(&node, None, 0);
    serf.merge(&state(1));
    serf.advance(NOW, &node);
    let sent = drain(&mut serf);
    (node, serf, sent)
}

/// Encodes the state that an agent adds to a push/pull, with this Lamport time.
fn state(time: u64) -> Vec<u8> {
    State { times: [time, 1, 1], ..State::default() }.encode()
}

fn state_with(kind: IntentKind, time: u64, node: &str) -> Vec<u8> {
    State { times: [1; 3], intents: vec![Intent { kind, time, node }], events: vec![] }.encode()
}

/// Makes the node believe that a member is dead.
fn kill(node: &mut Node, member: &Member) {
    let mut dead = Vec::new();
    let claim =
        mingle_wire::Dead { incarnation: member.incarnation, node: member.name(), from: "s" };
    mingle_wire::Message::Dead(claim).encode(&mut dead);
    let from = SocketAddr::from(([10, 0, 0, 2], 1));
    node.handle(NOW, Input::Packet { from, received: NOW, body: &dead });
    // The node believes a verdict that nothing announced when its ping has got no answer.
    node.handle(NOW + node.config().probe_timeout, Input::Timeout);
}

fn drain(serf: &mut Serf) -> Vec<Packets> {
    std::iter::from_fn(|| serf.poll_output()).collect()
}

fn intent(packets: &Packets) -> (IntentKind, u64) {
    match Message::decode(&packets.payload) {
        Some(Message::Intent(Intent { kind, time, node: "m" })) => (kind, time),
        other => panic!("{other:?}"),
    }
}

#[test]
fn agents_receive_the_leave_intent_before_the_node_leaves() {
    let agent = member("s", Mark::Plain);
    let (node, mut serf, sent) = cluster_of(&[agent.clone(), member("o", Mark::Mingle)]);
    assert_eq!(sent.iter().map(intent).collect::<Vec<_>>(), [(IntentKind::Join, 500 + LEAD)]);
    let mut now = NOW;
    serf.leave(now, &node);
    for _ in 0..2 {
        let [packets] = &drain(&mut serf)[..] else { panic!() };
        assert_eq!(packets.to, [agent.address().socket_addr()]);
        assert_eq!(intent(packets), (IntentKind::Leave, 501 + LEAD));
        assert!(!serf.may_send_leave());
        now = serf.poll_timeout().unwrap();
        serf.advance(now, &node);
    }
    assert!(serf.may_send_leave() && drain(&mut serf).is_empty());
    assert_eq!((now.since(NOW), serf.poll_timeout()), (2 * Config::lan().gossip_interval, None));
}

#[test]
fn without_agents_nothing_is_sent_and_the_node_leaves_at_once() {
    let (node, mut serf, sent) = cluster_of(&[member("o", Mark::Mingle)]);
    assert_eq!((sent, serf.poll_timeout()), (vec![], None));
    serf.leave(NOW, &node);
    assert!(serf.may_send_leave() && drain(&mut serf).is_empty());
}

#[test]
fn no_join_intent_is_sent_before_a_serf_message_arrives() {
    let members = [member("s", Mark::Plain)];
    let node = Node::among(Config::lan(), local("m", Mark::Mingle), 0, NOW, &members).unwrap();
    let mut serf = Serf::new(&node, None, 0);
    serf.receive(NOW, &node, b"a message of the application");
    serf.advance(NOW, &node);
    assert_eq!((drain(&mut serf), serf.poll_timeout()), (vec![], None));
    serf.leave(NOW, &node);
    assert_eq!(drain(&mut serf).iter().map(intent).collect::<Vec<_>>(), [(IntentKind::Leave, 500)]);
}

#[test]
fn a_node_refutes_leave_intents_unless_it_is_leaving() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    let claim = Intent { kind: IntentKind::Leave, time: 900, node: "m" }.encode();
    let other = Intent { kind: IntentKind::Leave, time: 901, node: "o" }.encode();
    serf.receive(NOW, &node, &other);
    assert_eq!(serf.poll_timeout(), None);
    serf.receive(NOW, &node, &claim);
    let due = serf.poll_timeout().unwrap();
    assert_eq!(due, NOW + MIN_JOIN_INTERVAL, "join intents are rate limited");
    serf.advance(due, &node);
    assert_eq!(
        drain(&mut serf).iter().map(intent).collect::<Vec<_>>(),
        [(IntentKind::Join, 902 + LEAD)]
    );
    serf.leave(due, &node);
    drain(&mut serf);
    serf.receive(due, &node, &claim);
    while let Some(due) = serf.poll_timeout() {
        serf.advance(due, &node);
    }
    serf.receive(due + MIN_JOIN_INTERVAL, &node, &claim);
    serf.advance(due + 2 * MIN_JOIN_INTERVAL, &node);
    assert!(drain(&mut serf).iter().all(|sent| intent(sent).0 == IntentKind::Leave));
}

#[test]
fn a_node_that_agents_remember_sends_a_later_join_intent_twice() {
    for (kind, time, expected) in
        [(IntentKind::Join, 500 + LEAD, 0), (IntentKind::Join, 900, 2), (IntentKind::Leave, 7, 2)]
    {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        serf.merge(&state_with(kind, time, "m"));
        serf.advance(NOW, &node);
        let mut dues = Vec::new();
        while let Some(due) = serf.poll_timeout() {
            serf.advance(due, &node);
            let [packets] = &drain(&mut serf)[..] else { panic!() };
            assert!(matches!(intent(packets), (IntentKind::Join, sent) if sent > time + LEAD));
            dues.push(due.since(NOW));
        }
        assert_eq!(dues, [MIN_JOIN_INTERVAL, MIN_JOIN_INTERVAL + REPEAT_AFTER][..expected]);
    }
}

fn event(time: u64, name: &str) -> Vec<u8> {
    let mut payload = vec![3];
    Writer::new(&mut payload).map(2).str("LTime").u64(time).str("Name").str(name);
    payload
}

fn heard(serf: &mut Serf) -> Vec<String> {
    let name = |heard| match heard {
        Heard::Event(event) => Some(event.name.clone()),
        Heard::Query(query) => Some(query.name),
        Heard::Missed(count) => Some(format!("{count} missed")),
        Heard::Clocks(_) => None,
    };
    std::iter::from_fn(|| serf.poll_heard()).filter_map(name).collect()
}

#[test]
fn a_message_that_one_node_has_reaches_all_members_in_any_mix_without_help_from_agents() {
    for mix in (1..(1_u32 << 20) - 1).step_by(9973).chain([1, 1 << 19, (1 << 20) - 2]) {
        let mark = |place: u32| if mix >> place & 1 == 1 { Mark::Mingle } else { Mark::Plain };
        let all = Vec::from_iter(
            (0..).zip('a'..='t').map(|(n, name)| member(&name.to_string(), mark(n))),
        );
        let address = |member: &Member| member.address().socket_addr();
        let start = |here: &Member| {
            let others = all.iter().filter(|it| it.name() != here.name());
            let node = Node::among(Config::lan(), local(here.name(), Mark::Mingle), 0, NOW, others);
            let node = node.unwrap();
            (address(here), (Serf::new(&node, None, 0), node))
        };
        let mut nodes =
            BTreeMap::from_iter(all.iter().filter(|it| !is_agent(it.versions())).map(start));
        let (mut waiting, mut reached) =
            (Vec::from_iter(nodes.keys().next_back().copied()), BTreeSet::new());
        let mut packets = 0;
        while let Some(to) = waiting.pop() {
            (packets, _) = (packets + 1, reached.insert(to));
            if let Some((serf, node)) = nodes.get_mut(&to) {
                serf.receive(NOW, node, &event(1, "deploy"));
                waiting.extend(drain(serf).into_iter().flat_map(|it| it.to));
            }
        }
        assert_eq!(reached.len(), 20, "{mix:b}");
        assert!(packets <= 8 * nodes.len() + 20, "{packets} for {mix:b}");
        assert!(nodes.values_mut().all(|(serf, _)| heard(serf) == ["deploy"]), "{mix:b}");
    }
}

#[test]
fn events_from_before_the_first_state_are_kept_for_others_and_missed_ones_are_caught_up() {
    let members = [member("s", Mark::Plain)];
    let node = Node::among(Config::lan(), local("m", Mark::Mingle), 0, NOW, &members).unwrap();
    let mut serf = Serf::new(&node, None, 0);
    assert_eq!(serf.state(NOW, &node), None);
    let ring = [(700, "old"), (701, "gossiped"), (702, "missed")];
    let ring = ring.map(|(time, name)| EventMessage {
        time,
        name: name.as_bytes(),
        ..EventMessage::default()
    });
    let state = |count: usize| {
        let times = [1, 700 + count as u64, 9];
        State { times, intents: vec![], events: ring[..count].to_vec() }.encode()
    };
    serf.merge(&state(1));
    for (time, name) in [(700, "old"), (701, "gossiped"), (3, "stale"), (u64::MAX, "forged")] {
        serf.receive(NOW, &node, &event(time, name));
    }
    serf.merge(&state(3));
    let sent = serf.state(NOW, &node).unwrap();
    let State { times, events, .. } = State::decode(&sent).unwrap();
    assert_eq!((&times[1..], &events[..]), (&[703, 9][..], &ring[..]));
    assert_eq!(heard(&mut serf), ["gossiped", "missed"]);
    assert_eq!(
        Vec::from_iter(drain(&mut serf).into_iter().map(|it| it.payload)),
        [event(701, "gossiped")]
    );
    assert_eq!(serf.counters().untimely, 2);
}

#[test]
fn a_member_is_listed_as_left_only_while_that_is_true() {
    let members = [member("s", Mark::Plain), member("d", Mark::Plain)];
    let (mut node, mut serf, _) = cluster_of(&members);
    let listed = |serf: &mut Serf, node: &Node| {
        let state = serf.state(NOW, node).unwrap();
        State::decode(&state).unwrap().intents.iter().find(|it| it.node == "d").map(|it| it.kind)
    };
    serf.merge(&state_with(IntentKind::Leave, 8, "d"));
    assert!(listed(&mut serf, &node).is_none() && !serf.is_leaving("d"));
    kill(&mut node, &members[1]);
    serf.merge(&state_with(IntentKind::Leave, 8, "d"));
    assert_eq!((listed(&mut serf, &node), serf.poll_forced()), (None, Some("d".into())));
    node.handle(NOW, Input::Command(Command::ForceLeave { request: RequestId(1), name: "d" }));
    assert_eq!(listed(&mut serf, &node), Some(IntentKind::Leave));
    serf.receive(NOW, &node, &Intent { kind: IntentKind::Join, time: 9, node: "d" }.encode());
    assert_eq!(listed(&mut serf, &node), Some(IntentKind::Join));
}

#[test]
fn an_agent_is_leaving_from_its_leave_intent_until_a_later_join_intent() {
    use IntentKind::{Join, Leave};
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain), member("o", Mark::Mingle)]);
    // Each row has the intent, whether the member is leaving afterwards, and the updates.
    let table = [
        (Leave, 5, "s", true, 1),
        (Leave, 5, "s", true, 0),
        (Join, 4, "s", true, 0),
        (Join, 6, "s", false, 1),
        (Leave, 5, "s", false, 0),
        (Leave, 6, "s", false, 0),
        (Leave, 7, "s", true, 1),
        (Leave, 8, "o", false, 0),
        (Leave, 9, "unknown", false, 0),
    ];
    for (kind, time, name, is_leaving, updates) in table {
        serf.receive(NOW, &node, &Intent { kind, time, node: name }.encode());
        let polled = std::iter::from_fn(|| serf.poll_update(&node)).count();
        assert_eq!((serf.is_leaving(name), polled), (is_leaving, updates), "{kind:?} {time}");
        assert_eq!(drain(&mut serf).len(), updates.max((name == "o").into()), "{kind:?} {time}");
    }
}

#[test]
fn a_leave_intent_counts_although_the_state_of_its_agent_has_overtaken_it() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    serf.merge(&state_with(IntentKind::Join, 9, "s"));
    serf.advance(NOW, &node);
    serf.receive(NOW, &node, &Intent { kind: IntentKind::Leave, time: 9, node: "s" }.encode());
    serf.merge(&state_with(IntentKind::Join, 9, "s"));
    serf.advance(NOW, &node);
    assert!(serf.is_leaving("s"));
}

#[test]
fn a_leave_intent_ends_with_the_agent_or_expires() {
    let agent = member("s", Mark::Plain);
    let (node, mut serf, _) = cluster_of(std::slice::from_ref(&agent));
    let leaves = |time| Intent { kind: IntentKind::Leave, time, node: "s" }.encode();
    serf.receive(NOW, &node, &leaves(9));
    serf.member_changed(
        mingle_proto::Change::Left,
        &Member { state: mingle_wire::State::Left, ..agent },
    );
    assert!(!serf.is_leaving("s") && serf.poll_update(&node).is_none());
    serf.receive(NOW, &node, &leaves(10));
    assert!(serf.is_leaving("s") && serf.poll_update(&node).is_some());
    assert_eq!(serf.poll_timeout(), Some(NOW + PATIENCE));
    serf.advance(NOW + PATIENCE, &node);
    assert!(!serf.is_leaving("s") && serf.poll_update(&node).is_some());
    assert_eq!(serf.poll_timeout(), None);
}

#[test]
fn only_a_prune_intent_about_a_member_that_is_gone_makes_the_node_forget() {
    let members = [member("s", Mark::Plain), member("d", Mark::Plain)];
    let (mut node, mut serf, _) = cluster_of(&members);
    kill(&mut node, &members[1]);
    let (leave, prune) = (IntentKind::Leave, IntentKind::Prune);
    let intents = [(leave, "d"), (prune, "s"), (prune, "m"), (prune, "x"), (prune, "d")];
    for (time, (kind, name)) in (9..).zip(intents) {
        serf.receive(NOW, &node, &Intent { kind, time, node: name }.encode());
    }
    assert_eq!([serf.poll_pruned(), serf.poll_pruned()], [Some("d".into()), None]);
}

/// Agents ignore an intent that is not later than the last one, and their gossip can miss a node.
#[test]
fn a_removal_is_later_than_the_intents_that_the_node_has_missed() {
    let members = [member("s", Mark::Plain), member("d", Mark::Mingle)];
    let last_time = |serf: &mut Serf| {
        let sent = drain(serf).pop().unwrap();
        Message::decode(&sent.payload).unwrap().time().unwrap()
    };
    let (mut node, unaware, _) = cluster_of(&members);

    let gone = Node::among(Config::lan(), local("d", Mark::Mingle), 0, NOW, &members[..1]).unwrap();
    let mut serf = Serf::new(&gone, None, 0);
    serf.merge(&state(unaware.times()[0]));
    serf.leave(NOW, &gone);
    let left = last_time(&mut serf);

    kill(&mut node, &members[1]);
    node.handle(NOW, Input::Command(Command::ForceLeave { request: RequestId(1), name: "d" }));
    let mut serf = unaware.clone();
    serf.force_leave(&node, "d");
    let forced = last_time(&mut serf);

    let mut serf = unaware;
    let address = members[1].address().socket_addr();
    serf.prune(&node, &Forget::new("d", members[1].incarnation, address));
    let pruned = last_time(&mut serf);
    assert!(left < forced && forced < pruned, "{left}, {forced}, {pruned}");
}

#[test]
fn the_clock_catches_up_with_other_agents() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    serf.merge(&state(800));
    serf.leave(NOW, &node);
    assert_eq!(intent(&drain(&mut serf)[0]), (IntentKind::Leave, 800));
}

/// Encodes a query that the other members do not pass on.
fn query(id: u32, name: &str, content: &str, wants_ack: bool, filter: Option<&[u8]>) -> Vec<u8> {
    let mut payload = vec![4];
    let mut writer = Writer::new(&mut payload);
    writer.map(8).str("Addr").bytes(&[10, 0, 0, 9]).str("Port").u64(9).str("ID").u64(id.into());
    writer.str("LTime").u64(3).str("Name").str(name).str("Payload").str(content);
    writer.str("Flags").u64(2 + u64::from(wants_ack)).str("Filters").array(filter.iter().len());
    filter.map(|filter| writer.bytes(filter));
    payload
}

#[test]
fn a_name_conflict_query_is_answered_once() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    for (id, name) in [(1, "m"), (2, "unknown"), (3, "s"), (3, "s")] {
        serf.receive(NOW, &node, &query(id, conflict::QUERY, name, false, None));
    }
    let [Packets { to, payload }] = &drain(&mut serf)[..] else { panic!() };
    assert_eq!(to, &["10.0.0.9:9".parse().unwrap()]);
    let port = member("s", Mark::Plain).address().port;
    let port = [&b"\xa4Port\xcd"[..], &port.to_be_bytes()].concat();
    assert!(payload.windows(port.len()).any(|part| part == port));
}

#[test]
fn a_query_that_selects_the_node_is_acknowledged_and_reaches_the_application_unless_it_is_internal()
{
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    let table: [(_, Option<&[u8]>, _, _); 7] = [
        ("load", None, 1, 1),
        ("load", Some(b"\0\x92\xa1m\xa1x"), 1, 1),
        ("load", Some(b"\0\x91\xa1x"), 0, 0),
        ("load", Some(b"\x01\x81\xa4Expr\xa1("), 0, 0),
        ("load", Some(b""), 0, 0),
        ("_serf_ping", None, 1, 0),
        ("_serf_use-key", None, 1, 1),
    ];
    for (id, (name, filter, responses, notices)) in (0..).zip(table) {
        serf.receive(NOW, &node, &query(id, name, "", true, filter));
        assert_eq!((drain(&mut serf).len(), heard(&mut serf).len()), (responses, notices), "{id}");
    }
    assert_eq!(serf.counters().filters_unread, 2);
}

#[test]
fn a_response_is_relayed_only_to_a_member() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    for (name, expected) in [("s", 1), ("x", 0)] {
        let (to, response) = (member(name, Mark::Plain).address(), b"\x05\x80");
        serf.receive(NOW, &node, &crate::message::Relay { to, name, response }.encode());
        let packets = Packets { to: vec![to.socket_addr()], payload: response.to_vec() };
        assert_eq!(drain(&mut serf), vec![packets; expected]);
    }
}

#[test]
fn floods_of_queries_and_events_are_limited_and_counted() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    for id in 0..300 {
        serf.receive(NOW, &node, &query(id, "load", "", true, None));
    }
    assert_eq!((drain(&mut serf).len(), serf.refused()), (BYTES / QUERY_COST, 44));
    heard(&mut serf);
    let (later, name) = (NOW + Duration::from_secs(1), "n".repeat(1000));
    (1..=200).for_each(|time| serf.receive(later, &node, &event(time, &name)));
    let passed_on = drain(&mut serf).len() as u64;
    assert_eq!((passed_on, serf.refused() - 44, heard(&mut serf).len()), (128, 72, 200));
}

#[test]
fn an_agent_that_joins_later_receives_a_join_intent() {
    let (mut node, mut serf, sent) = cluster_of(&[]);
    assert_eq!(sent, []);
    let mut alive = Vec::new();
    let agent = member("s", Mark::Plain);
    let (address, versions) = (agent.address(), agent.versions());
    let (incarnation, node_name, meta) = (agent.incarnation, agent.name(), agent.meta());
    let claim = mingle_wire::Alive { incarnation, node: node_name, address, meta, versions };
    mingle_wire::Message::Alive(claim).encode(&mut alive);
    let from = address.socket_addr();
    node.handle(NOW, Input::Packet { from, received: NOW, body: &alive });
    serf.advance(NOW, &node);
    assert_eq!(
        drain(&mut serf).iter().map(intent).collect::<Vec<_>>(),
        [(IntentKind::Join, 500 + LEAD)]
    );
}

fn ring(events: &[(u64, &str)], next: u64) -> Vec<u8> {
    let events = events.iter().map(|&(time, name)| EventMessage {
        time,
        name: name.as_bytes(),
        ..EventMessage::default()
    });
    State { times: [1, next, 1], intents: vec![], events: events.collect() }.encode()
}

#[test]
fn an_event_of_a_mingle_node_runs_once_in_whatever_order_its_three_copies_come() {
    let (node, mut sender, _) = cluster_of(&[member("s", Mark::Plain)]);
    let mut sent = UserEvent::new("deploy", "");
    sender.send_event(NOW, &node, &mut sent, true).unwrap();
    sent.from = Some("o".into());
    let [Packets { payload: gossip, .. }] = &drain(&mut sender)[..] else { panic!() };
    for order in ["dgs", "dsg", "gds", "gsd", "sdg", "sgd"] {
        let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
        for copy in order.chars() {
            match copy {
                'd' => serf.take_event(NOW, &node, sent.clone()),
                'g' => serf.receive(NOW, &node, gossip),
                _ => serf.merge(&ring(&[(sent.time, "deploy")], sent.time + 1)),
            }
        }
        let has_sender = |it: &Heard| matches!(it, Heard::Event(event) if event.from.is_some());
        assert_eq!(serf.heard.iter().any(has_sender), !order.starts_with('s'), "{order}");
        assert_eq!(heard(&mut serf), ["deploy"], "{order}");
        assert_eq!(drain(&mut serf).len(), usize::from(!order.starts_with('s')), "{order}");
        // Serf would merge it with an equal event of another sender.
        serf.take_event(NOW, &node, sent.clone());
        assert_eq!(heard(&mut serf), ["deploy"], "{order}");
    }
}

#[test]
fn an_event_that_is_stamped_without_the_node_is_gossiped_at_the_next_advance() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    serf.advance(NOW, &node);
    serf.stamp_event(NOW, &mut UserEvent::new("deploy", ""), true).unwrap();
    assert!(serf.poll_timeout().is_some_and(|due| due <= NOW));
    serf.advance(NOW, &node);
    assert_eq!(drain(&mut serf).len(), 1);
    assert_eq!(serf.poll_timeout(), None);
}

#[test]
fn an_event_whose_sender_never_calls_runs_at_the_timeout_or_when_too_many_wait() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    let gossip = |time| {
        EventMessage { time, name: b"deploy", is_marked: true, ..EventMessage::default() }.encode()
    };
    serf.receive(NOW, &node, &gossip(1));
    assert!(heard(&mut serf).is_empty());
    let due = serf.poll_timeout().unwrap();
    serf.advance(due, &node);
    assert_eq!(heard(&mut serf), ["deploy"]);
    assert_eq!(serf.poll_timeout(), None);
    for time in (2..).take(awaited::MAX_WAITING + 3) {
        serf.receive(due, &node, &gossip(time));
    }
    assert_eq!(heard(&mut serf), ["deploy"; 3]);
}

#[test]
fn events_that_agents_do_not_get_stay_out_of_the_ring_and_hardly_move_the_clock() {
    for (members, last) in [(vec![member("s", Mark::Plain)], 1), (vec![], 1000)] {
        let (node, mut serf, _) = cluster_of(&members);
        for number in 0..1000 {
            let (mut event, is_long) =
                (UserEvent::new("a", vec![0; number % 2 * 500]), number % 2 == 1);
            let fits = serf.send_event(NOW, &node, &mut event, is_long);
            assert_eq!((fits.is_err(), event.is_gossiped), (is_long && last == 1, false));
            serf.take_event(NOW, &node, event);
        }
        assert_eq!((serf.times()[1], heard(&mut serf).len()), (last + 1, 1000));
        assert!(drain(&mut serf).is_empty() && serf.events.iter().next().is_none());
    }
}

#[test]
fn the_events_of_all_senders_count_for_the_pace() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    let mut pause_after = |times: std::ops::Range<u64>| {
        times.for_each(|time| serf.receive(NOW, &node, &event(time, "a")));
        serf.pause(NOW).as_millis()
    };
    assert_eq!([1..65, 65..101, 101..5000].map(&mut pause_after), [0, 360, 1360]);
}

#[test]
fn a_restarted_node_runs_what_it_has_missed_and_nothing_else_even_through_a_seed_that_is_behind() {
    let members = [member("s", Mark::Plain)];
    let (node, mut serf, _) = cluster_of(&members);
    (1..=3).for_each(|time| serf.receive(NOW, &node, &event(time, "old")));
    let Some(Heard::Clocks(stored)) = serf.poll_heard() else {
        panic!("the clocks do not come first")
    };
    let mut serf = Serf::new(&node, Some(stored), 0);
    serf.merge(&ring(&[(1, "old")], 2));
    serf.receive(NOW, &node, &event(2, "old"));
    serf.merge(&ring(
        &[(1, "old"), (2, "old"), (3, "old"), (4, "missed"), (u64::MAX, "forged")],
        5,
    ));
    serf.merge(&ring(&[(1000, "latest")], 1001));
    serf.advance(NOW, &node);
    assert_eq!(heard(&mut serf), ["missed", "484 missed", "latest"]);
}

#[test]
fn of_a_burst_that_may_be_coalesced_only_the_latest_of_each_name_run() {
    let (node, mut serf, _) = cluster_of(&[member("s", Mark::Plain)]);
    let send = |serf: &mut Serf, now, time, name: &str, payload: &[u8]| {
        let event = EventMessage {
            time,
            name: name.as_bytes(),
            payload,
            may_coalesce: true,
            is_marked: false,
        };
        serf.receive(now, &node, &event.encode());
    };
    for (time, name, payload) in
        [(1, "a", b"1"), (4, "a", b"2"), (4, "a", b"3"), (3, "a", b"4"), (2, "b", b"5")]
    {
        send(&mut serf, NOW, time, name, payload);
    }
    assert_eq!((heard(&mut serf).len(), serf.poll_timeout()), (0, Some(NOW + coalescer::QUIET)));
    serf.advance(NOW + coalescer::QUIET, &node);
    assert_eq!(
        (heard(&mut serf).concat(), serf.counters().events_coalesced),
        ("baa".to_owned(), 2)
    );
    (0..6).for_each(|step| {
        send(&mut serf, NOW + coalescer::QUIET * step / 2, 9 + u64::from(step), "a", b"");
    });
    assert_eq!(serf.poll_timeout(), Some(NOW + coalescer::PERIOD));
    for time in [5, 5, 1] {
        let (from, event) = (Some("o".into()), UserEvent::new("c", ""));
        serf.take_event(NOW, &node, UserEvent { time, from, may_coalesce: true, ..event });
    }
    serf.release_events();
    assert_eq!(heard(&mut serf), ["c", "a"]);
}

#[test]
fn a_query_is_repeated_until_it_is_acknowledged_and_each_agent_has_one_last_reaction() {
    let agents = ["a", "b", "c"];
    let (node, mut serf, _) = cluster_of(&agents.map(|name| member(name, Mark::Plain)));
    let (name, timeout) = ("load".to_owned(), Duration::from_secs(10));
    let question = Question { id: 7, time: 3, name, payload: Vec::new(), timeout, relays: 0 };
    let long = Question { payload: vec![0; 1000], ..question.clone() };
    assert_eq!(serf.ask(NOW, &node, long, [].into_iter()).unwrap_err().limit, 1024);
    serf.ask(NOW, &node, question, agents.map(Into::into)).unwrap();
    assert_eq!(drain(&mut serf).len(), 3);
    let answer = Some(&b"1"[..]);
    for (id, from, answer) in
        [(7, "a", answer), (7, "a", answer), (7, "b", None), (7, "x", answer), (8, "c", answer)]
    {
        serf.receive(NOW, &node, &Response { time: 3, id, from, answer }.encode());
    }
    while let Some(due) = serf.poll_timeout() {
        assert!(due <= NOW + timeout);
        serf.advance(due, &node);
    }
    let again = Vec::from_iter(drain(&mut serf).into_iter().flat_map(|it| it.to));
    assert_eq!(
        again,
        [member("c", Mark::Plain).address().socket_addr(); asking::MAX_SENDS as usize - 1]
    );
    let replies = std::iter::from_fn(|| serf.poll_reply())
        .map(|it| format!("{} {:?}", it.member, it.reaction));
    assert_eq!(
        Vec::from_iter(replies),
        ["a Acknowledged", "a Answered([49])", "b Acknowledged", "b Silent", "c Unreached"]
    );
    assert_eq!((serf.counters().responses_unasked, serf.is_asking(7)), (3, false));
}

#[test]
fn coordinates_and_states_end_with_the_last_agent() {
    let agent = member("s", Mark::Plain);
    let (mut node, mut serf, _) = cluster_of(std::slice::from_ref(&agent));
    let first = serf.poll_ack_payload().unwrap();
    assert_eq!(serf.poll_ack_payload(), None);
    serf.measured("s", Duration::from_millis(20), &first);
    assert!(
        serf.poll_ack_payload().is_some_and(|moved| moved != first && moved.len() == first.len())
    );
    assert_eq!(serf.coordinates(&node).unwrap().len(), 2);
    kill(&mut node, &agent);
    node.handle(NOW, Input::Command(Command::Forget { request: RequestId(1), name: "s" }));
    serf.advance(NOW, &node);
    assert_eq!((serf.poll_ack_payload(), serf.coordinates(&node)), (Some(Vec::new()), None));
    assert_eq!([NOW, NOW + LINGER].map(|now| serf.state(now, &node).is_some()), [true, false]);
}

#[test]
fn a_node_that_knows_no_agent_yet_takes_only_what_is_certainly_an_event_of_one() {
    let (node, mut serf, _) = cluster_of(&[member("o", Mark::Mingle)]);
    serf.receive(NOW, &node, &event(1, "of an application"));
    serf.receive(
        NOW,
        &node,
        &EventMessage { time: 1, name: b"first", ..EventMessage::default() }.encode(),
    );
    assert_eq!((heard(&mut serf), drain(&mut serf).len()), (vec!["first".to_owned()], 1));
}
