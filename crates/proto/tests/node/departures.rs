//! Members that announce that they are leaving, and members that are forgotten.

use std::time::Duration;

use mingle_proto::{
    Change, Command, Config, Counter, Done, Event, Local, Node, RequestError, RequestId, SeedKind,
};
use mingle_wire::{Alive, Incarnation, Message, State, Versions, memberlist};

use crate::world::{World, address, name, results};

const SECOND: Duration = Duration::from_secs(1);
/// Enough for a broadcast, but not for gossip.
const MOMENT: Duration = Duration::from_millis(10);

const ANNOUNCE: Command<'_> = Command::AnnounceLeaving { request: RequestId(8) };

const fn forget(name: &str) -> Command<'_> {
    Command::Forget { request: RequestId(9), name }
}

fn with_pmax(node: usize, pmax: u8) -> Local {
    let versions = Versions([1, pmax, 2, 2, 5, 5]);
    Local { versions, ..Local::new(name(node), address(node).into()) }
}

fn current(node: usize) -> Local {
    with_pmax(node, 0x95)
}

/// Creates a cluster of nodes with these second version bytes.
fn cluster(pmaxes: &[u8]) -> World {
    let mut world = World::new(0, &Config::lan());
    for (node, &pmax) in pmaxes.iter().enumerate() {
        world.add(&Config::lan(), with_pmax(node, pmax));
    }
    for node in 1..pmaxes.len() {
        world.join(node, 0);
    }
    world.run(40 * SECOND);
    assert!(world.all_see_all());
    world.events.clear();
    world
}

/// Starts a node again with the first incarnation, as after the loss of its disk and clock.
fn restart(world: &mut World, node: usize) {
    world.nodes[node] = Node::new(Config::lan(), current(node), 7, world.now).unwrap();
    world.up[node] = true;
    world.join(node, 0);
}

fn crash(world: &mut World, node: usize) {
    world.up[node] = false;
    world.run(60 * SECOND);
    assert_eq!(world.state(0, node), Some(State::Dead));
    world.events.clear();
}

fn sees_leaving(world: &World, viewer: usize, of: usize) -> bool {
    world.nodes[viewer].member(&name(of)).unwrap().versions().is_leaving()
}

#[test]
fn an_announcement_reaches_all_at_once_and_later_members_too_until_a_restart() {
    let mut world = cluster(&[0x95; 12]);
    world.command(1, ANNOUNCE);
    world.command(1, ANNOUNCE);
    world.run(MOMENT);
    for viewer in 0..12 {
        assert!(sees_leaving(&world, viewer, 1), "n{viewer}");
        assert_eq!(world.changes(viewer, 1), [Change::Updated], "n{viewer}");
    }
    world.command(1, Command::SetMeta { request: RequestId(1), meta: &[7; 512] });
    let late = world.add(&Config::lan(), current(12));
    world.join(late, 0);
    world.run(60 * SECOND);
    assert!(world.all_see_all() && sees_leaving(&world, late, 1));
    restart(&mut world, 1);
    world.run(10 * SECOND);
    assert!(world.all_see_all());
    assert!((0..=late).all(|viewer| !sees_leaving(&world, viewer, 1)));
}

#[test]
fn an_announcement_is_gossiped_on_only_if_a_member_cannot_compare_views() {
    for (last, is_gossiped) in [(0x95, false), (5, true)] {
        let mut world = cluster(&[0x95, 0x95, 0x95, 0x95, last]);
        let sent = |world: &World| world.nodes[2].counters().get(Counter::ClaimsSent);
        let before = sent(&world);
        world.command(1, ANNOUNCE);
        world.run(5 * SECOND);
        assert!((0..5).all(|viewer| sees_leaving(&world, viewer, 1)));
        assert_eq!(sent(&world) > before, is_gossiped);
    }
}

#[test]
fn an_announcement_in_notices_is_gossiped_on_only_by_members_without_one() {
    for (informed, is_gossiped) in [(1..5, false), (2..5, true)] {
        let mut world = cluster(&[0xad; 5]);
        let sent = |world: &World| world.nodes[1].counters().get(Counter::ClaimsSent);
        let before = sent(&world);
        world.command(0, Command::MarkLeaving { request: RequestId(8) });
        let (local, mut claim) = (world.nodes[0].local(), Vec::new());
        let (incarnation, node, versions) = (local.incarnation, local.name(), local.versions());
        let alive = Alive { incarnation, node, address: local.address(), meta: b"", versions };
        Message::Alive(alive).encode(&mut claim);
        for node in informed {
            world.command(node, Command::ApplyNotice { from: address(0), claim: &claim });
        }
        world.run(5 * SECOND);
        assert!((0..5).all(|viewer| sees_leaving(&world, viewer, 0)));
        assert_eq!(sent(&world) > before, is_gossiped);
    }
}

#[test]
fn a_node_that_has_just_joined_broadcasts_its_announcement_despite_its_notices() {
    let mut world = cluster(&[0xad; 12]);
    let new = world.add(&Config::lan(), with_pmax(12, 0xad));
    world.join(new, 0);
    world.run(MOMENT);
    assert!((1..new).any(|viewer| world.state(viewer, new).is_none()));
    world.command(new, Command::MarkLeaving { request: RequestId(8) });
    world.run(MOMENT);
    assert!((0..new).all(|viewer| sees_leaving(&world, viewer, new)));
}

#[test]
fn a_member_that_misses_an_announcement_and_its_gossip_still_learns_it() {
    let mut world = cluster(&[0x95; 12]);
    world.up[2] = false;
    world.command(1, ANNOUNCE);
    world.run(MOMENT);
    world.up[2] = true;
    world.set_rule(|from, to, _| (from, to) != (1, 2));
    world.run(10 * SECOND);
    assert!(sees_leaving(&world, 2, 1));
}

#[test]
fn a_forgotten_member_is_removed_everywhere_and_only_a_restart_brings_it_back() {
    let mut world = cluster(&[0x95; 12]);
    let last = world.nodes[11].local();
    crash(&mut world, 11);
    world.command(0, forget("n11"));
    world.run(MOMENT);
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 10, of: 10 })]);
    world.packets.clear();
    // Attempts to reconnect that began earlier still run into their timeout.
    let quiet_from = world.now + Config::lan().tcp_timeout;
    world.run(120 * SECOND);
    assert!(world.packets.iter().all(|&(_, _, to, _)| to != address(11)));
    let mut stale = Vec::new();
    let (incarnation, versions) = (last.incarnation, last.versions());
    let (node, meta) = (last.name(), last.meta());
    let alive = Alive { incarnation, node, address: last.address(), meta, versions };
    Message::Alive(alive).encode(&mut stale);
    for viewer in 0..11 {
        world.inject(viewer, address(1), &stale);
        assert_eq!(world.changes(viewer, 11), [Change::Left, Change::Reaped], "n{viewer}");
    }
    let mut later = world.events.iter().filter(|(at, ..)| *at > quiet_from);
    assert!(!later.any(|(.., event)| matches!(event, Event::Reconnect { .. })));
    restart(&mut world, 11);
    world.run(10 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn the_view_of_a_node_that_was_paused_does_not_bring_a_forgotten_member_back() {
    let mut world = cluster(&[0x95; 4]);
    world.up[2] = false;
    crash(&mut world, 3);
    world.command(0, forget("n3"));
    world.run(SECOND);
    assert_eq!(world.state(2, 3), Some(State::Alive));
    world.up[2] = true;
    world.join(2, 0);
    world.run(60 * SECOND);
    assert!(world.all_see_all());
    for viewer in 0..2 {
        assert_eq!(world.changes(viewer, 3), [Change::Left, Change::Reaped], "n{viewer}");
    }
}

#[test]
fn only_a_member_that_is_gone_can_be_forgotten() {
    let mut world = cluster(&[0x95; 3]);
    for name in ["n0", "n1", "nobody"] {
        world.command(0, forget(name));
    }
    let refused = |name: &str, state| Err(RequestError::NotDead { name: name.into(), state });
    let alive = Some(State::Alive);
    assert_eq!(
        results(&world, 0),
        [refused("n0", alive), refused("n1", alive), refused("nobody", None)]
    );
    world.command(1, Command::Leave { request: RequestId(1) });
    world.run(5 * SECOND);
    world.command(1, forget("n1"));
    assert_eq!(results(&world, 1).last(), Some(&Err(RequestError::Leaving)));
    world.command(0, forget("n1"));
    world.run(MOMENT);
    assert_eq!([world.state(0, 1), world.state(2, 1)], [None, None]);
}

#[test]
fn a_forgotten_member_that_was_only_cut_off_returns() {
    let mut world = cluster(&[0x95; 3]);
    world.set_rule(|from, to, _| (from == 2) == (to == 2));
    world.run(60 * SECOND);
    world.command(0, forget("n2"));
    world.run(SECOND);
    assert_eq!(world.state(1, 2), None);
    world.heal();
    world.run(120 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn a_late_request_to_forget_spares_a_member_that_has_come_back() {
    let mut world = cluster(&[0x95; 3]);
    crash(&mut world, 2);
    let back = Local { incarnation: Incarnation::new(100).unwrap(), ..current(2) };
    world.nodes[2] = Node::new(Config::lan(), back, 7, world.now).unwrap();
    world.up[2] = true;
    // The join arrives first.
    world.join(2, 1);
    world.command(0, forget("n2"));
    world.run(10 * SECOND);
    assert_eq!(world.changes(1, 2), [Change::Joined]);
    assert!(world.all_see_all());
}

#[test]
fn older_members_get_a_goodbye_instead_of_the_request_to_forget() {
    let mut world = cluster(&[0x95, 0x95, 0x8d, 0x85, 5, 0x95]);
    crash(&mut world, 5);
    world.command(0, forget("n5"));
    world.run(MOMENT);
    assert_eq!(results(&world, 0), [Ok(Done::Broadcast { reached: 1, of: 1 })]);
    world.run(120 * SECOND);
    let (gone, left) = (None, Some(State::Left));
    let states: Vec<_> = (0..5).map(|viewer| world.state(viewer, 5)).collect();
    assert_eq!(states, [gone, gone, left, left, left]);
    let mut at_older = world.events.iter().filter(|(_, at, _)| *at >= 2);
    assert!(!at_older.any(|(.., event)| matches!(event, Event::Broadcast { .. })));
}

#[test]
fn a_node_that_only_remembers_the_address_stops_dialling_it_unless_it_is_a_seed() {
    let mut world = cluster(&[0x95; 4]);
    crash(&mut world, 3);
    for (node, kind) in [(1, SeedKind::Remembered), (2, SeedKind::Configured)] {
        restart(&mut world, node);
        world.command(node, Command::AddSeed { address: address(3), kind });
    }
    world.run(10 * SECOND);
    assert_eq!((world.state(1, 3), world.nodes[1].missing().remembered), (None, 1));
    world.command(0, forget("n3"));
    world.run(MOMENT);
    assert_eq!((world.nodes[1].missing().remembered, world.nodes[2].missing().seeds), (0, 1));
}

#[test]
fn claims_are_short_only_for_alive_members_that_understand_it() {
    let mut world = cluster(&[0xad, 0xad, 0xa5, 5, 0xad]);
    world.up[4] = false;
    while world.state(0, 4) != Some(State::Dead) {
        world.run(MOMENT);
    }
    world.packets.clear();
    for meta in 0..20 {
        // A node shortens only the claims about others.
        world.command(1, Command::SetMeta { request: RequestId(meta.into()), meta: &[meta] });
        world.run(SECOND);
    }
    let receives = |node, kind| {
        let packets = world.packets.iter().filter(|it| (it.1, it.2) == (0, address(node)));
        packets.flat_map(|it| memberlist::split(&it.3)).any(|part| part.unwrap()[0] == kind)
    };
    assert_eq!([1, 2, 3, 4].map(|node| receives(node, 0xd7)), [true, false, false, false]);
    assert!([2, 3, 4].into_iter().all(|node| receives(node, 4)));
    assert!((0..4).all(|viewer| world.nodes[viewer].member(&name(1)).unwrap().meta() == [19]));
}
