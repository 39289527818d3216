//! Mass failures, and what must not be taken for one.

use std::time::Duration;

use mingle_proto::{Config, Counter};
use mingle_wire::State;

use crate::crashes::{close, kill};
use crate::world::{Carrier, World, count, name};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the number of members that the first few nodes see in this state, in total.
fn seen_by_first(world: &World, viewers: usize, state: State) -> usize {
    let members = world.nodes[..viewers].iter().flat_map(mingle_proto::Node::members);
    members.filter(|member| member.state == state).count()
}

#[test]
fn survivors_know_within_seven_seconds_that_most_processes_have_ended() {
    for (size, survivors) in [(8, 2), (12, 3), (40, 10)] {
        let mut world = World::joined(size, &Config::lan());
        (survivors..size).for_each(|node| kill(&mut world, node));
        world.run(7 * SECOND);
        assert_eq!(seen_by_first(&world, survivors, State::Dead), survivors * (size - survivors));
        assert!(world.all_see_all());
        assert!(world.nodes[..survivors].iter().all(|node| !node.is_isolated()));
    }
}

#[test]
fn survivors_know_within_twenty_seconds_that_most_machines_are_unreachable() {
    for (size, survivors) in [(8, 2), (12, 3), (40, 10)] {
        let mut world = World::joined(size, &Config::lan());
        world.up[survivors..].fill(false);
        world.set_rule(move |_, to, _| to < survivors);
        world.run(20 * SECOND);
        assert_eq!(seen_by_first(&world, survivors, State::Dead), survivors * (size - survivors));
        assert!(world.all_see_all());
    }
}

#[test]
fn a_node_behind_a_rejecting_firewall_is_isolated_and_trusts_no_refusal() {
    let mut world = World::joined(20, &Config::lan());
    world.refused.extend((1..20).map(|to| (0, to)));
    world.set_rule(|from, _, carrier| from != 0 || carrier == Carrier::Stream);
    world.run(15 * SECOND);
    assert!(world.nodes[0].is_isolated());
    assert_eq!(seen_by_first(&world, 1, State::Dead), 0);
    assert!(count(&world, 0, Counter::SuspicionsRaised) <= 8 + 3, "the budget applies");
    world.refused.clear();
    world.heal();
    world.run(20 * SECOND);
    assert!(!world.nodes[0].is_isolated());
}

#[test]
fn a_firewall_for_connections_does_not_shorten_the_pause_of_many_members() {
    let mut world = World::joined(20, &Config::lan());
    (0..20).for_each(|node| close(&mut world, node));
    world.up[12..].fill(false);
    world.run(20 * SECOND);
    assert_eq!(seen_by_first(&world, 12, State::Dead), 12 * 8);
    for viewer in &world.nodes[..12] {
        assert!((12..20).all(|node| !viewer.port_closed(&name(node))));
    }
}

#[test]
fn members_that_a_helper_reaches_are_not_accused() {
    let mut world = World::joined(12, &Config::lan());
    let is_cut = |one, other| one == 0 && (4..11).contains(&other);
    world.set_rule(move |from, to, _| !is_cut(from, to) && !is_cut(to, from));
    kill(&mut world, 11);
    world.run(8 * SECOND);
    let accused = (4..11).filter(|&node| !world.changes(1, node).is_empty()).count();
    assert!(accused <= 2, "only failed probes may accuse, but {accused} members were accused");
}
