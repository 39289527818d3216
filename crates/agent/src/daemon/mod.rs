//! The running agent, from its start to its end.

pub(crate) mod joining;
pub(crate) mod lifecycle;
mod logfmt;
pub(crate) mod logging;
#[cfg(feature = "otel")]
pub(crate) mod otel;
#[cfg(not(feature = "otel"))]
#[path = "no_otel.rs"]
pub(crate) mod otel;
pub(crate) mod ready;
pub(crate) mod signals;
mod supervisor;
