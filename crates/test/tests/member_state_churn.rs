//! Members that have gone leave no per-member state behind. `MINGLE_MEMBERS` sets their number.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]
#![expect(clippy::print_stdout, reason = "the figures go into the manual")]

use std::alloc::System;
use std::time::Duration;

use mingle::Cluster;
use mingle::member_state::MemberState;
use mingle_test::{World, for_seeds};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The heap of an open, empty state, plus the difference between two runs.
const FIXED: usize = 40_000;

/// Membership remembers a departed member's tags for a while, and one of those announced its state.
const TAG: usize = 32;

fn heap() -> usize {
    let stats = HEAP.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// Returns the heap of a member that has seen this many others come and go, and never reads its watch.
async fn heap_after_churn(world: &World, members: usize, uses_state: bool) -> usize {
    let hosts = world.hosts(2, move |host| async move {
        let name = format!("{:016x}", host.random(..));
        let node = host.adapt(Cluster::builder(name)).start().await?;
        if !uses_state {
            return Ok((node, None));
        }
        let state = MemberState::open(&node).await?;
        state.set("key", vec![0; 1000])?;
        anyhow::Ok((node, Some((state.watch(""), state))))
    });
    let seed = hosts[0].address();
    for _ in 0..members {
        assert!(hosts[1].run(async move |it| it.0.join([seed]).await).await.succeeded());
        world.sleep(Duration::from_secs(1)).await;
        assert!(hosts[0].is(|it| it.1.as_ref().is_none_or(|it| it.1.members().len() == 2)));
        hosts[1].run(async |it| it.0.leave().await).await.unwrap();
        hosts[1].restart().await;
    }
    hosts[1].kill().await;
    world.sleep(Duration::from_secs(60)).await;
    let before = heap();
    hosts[0].kill().await;
    before - heap()
}

/// It is the only test of this program, because it measures the heap of all threads.
#[test]
fn churn_costs_no_more_memory_than_without_member_state() {
    let members = std::env::var("MINGLE_MEMBERS").map_or(100, |it| it.parse().unwrap());
    for_seeds(0..1, move |world| async move {
        world.set_time_limit(Duration::from_secs(1_000_000));
        let without = heap_after_churn(&world, members, false).await;
        let with = heap_after_churn(&world, members, true).await;
        println!("after {members} members: {with} B with member state, {without} B without");
        assert!(with < without + FIXED + TAG * members);
    });
}
