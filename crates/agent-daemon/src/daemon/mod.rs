//! Starts and stops an agent: runtimes, listeners, signals, logs, telemetry and systemd.

mod contact;
mod joining;
mod lifecycle;
mod logfmt;
mod logging;
#[cfg(feature = "otel")]
mod otel;
#[cfg(not(feature = "otel"))]
#[path = "no_otel.rs"]
mod otel;
mod ready;
mod server;
pub(crate) mod signals;
mod supervisor;

pub use self::lifecycle::run;
pub(crate) use self::server::{Ports, Server};
