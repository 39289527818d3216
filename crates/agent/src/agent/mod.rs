//! The core of the agent.

pub(crate) mod feed;
pub(crate) mod handlers;
#[cfg(feature = "count-allocations")]
mod heap;
pub(crate) mod hints;
pub(crate) mod logs;
pub(crate) mod messages;
pub(crate) mod metrics;
pub(crate) mod moved;
pub(crate) mod outsiders;
pub(crate) mod reload;
pub(crate) mod stores;
pub(crate) mod views;
