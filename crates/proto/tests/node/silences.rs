//! A machine that reacts to nothing is dead sooner than a process that may only pause.

use std::time::Duration;

use mingle_proto::{Config, Counter, Local, Node};
use mingle_wire::{Incarnation, State, Versions};

use crate::world::{World, address, count, name};

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// Cuts off the first few nodes after node 0, and returns the time until node 0 sees node 1 dead.
fn time_to_death(world: &mut World, silent: usize) -> Duration {
    let is_silent = move |node| (1..=silent).contains(&node);
    world.set_rule(move |from, to, _| !is_silent(from) && !is_silent(to));
    let begin = world.now;
    while world.state(0, 1) != Some(State::Dead) {
        assert!(world.now.since(begin) < 60 * SECOND, "it was never declared dead");
        world.run(10 * MS);
    }
    world.now.since(begin)
}

fn early_verdicts(world: &World) -> u64 {
    (0..world.nodes.len()).map(|node| count(world, node, Counter::MachinesSilent)).sum()
}

#[test]
fn a_dead_machine_is_known_within_five_seconds_at_any_size() {
    for size in [2, 3, 5, 40] {
        let mut world = World::joined(size, &Config::lan());
        let took = time_to_death(&mut world, 1);
        assert!(took >= 3500 * MS && took < 4800 * MS, "{took:?} of {size}");
        assert!(early_verdicts(&world) > 0);
    }
}

#[test]
fn that_holds_if_the_machine_was_restarting_when_an_observer_first_connected() {
    let mut world = World::joined(4, &Config::lan());
    let restart = |world: &mut World, node| {
        let incarnation = Incarnation::new(100).unwrap();
        let local = Local { incarnation, ..Local::new(name(node), address(node).into()) };
        world.nodes[node] = Node::new(Config::lan(), local, 7, world.now).unwrap();
        world.up[node] = true;
        world.join(node, 0);
    };
    world.set_rule(|from, to, _| from != 1 && to != 1);
    restart(&mut world, 2);
    world.run(2 * SECOND);
    world.heal();
    restart(&mut world, 1);
    world.run(20 * SECOND);
    let before = early_verdicts(&world);
    let took = time_to_death(&mut world, 1);
    assert!(took < 4800 * MS && early_verdicts(&world) > before, "{took:?}");
}

#[test]
fn more_than_a_tenth_of_the_machines_together_are_the_network() {
    for (size, silent, is_early) in [(40, 2, true), (40, 8, false), (10, 2, false), (40, 20, false)]
    {
        let mut world = World::joined(size, &Config::lan());
        time_to_death(&mut world, silent);
        assert_eq!(early_verdicts(&world) > 0, is_early, "{silent} of {size}");
    }
}

#[test]
fn one_observer_that_can_connect_gives_the_member_the_time_for_a_pause() {
    for reaches in [0, 2, 3] {
        let mut world = World::joined(4, &Config::lan());
        world.up[1] = false;
        world.set_rule(move |from, to, _| to != 1 || from == reaches);
        world.run(10 * SECOND);
        assert_eq!((world.state(0, 1), early_verdicts(&world)), (Some(State::Dead), 0));
    }
}

#[test]
fn the_settings_decide_whether_the_shorter_time_applies() {
    let (long, short, off) = (Some(8 * SECOND), Some(4 * SECOND), Some(Duration::ZERO));
    for (pause_tolerance, silence_tolerance, least) in
        [(long, None, 9.0), (None, off, 6.2), (long, short, 5.0), (None, Some(30 * SECOND), 31.0)]
    {
        let config = Config { pause_tolerance, silence_tolerance, ..Config::lan() };
        let took = time_to_death(&mut World::joined(20, &config), 1).as_secs_f64();
        assert!(took >= least && took < least + 1.3, "{took} with {config:?}");
    }
}

#[test]
fn one_member_of_an_older_version_switches_it_off() {
    let mut world = World::joined(12, &Config::lan());
    let versions = Versions([1, 0x8d, 2, 2, 5, 5]);
    assert_eq!(versions.dialect(), Some(1));
    let old =
        world.add(&Config::lan(), Local { versions, ..Local::new(name(12), address(12).into()) });
    world.join(old, 0);
    world.run(10 * SECOND);
    assert!(time_to_death(&mut world, 1) > 5 * SECOND);
    assert_eq!(early_verdicts(&world), 0);
}
