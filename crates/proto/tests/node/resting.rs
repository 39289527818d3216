//! A flapping node stays out until its network has worked for a while.

use std::cell::Cell;
use std::time::Duration;

use mingle_proto::{
    Change, Command, Config, Counter, Event, Input, Local, Node, RequestId, RestReason,
};
use mingle_wire::{Alive, Dead, Incarnation, Message, Opinion, State, Suspect};

use crate::world::{Carrier, World, address, count, name};

const SECOND: Duration = Duration::from_secs(1);
/// The node that flaps.
const SICK: usize = 1;

/// Lets the sick node receive nothing for 15 s, and then everything for as long.
fn flap(world: &mut World) {
    world.set_rule(|from, to, carrier| to != SICK && (from != SICK || carrier == Carrier::Packet));
    world.run(15 * SECOND);
    world.heal();
    world.run(15 * SECOND);
}

fn resting() -> World {
    let mut world = World::joined(8, &Config::lan());
    flap(&mut world);
    assert!(world.all_see_all(), "the first death is forgiven");
    flap(&mut world);
    assert_eq!(world.nodes[SICK].rest().map(|rest| rest.reason), Some(RestReason::Deaths));
    world
}

fn accuse(world: &mut World) {
    let (incarnation, mut body) = (world.nodes[SICK].local_incarnation(), Vec::new());
    Message::Suspect(Suspect { incarnation, node: &name(SICK), from: "n0" }).encode(&mut body);
    world.inject(SICK, address(0), &body);
}

/// Returns the numbers of the questions in one consultation.
fn questions(world: &World) -> Vec<u32> {
    let numbers = world.packets.iter().filter_map(|(.., body)| match Opinion::decode(body) {
        Ok(Opinion::Question { number, .. }) => Some(number),
        _ => None,
    });
    let numbers: Vec<u32> = numbers.collect();
    assert_eq!(numbers.len(), 16);
    numbers
}

/// Returns how often the first node has seen the sick one come or go.
fn flaps(world: &World) -> usize {
    let is_flap = |change: &&Change| matches!(change, Change::Failed | Change::Joined);
    world.changes(0, SICK).iter().filter(is_flap).count()
}

fn rests(world: &World) -> u64 {
    (0..world.nodes.len()).map(|node| count(world, node, Counter::Rests)).sum()
}

#[test]
fn a_node_stays_out_after_its_second_death_for_as_long_as_it_flaps() {
    let mut world = resting();
    (0..10).for_each(|_| flap(&mut world));
    assert_eq!((flaps(&world), world.state(0, SICK)), (3, Some(State::Dead)));
    world.run(40 * SECOND);
    assert!(world.nodes[SICK].rest().is_some(), "its network has worked for less than a minute");
    world.run(20 * SECOND);
    assert!(world.all_see_all() && world.nodes[SICK].rest().is_none());
}

#[test]
fn each_relapse_doubles_the_rest_up_to_ten_minutes() {
    let mut world = resting();
    for minutes in [1, 2, 4, 8, 10, 10] {
        assert_eq!(world.nodes[SICK].rest().unwrap().needs, minutes * 60 * SECOND);
        world.run(minutes * 60 * SECOND);
        assert!(world.all_see_all());
        flap(&mut world);
    }
    world.run(21 * 60 * SECOND);
    flap(&mut world);
    assert!(world.all_see_all(), "ten quiet minutes clear the record");
}

#[test]
fn a_node_that_loses_most_of_its_packets_withdraws() {
    let mut world = World::joined(8, &Config::lan());
    let sent = Cell::new(0_u32);
    world.set_rule(move |from, to, carrier| {
        (from != SICK && (to != SICK || carrier == Carrier::Packet))
            || sent.replace(sent.get() + 1).is_multiple_of(5)
    });
    world.run(120 * SECOND);
    assert!(world.nodes[SICK].rest().is_some());
    assert!((0..8).all(|node| node == SICK || world.state(node, SICK) == Some(State::Dead)));
    assert!((0..8).all(|node| node == SICK || !world.changes(0, node).contains(&Change::Failed)));
}

#[test]
fn the_others_learn_of_a_withdrawal_whose_first_packets_are_lost() {
    let mut withdrawals = 0;
    for delivered in 0..50 {
        let mut world = World::joined(8, &Config::lan());
        flap(&mut world);
        world.set_rule(|from, to, _| from != SICK && to != SICK);
        world.run(15 * SECOND);
        let sent = Cell::new(0_u32);
        world.set_rule(move |from, _, _| from != SICK || sent.replace(sent.get() + 1) < delivered);
        world.run(20 * SECOND);
        world.heal();
        world.run(15 * SECOND);
        let knows = |viewer: usize| {
            world.events.iter().any(|(_, node, event)| {
                let is_withdrawal =
                    matches!(event, Event::Member { evidence, .. } if evidence.cause.is_withdrawal());
                *node == viewer && is_withdrawal
            })
        };
        // The node withdraws only if its questions are among the delivered packets.
        if withdrawals > 0 || rests(&world) > 0 {
            withdrawals += 1;
            assert!((0..8).all(knows), "after {delivered} packets");
        }
    }
    assert!((20..50).contains(&withdrawals), "{withdrawals}");
}

#[test]
fn a_process_that_is_paused_again_and_again_returns_each_time() {
    let mut world = World::joined(8, &Config::lan());
    for _ in 0..4 {
        world.run_without(SICK, 15 * SECOND);
        world.run(15 * SECOND);
        assert!(world.all_see_all());
    }
    assert_eq!((flaps(&world), rests(&world)), (8, 0));
}

/// A driver reads all waiting packets before it fires timers, and members may answer meanwhile.
#[test]
fn a_pause_is_no_death_even_if_members_answer_before_the_timers_fire() {
    let mut world = World::joined(8, &Config::lan());
    for _ in 0..2 {
        world.run_without(SICK, 15 * SECOND);
        world.packets.clear();
        accuse(&mut world);
        for number in questions(&world) {
            let mut body = Vec::new();
            Opinion::Answer { number, is_well: true, sees_dead: true }.encode(&mut body);
            world.inject(SICK, address(0), &body);
        }
        world.run(15 * SECOND);
    }
    assert_eq!((flaps(&world), rests(&world)), (4, 0));
}

#[test]
fn an_accusation_that_a_stream_delivers_after_an_outage_hides_no_death() {
    let mut world = World::joined(8, &Config::lan());
    for is_second in [false, true] {
        world.set_rule(|from, to, _| from != SICK && to != SICK);
        world.run(15 * SECOND);
        world.heal();
        accuse(&mut world);
        world.run(15 * SECOND);
        assert_eq!(world.nodes[SICK].rest().is_some(), is_second);
    }
}

/// Causes two outages of 20 s, and requires a rest after the second one only. A health check fails
/// `failed` seconds into each, and passes `passed` seconds after it. The node can send packets during
/// the outages if `can_send` is set.
fn flap_with_a_health_check(can_send: bool, failed: u32, passed: u32) {
    let mut world = World::joined(8, &Config::lan());
    for is_second in [false, true] {
        world.set_rule(move |from, to, carrier| {
            to != SICK && (from != SICK || (can_send && carrier == Carrier::Packet))
        });
        world.run(failed * SECOND);
        world.command(SICK, Command::SetMeta { request: RequestId(8), meta: b"critical" });
        world.run((20 - failed) * SECOND);
        world.nodes[SICK] = Node::restore(&world.nodes[SICK].checkpoint()).unwrap();
        world.heal();
        world.run(passed * SECOND);
        world.command(SICK, Command::SetMeta { request: RequestId(9), meta: b"passing" });
        world.run(40 * SECOND);
        let outcome = (rests(&world), world.all_see_all());
        assert_eq!(outcome, (is_second.into(), !is_second), "after {failed} s and {passed} s");
    }
}

#[test]
fn new_metadata_during_an_outage_neither_hides_a_death_nor_doubles_it() {
    for failed in 0..20 {
        for passed in [0, 2, 12] {
            flap_with_a_health_check(false, failed, passed);
        }
    }
}

/// Its announcement arrives and revives the node, so members need another suspicion to declare it
/// dead again.
#[test]
fn new_metadata_of_a_deaf_node_hides_no_death_that_follows_it() {
    for failed in 0..14 {
        for passed in [0, 2, 12] {
            flap_with_a_health_check(true, failed, passed);
        }
    }
}

#[test]
fn the_suspicions_of_an_outage_end_in_no_verdict_during_the_rest() {
    let mut world = World::joined(8, &Config::lan());
    flap(&mut world);
    world.set_rule(|from, to, _| from != SICK && to != SICK);
    world.run(15 * SECOND);
    world.heal();
    accuse(&mut world);
    while world.nodes[SICK].rest().is_none() && !world.all_see_all() {
        world.run(SECOND / 1000);
    }
    world.set_rule(|from, to, _| from != SICK && to != SICK);
    world.run(50 * SECOND);
    let states = Vec::from_iter((0..8).filter(|&of| of != SICK).map(|of| world.state(SICK, of)));
    assert!(states.contains(&Some(State::Suspect)), "{states:?}");
    assert!(!states.contains(&Some(State::Dead)), "{states:?}");
}

#[test]
fn a_pause_that_is_longer_than_the_rest_does_not_end_it() {
    let mut world = resting();
    world.run_without(SICK, 90 * SECOND);
    world.run(30 * SECOND);
    assert_eq!((rests(&world), flaps(&world)), (1, 3));
    assert_eq!(world.nodes[SICK].rest().map(|rest| rest.needs), Some(60 * SECOND));
}

#[test]
fn a_join_and_a_ban_end_the_rest_at_once() {
    let join = Command::Join { request: RequestId(9), to: address(0) };
    for command in [join, Command::AllowRest(false)] {
        let mut world = resting();
        world.command(SICK, command);
        world.run(SECOND / 10);
        assert!(world.all_see_all(), "{command:?}");
        flap(&mut world);
        assert!(world.all_see_all(), "{command:?}");
    }
}

#[test]
fn a_join_that_fails_does_not() {
    let mut world = resting();
    world.join(SICK, 30);
    world.run(15 * SECOND);
    assert!(world.nodes[SICK].rest().is_some());
}

#[test]
fn new_tags_wait_for_the_end_of_the_rest_and_a_goodbye_does_not() {
    let mut world = resting();
    world.command(SICK, Command::SetMeta { request: RequestId(9), meta: b"new" });
    world.run(30 * SECOND);
    assert_eq!(flaps(&world), 3);
    world.run(30 * SECOND);
    assert!(world.all_see_all());
    assert_eq!(world.nodes[0].member(&name(SICK)).unwrap().meta(), b"new");

    let mut world = resting();
    world.command(SICK, Command::Leave { request: RequestId(9) });
    world.run(2 * SECOND);
    assert_eq!((flaps(&world), world.state(0, SICK)), (3, Some(State::Left)));
}

#[test]
fn a_resting_node_serves_as_a_seed_and_follows_the_cluster() {
    let mut world = resting();
    let new = world.add(&Config::lan(), Local::new(name(8), address(8).into()));
    world.join(new, SICK);
    world.run(2 * SECOND);
    assert_eq!(
        (world.state(0, new), world.state(new, 0)),
        (Some(State::Alive), Some(State::Alive))
    );
    assert_eq!(world.state(new, SICK), None);
    world.set_rule(|from, to, _| from != 5 && to != 5);
    world.run(30 * SECOND);
    assert!(world.nodes[SICK].rest().is_some());
    assert_eq!((world.state(SICK, 5), flaps(&world)), (Some(State::Dead), 3));
}

#[test]
fn members_that_only_the_resting_node_still_lists_do_not_keep_it_out() {
    let mut world = resting();
    let versions = world.nodes[0].local().versions();
    for gone in 20..50 {
        let (incarnation, node, address) = (Incarnation::FIRST, &name(gone), address(gone).into());
        let (mut alive, mut left) = (Vec::new(), Vec::new());
        Message::Alive(Alive { incarnation, node, address, meta: &[], versions })
            .encode(&mut alive);
        Message::Dead(Dead { incarnation, node, from: node }).encode(&mut left);
        for node in 0..8 {
            world.inject(node, address.socket_addr(), if node == SICK { &alive } else { &left });
        }
    }
    assert_eq!(world.nodes[SICK].live_count(), 38);
    world.run(60 * SECOND);
    assert_eq!((world.nodes[SICK].rest(), world.state(0, SICK)), (None, Some(State::Alive)));
}

#[test]
fn answers_that_waited_during_a_pause_count() {
    let mut world = World::joined(8, &Config::lan());
    for _ in 0..3 {
        world.run(6 * SECOND);
        world.packets.clear();
        accuse(&mut world);
    }
    for (read, number) in questions(&world).into_iter().enumerate() {
        if read == 3 {
            world.now = world.now + SECOND;
        }
        let mut body = Vec::new();
        Opinion::Answer { number, is_well: true, sees_dead: false }.encode(&mut body);
        world.inject(SICK, address(0), &body);
    }
    world.input(SICK, Input::Timeout);
    assert_eq!(rests(&world), 0);
}

#[test]
fn a_checkpoint_keeps_the_rest() {
    let mut world = resting();
    let rest = world.nodes[SICK].rest();
    world.nodes[SICK] = Node::restore(&world.nodes[SICK].checkpoint()).unwrap();
    assert_eq!(world.nodes[SICK].rest(), rest);
    world.run(60 * SECOND);
    assert!(world.all_see_all());
}

#[test]
fn nobody_rests_in_a_small_cluster_or_if_it_is_switched_off() {
    for (size, rest_time) in [(4, 60 * SECOND), (8, Duration::ZERO)] {
        let mut world = World::joined(size, &Config { rest_time, ..Config::lan() });
        (0..3).for_each(|_| flap(&mut world));
        assert_eq!((rests(&world), flaps(&world)), (0, 6), "{size}");
    }
}

#[test]
fn nobody_rests_after_general_outages() {
    let halves: fn(usize, usize) -> bool = |from, to| from % 2 == to % 2;
    for (passes, seconds) in [(halves, 8), (halves, 20), (halves, 70), (|_, _| false, 70)] {
        let mut world = World::joined(20, &Config::lan());
        for _ in 0..4 {
            world.set_rule(move |from, to, _| passes(from, to));
            world.run(seconds * SECOND);
            world.heal();
            world.run(30 * SECOND);
        }
        assert_eq!(rests(&world), 0, "after outages of {seconds} s");
        assert!(world.all_see_all());
    }
}
