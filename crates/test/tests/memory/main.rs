//! Under churn, a member's heap grows only in the tables that `docs/operating/requirements.md` lists.
//!
//! `MINGLE_TESTS=long` compares eight hours with a day. Most tables are full by then, so that a small
//! leak shows. The default run lasts minutes, and finds only large ones.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]
#![expect(clippy::print_stdout, reason = "the figures go into the manual")]

mod churn;
mod program;

use std::alloc::System;
use std::cell::Cell;
use std::rc::Rc;

use mingle_test::for_seeds;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use crate::churn::{PERMANENT_EVERY, RESTART_EVERY, WRITER_EVERY};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn heap() -> usize {
    let stats = HEAP.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// Returns the most bytes that the documented tables of a member take after this many rounds.
fn tables(rounds: usize, votes: bool) -> usize {
    let (permanent, restarts) = (rounds / PERMANENT_EVERY, rounds / RESTART_EVERY);
    let tasks = if votes { 2 * rounds } else { 0 };
    // The name, the entries, the limit, and the bytes of an entry.
    let tables = [
        ("absent and departed members", permanent, 10_000, 500),
        ("expired ephemeral members", rounds - permanent, 1024, 500),
        ("writer IDs", 2 * (rounds / WRITER_EVERY + restarts), 2_097_152, 600),
        ("publishers", rounds + restarts, 4096, 250),
        ("senders of events", rounds + restarts, 1024, 50),
        ("removed keys of per-member state", rounds / churn::SERVERS, 1024, 200),
        ("history", 4 * rounds, 256, 1000),
        ("ended leases", 2 * tasks, 8192, 100),
        ("jobs", tasks, 4096, 1000),
        ("cached database pages", tasks, 64, 4096),
    ];
    tables.iter().map(|&(_, entries, limit, bytes)| entries.min(limit) * bytes).sum()
}

/// Returns the heap of each server. Only a kill shows that, so each measurement needs its own run.
fn heaps_after(rounds: usize) -> Vec<usize> {
    let result = Rc::new(Cell::new(Vec::new()));
    for_seeds(0..1, |world| {
        let result = Rc::clone(&result);
        async move {
            world.set_time_limit(2 * churn::ROUND * u32::try_from(rounds + 50).unwrap());
            let servers = churn::run(&world, rounds).await;
            // Running members would react to each kill, and their allocations would hide what it frees.
            for server in &servers {
                server.pause().await;
            }
            let mut heaps = Vec::with_capacity(servers.len());
            for server in &servers {
                let before = heap();
                server.kill().await;
                heaps.push(before - heap());
            }
            println!("after {rounds} rounds in {:.0?}: {heaps:?} B", world.elapsed());
            result.set(heaps);
        }
    });
    result.take()
}

/// It is the only test of this program, because it measures the heap of all threads.
#[test]
fn only_documented_tables_grow() {
    let is_long = std::env::var_os("MINGLE_TESTS").is_some_and(|value| value == "long");
    let (few, many) = if is_long { (2400, 7200) } else { (3, 27) };
    let (before, after) = (heaps_after(few), heaps_after(many));
    for (index, (before, after)) in before.into_iter().zip(after).enumerate() {
        let votes = index == churn::VOTER;
        // A voter also has up to 600 entries of the Raft log.
        let variation = if votes { 300_000 } else { 20_000 };
        let limit = before + tables(many, votes) - tables(few, votes) + variation;
        assert!(
            after <= limit,
            "host-{index} has grown from {before} B to {after} B, above {limit} B"
        );
    }
}
