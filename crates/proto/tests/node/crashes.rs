//! How soon a crash is known, and what must not be taken for one.

use std::time::Duration;

use mingle_proto::{Change, Config, Counter, Event, Instant, Local, Node};
use mingle_wire::{Incarnation, State};

use crate::world::{Carrier, World, address, count, name};

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// Runs until a node declares another one dead. Returns the time, and whether the first node that
/// did so gives a closed port as the reason.
fn run_until_death(world: &mut World, of: &str) -> (Duration, bool) {
    let begin = world.now;
    while world.now.since(begin) < 60 * SECOND {
        world.run(10 * MS);
        let death = world.events.iter().find_map(|(at, node, event)| match event {
            Event::Member { change: Change::Failed, member, .. } if member.name() == of => {
                Some((at.since(begin), world.nodes[*node].port_closed(of)))
            }
            _ => None,
        });
        if let Some(death) = death {
            return death;
        }
    }
    panic!("{of} was never declared dead")
}

/// Ends the process of a node. Its machine refuses connections from now on.
pub(crate) fn kill(world: &mut World, node: usize) {
    world.up[node] = false;
    close(world, node);
}

/// Makes the machine of a node refuse connections.
pub(crate) fn close(world: &mut World, node: usize) {
    world.refused.extend((0..world.nodes.len()).map(|from| (from, node)));
}

#[test]
fn all_members_know_within_three_seconds_that_a_process_has_ended() {
    for size in [2, 3, 5, 20] {
        let mut world = World::joined(size, &Config::lan());
        kill(&mut world, 1);
        let (took, port_closed) = run_until_death(&mut world, "n1");
        assert!(took < 3 * SECOND, "{took:?} of {size}");
        assert!(port_closed, "{size}");
        world.run(20 * MS);
        let knows = |viewer: &usize| world.state(*viewer, 1) == Some(State::Dead);
        assert!((0..size).filter(|&viewer| viewer != 1).all(|viewer| knows(&viewer)), "{size}");
        let told = world.nodes.iter().filter(|node| node.port_closed("n1")).count();
        assert_eq!(told, size - 1, "all know the reason");
    }
}

#[test]
fn a_member_whose_address_another_node_has_taken_is_found_as_quickly() {
    let mut world = World::joined(5, &Config::lan());
    let successor = Local::new("successor", address(1).into());
    world.nodes[1] = Node::new(Config::lan(), successor, 1, world.now).unwrap();
    let (took, port_closed) = run_until_death(&mut world, "n1");
    assert!(took < 3 * SECOND && port_closed, "{took:?}");
}

#[test]
fn a_silent_process_whose_machine_accepts_connections_gets_the_time_for_a_pause() {
    let mut world = World::joined(20, &Config::lan());
    world.up[1] = false;
    let (took, port_closed) = run_until_death(&mut world, "n1");
    assert!(took > 5 * SECOND && took < 9 * SECOND, "{took:?}");
    assert!(!port_closed);

    let config = Config { pause_tolerance: Some(2 * SECOND), ..Config::lan() };
    let mut world = World::joined(20, &config);
    world.up[1] = false;
    let (took, _) = run_until_death(&mut world, "n1");
    assert!(took > 2 * SECOND && took < 5 * SECOND, "{took:?}");
}

#[test]
fn a_long_grace_does_not_delay_the_verdict_beyond_the_usual_time() {
    let config = Config { restart_grace: 60 * SECOND, ..Config::lan() };
    let mut world = World::joined(2, &config);
    kill(&mut world, 1);
    let (took, _) = run_until_death(&mut world, "n1");
    assert!(took < 9 * SECOND, "{took:?}");
}

#[test]
fn a_process_that_restarts_in_time_is_not_declared_dead() {
    let mut world = World::joined(5, &Config::lan());
    kill(&mut world, 1);
    while (0..5).all(|node| world.nodes[node].suspected() == 0) {
        world.run(10 * MS);
    }
    world.run(300 * MS);
    world.refused.clear();
    world.up[1] = true;
    world.run(20 * SECOND);
    assert!(world.all_see_all());
    let failed = |(_, _, event): &(Instant, usize, Event)| {
        matches!(event, Event::Member { change: Change::Failed, .. })
    };
    assert!(!world.events.iter().any(failed));
}

#[test]
fn a_suspect_that_restarts_without_state_and_meets_other_members_first_is_found_again() {
    let mut world = World::new(3, &Config::lan());
    world.join(0, 1);
    world.run(20 * SECOND);
    world.set_rule(|from, to, _| from != 0 && to != 0);
    while world.nodes[0].suspected() == 0 {
        world.run(10 * MS);
    }
    let incarnation = Incarnation::new(100).unwrap();
    let local = Local { incarnation, ..Local::new(name(1), address(1).into()) };
    world.nodes[1] = Node::new(Config::lan(), local, 7, world.now).unwrap();
    // The new process spends its announcement on the third node.
    world.join(2, 1);
    world.run(2 * SECOND);
    world.heal();
    world.run(20 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn a_port_that_accepts_connections_again_ends_the_evidence() {
    let mut world = World::joined(5, &Config::lan());
    kill(&mut world, 1);
    while (0..5).all(|node| world.nodes[node].suspected() == 0) {
        world.run(10 * MS);
    }
    world.run(200 * MS);
    // Another program takes the port. It accepts connections, and does not answer.
    world.refused.clear();
    let (took, port_closed) = run_until_death(&mut world, "n1");
    assert!(took > 2 * SECOND, "{took:?}");
    assert!(!port_closed);
}

#[test]
fn a_firewall_that_refuses_all_connections_does_not_shorten_a_pause() {
    let mut world = World::joined(20, &Config::lan());
    (0..20).for_each(|node| close(&mut world, node));
    // Node 1 pauses at the same time.
    world.up[1] = false;
    let (took, port_closed) = run_until_death(&mut world, "n1");
    assert!(took > 5 * SECOND, "{took:?}");
    assert!(!port_closed);
}

#[test]
fn a_port_that_was_never_open_says_nothing() {
    let mut world = World::new(5, &Config::lan());
    close(&mut world, 1);
    for node in 1..5 {
        world.join(node, 0);
    }
    world.run(40 * SECOND);
    assert!(world.all_see_all());
    world.events.clear();
    world.up[1] = false;
    let (took, port_closed) = run_until_death(&mut world, "n1");
    assert!(took > 3 * SECOND, "{took:?}");
    assert!(!port_closed);
}

#[test]
fn a_process_that_ends_before_its_observers_have_connected_is_found_as_quickly() {
    let mut world = World::new(6, &Config::lan());
    (1..5).for_each(|node| world.join(node, 0));
    world.run(20 * SECOND);
    world.join(5, 0);
    world.run(10 * MS);
    kill(&mut world, 5);
    let (took, port_closed) = run_until_death(&mut world, "n5");
    assert!(took < 4 * SECOND, "{took:?}");
    assert!(port_closed);
}

#[test]
fn a_node_that_is_refused_alone_declares_nobody_dead() {
    for refused in [0, 2, 3, 4] {
        let mut world = World::joined(5, &Config::lan());
        world.refused.insert((refused, 1));
        world.set_rule(move |from, to, carrier| {
            carrier == Carrier::Stream || ![(refused, 1), (1, refused)].contains(&(from, to))
        });
        world.run(30 * SECOND);
        assert!(world.all_see_all(), "n{refused}");
        let failed = count(&world, refused, Counter::DeathsDeclared);
        assert_eq!(failed, 0, "n{refused}");
    }
}

#[test]
fn a_process_that_only_one_member_has_heard_of_is_found_as_quickly() {
    for seed in 0..3 {
        let mut world = World::new(4, &Config::lan());
        (1..3).for_each(|node| world.join(node, 0));
        world.run(20 * SECOND);
        // All gossip about the new member gets lost.
        world.set_rule(move |from, to, carrier| {
            carrier == Carrier::Stream && [(3, seed), (seed, 3)].contains(&(from, to))
        });
        world.join(3, seed);
        world.run(10 * MS);
        kill(&mut world, 3);
        world.set_rule(move |from, to, carrier| {
            from != seed || to == 3 || carrier == Carrier::Stream
        });
        world.run(SECOND);
        world.heal();
        assert_eq!(world.state((seed + 1) % 3, 3), None);
        let (took, port_closed) = run_until_death(&mut world, "n3");
        assert!(took < 8 * SECOND, "n{seed}: {took:?}");
        assert!(port_closed, "n{seed}");
    }
}
