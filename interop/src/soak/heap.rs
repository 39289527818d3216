//! Reads the counters of an agent's allocator.

use std::fmt;

use anyhow::{Context as _, Result};

use crate::peers::MingleAgent;

/// The live allocations of an agent, or their growth.
#[derive(Debug, Clone, Copy)]
pub(super) struct Heap {
    pub(super) allocations: f64,
    pub(super) bytes: f64,
}

impl Heap {
    pub(super) fn with(self, other: Self, combine: fn(f64, f64) -> f64) -> Self {
        let allocations = combine(self.allocations, other.allocations);
        Self { allocations, bytes: combine(self.bytes, other.bytes) }
    }

    pub(super) fn of(agent: &MingleAgent) -> Result<Self> {
        let metrics = agent.metrics()?;
        let allocations = metrics.sum("mingle_heap_allocations");
        let allocations =
            allocations.context("build the agent with the feature count-allocations")?;
        Ok(Self { allocations, bytes: metrics.sum("mingle_heap_bytes")? })
    }
}

impl fmt::Display for Heap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:+} allocations, {:+} bytes", self.allocations, self.bytes)
    }
}
