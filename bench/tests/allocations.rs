//! Limits on the memory of a node: no allocations for known claims, and few bytes for each member.

use allocation_counter::measure;
use std::time::Duration;

use mingle_bench::{CLAIMS, META, Ours, Subject, chosen};
use mingle_catalogue::{Catalogue, Check, Member, Offer, Presence, Service, Status};
use mingle_proto::{
    Command, Config, Event, ExchangeId, Input, Instant, Local, Node, Output, RequestId, Room, Rules,
};
use mingle_wire::memberlist::{ViewNote, messages};
use mingle_wire::{Ack, Dead, Incarnation, Message};

const MAX_MEMBER_BYTES: usize = 96;
/// Includes the name in the tombstone, and the removed member's slot in the table, which is reused
/// for the next member.
const MAX_TOMBSTONE_BYTES: usize = 256;

#[test]
fn a_ping_without_new_claims_allocates_nothing() {
    for rules in [Rules::MINGLE, Rules::MEMBERLIST] {
        for claims in [0, CLAIMS] {
            let mut node = Ours::new(1_000, rules);
            let pings: Vec<_> =
                (0..100).map(|round| node.known(&chosen(round, 1_000)[..claims])).collect();
            // The first ping may allocate buffers that the others reuse.
            node.take(&pings[0]);
            let info = measure(|| pings.iter().for_each(|ping| node.take(ping)));
            assert_eq!(info.count_total, 0, "{claims} claims by {rules:?}: {info:?}");
        }
    }
}

#[test]
fn a_known_member_costs_little_beyond_its_name_and_meta() {
    let mut empty = None;
    let before = measure(|| empty = Some(Ours::new(1, Rules::MINGLE).into_node())).bytes_current;
    for members in [1_000, 10_000] {
        let mut full: Option<Node> = None;
        let after = measure(|| full = Some(Ours::new(members, Rules::MINGLE).into_node()));
        let grown = usize::try_from(after.bytes_current - before).expect("it grows");
        let others = full.iter().flat_map(Node::members).skip(1);
        let names: usize = others.map(|member| member.name().len() + META.len()).sum();
        let each = (grown - names).div_ceil(members - 1);
        println!("{members} members: {each} bytes each beyond name and meta");
        assert!(each <= MAX_MEMBER_BYTES, "{each} bytes for each of {members} members");
    }
}

/// The peak includes the seed's message, and the node's copy of it.
#[test]
fn a_node_that_joins_100_000_members_needs_less_than_30_mb() {
    const MEMBERS: usize = 100_000;
    let seed = Ours::new(MEMBERS, Rules::MINGLE);
    let (local, mut buffer) = (seed.node().local(), Vec::new());
    let mut joined = None;
    let info = measure(|| {
        let local = Local { meta: META.into(), ..Local::new(local.name(), local.address()) };
        let mut now = Instant::ORIGIN;
        let mut node = Node::new(Config::lan(), local, 1, now).expect("the defaults are valid");
        let mut step = |node: &mut Node, now, input: Input<'_>| {
            node.handle(now, input);
            while node.poll_output(Room::of_packet(1400), &mut buffer).is_some() {}
        };
        let join = Command::Join { request: RequestId(1), to: ([10, 255, 0, 1], 7946).into() };
        step(&mut node, now, Input::Command(join));
        let exchange = ExchangeId::Ours(0);
        step(&mut node, now, Input::ExchangeMessage { exchange, body: &seed.view() });
        while node.is_taking_view() {
            now = node.poll_timeout().expect("a piece is due");
            step(&mut node, now, Input::Timeout);
        }
        joined = Some(node);
    });
    assert_eq!(joined.map(|node| node.live_count()), Some(MEMBERS));
    println!("{} bytes at the peak, {} afterwards", info.bytes_max, info.bytes_current);
    assert!(info.bytes_max < 30_000_000, "{info:?}");
}

/// Fires the due timers. If the node sends a ping, returns the pinged address and the body of the
/// ack.
fn probe(node: &mut Node, now: Instant, note: ViewNote) -> Option<(std::net::SocketAddr, Vec<u8>)> {
    let (mut buffer, mut answer) = (Vec::new(), None);
    node.handle(now, Input::Timeout);
    while let Some(output) = node.poll_output(Room::of_packet(1400), &mut buffer) {
        let Output::Packet { to, .. } = output else { continue };
        if let Some(Ok(Message::Ping(ping))) = messages(&buffer).next() {
            let mut payload = Vec::new();
            note.append(&mut payload);
            let mut body = Vec::new();
            Message::Ack(Ack { seq: ping.seq, payload: &payload }).encode(&mut body);
            answer = Some((to, body));
        }
    }
    answer
}

/// The ack carries a note about the peer's view, and the round-trip time is measured.
#[test]
fn the_ack_of_a_probe_allocates_only_its_event() {
    let mut node = Ours::new(1_000, Rules::MINGLE).into_node();
    let note = ViewNote { fingerprint: node.view_fingerprint(), settled: true };
    let mut now = Instant::from_millis(1);
    let (mut answered, mut compared) = (0, 0);
    let mut buffer = Vec::with_capacity(1400);
    while answered < 100 {
        now = node.poll_timeout().expect("the node probes").max(now);
        let Some((from, body)) = probe(&mut node, now, note) else { continue };
        let received = now + Duration::from_millis(1);
        let mut pongs = 0;
        let info = measure(|| {
            node.handle(received, Input::Packet { from, received, body: &body });
            while let Some(output) = node.poll_output(Room::of_packet(1400), &mut buffer) {
                pongs += u64::from(matches!(output, Output::Event(Event::Pong { .. })));
            }
        });
        assert_eq!(info.count_total, pongs, "{info:?}");
        now = received;
        answered += pongs;
        compared += 1 - pongs;
    }
    assert_eq!(compared, 1, "only the comparison after the join has no event");
    let (same, reported) = node.agreement();
    assert!(same == reported && reported > 10, "{same} of {reported} members agree");
}

#[test]
fn a_tombstone_costs_little() {
    const MEMBERS: usize = 10_000;
    let mut empty = None;
    let alone = measure(|| empty = Some(Ours::new(1, Rules::MINGLE).into_node())).bytes_current;
    let mut full: Option<Node> = None;
    let after = measure(|| {
        let mut ours = Ours::new(MEMBERS, Rules::MINGLE);
        for name in (1..MEMBERS).map(|member| format!("node-{member:05}")) {
            let mut body = Vec::new();
            let dead = Dead { incarnation: Incarnation::FIRST, node: &name, from: &name };
            Message::Dead(dead).encode(&mut body);
            ours.take(&body);
        }
        let mut node = ours.into_node();
        let later = Instant::from_millis(1000) + Config::lan().reap_time;
        let mut buffer = Vec::new();
        while node.poll_timeout().is_some_and(|at| at <= later) {
            node.handle(later, Input::Timeout);
            while node.poll_output(Room::of_packet(1400), &mut buffer).is_some() {}
        }
        full = Some(node);
    });
    let node = full.expect("it was just made");
    assert_eq!((node.member_count(), node.buried()), (1, MEMBERS - 1));
    let grown = usize::try_from(after.bytes_current - alone).expect("it grows");
    let each = grown / (MEMBERS - 1);
    println!("{each} bytes for each tombstone, with its name and the room that its member had");
    assert!(each <= MAX_TOMBSTONE_BYTES, "{each} bytes");
}

/// Each of 5,000 members offers ten of 100 services, with a tag and an entry of metadata.
#[test]
fn a_catalogue_of_50_000_instances_needs_less_than_30_mb() {
    let ip = [10, 0, 0, 1].into();
    for kinds in [10, 5_000] {
        let mut kept = None;
        let info = measure(|| {
            let mut here = Catalogue::new("here", ip, 1);
            for member in 0..5_000 {
                let now = Duration::from_secs(member);
                let service = |number| {
                    let name = format!("service-{}", member % 10 * 10 + number);
                    let service = Service::new(&name, 8000).tag("primary");
                    (service.meta("build", (member % kinds).to_string()), Status::Passing)
                };
                let check = |(Service { id, .. }, status)| {
                    (Check::new(&format!("service:{id}"), Some(&id), "tcp"), status)
                };
                let offer = Offer::new((0..10).map(service))
                    .and_then(|offer| offer.with_checks((0..10).map(service).map(check)))
                    .expect("it is valid");
                let (name, tag) = (format!("node-{member}"), offer.tag());
                let mut owner = Catalogue::new(&name, ip, 1);
                owner.offer(now, offer);
                here.handle_member(now, Member::new(&name, ip, Presence::Alive, tag.as_deref()));
                while let Some(mingle_catalogue::Output::Fetch(fetch)) = here.poll_output(now) {
                    here.handle_definitions(now, &fetch, owner.definitions(&fetch.hashes));
                }
            }
            assert_eq!(here.services().map(|(_, all)| all.len()).sum::<usize>(), 50_000);
            kept = Some(here);
        });
        println!("{kinds} different lists: {} bytes", info.bytes_max);
        assert!(info.bytes_max < 30_000_000, "{kinds} different lists: {info:?}");
    }
}
