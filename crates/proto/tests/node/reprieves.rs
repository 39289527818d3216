//! Slow members and slow gossip cause no verdicts.

use std::time::Duration;

use mingle_proto::{Change, Command, Config, Node, RequestId};
use mingle_wire::{Incarnation, Message, State, Suspect, memberlist};

use crate::world::{Carrier, World, address, name};

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 8;

fn accuse(world: &mut World, at: usize, member: usize, incarnation: Incarnation) {
    for accuser in 5..NODES {
        let (node, from, mut body) = (&name(member), &name(accuser), Vec::new());
        Message::Suspect(Suspect { incarnation, node, from }).encode(&mut body);
        world.inject(at, address(accuser), &body);
    }
}

fn refute_late(world: &mut World, member: usize) {
    let incarnation = world.nodes[member].local_incarnation();
    accuse(world, 0, member, incarnation);
    world.run_without(member, SECOND * 5 / 2);
    world.run(SECOND / 2);
}

/// Stops the second node after these members have refuted late, and keeps them slow if `goes_on`.
/// Returns the seconds until the first node considers it dead.
fn verdict_after(config: &Config, slow: [usize; 3], goes_on: bool, is_closed: bool) -> u64 {
    let mut world = World::joined(NODES, config);
    for member in slow {
        refute_late(&mut world, member);
    }
    let began = world.now;
    world.up[1] = false;
    world.refused.extend((0..NODES).map(|node| (node, 1)).filter(|_| is_closed));
    for member in slow.into_iter().cycle().take(60) {
        if world.state(0, 1) == Some(State::Dead) {
            break;
        }
        if goes_on { refute_late(&mut world, member) } else { world.run(SECOND) }
    }
    world.now.since(began).as_secs()
}

fn config() -> Config {
    Config { silence_tolerance: Some(Duration::ZERO), ..Config::lan() }
}

#[test]
fn late_refutations_of_several_members_postpone_a_verdict_while_they_last_up_to_a_limit() {
    let seconds = [false, true].map(|goes_on| verdict_after(&config(), [2, 3, 4], goes_on, false));
    assert!(matches!(seconds, [..=12, 24..=33]), "{seconds:?}");
}

#[test]
fn one_slow_member_and_a_closed_port_postpone_nothing() {
    let seconds = [
        verdict_after(&config(), [2, 2, 2], true, false),
        verdict_after(&config(), [2, 3, 4], true, true),
    ];
    assert!(matches!(seconds, [..=12, ..=6]), "{seconds:?}");
}

#[test]
fn a_configured_tolerance_keeps_the_protection() {
    let configured = Config { pause_tolerance: Some(4 * SECOND), ..config() };
    assert!((24..=33).contains(&verdict_after(&configured, [2, 3, 4], true, false)));
}

/// Lets three suspects return late, with incarnations that are this much higher, and then stops the
/// second node. Returns the seconds for which the first node suspects it.
fn verdict_after_returns(steps: u32) -> u64 {
    let mut world = World::joined(NODES, &config());
    for member in 2..5 {
        let earlier = world.nodes[member].local_incarnation();
        world.up[member] = false;
        accuse(&mut world, 0, member, earlier);
        world.run(2 * SECOND);
        world.up[member] = true;
        // A new process would have seen no other return, and its verdict would end the test early.
        accuse(&mut world, member, member, Incarnation::new(earlier.get() + steps - 1).unwrap());
        world.run(SECOND / 2);
    }
    world.up[1] = false;
    let (began, incarnation) = (world.now, world.nodes[1].local_incarnation());
    accuse(&mut world, 0, 1, incarnation);
    while world.state(0, 1) != Some(State::Dead) {
        world.run(SECOND / 10);
    }
    world.now.since(began).as_secs()
}

#[test]
fn suspects_that_return_after_a_restart_postpone_nothing() {
    let seconds = [1, 60].map(verdict_after_returns);
    assert!(matches!(seconds, [8..=13, ..=4]), "{seconds:?}");
}

#[test]
fn a_suspect_is_spared_the_last_pings_of_a_large_cluster_while_members_are_slow() {
    let mut world = World::joined(64, &config());
    (2..5).for_each(|member| refute_late(&mut world, member));
    world.packets.clear();
    world.up[1] = false;
    world.run(12 * SECOND);
    assert!((2..64).all(|viewer| world.state(viewer, 1) == Some(State::Suspect)));
    let is_ping = |body| matches!(memberlist::messages(body).next(), Some(Ok(Message::Ping(it))) if it.seq.0 >= Node::INQUIRIES);
    let pings =
        world.packets.iter().filter(|(.., to, body)| *to == address(1) && is_ping(body)).count();
    assert!(pings < 32, "{pings} pings");
}

/// Pauses the second node, and briefly delays the others during its suspicion, except `on_time`.
/// Returns the seconds for which the first node suspects it.
fn verdict_after_delay(size: usize, delay: Duration, on_time: Option<usize>) -> u64 {
    let mut world = World::joined(size, &config());
    world.up[1] = false;
    while world.state(0, 1) == Some(State::Alive) {
        world.run(SECOND / 10);
    }
    let began = world.now;
    world.run(2 * SECOND);
    world.lags.extend((0..size).filter(|&node| Some(node) != on_time).map(|node| (node, delay)));
    world.run(SECOND * 3 / 2);
    world.lags.clear();
    while world.state(0, 1) != Some(State::Dead) {
        world.run(SECOND / 10);
    }
    world.now.since(began).as_secs()
}

#[test]
fn a_large_cluster_waits_for_one_more_suspicion_if_none_of_its_nodes_is_on_time() {
    let (short, long) = (SECOND / 20, SECOND / 5);
    let seconds = [
        verdict_after_delay(24, long, None),
        verdict_after_delay(24, long, Some(2)),
        verdict_after_delay(24, short, None),
        verdict_after_delay(NODES, long, None),
    ];
    assert!(matches!(seconds, [10..=15, ..=6, ..=6, ..=4]), "{seconds:?}");
}

#[test]
fn a_node_that_has_missed_a_refutation_gets_it_from_the_suspect() {
    let mut world = World::joined(NODES, &config());
    let (uninformed, outdated) = (world.nodes[0].clone(), world.nodes[1].local_incarnation());
    world.command(1, Command::SetMeta { request: RequestId(9), meta: b"new" });
    world.run(3 * SECOND);
    world.nodes[0] = uninformed;
    // An exchange of views would bring the refutation too.
    world.set_rule(|_, _, carrier| carrier != Carrier::Stream);
    accuse(&mut world, 0, 1, outdated);
    world.run(5 * SECOND);
    assert!(world.changes(0, 1).contains(&Change::Recovered));
}

#[test]
fn a_leave_is_no_failure_even_if_gossip_is_slow() {
    let mut world = World::joined(40, &Config { gossip_interval: 5 * SECOND, ..Config::lan() });
    for leaver in 1..10 {
        world.command(leaver, Command::Leave { request: RequestId(99) });
        world.run(SECOND / 100);
        world.up[leaver] = false;
        world.refused.extend((0..40).map(|node| (node, leaver)));
        world.run(20 * SECOND);
        let has_failed = |viewer| world.changes(viewer, leaver).contains(&Change::Failed);
        assert!(!(0..40).any(has_failed), "{leaver} has failed");
    }
}
