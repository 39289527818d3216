//! A verdict that no suspicion has announced is checked before it is believed.

use std::time::Duration;

use mingle_proto::{Cause, Change, Config, Counter, Event, Hearsay, Rules};
use mingle_wire::{Dead, Message, State, Suspect};

use crate::world::{Carrier, World, address, count, name};

const MS: Duration = Duration::from_millis(1);

/// Tells all nodes from the third on that the first one has declared the second one dead.
fn spread_verdict(world: &mut World) {
    let incarnation = world.nodes[1].local_incarnation();
    let mut body = Vec::new();
    Message::Dead(Dead { incarnation, node: &name(1), from: &name(0) }).encode(&mut body);
    for node in 2..world.nodes.len() {
        world.inject(node, address(0), &body);
    }
}

#[test]
fn one_node_cannot_declare_a_healthy_member_dead_for_all() {
    let mut world = World::joined(8, &Config::lan());
    spread_verdict(&mut world);
    world.run(5000 * MS);
    for viewer in 2..8 {
        assert_eq!(world.changes(viewer, 1), [Change::Renewed], "at {viewer}");
        assert_eq!(count(&world, viewer, Counter::VerdictsHeld), 1);
    }
}

#[test]
fn a_true_verdict_is_believed_after_one_timeout() {
    let mut world = World::joined(8, &Config::lan());
    world.up[1] = false;
    spread_verdict(&mut world);
    world.run(499 * MS);
    assert!((2..8).all(|viewer| world.state(viewer, 1) == Some(State::Alive)));
    world.run(MS);
    assert!((2..8).all(|viewer| world.state(viewer, 1) == Some(State::Dead)));
}

#[test]
fn a_node_that_has_missed_the_verdict_about_its_suspect_learns_it_from_a_view() {
    let mut world = World::joined(8, &Config::lan());
    let incarnation = world.nodes[1].local_incarnation();
    world.up[1] = false;
    world.set_rule(|from, to, _| from != 7 && to != 7);
    let mut body = Vec::new();
    Message::Suspect(Suspect { incarnation, node: &name(1), from: &name(0) }).encode(&mut body);
    world.inject(7, address(0), &body);
    body.clear();
    Message::Dead(Dead { incarnation, node: &name(1), from: &name(0) }).encode(&mut body);
    world.inject(2, address(0), &body);
    world.run(1100 * MS);
    assert_eq!([2, 7].map(|it| world.state(it, 1)), [Some(State::Dead), Some(State::Suspect)]);
    world.set_rule(|from, to, carrier| carrier == Carrier::Stream || (from != 7 && to != 7));
    world.join(7, 2);
    world.run(100 * MS);
    body.clear();
    Message::Dead(Dead { incarnation, node: &name(1), from: &name(7) }).encode(&mut body);
    let is_told = world
        .packets
        .iter()
        .any(|(_, from, to, packet)| (*from, *to) == (7, address(1)) && packet.ends_with(&body));
    assert!(is_told, "an accusation would hide the death from flap damping");
    world.run(500 * MS);
    assert_eq!(world.state(7, 1), Some(State::Dead));
    let cause = world.events.iter().find_map(|(_, at, event)| match event {
        Event::Member { change: Change::Failed, evidence, .. } if *at == 7 => Some(&evidence.cause),
        _ => None,
    });
    assert_eq!(cause, Some(&Cause::HeardDown { state: State::Dead }));
}

#[test]
fn with_the_rule_of_memberlist_it_is_believed_at_once() {
    let rules = Rules { hearsay: Hearsay::Accused, ..Rules::MINGLE };
    let mut world = World::joined(8, &Config { rules, ..Config::lan() });
    spread_verdict(&mut world);
    assert_eq!(world.changes(2, 1), [Change::Failed]);
}

/// A wrong key or a rejecting firewall makes each side believe that the other's processes have ended.
#[test]
fn the_verdicts_of_a_minority_remove_no_member_when_a_split_heals() {
    let small = [(8, 2), (24, 2), (24, 5), (24, 8)].map(|it| (it, (1000..4000).step_by(100)));
    // Here a second survey accuses the last members, and ends before their verdicts.
    let large = ((140, 2), (5000..9000).step_by(500));
    for ((size, minority), lengths) in [large].into_iter().chain(small) {
        for length in lengths {
            let mut world = World::joined(size, &Config::lan());
            let is_across = move |one, other| (one < minority) != (other < minority);
            let pairs = (0..size).flat_map(|one| (0..size).map(move |other| (one, other)));
            world.refused.extend(pairs.filter(|&(one, other)| is_across(one, other)));
            world.set_rule(move |from, to, it| it == Carrier::Stream || !is_across(from, to));
            world.run(length * MS);
            world.refused.clear();
            world.heal();
            world.run(10_000 * MS);
            for viewer in minority..size {
                let has_failed = |&of: &usize| world.changes(viewer, of).contains(&Change::Failed);
                let victim = (minority..size).find(has_failed);
                assert_eq!(victim, None, "at {viewer}, {minority} of {size} for {length} ms");
            }
        }
    }
}
