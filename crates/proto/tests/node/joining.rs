//! Nodes learn about each other quickly after they join, and at a low cost.

use std::time::Duration;

use mingle_proto::{Change, Command, Config, Counter, Done, Joins, Local, RequestId, Rules};
use mingle_wire::{Message, State, memberlist};

use crate::world::{World, address, count, results};

const MILLI: Duration = Duration::from_millis(1);

/// Joins one node to the first one every millisecond. Returns how long it takes until all know each
/// other, or ten seconds if that takes longer.
fn formed_within(world: &mut World) -> Duration {
    let begin = world.now;
    for node in 1..world.nodes.len() {
        world.join(node, 0);
        world.run(MILLI);
    }
    while !world.all_see_all() && world.now.since(begin) < 10_000 * MILLI {
        world.run(5 * MILLI);
    }
    world.now.since(begin)
}

fn compared(world: &World) -> u64 {
    (0..world.nodes.len()).map(|node| count(world, node, Counter::ViewsCompared)).sum()
}

#[test]
fn a_hundred_nodes_that_join_together_soon_know_each_other() {
    let ours = Config::lan();
    let once = Config { rules: Rules { joins: Joins::Once, ..Rules::MINGLE }, ..Config::lan() };
    let mut world = World::new(100, &ours);
    let fast = formed_within(&mut world);
    assert!(fast < 350 * MILLI, "{fast:?}");
    assert!(compared(&world) >= 99, "each node asks at least once: {}", compared(&world));
    let mut world = World::new(100, &once);
    let slow = formed_within(&mut world);
    assert!(slow > 1_000 * MILLI, "gossip alone takes long: {slow:?}");
    assert_eq!(compared(&world), 0);
}

#[test]
fn a_single_join_needs_one_comparison_and_no_further_exchange() {
    let mut world = World::joined(20, &Config::lan());
    world.run(Duration::from_secs(20));
    let (asked, exchanged) = (compared(&world), count(&world, 0, Counter::PushPullsReceived));
    let newcomer = world.add(&Config::lan(), local(20));
    world.join(newcomer, 0);
    world.run(Duration::from_secs(2));
    assert!(world.all_see_all());
    assert_eq!(compared(&world) - asked, 1);
    assert_eq!(count(&world, 0, Counter::PushPullsReceived) - exchanged, 1, "the join itself");
}

#[test]
fn a_new_node_gossips_about_its_first_view_only_if_that_is_small() {
    for (size, queued) in [(16, 17), (17, 1)] {
        let mut world = World::joined(size, &Config::lan());
        let newcomer = world.add(&Config::lan(), local(size));
        world.join(newcomer, 0);
        world.run(3 * MILLI);
        assert_eq!(world.nodes[newcomer].queued(), queued, "among {size}");
    }
}

#[test]
fn a_new_node_that_joins_two_clusters_at_once_unites_them() {
    let mut world = World::new(41, &Config::lan());
    (2..40).for_each(|node| world.join(node, node % 2));
    world.run(Duration::from_secs(40));
    world.join(40, 0);
    world.join(40, 1);
    world.run(Duration::from_secs(10));
    assert!(world.all_see_all());
}

#[test]
fn a_new_node_asks_another_member_if_the_peer_of_its_join_stops() {
    let mut world = World::new(60, &Config::lan());
    for node in 1..60 {
        world.join(node, 0);
        world.run(MILLI / 2);
    }
    world.run(10 * MILLI);
    // Stop the only node that knows all others.
    world.up[0] = false;
    let begin = world.now;
    let rest_see_rest = |world: &World| {
        (1..60).all(|node| {
            let lives = |other: usize| {
                let member = world.nodes[node].member(&format!("n{other}"));
                member.is_some_and(|member| member.state != State::Dead)
            };
            (1..60).all(lives)
        })
    };
    while !rest_see_rest(&world) && world.now.since(begin) < 20_000 * MILLI {
        world.run(20 * MILLI);
    }
    let took = world.now.since(begin);
    assert!(took < 1000 * MILLI, "{took:?}");
}

/// Only mingle nodes can compare their views.
#[test]
fn a_new_node_does_not_compare_views_with_other_implementations() {
    let mut world = World::new(1, &Config::lan().with_memberlist_rules());
    let plain = Local {
        versions: mingle_wire::Versions::ours(
            mingle_wire::Delegate::SERF,
            mingle_wire::Mark::Plain,
        ),
        ..local(1)
    };
    let peer = world.add(&Config::lan().with_memberlist_rules(), plain);
    let newcomer = world.add(&Config::lan(), local(2));
    world.join(newcomer, peer);
    world.run(Duration::from_secs(3));
    assert_eq!(count(&world, newcomer, Counter::ViewsCompared), 0);
    assert_eq!(world.nodes[newcomer].live_count(), 2);
}

/// The node asks less and less often, even if its view still differs.
#[test]
fn the_pauses_between_comparisons_grow_while_others_join() {
    let mut world = World::new(250, &Config::lan());
    world.join(1, 0);
    for node in 2..250 {
        world.run(10 * MILLI);
        world.join(node, 0);
    }
    let asked = count(&world, 1, Counter::ViewsCompared);
    assert!((3..=14).contains(&asked), "{asked} comparisons in 2.5 s");
    // Each comparison begins with a ping. The remaining pings are regular probes.
    let asks =
        |body: &[u8]| memberlist::messages(body).flatten().any(|m| matches!(m, Message::Ping(_)));
    let pings = world.packets.iter().filter(|(_, from, _, body)| *from == 1 && asks(body)).count();
    assert!(pings as u64 <= asked + 6, "{pings} pings for {asked} comparisons");
}

fn local(node: usize) -> Local {
    Local::new(format!("n{node}"), address(node).into())
}

/// Most members receive its leave message before they know the node.
#[test]
fn a_node_that_leaves_right_after_joining_is_never_reported_as_failed() {
    for size in 5..30 {
        let config = Config::lan();
        let mut world = World::joined(size, &config);
        let guest = world.add(&config, local(size));
        world.join(guest, 0);
        world.run(u32::try_from(size).unwrap() * MILLI);
        world.command(guest, Command::Leave { request: RequestId(99) });
        while !matches!(results(&world, guest).last(), Some(Ok(Done::Left { .. }))) {
            world.run(MILLI);
        }
        world.up[guest] = false;
        world.run(60_000 * MILLI);
        for viewer in 0..size {
            let changes = world.changes(viewer, guest);
            assert!(!changes.contains(&Change::Failed), "{viewer} of {size}: {changes:?}");
            assert_ne!(world.state(viewer, guest), Some(State::Alive), "{viewer} of {size}");
        }
    }
}
