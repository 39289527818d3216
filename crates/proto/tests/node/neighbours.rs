//! Nodes that keep neighbours, because each peer costs a connection.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::{Command, Config, Counter, Done, Node, RequestId};
use mingle_wire::State;

use crate::world::{World, address, count, name, random_probes, results};

const SECOND: Duration = Duration::from_secs(1);
const SIZE: usize = 60;

/// Returns a cluster in which these nodes keep neighbours.
fn cluster(keeping: impl Iterator<Item = usize>) -> World {
    let mut world = World::joined(SIZE, &Config::lan());
    for node in keeping {
        world.command(node, Command::KeepNeighbours);
    }
    world
}

fn neighbours(world: &World, node: usize) -> BTreeSet<usize> {
    let number = |name: &str| name[1..].parse().unwrap();
    world.nodes[node].neighbours().map(|member| number(member.name())).collect()
}

/// Returns the senders and receivers of all packets between members that are not neighbours.
fn far_links(world: &World) -> BTreeSet<(usize, SocketAddr)> {
    let links: BTreeSet<_> = world.packets.iter().map(|&(_, from, to, _)| (from, to)).collect();
    let is_near = |from, to| neighbours(world, from).into_iter().any(|it| address(it) == to);
    links.into_iter().filter(|&(from, to)| !is_near(from, to)).collect()
}

fn set_meta(world: &mut World, node: usize) {
    world.command(node, Command::SetMeta { request: RequestId(99), meta: b"new" });
}

fn has_meta(world: &World, viewer: usize, of: usize) -> bool {
    world.nodes[viewer].member(&name(of)).unwrap().profile.meta() == b"new"
}

#[test]
fn members_choose_each_other() {
    let world = cluster(0..SIZE);
    for node in 0..SIZE {
        let near = neighbours(&world, node);
        assert!((8..=12).contains(&near.len()), "{node}: {near:?}");
        assert!(near.iter().all(|&other| neighbours(&world, other).contains(&node)), "{node}");
    }
}

#[test]
fn all_members_of_a_small_cluster_are_neighbours() {
    let mut world = World::joined(13, &Config::lan());
    assert_eq!(neighbours(&world, 0), BTreeSet::new());
    world.command(0, Command::KeepNeighbours);
    assert_eq!(neighbours(&world, 0), (1..13).collect());
}

#[test]
fn a_node_without_observers_keeps_no_neighbours() {
    let mut world = World::new(1, &random_probes());
    world.command(0, Command::KeepNeighbours);
    assert!(!world.nodes[0].keeps_neighbours());
}

#[test]
fn claims_and_probes_go_to_neighbours_except_for_one_probe_a_minute() {
    let mut world = cluster(0..SIZE);
    set_meta(&mut world, 7);
    world.run(SECOND);
    assert!((0..SIZE).all(|viewer| has_meta(&world, viewer, 7)));
    world.run(50 * SECOND);
    assert_eq!(far_links(&world), BTreeSet::new());
    world.run(15 * SECOND);
    // Each of them has a ping and an ack, unless it happens to go to a neighbour.
    let far = far_links(&world).len();
    assert!((SIZE..=2 * SIZE).contains(&far), "{far}");
    assert!(
        world
            .nodes
            .iter()
            .all(|node| node.agreement() == (node.neighbours().count(), node.neighbours().count()))
    );
}

#[test]
fn claims_reach_all_if_only_some_nodes_keep_neighbours() {
    let mut world = cluster((0..SIZE).step_by(2));
    for origin in [6, 7] {
        set_meta(&mut world, origin);
        world.run(2 * SECOND);
        assert!((0..SIZE).all(|viewer| has_meta(&world, viewer, origin)));
    }
}

#[test]
fn further_broadcasts_need_no_further_connections() {
    let mut world = cluster(0..SIZE);
    let mut broadcast = |request| {
        world.command(7, Command::Broadcast { request: RequestId(request), payload: b"news" });
        world.run(SECOND);
        assert_eq!(results(&world, 7).pop(), Some(Ok(Done::Broadcast { reached: 59, of: 59 })));
        far_links(&world)
    };
    let first = broadcast(1);
    assert!((2..10).all(|request| broadcast(request) == first));
}

#[test]
fn a_member_whose_neighbours_all_fail_at_once_stays_informed_and_is_heard() {
    let mut world = cluster(0..SIZE);
    let lost = neighbours(&world, 7);
    let others: Vec<_> = (0..SIZE).filter(|node| !lost.contains(node)).collect();
    for &node in &lost {
        world.up[node] = false;
    }
    set_meta(&mut world, 7);
    set_meta(&mut world, others[0]);
    world.run(25 * SECOND);
    for &viewer in &others {
        assert!(has_meta(&world, viewer, 7) && has_meta(&world, viewer, others[0]), "{viewer}");
        assert!(
            lost.iter().all(|&node| world.state(viewer, node) == Some(State::Dead)),
            "{viewer}"
        );
        assert_eq!(world.state(viewer, 7), Some(State::Alive));
        assert!(neighbours(&world, viewer).len() >= 7);
    }
}

#[test]
fn a_member_that_cannot_reach_any_neighbour_stays_a_member() {
    let mut world = cluster(0..SIZE);
    let cut = neighbours(&world, 7);
    world.set_rule(move |from, to, _| {
        !(from == 7 && cut.contains(&to) || to == 7 && cut.contains(&from))
    });
    world.run(60 * SECOND);
    assert!(count(&world, 7, Counter::LinksDegraded) > 0);
    assert!(world.all_see_all());
}

#[test]
fn a_checkpoint_has_the_neighbours() {
    let mut world = cluster(0..SIZE);
    world.run(20 * SECOND);
    let restored = Node::restore(&world.nodes[0].checkpoint()).unwrap();
    assert!(restored.keeps_neighbours() && restored.neighbours().eq(world.nodes[0].neighbours()));
}
