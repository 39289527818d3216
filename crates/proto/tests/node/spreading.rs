//! Application broadcasts: which members receive them, how often, and what the origin learns.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::{
    Command, Config, Counter, Done, Event, Local, Node, RequestError, RequestId, Room,
};
use mingle_wire::native::{Native, Part, Spread};
use mingle_wire::{Delegate, Mark, SECOND_DIALECT, Versions};

use crate::world::{Carrier, World, address, count, name, results};

const REQUEST: RequestId = RequestId(7);

fn broadcast(world: &mut World, node: usize, payload: &[u8]) {
    world.command(node, Command::Broadcast { request: REQUEST, payload });
}

/// Returns how many times each node has received the broadcast with this payload.
fn received(world: &World, expected: &[u8]) -> BTreeMap<usize, u32> {
    let mut received = BTreeMap::new();
    for (_, node, event) in &world.events {
        if let Event::Broadcast { origin, payload, .. } = event {
            assert_eq!((&**origin, &**payload), (name(0).as_str(), expected));
            *received.entry(*node).or_default() += 1;
        }
    }
    received
}

fn assert_all_others_received_once(world: &World, payload: &[u8]) {
    let received = received(world, payload);
    assert!(!received.contains_key(&0) && received.len() == world.nodes.len() - 1, "{received:?}");
    assert!(received.values().all(|&times| times == 1), "{received:?}");
}

fn native_packets(world: &World) -> usize {
    world.packets.iter().filter(|(.., body)| body[0] == SECOND_DIALECT).count()
}

#[test]
fn a_broadcast_reaches_every_member_once_and_its_origin_learns_that() {
    let mut world = World::joined(100, &Config::lan());
    broadcast(&mut world, 0, b"hello");
    // Three hops to the last member and three back, each of one millisecond.
    world.run(Duration::from_millis(6));
    assert_all_others_received_once(&world, b"hello");
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 99, of: 99 })]);
    // Each member receives one packet and sends one answer. Those that forward it send two.
    let packets = native_packets(&world);
    assert!((2 * 99..3 * 99).contains(&packets), "{packets}");
    assert_eq!(count(&world, 50, Counter::BroadcastsReceived), 1);
}

#[test]
fn all_members_take_turns_in_forwarding_broadcasts() {
    let mut world = World::joined(40, &Config::lan());
    for _ in 0..50 {
        broadcast(&mut world, 0, b"x");
        world.run(Duration::from_millis(10));
    }
    let mut sent = vec![0_u32; 40];
    for (_, node, _, body) in &world.packets {
        sent[*node] += u32::from(matches!(Native::decode(body), Ok(Native::Spread(_))));
    }
    assert_eq!(sent[0], 50 * 8);
    assert!(sent[1..].iter().all(|&sent| (5..100).contains(&sent)), "{sent:?}");
}

#[test]
fn lost_broadcast_packets_are_sent_again() {
    let mut world = World::joined(60, &Config::lan());
    let lost = std::cell::Cell::new(0_u32);
    world.set_rule(move |_, _, carrier| {
        lost.set(lost.get() + 1);
        carrier == Carrier::Stream || !lost.get().is_multiple_of(5)
    });
    broadcast(&mut world, 0, b"hello");
    world.run(Duration::from_secs(5));
    assert_all_others_received_once(&world, b"hello");
    let [Ok(Done::Broadcast { reached, of: 59 })] = results(&world, 0)[..] else {
        panic!("{:?}", results(&world, 0))
    };
    assert!(reached > 40, "members whose answers are lost are not counted: {reached}");
}

#[test]
fn a_lost_result_of_a_relay_is_requested_again() {
    let mut world = World::joined(24, &Config::lan());
    broadcast(&mut world, 0, b"hello");
    // The relays accept their parts after one hop, and send their results after three.
    world.run(Duration::from_millis(2));
    world.set_rule(|_, to, _| to != 0);
    world.run(Duration::from_millis(3));
    world.heal();
    assert_eq!(results(&world, 0), []);
    world.run(Config::lan().probe_timeout + Duration::from_millis(5));
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 23, of: 23 })]);
    assert_eq!(count(&world, 0, Counter::BroadcastsRerouted), 0);
    assert_all_others_received_once(&world, b"hello");
}

#[test]
fn the_part_of_a_dead_member_is_given_to_others() {
    let mut world = World::joined(60, &Config::lan());
    for gone in (5..60).step_by(5) {
        world.up[gone] = false;
    }
    broadcast(&mut world, 0, b"hello");
    world.run(Duration::from_secs(4));
    let received = received(&world, b"hello");
    assert!(
        received.values().all(|&times| times == 1) && received.len() == 59 - 11,
        "{received:?}"
    );
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 59 - 11, of: 59 })]);
    let rerouted: u64 = (0..60).map(|node| count(&world, node, Counter::BroadcastsRerouted)).sum();
    assert!(rerouted >= 11, "{rerouted}");
}

#[test]
fn a_relay_that_knows_few_members_keeps_a_broadcast_from_none() {
    let config = Config::lan();
    for relay in 1..20 {
        let mut world = World::joined(100, &config);
        let local = Local::new(name(relay), address(relay).into());
        // It has restarted, and knows nobody yet.
        world.nodes[relay] = Node::new(config.clone(), local, 1, world.now).unwrap();
        broadcast(&mut world, 0, b"hello");
        world.run(Duration::from_millis(20));
        assert_all_others_received_once(&world, b"hello");
        assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 99, of: 99 })]);
    }
}

#[test]
fn a_relay_that_resumes_after_minutes_repeats_no_broadcast() {
    let mut world = World::joined(2, &Config::lan());
    let mut arrives = |number, pause| {
        let first = Part::place_of("n1");
        let (part, mut body) = (Part { first, last: first }, Vec::new());
        let spread = Spread { ticket: 9, part, origin: "n0", number, payload: b"x" };
        Native::Spread(spread).encode(&mut body);
        world.run(Duration::from_secs(pause));
        world.events.clear();
        world.inject(1, address(0), &body);
        !received(&world, b"x").is_empty()
    };
    assert!(arrives(u64::MAX, 0) && arrives(1, 0) && arrives(0, 19), "broadcasts may overtake");
    for number in 2..40 {
        assert!(arrives(number, number % 7 * 8));
        assert!(!arrives(u64::MAX, 0) && !arrives(number / 2, 1), "{number}");
    }
    assert!(arrives(1 << 63, 0), "the origin has restarted");
}

#[test]
fn only_mingle_nodes_receive_broadcasts() {
    let config = Config::lan();
    let mut world = World::new(3, &config);
    let versions = Versions::ours(Delegate::NONE, Mark::Plain);
    world.add(&config, Local { versions, ..Local::new(name(3), address(3).into()) });
    for node in 1..4 {
        world.join(node, 0);
    }
    world.run(Duration::from_secs(10));
    world.events.clear();
    broadcast(&mut world, 0, b"hello");
    world.run(Duration::from_secs(1));
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 2, of: 2 })]);
    assert!(!received(&world, b"hello").contains_key(&3));
}

#[test]
fn a_broadcast_of_a_lone_node_completes_at_once() {
    let mut world = World::new(1, &Config::lan());
    broadcast(&mut world, 0, b"hello");
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 0, of: 0 })]);
}

#[test]
fn the_longest_broadcast_fits_into_the_smallest_packet() {
    let mut world = World::joined(3, &Config::lan());
    let limit = Room::LEAST - 23 - name(0).len();
    broadcast(&mut world, 0, &vec![1; limit]);
    broadcast(&mut world, 0, &vec![1; limit + 1]);
    world.run(Duration::from_secs(1));
    let longest = world.packets.iter().map(|(.., body)| body.len()).max().unwrap();
    assert_eq!(longest, Room::LEAST);
    let remedy = "send it to each member on a stream";
    let refused = RequestError::TooLong { length: limit + 1, limit, remedy };
    let all = [Err(refused), Ok(Done::Broadcast { reached: 2, of: 2 })];
    assert_eq!(results(&world, 0), all);
}

#[test]
fn a_leaving_node_receives_broadcasts_but_does_not_forward_them() {
    let mut world = World::joined(3, &Config::lan());
    world.command(1, Command::Leave { request: RequestId(1) });
    let first = Part::place_of("n1");
    let everybody = Part { first, last: first.wrapping_sub(1) };
    let spread = Spread { ticket: 9, part: everybody, origin: "n0", number: 4, payload: b"x" };
    let mut body = Vec::new();
    Native::Spread(spread).encode(&mut body);
    let before = native_packets(&world);
    world.inject(1, address(0), &body);
    assert_eq!(received(&world, b"x"), BTreeMap::from([(1, 1)]));
    assert_eq!(native_packets(&world), before);
    assert_eq!(count(&world, 1, Counter::BroadcastsNotPassed), 1);
}

#[test]
fn unexpected_answers_change_nothing() {
    let mut world = World::joined(2, &Config::lan());
    for answer in [Native::Taken { ticket: 3 }, Native::Through { ticket: 3, reached: 9 }] {
        let mut body = Vec::new();
        answer.encode(&mut body);
        world.inject(0, address(1), &body);
    }
    assert_eq!(count(&world, 0, Counter::AnswersUnasked), 2);
    assert_eq!(world.events.len(), 0);
}
