//! Settings of the agent and the other commands: flags, variables and files, and their checks.

pub(crate) mod access;
pub(crate) mod agent;
pub(crate) mod arguments;
pub(crate) mod bursts;
pub(crate) mod choices;
pub(crate) mod ciphers;
pub(crate) mod cli;
pub(crate) mod config;
pub(crate) mod council;
pub(crate) mod endpoint;
pub(crate) mod files;
pub(crate) mod handlers;
pub(crate) mod heading;
pub(crate) mod http;
pub(crate) mod keys;
#[cfg(feature = "otel")]
pub(crate) mod otel;
#[cfg(not(feature = "otel"))]
#[path = "no_otel.rs"]
pub(crate) mod otel;
mod passphrases;
pub(crate) mod period;
pub(crate) mod plan;
pub(crate) mod reconnect;
pub(crate) mod rights;
pub(crate) mod saving;
pub(crate) mod secret_files;
pub(crate) mod serf;
pub(crate) mod services;
pub(crate) mod size;
pub(crate) mod stores;
pub(crate) mod timing;
pub(crate) mod tokens;
mod topics;
pub(crate) mod transport;
pub(crate) mod websocket;
