//! Limits on what a node sends to others, and on what it stores about them.

use std::time::Duration;

use mingle_proto::{Change, Command, Config, Counter, Instant, Local, Recipient, RequestId};
use mingle_wire::{
    Alive, Dead, Delegate, Incarnation, Mark, Message, State, Suspect, Versions, memberlist,
};

use crate::world::{Carrier, World, address, count, name, random_probes};

const SECOND: Duration = Duration::from_secs(1);

fn incarnation(number: u32) -> Incarnation {
    Incarnation::new(number).unwrap()
}

fn inject(world: &mut World, node: usize, message: &Message<'_>) {
    let mut body = Vec::new();
    message.encode(&mut body);
    world.inject(node, address(200), &body);
}

/// Sends a node alive messages about members that do not exist.
fn announce_strangers(
    world: &mut World,
    node: usize,
    strangers: std::ops::Range<usize>,
    meta: &[u8],
) {
    let versions = world.nodes[node].local().versions();
    for stranger in strangers {
        let (node_name, incarnation) = (&name(stranger), Incarnation::FIRST);
        let address = address(stranger % 200).into();
        let alive = Alive { incarnation, node: node_name, address, meta, versions };
        inject(world, node, &Message::Alive(alive));
    }
}

#[test]
fn an_isolated_node_accuses_eight_members_and_then_one_in_five_intervals() {
    let config = Config { awareness_max_multiplier: 1, ..random_probes() };
    let mut world = World::joined(20, &config);
    let before = count(&world, 0, Counter::SuspicionsRaised);
    world.set_rule(|from, to, carrier| to != 0 && (from != 0 || carrier == Carrier::Packet));
    world.run(20 * SECOND);
    let accusations = count(&world, 0, Counter::SuspicionsRaised) - before;
    assert!((8..=12).contains(&accusations), "{accusations}");
    assert!(count(&world, 0, Counter::AccusationsWithheld) > 3);
}

#[test]
fn accusations_of_dead_members_do_not_count_towards_the_limit() {
    let config = Config {
        awareness_max_multiplier: 1,
        suspicion_mult: 1,
        suspicion_max_timeout_mult: 1,
        ..random_probes()
    };
    let mut world = World::new(1, &config);
    announce_strangers(&mut world, 0, 1..31, b"");
    world.run(60 * SECOND);
    assert!((1..31).all(|dead| world.state(0, dead) == Some(State::Dead)));
    assert_eq!(count(&world, 0, Counter::AccusationsWithheld), 0);
}

#[test]
fn only_the_members_that_died_last_are_kept() {
    let config = Config { max_gone: 2, ..Config::lan() };
    let mut world = World::joined(6, &config);
    for node in [5, 4, 3] {
        world.up[node] = false;
        world.run(40 * SECOND);
    }
    for viewer in 0..3 {
        let kept = [5, 4, 3].map(|gone| world.state(viewer, gone));
        assert_eq!(kept, [None, Some(State::Dead), Some(State::Dead)]);
        assert_eq!(count(&world, viewer, Counter::ReapedEarly), 1);
        assert_eq!(world.changes(viewer, 5).last(), Some(&Change::Reaped));
    }
}

#[test]
fn in_a_full_table_a_new_member_replaces_a_dead_one() {
    let config = Config { max_members: 3, ..Config::lan() };
    let mut world = World::joined(3, &config);
    world.up[2] = false;
    world.run(40 * SECOND);
    assert_eq!(world.state(0, 2), Some(State::Dead));
    let late = world.add(&config, Local::new(name(3), address(3).into()));
    world.join(late, 0);
    world.run(5 * SECOND);
    assert_eq!((world.state(0, 2), world.state(0, 3)), (None, Some(State::Alive)));
    assert_eq!(count(&world, 0, Counter::MembersRefused), 0);
}

#[test]
fn a_node_sends_at_most_32_corrections_per_second() {
    let mut world = World::new(2, &Config::lan());
    announce_strangers(&mut world, 0, 2..102, b"");
    announce_strangers(&mut world, 1, 2..102, b"");
    for gone in 2..102 {
        let (incarnation, node) = (incarnation(5), &name(gone));
        inject(&mut world, 0, &Message::Dead(Dead { incarnation, node, from: "n1" }));
    }
    // Node 1 must not hear of the deaths by gossip.
    world.set_rule(|_, _, carrier| carrier == Carrier::Stream);
    world.run(SECOND / 2);
    world.join(1, 0);
    world.run(SECOND / 2);
    assert_eq!(count(&world, 0, Counter::Corrections), 32);
}

#[test]
fn a_correction_is_not_longer_than_the_corrected_claim() {
    let config = Config { probe_interval: 1000 * SECOND, ..Config::lan() };
    let mut world = World::new(1, &config);
    let versions = world.nodes[0].local().versions();
    let alive = |number, meta| Alive {
        incarnation: incarnation(number),
        node: "n1",
        address: address(1).into(),
        meta,
        versions,
    };
    inject(&mut world, 0, &Message::Alive(alive(5, &[7; 100])));
    for (meta, corrections) in [(&[][..], 0), (&[1; 100], 1)] {
        let mut body = Vec::new();
        Message::Alive(alive(4, meta)).encode(&mut body);
        world.run(2 * SECOND);
        world.inject(0, address(1), &body);
        assert_eq!(count(&world, 0, Counter::Corrections), corrections);
    }
}

#[test]
fn a_member_that_shortens_claims_is_corrected_within_the_length_of_its_own() {
    let config = Config { probe_interval: 1000 * SECOND, ..Config::lan() };
    let mut world = World::new(1, &config);
    announce_strangers(&mut world, 0, 1..2, b"");
    let (incarnation, node) = (Incarnation::FIRST, &name(1));
    inject(&mut world, 0, &Message::Dead(Dead { incarnation, node, from: "n0" }));
    let versions = world.nodes[0].local().versions();
    let alive = Alive { incarnation, node, address: address(1).into(), meta: &[], versions };
    let mut claim = Vec::new();
    Message::Alive(alive).encode(&mut claim);
    // The first packet has a forged source, because only other members shorten this claim.
    for (writer, corrections) in [(2, 0), (1, 1)] {
        let mut body = Vec::new();
        memberlist::write_short_claims([&*claim].into_iter(), address(writer).into(), &mut body);
        world.run(2 * SECOND);
        world.packets.clear();
        world.inject(0, address(1), &body);
        assert_eq!(count(&world, 0, Counter::Corrections), corrections);
        let mut sent = world.packets.iter().flat_map(|it| memberlist::split(&it.3));
        assert!(sent.all(|part| part.unwrap().len() <= body.len()));
    }
}

#[test]
fn a_node_with_a_long_name_can_correct_one_with_a_short_name() {
    let config = Config { probe_interval: 1000 * SECOND, ..Config::lan() };
    let mut world = World::new(0, &config);
    let long = "n".repeat(100);
    world.add(&config, Local::new(&*long, address(0).into()));
    announce_strangers(&mut world, 0, 1..2, b"");
    let node = &name(1);
    let dead = Dead { incarnation: Incarnation::FIRST, node, from: &long };
    inject(&mut world, 0, &Message::Dead(dead));
    world.run(SECOND);
    world.packets.clear();
    let versions = world.nodes[0].local().versions();
    let (incarnation, address) = (Incarnation::FIRST, address(1));
    let alive = Alive { incarnation, node, address: address.into(), meta: &[], versions };
    let mut body = Vec::new();
    Message::Alive(alive).encode(&mut body);
    world.inject(0, address, &body);
    let expected = Message::Suspect(Suspect { incarnation, node, from: "" });
    let is_correction = |body: &[u8]| memberlist::messages(body).next() == Some(Ok(expected));
    assert!(world.packets.iter().any(|(_, _, _, body)| is_correction(body)), "{:?}", world.packets);
}

/// Returns the sizes of the gossip packets that node 0 sent, grouped by time.
fn gossip(world: &World) -> Vec<(Instant, Vec<usize>)> {
    let mut ticks: Vec<(Instant, Vec<usize>)> = Vec::new();
    for (at, from, _, body) in &world.packets {
        let first = memberlist::messages(body).next();
        if *from != 0 || !matches!(first, Some(Ok(Message::Alive(_)))) {
            continue;
        }
        match ticks.last_mut() {
            Some((last, lengths)) if last == at => lengths.push(body.len()),
            _ => ticks.push((*at, vec![body.len()])),
        }
    }
    ticks
}

#[test]
fn one_packet_of_gossip_in_three_is_small() {
    let mut world = World::joined(4, &Config::lan());
    announce_strangers(&mut world, 0, 10..40, &[1; 100]);
    world.packets.clear();
    world.run(SECOND / 2);
    let ticks = gossip(&world);
    assert_eq!(ticks.len(), 2);
    for (_, mut lengths) in ticks {
        lengths.sort_unstable();
        assert_eq!(lengths.len(), 3);
        assert!(lengths[0] <= 508 && lengths[1] > 508, "{lengths:?}");
    }
}

#[test]
fn under_load_gossip_has_twice_the_fan_out_and_half_the_transmits() {
    let mut world = World::joined(10, &Config::lan());
    let sent = count(&world, 0, Counter::ClaimsSent);
    assert!(!world.nodes[0].is_busy());
    announce_strangers(&mut world, 0, 10..510, &[1; 100]);
    assert!(world.nodes[0].is_busy());
    world.packets.clear();
    world.run(SECOND / 2);
    let ticks = gossip(&world);
    assert!(ticks.iter().all(|(_, lengths)| lengths.len() == 6), "{ticks:?}");
    while world.nodes[0].is_busy() {
        world.run(SECOND / 10);
    }
    let (waiting, sent) = (world.nodes[0].queued(), count(&world, 0, Counter::ClaimsSent) - sent);
    // Each claim goes out six times instead of twelve. Suspicions replace some of them.
    let done = 500_u64.saturating_sub(waiting as u64);
    assert!(sent >= 6 * done && sent < 9 * 500, "{sent} claims sent, {waiting} wait");
}

#[test]
fn a_burst_of_claims_is_sent_less_often_unless_a_member_could_miss_one_unnoticed() {
    let transmits_after = |strangers: usize, message: Option<Message<'_>>| {
        let mut world = World::joined(2, &Config::lan());
        world.run(10 * SECOND);
        announce_strangers(&mut world, 0, 10..10 + strangers, b"");
        message.iter().for_each(|message| inject(&mut world, 0, message));
        world.nodes[0].transmits()
    };
    assert_eq!([4, 16, 17, 120].map(|count| transmits_after(count, None)), [4, 8, 6, 6]);
    let (node, address) = (&name(10), address(10).into());
    let accused = Suspect { incarnation: incarnation(1), node, from: "a" };
    assert_eq!(transmits_after(120, Some(Message::Suspect(accused))), 12);
    let versions = Versions::current(Delegate::SERF, Mark::Plain);
    let foreign = Alive { incarnation: incarnation(2), node, address, meta: b"", versions };
    assert_eq!(transmits_after(120, Some(Message::Alive(foreign))), 12);
}

#[test]
fn a_duplicate_claim_is_evaluated_again_after_the_member_has_changed() {
    let mut world = World::new(1, &Config::lan());
    announce_strangers(&mut world, 0, 20..40, b"");
    let node = &name(20);
    let accused = Message::Suspect(Suspect { incarnation: incarnation(1), node, from: "a" });
    for _ in 0..3 {
        inject(&mut world, 0, &accused);
    }
    assert_eq!(count(&world, 0, Counter::ClaimsKnown), 2);
    let (address, versions) = (address(20).into(), world.nodes[0].local().versions());
    let alive = Alive { incarnation: incarnation(2), node, address, meta: b"", versions };
    inject(&mut world, 0, &Message::Alive(alive));
    inject(&mut world, 0, &accused);
    assert_eq!(count(&world, 0, Counter::ClaimsStale), 1);
}

#[test]
fn user_messages_and_gossip_do_not_delay_each_other() {
    let mut world = World::joined(10, &Config::lan());
    announce_strangers(&mut world, 0, 10..510, &[1; 100]);
    world.packets.clear();
    let payload = &[7; 1200][..];
    for number in 0..50 {
        let (request, to) = (RequestId(1000 + number), Recipient::Member("n1"));
        world.command(0, Command::Send { request, to, payload });
    }
    let is_it = |body: &[u8]| {
        let is_user = |message: &Result<Message<'_>, _>| *message == Ok(Message::User(payload));
        memberlist::messages(body).any(|message| is_user(&message))
    };
    assert_eq!(world.packets.iter().filter(|(.., body)| is_it(body)).count(), 50, "at once");
    world.run(SECOND / 2);
    let ticks = gossip(&world);
    assert_eq!(ticks.len(), 2);
    assert!(ticks.iter().all(|(_, lengths)| lengths.len() == 6), "gossip is unaffected: {ticks:?}");
}
