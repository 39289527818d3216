//! Files that a node writes: its state, and recordings of its inputs.

pub(crate) mod batches;
pub(crate) mod clocks;
pub(crate) mod files;
pub(crate) mod recorder;
pub(crate) mod state;
