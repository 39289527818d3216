//! Counts the live allocations of the whole process. This slows every allocation down, so only
//! debug builds and those with the feature `count-allocations` do it.

use std::alloc::System;

use stats_alloc::StatsAlloc;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

/// Returns the name, the description and the value of each metric.
pub(super) fn gauges() -> [(&'static str, &'static str, u64); 2] {
    let stats = ALLOCATOR.stats();
    let live = |made: usize, freed| made.saturating_sub(freed) as u64;
    [
        ("heap_allocations", "Live allocations.", live(stats.allocations, stats.deallocations)),
        ("heap_bytes", "Their size.", live(stats.bytes_allocated, stats.bytes_deallocated)),
    ]
}
