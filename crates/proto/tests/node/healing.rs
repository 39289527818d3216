//! Reconnecting to missing members and seeds, and exchanging views that differ.

use std::time::Duration;

use mingle_proto::{
    Command, Config, Counter, Event, Goodbyes, Input, Instant, Local, Missing, Node, Output,
    RequestId, Room, SeedKind, Sought,
};
use mingle_wire::{Alive, Dead, Incarnation, Message, State};

use crate::world::{World, address, count, name};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_split_heals_by_itself_within_seconds_however_long_it_was() {
    for split in [20, 100, 3_000] {
        let mut world = World::joined(4, &Config::lan());
        world.set_rule(|from, to, _| (from < 2) == (to < 2));
        world.run(split * SECOND);
        assert_eq!(world.state(0, 2), Some(State::Dead), "a dead member stays in the view");
        assert_eq!(world.nodes[0].missing(), Missing { failed: 2, ..Missing::default() });
        world.heal();
        world.run(25 * SECOND);
        assert!(world.all_see_all(), "after {split} s");
        assert_eq!(world.nodes[0].missing(), Missing::default());
    }
}

/// Splits nodes 0 and 1 from the others. Node 4 leaves after `before` seconds, and the split heals
/// `after` seconds later.
fn goodbye_in_a_split(nodes: usize, config: &Config, before: u32, after: u32) -> World {
    let mut world = World::joined(nodes, config);
    world.set_rule(|from, to, _| (from < 2) == (to < 2));
    world.run(before * SECOND);
    world.command(4, Command::Leave { request: RequestId(7) });
    world.run(3 * SECOND);
    world.up[4] = false;
    world.run(after * SECOND);
    world.heal();
    world
}

#[test]
fn a_goodbye_during_a_split_ends_as_left_on_both_sides() {
    for (nodes, before) in [(5, 0), (5, 3), (5, 20), (5, 100), (9, 0), (9, 60)] {
        for after in [0, 2, 5, 10, 20, 30, 35, 40, 50, 600] {
            let mut world = goodbye_in_a_split(nodes, &Config::lan(), before, after);
            // If the split is too short to need a reconnection, it takes a periodic exchange.
            world.run(if before + after < 20 { 300 } else { 25 } * SECOND);
            for viewer in (0..nodes).filter(|&node| node != 4) {
                let state = world.state(viewer, 4);
                assert_eq!(state, Some(State::Left), "{viewer} of {nodes}, {before} s, {after} s");
            }
        }
    }
}

#[test]
fn with_the_goodbyes_of_memberlist_the_other_side_keeps_its_verdict() {
    let mut config = Config::lan();
    config.rules.goodbyes = Goodbyes::Sent;
    let mut world = goodbye_in_a_split(5, &config, 20, 50);
    world.run(300 * SECOND);
    assert_eq!((world.state(0, 2), world.state(0, 4)), (Some(State::Alive), Some(State::Dead)));
}

#[test]
fn more_goodbyes_than_one_view_takes_arrive_in_parts() {
    let mut world = World::joined(2, &Config::lan());
    world.set_rule(|_, _, _| false);
    let (versions, incarnation) = (world.nodes[0].local().versions(), Incarnation::new(1).unwrap());
    let names = Vec::from_iter((0..700).map(|number| format!("gone-{number}")));
    for node in &names {
        let at = address(100).into();
        for (viewer, from) in [(0, "another"), (1, node.as_str())] {
            let alive = Alive { incarnation, node, address: at, meta: &[], versions };
            for claim in [Message::Alive(alive), Message::Dead(Dead { incarnation, node, from })] {
                let mut packet = Vec::new();
                claim.encode(&mut packet);
                world.inject(viewer, address(99), &packet);
            }
        }
    }
    world.run(600 * SECOND);
    assert_eq!(world.nodes[0].missing().failed, 701);
    world.heal();
    world.run(1800 * SECOND);
    assert_eq!(world.nodes[0].missing().failed, 0);
}

#[test]
fn attempts_to_reconnect_to_dead_members_are_limited() {
    let mut world = World::joined(4, &Config::lan());
    world.up[3] = false;
    world.run(60 * SECOND);
    let before: u64 = (0..3).map(|node| count(&world, node, Counter::Reconnects)).sum();
    world.run(600 * SECOND);
    let after: u64 = (0..3).map(|node| count(&world, node, Counter::Reconnects)).sum();
    let attempts = after - before;
    // Each of the three nodes has a chance every 5 s to 10 s, and uses one in three.
    assert!((40..=140).contains(&attempts), "{attempts} attempts of all three in ten minutes");
}

#[test]
fn a_seed_that_comes_up_late_is_found_without_a_join() {
    let mut world = World::new(2, &Config::lan());
    world.up[1] = false;
    let kind = SeedKind::Configured;
    for port in [0, 1] {
        world.command(0, Command::AddSeed { address: address(port), kind });
    }
    world.run(300 * SECOND);
    let missing = Missing { seeds: 1, ..Missing::default() };
    assert_eq!(world.nodes[0].missing(), missing, "the node's own address is not a missing seed");
    world.up[1] = true;
    world.run(15 * SECOND);
    assert!(world.all_see_all());
    assert_eq!(world.nodes[0].missing(), Missing::default());
    let found = world.events.iter().any(|(_, node, event)| {
        *node == 0 && matches!(event, Event::Reconnect { sought: Sought::Seed, result: Ok(_), .. })
    });
    assert!(found);
}

#[test]
fn a_seed_that_answered_while_leaving_is_found_after_its_restart() {
    let mut world = World::joined(2, &Config::lan());
    add_seed(&mut world, 0, 1);
    world.command(1, Command::Leave { request: RequestId(7) });
    world.run(2 * SECOND);
    let asked = world.events.iter().any(|(_, node, event)| {
        *node == 0 && matches!(event, Event::Reconnect { to, .. } if *to == address(1))
    });
    assert!(asked, "a node that is alone dials its seed at once");
    world.up[1] = false;
    world.run(300 * SECOND);
    assert_eq!(world.nodes[0].missing(), Missing { seeds: 1, ..Missing::default() });
    restart(&mut world, 1);
    world.run(30 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn a_restarted_node_finds_its_cluster_at_once_although_two_members_are_down() {
    for (seed, live) in (0..30).zip([1, 2, 3].into_iter().cycle()) {
        let mut world = World::new(4, &Config::lan());
        let local = Local::new(name(0), address(0).into());
        world.nodes[0] = Node::new(Config::lan(), local, seed, world.now).unwrap();
        for other in 1..4 {
            world.up[other] = other == live;
            world.command(
                0,
                Command::AddSeed { address: address(other), kind: SeedKind::Remembered },
            );
        }
        world.run(2 * SECOND);
        assert_eq!(world.state(0, live), Some(State::Alive), "seed {seed}");
    }
}

fn add_seed(world: &mut World, node: usize, seed: usize) {
    let kind = SeedKind::Configured;
    world.command(node, Command::AddSeed { address: address(seed), kind });
}

fn restart(world: &mut World, node: usize) {
    let local = Local::new(name(node), address(node).into());
    world.nodes[node] = Node::new(Config::lan(), local, 7, world.now).unwrap();
    world.up[node] = true;
}

#[test]
fn a_member_that_restarts_unnoticed_without_state_or_seeds_gets_the_view_at_once() {
    for size in [2, 8, 40] {
        let mut world = World::joined(size, &Config::lan());
        world.run(30 * SECOND);
        restart(&mut world, 0);
        world.run(3 * SECOND);
        assert!(world.all_see_all(), "with {size} members");
    }
}

#[test]
fn a_restarted_member_also_gets_the_view_while_gossip_never_settles() {
    let mut world = World::joined(24, &Config::lan());
    world.run(30 * SECOND);
    for tick in 0..50 {
        if tick == 10 {
            restart(&mut world, 0);
        }
        world.command(1, Command::SetMeta { request: RequestId(tick), meta: &tick.to_be_bytes() });
        world.run(SECOND / 10);
    }
    assert!(world.all_see_all());
}

#[test]
fn a_restarted_member_also_gets_the_view_if_its_observer_has_just_left() {
    const SIZE: usize = 24;
    for leaver in 1..SIZE {
        let mut world = World::joined(SIZE, &Config::lan());
        world.command(leaver, Command::Leave { request: RequestId(7) });
        world.run(SECOND / 10);
        world.up[leaver] = false;
        restart(&mut world, 0);
        world.run(5 * SECOND);
        let knows = |member| member == leaver || world.state(0, member) == Some(State::Alive);
        assert!((1..SIZE).all(knows), "after {leaver} has left");
    }
}

#[test]
fn a_seed_that_answered_without_being_a_member_is_tried_again() {
    let mut world = World::new(3, &Config::lan());
    world.join(2, 1);
    world.run(5 * SECOND);
    world.command(1, Command::Leave { request: RequestId(7) });
    add_seed(&mut world, 0, 1);
    world.run(2 * SECOND);
    assert_eq!(world.state(0, 2), Some(State::Alive), "the seed's view contains it");
    world.up[1] = false;
    world.run(30 * SECOND);
    restart(&mut world, 1);
    world.run(700 * SECOND);
    assert!(world.all_see_all());
}

/// Runs the node until this time, and answers each dial with the node's own view. Returns the
/// number of dials.
fn answer_dials_with_own_view(node: &mut Node, until: Instant) -> usize {
    let (mut dials, mut buffer) = (0, Vec::new());
    while let Some(now) = node.poll_timeout().filter(|&now| now <= until) {
        node.handle(now, Input::Timeout);
        while let Some(output) = node.poll_output(Room::of_packet(1400), &mut buffer) {
            if let Output::Dial { exchange, .. } = output {
                dials += 1;
                let body = buffer.clone();
                node.handle(now, Input::ExchangeMessage { exchange, body: &body });
            }
        }
    }
    dials
}

#[test]
fn a_seed_that_led_back_to_the_node_itself_is_tried_again_but_rarely() {
    let local = Local::new("n0", address(0).into());
    let mut node = Node::new(Config::lan(), local, 1, Instant::ORIGIN).unwrap();
    let seed = Command::AddSeed { address: address(9), kind: SeedKind::Configured };
    node.handle(Instant::ORIGIN, Input::Command(seed));
    let hour = Instant::ORIGIN + 3600 * SECOND;
    let dials = answer_dials_with_own_view(&mut node, hour);
    assert!((5..=7).contains(&dials), "{dials}");
    assert_eq!(node.missing(), Missing::default());
}

#[test]
fn a_load_balancer_is_asked_again_at_once_when_most_members_have_died() {
    let mut world = World::new(4, &Config::lan());
    world.join(1, 0);
    world.join(2, 0);
    world.balancer = Some((address(9), 1));
    add_seed(&mut world, 0, 9);
    world.run(60 * SECOND);
    assert_eq!(world.nodes[0].missing(), Missing::default(), "it has answered");
    world.up[1] = false;
    world.up[2] = false;
    world.balancer = Some((address(9), 3));
    world.run(60 * SECOND);
    assert_eq!(world.state(0, 3), Some(State::Alive), "the cluster behind it is another one");
}

#[test]
fn a_member_that_is_dead_to_both_sides_is_not_revived_by_a_push_pull() {
    let mut world = World::joined(3, &Config::lan());
    world.set_rule(|from, to, _| from != 0 && to != 0);
    world.run(100 * SECOND);
    world.command(2, Command::SetMeta { request: RequestId(7), meta: b"new" });
    world.run(2 * SECOND);
    world.up[2] = false;
    while world.state(1, 2) != Some(State::Dead) {
        world.run(SECOND);
    }
    // Node 1 must have finished gossiping, or it tells node 0 what it knows.
    world.run(10 * SECOND);
    let changes = world.changes(0, 2).len();
    world.heal();
    world.join(0, 1);
    world.run(60 * SECOND);
    assert_eq!(world.changes(0, 2).len(), changes, "{:?}", world.changes(0, 2));
}

#[test]
fn with_memberlist_rules_dead_members_are_never_dialled() {
    let mut world = World::joined(3, &Config::lan().with_memberlist_rules());
    world.set_rule(|from, to, _| from != 2 && to != 2);
    world.run(100 * SECOND);
    world.heal();
    world.run(300 * SECOND);
    assert!(!world.all_see_all());
}

#[test]
fn pings_reveal_members_that_gossip_missed() {
    let config = Config { push_pull_interval: Duration::from_secs(3600), ..Config::lan() };
    let mut world = World::joined(3, &config);
    // Node 2 receives no gossip about the newcomer.
    let late = world.add(&config, Local::new("n3", address(3).into()));
    world.set_rule(|_, to, _| to != 2);
    world.join(late, 0);
    world.run(3 * SECOND);
    assert_eq!(world.state(2, 3), None);
    world.heal();
    world.run(12 * SECOND);
    assert!(world.all_see_all());
    let (same, reported) = world.nodes[0].agreement();
    assert_eq!((same, reported), (3, 3));
}

/// Returns how many views the nodes receive in ten minutes, or twenty push/pull intervals.
fn views_in_ten_minutes(world: &mut World) -> u64 {
    let received = |world: &World| {
        (0..world.nodes.len())
            .map(|node| count(world, node, Counter::PushPullsReceived))
            .sum::<u64>()
    };
    let before = received(world);
    world.run(600 * SECOND);
    received(world) - before
}

#[test]
fn periodic_exchanges_are_rare_while_views_agree() {
    let mut world = World::joined(5, &Config::lan());
    let views = views_in_ten_minutes(&mut world);
    assert!((40..=60).contains(&views), "{views} exchanges instead of 200");
    let mut go = World::joined(5, &Config::lan().with_memberlist_rules());
    assert_eq!(views_in_ten_minutes(&mut go), 200);
}

#[test]
fn periodic_exchanges_are_frequent_if_a_member_does_not_summarise_its_view() {
    let mut world = World::joined(4, &Config::lan());
    let versions = mingle_wire::Versions([1, 5, 2, 2, 5, 4]);
    let go = world.add(&Config::lan(), Local { versions, ..Local::new("go", address(4).into()) });
    world.join(go, 0);
    world.run(60 * SECOND);
    assert_eq!(views_in_ten_minutes(&mut world), 200);
}

#[test]
fn claims_are_sent_once_while_views_agree_and_repeatedly_after_a_change() {
    let mut world = World::joined(12, &Config::lan());
    assert_eq!(world.nodes[0].transmits(), 1, "all members have reported the same view");
    world.command(3, Command::SetMeta { request: RequestId(1), meta: b"new" });
    world.run(SECOND / 2);
    assert_eq!(world.nodes[0].member("n3").unwrap().meta(), b"new");
    assert!(world.nodes[0].transmits() >= 4, "one may have reported its view since");
    world.run(5 * SECOND);
    assert_eq!(world.nodes[0].transmits(), 1);

    world.up[5] = false;
    while world.state(0, 5) != Some(State::Suspect) {
        world.run(SECOND);
    }
    for _ in 0..6 {
        world.run(SECOND / 2);
        assert_eq!(world.state(0, 5), Some(State::Suspect));
        let transmits = world.nodes[0].transmits();
        assert_eq!(transmits, 8, "views are equal, but some members may not know of the suspicion");
    }
}

#[test]
fn claims_are_sent_repeatedly_if_a_member_does_not_summarise_its_view() {
    let mut world = World::joined(12, &Config::lan());
    let versions = mingle_wire::Versions([1, 5, 2, 2, 5, 4]);
    let go = world.add(&Config::lan(), Local { versions, ..Local::new("go", address(12).into()) });
    world.join(go, 0);
    world.run(60 * SECOND);
    assert_eq!(world.nodes[0].transmits(), 8);
}

#[test]
fn periodic_exchanges_are_frequent_if_applications_have_state() {
    let mut world = World::joined(5, &Config::lan());
    for state in &mut world.user_states {
        *state = b"clock".to_vec();
    }
    views_in_ten_minutes(&mut world); // All nodes notice the state in this time.
    assert_eq!(views_in_ten_minutes(&mut world), 200);
}

#[test]
fn a_new_seed_is_tried_at_once_even_if_others_have_long_been_missing() {
    for wait in 60..80 {
        let config = Config::lan();
        let mut world = World::joined(5, &config);
        world.up[2..5].fill(false);
        world.run(wait * SECOND);
        let moved = world.add(&config, Local::new("n5", address(5).into()));
        let kind = SeedKind::Configured;
        world.command(0, Command::AddSeed { address: address(5), kind });
        world.run(2 * SECOND);
        assert_eq!(world.state(0, moved), Some(State::Alive), "{wait} s after the others died");
    }
}

#[test]
fn an_old_claim_to_the_address_of_a_seed_does_not_make_the_seed_missing() {
    for seed in 0..2 {
        let mut world = World::joined(3, &Config::lan());
        world.command(0, Command::AddSeed { address: address(seed), kind: SeedKind::Configured });
        let (incarnation, versions) =
            (Incarnation::new(1).unwrap(), world.nodes[0].local().versions());
        let at = address(seed).into();
        let mut claim = Vec::new();
        Message::Alive(Alive { incarnation, node: "former", address: at, meta: &[], versions })
            .encode(&mut claim);
        world.inject(0, address(2), &claim);
        world.run(60 * SECOND);
        assert_eq!(world.nodes[0].missing(), Missing { failed: 1, ..Missing::default() });
    }
}
