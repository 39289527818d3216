//! Tasks and memory return when the work has ended.

use std::alloc::System;
use std::time::Duration;

use mingle_test::{Host, World};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use super::Hosts;

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn heap() -> usize {
    let stats = HEAP.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// A member has about 10 tasks, and up to 4 for each other member while it has sessions with that.
const MAX_TASKS: usize = 30;
/// The longest time for which a node keeps the session of a machine that has lost power.
const DEAD_SESSION: Duration = Duration::from_secs(240);
/// About twice the usual heap of a member, and of a voter, which also has the cache of its database.
const MAX_HEAP: [usize; 2] = [600_000, 2_500_000];

/// Kills all processes, because only that shows how much of the heap each one has.
pub(super) async fn check(world: &World, hosts: &Hosts) {
    let is_idle = |host: &Host<_>| host.tasks() <= MAX_TASKS;
    if !hosts.iter().all(is_idle) {
        world.sleep(DEAD_SESSION).await;
    }
    world.until("the tasks of all operations have ended", || hosts.iter().all(is_idle)).await;
    for host in hosts {
        let limit = MAX_HEAP[usize::from(host.output().council.local().votes)];
        let before = heap();
        host.kill().await;
        let bytes = before.saturating_sub(heap());
        assert!(bytes > limit / 20, "{} has freed only {bytes} bytes at its end", host.name());
        assert!(bytes < limit, "{} has kept {bytes} bytes while it was idle", host.name());
    }
}
