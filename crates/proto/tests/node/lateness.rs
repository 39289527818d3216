//! A node whose timers are late adds no load, and still finds members that have failed.

use std::time::Duration;

use mingle_proto::{Command, Config, Counter, RequestId};
use mingle_wire::native::{Native, Part, Spread, UrgentClaim};
use mingle_wire::{Dead, Incarnation, Message, State, Suspect, memberlist};

use crate::world::{World, address, count, name};

const MILLI: Duration = Duration::from_millis(1);

/// Lets the first node run only once in each `pause`.
fn stutter(world: &mut World, pause: Duration, times: u32) {
    for _ in 0..times {
        world.run_without(0, pause);
        world.run(Duration::ZERO);
    }
}

#[test]
fn a_delay_counts_from_a_quarter_of_the_probe_interval() {
    for (lag, score) in [(240, 0), (260, 1)] {
        let mut world = World::joined(4, &Config::lan());
        let due = world.nodes[0].poll_timeout().unwrap();
        world.run_without(0, due.since(world.now) + lag * MILLI);
        world.run(Duration::ZERO);
        assert_eq!(world.nodes[0].health(), score, "after {lag} ms");
        assert_eq!(count(&world, 0, Counter::LateWakeups), 0);
    }
}

#[test]
fn a_node_that_is_always_late_still_declares_a_member_dead() {
    for pause in [300, 450, 700, 950] {
        let mut world = World::joined(2, &Config::lan());
        world.up[1] = false;
        stutter(&mut world, pause * MILLI, 60_000 / pause);
        assert_eq!(world.state(0, 1), Some(State::Dead), "with pauses of {pause} ms");
    }
}

/// Makes the timers of the first node fire 600 ms late, this many times.
fn delay(world: &mut World, times: u32) {
    for _ in 0..times {
        let due = world.nodes[0].poll_timeout().unwrap();
        world.run_without(0, due.since(world.now) + 600 * MILLI);
        world.run(20 * MILLI);
    }
}

#[test]
fn three_delays_keep_the_health_score_up_for_twenty_intervals() {
    for (delays, is_raised) in [(2, false), (3, true)] {
        let mut world = World::joined(4, &Config::lan());
        delay(&mut world, delays);
        world.run(12_000 * MILLI);
        assert_eq!(world.nodes[0].health() > 0, is_raised, "after {delays} delays");
        world.run(12_000 * MILLI);
        assert_eq!(world.nodes[0].health(), 0);
    }
}

#[test]
fn a_starved_node_postpones_its_verdict_about_a_paused_member_but_not_an_unreachable_one() {
    for is_reachable in [true, false] {
        let if_starved = if is_reachable { State::Suspect } else { State::Dead };
        for (delays, state) in [(2, State::Dead), (3, if_starved)] {
            let mut world = World::joined(2, &Config::lan());
            delay(&mut world, delays);
            world.up[1] = false;
            world.set_rule(move |_, _, _| is_reachable);
            world.run(14_000 * MILLI);
            assert_eq!(world.state(0, 1), Some(state), "{delays} delays, {is_reachable}");
            world.run(12_000 * MILLI);
            assert_eq!(world.state(0, 1), Some(State::Dead));
        }
    }
}

#[test]
fn a_starved_node_does_not_take_late_responses_for_packet_loss() {
    for (delays, withdraws) in [(2, true), (3, false)] {
        let mut world = World::joined(17, &Config::lan());
        for accusation in 1..=3 {
            world.run(6_000 * MILLI);
            if accusation == 3 {
                delay(&mut world, delays);
                world.run(2_000 * MILLI);
                world.far.extend((5..17).map(|node| (node, 400 * MILLI)));
            }
            let (incarnation, mut body) = (world.nodes[0].local_incarnation(), Vec::new());
            Message::Suspect(Suspect { incarnation, node: "n0", from: "n1" }).encode(&mut body);
            world.inject(0, address(1), &body);
        }
        world.run(1_000 * MILLI);
        assert_eq!(world.nodes[0].rest().is_some(), withdraws, "after {delays} delays");
    }
}

#[test]
fn a_starved_node_gossips_once_in_a_probe_interval() {
    for (delays, rounds) in [(2, 10), (3, 2)] {
        let mut world = World::joined(8, &Config::lan());
        delay(&mut world, delays);
        world.packets.clear();
        for change in 0..20 {
            world.command(0, Command::SetMeta { request: RequestId(9), meta: &[change] });
            world.run(100 * MILLI);
        }
        assert_eq!(gossip_of_the_first(&world).div_ceil(3), rounds, "after {delays} delays");
    }
}

fn gossip_of_the_first(world: &World) -> usize {
    let is_gossip =
        |body: &[u8]| matches!(memberlist::messages(body).next(), Some(Ok(Message::Alive(_))));
    world.packets.iter().filter(|(_, from, _, body)| *from == 0 && is_gossip(body)).count()
}

#[test]
fn a_late_round_of_gossip_has_one_packet() {
    for (lag, packets) in [(40, 3), (60, 1)] {
        let mut world =
            World::joined(8, &Config { probe_interval: 20_000 * MILLI, ..Config::lan() });
        world.command(0, Command::SetMeta { request: RequestId(9), meta: b"new" });
        let due = world.nodes[0].poll_timeout().unwrap();
        world.run_without(0, due.since(world.now) + lag * MILLI);
        world.packets.clear();
        world.run(Duration::ZERO);
        assert_eq!(gossip_of_the_first(&world), packets, "after {lag} ms");
    }
}

/// Returns a cluster whose first node has at least this health score.
fn with_score(score: u32) -> World {
    let mut world = World::joined(20, &Config::lan());
    while world.nodes[0].health() < score {
        stutter(&mut world, 2000 * MILLI, 1);
    }
    world.packets.clear();
    world
}

fn spreads_of_the_first(world: &World) -> usize {
    let is_spread = |body: &[u8]| matches!(Native::decode(body), Ok(Native::Spread(_)));
    world.packets.iter().filter(|(_, from, _, body)| *from == 0 && is_spread(body)).count()
}

#[test]
fn an_overloaded_node_leaves_its_new_meta_to_gossip() {
    for (score, is_broadcast) in [(0, true), (5, false)] {
        let mut world = with_score(score);
        world.command(0, Command::SetMeta { request: RequestId(9), meta: b"new" });
        world.command(0, Command::SpreadMeta);
        world.run(3000 * MILLI);
        assert_eq!(spreads_of_the_first(&world) > 0, is_broadcast, "with the score {score}");
        assert!(world.nodes.iter().all(|node| node.member(&name(0)).unwrap().meta() == b"new"));
    }
}

#[test]
fn a_flood_of_new_meta_leaves_room_to_broadcast_a_refutation() {
    let mut world = with_score(0);
    for round in 0..20 {
        world.command(0, Command::SetMeta { request: RequestId(9), meta: &[round] });
        world.command(0, Command::SpreadMeta);
    }
    let (before, incarnation) = (spreads_of_the_first(&world), world.nodes[0].local_incarnation());
    let mut body = Vec::new();
    let accusation = Suspect { incarnation, node: &name(0), from: &name(1) };
    Message::Suspect(accusation).encode(&mut body);
    world.inject(0, address(1), &body);
    assert!(spreads_of_the_first(&world) > before);
}

#[test]
fn an_overloaded_node_repeats_the_broadcasts_of_applications_but_no_claims() {
    let mut claim = Vec::new();
    let incarnation = Incarnation::FIRST;
    Message::Dead(Dead { incarnation, node: "stranger", from: "a" }).encode(&mut claim);
    let claim = UrgentClaim { port_closed: false, claim: &claim }.to_broadcast();
    for (score, payload, repeats) in [(0, &claim[..], true), (5, b"news", true), (5, &claim, false)]
    {
        let (mut world, mut body) = (with_score(score), Vec::new());
        world.up[1..].fill(false);
        let first = Part::place_of(&name(0));
        let part = Part { first, last: first.wrapping_sub(1) };
        Native::Spread(Spread { ticket: 1, part, origin: &name(1), number: 1, payload })
            .encode(&mut body);
        world.inject(0, address(1), &body);
        world.run(1200 * MILLI);
        assert!(spreads_of_the_first(&world) > 0);
        let rerouted = count(&world, 0, Counter::BroadcastsRerouted);
        assert_eq!(rerouted > 0, repeats, "with the score {score}");
    }
}
