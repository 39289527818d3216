//! The running agent, from its start to its end.

pub(crate) mod agent;
pub(crate) mod feed;
pub(crate) mod handlers;
#[cfg(feature = "count-allocations")]
mod heap;
pub(crate) mod joining;
mod logfmt;
pub(crate) mod logging;
pub(crate) mod logs;
pub(crate) mod messages;
pub(crate) mod metrics;
mod moved;
#[cfg(feature = "otel")]
pub(crate) mod otel;
#[cfg(not(feature = "otel"))]
#[path = "no_otel.rs"]
pub(crate) mod otel;
mod outsiders;
pub(crate) mod ready;
pub(crate) mod reload;
pub(crate) mod signals;
pub(crate) mod stores;
mod supervisor;
