//! Tasks and memory are freed when the work has ended.

use std::alloc::System;
use std::time::Duration;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use crate::SECOND;
use crate::disruptions::Disruption;
use crate::site::{Site, Stop};
use crate::workloads::{Feature, ensure};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn heap() -> usize {
    let stats = HEAP.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// The tasks of an idle member, and those for each other member with which it has sessions.
const OWN_TASKS: usize = 20;
const TASKS_PER_PEER: usize = 4;
/// At a distance, a council keeps two spare sessions in each direction.
const SPARE_TASKS: usize = 4;
/// The time after which unused sessions have closed. Until then, their buffers fit their longest message.
const IDLE_SESSION: Duration = Duration::from_secs(35);
/// The longest time for which a node keeps the session of a machine that has lost power.
const DEAD_SESSION: Duration = Duration::from_secs(240);
/// The time for which a store keeps the entries of an interrupted download, so that it can resume.
const SNAPSHOT: Duration = Duration::from_secs(300);
/// The heap of a member without any data, of a voter's database cache, and for each peer.
const OWN_HEAP: usize = 300_000;
const VOTER_HEAP: usize = 1_900_000;
const HEAP_PER_PEER: usize = 60_000;
/// The owner of per-member state remembers about 1,000 removed keys.
const REMOVED_KEYS_HEAP: usize = 150_000;

/// Kills all processes, because only that shows how much of the heap each one has.
pub(crate) async fn check(site: &Site) {
    // On a slow link, a member may cancel a download before it has learnt how to release it.
    let has_snapshots = (site.plan.topology.is_distant()
        || site.plan.disruptions.contains(&Disruption::Download))
        && site.fleets[0].uses(Feature::needs_store);
    site.world.sleep(if has_snapshots { SNAPSHOT } else { IDLE_SESSION }).await;
    let slots = site.claim(usize::MAX, |_| true);
    let peers = slots.len() - 1;
    let has_spares = site.plan.voters > 0 && site.plan.topology.is_distant();
    let most_tasks = OWN_TASKS + (TASKS_PER_PEER + SPARE_TASKS * usize::from(has_spares)) * peers;
    let busiest = || slots.iter().map(|slot| (slot.host.tasks(), slot.host.name())).max().unwrap();
    let end = site.now() + DEAD_SESSION;
    while busiest().0 > most_tasks && site.now() < end {
        site.world.sleep(SECOND).await;
    }
    site.eventually(async || {
        let (tasks, host) = busiest();
        ensure!(tasks <= most_tasks, "{host} still has {tasks} tasks");
        Ok(())
    })
    .await;
    // Running members would react to each kill, and their allocations would hide what it frees.
    for slot in &slots {
        slot.host.pause().await;
    }
    for slot in &slots {
        // A candidate cannot know that its addition has failed, so it keeps the log open.
        let is_candidate = site.candidates.borrow().contains(slot.host.output().node.name());
        let has_log = slot.host.output().votes() || is_candidate;
        // The manual allows twice the size of stores and retained messages, which grows with the time.
        let data: usize = slot.host.output().node.replicas().iter().map(|it| it.bytes).sum();
        let limit = OWN_HEAP
            + HEAP_PER_PEER * peers
            + VOTER_HEAP * usize::from(has_log)
            + REMOVED_KEYS_HEAP * usize::from(slot.fleet().uses(Feature::needs_member_state))
            + 2 * data;
        let before = heap();
        slot.stop(Stop::Kill).await;
        let (bytes, host) = (before.saturating_sub(heap()), slot.host.name());
        assert!(bytes > OWN_HEAP / 30, "{host} has freed only {bytes} bytes at its end");
        assert!(bytes < limit, "{host} has kept {bytes} bytes while it was idle");
    }
}
