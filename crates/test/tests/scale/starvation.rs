//! Hosts that lack CPU time are slow, but not dead.

use std::mem::take;
use std::sync::{Arc, Mutex};

use mingle::State;
use mingle::sync::lock;
use mingle_test::{Host, World, for_seeds};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::fleet::{Agent, Fleet, SECOND};
use crate::meter::Meter;

/// Pauses a host whenever it has exceeded its quota of work per second. Accusations and retries are
/// work too, so an overload can sustain itself.
async fn throttle(host: Host<Agent>, meter: Arc<Mutex<Meter>>, quota: u32) {
    const PERIODS: u32 = 10;
    lock(&meter).work = 0;
    loop {
        sleep(SECOND / PERIODS).await;
        let work = u32::try_from(take(&mut lock(&meter).work)).unwrap();
        if let Some(debt) = (SECOND * work / quota).checked_sub(SECOND / PERIODS) {
            host.pause().await;
            sleep(debt).await;
            host.resume().await;
        }
    }
}

async fn idle_bytes(world: &World, fleet: &Fleet) -> usize {
    fleet.take_traffic();
    world.sleep(20 * SECOND).await;
    fleet.take_traffic().values().sum()
}

/// Runs a rolling restart in which one of `every` hosts has a quota. With lower quotas than in
/// these tests, single pauses can outlast a suspicion before any node has seen late refutations.
fn restart_throttled(every: usize, quota: u32, seeds: u64) {
    for_seeds(0..if crate::is_long() { 6 * seeds } else { seeds }, |world| async move {
        let fleet = Fleet::start(&world, 24).await;
        let before = idle_bytes(&world, &fleet).await;
        for (host, meter) in fleet.hosts.iter().zip(&fleet.meters).step_by(every) {
            spawn_local(throttle(host.clone(), Arc::clone(meter), quota));
        }
        fleet.roll(3).await;
        world.sleep(60 * SECOND).await;
        fleet.assert_no_verdicts();
        let after = idle_bytes(&world, &fleet).await;
        assert!(after < 2 * before, "the overload continues: {after} B instead of {before} B");

        let (crashed, others) = fleet.hosts.split_last().unwrap();
        crashed.kill().await;
        world.sleep(10 * SECOND).await;
        let knows = |it: &Agent| it.node.member(&crashed.name()).unwrap().state == State::Dead;
        assert!(others.iter().all(|host| host.is(knows)));
    });
}

#[test]
fn no_member_is_declared_dead_while_all_are_starved() {
    restart_throttled(1, 80, 1);
}

#[test]
fn no_member_is_declared_dead_while_a_third_are_throttled() {
    restart_throttled(3, 100, 5);
}
