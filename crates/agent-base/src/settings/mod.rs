//! Settings of the agent and the other commands: flags, variables and files, and their checks.

pub mod access;
pub mod agent;
pub mod arguments;
pub mod bursts;
pub mod choices;
pub mod ciphers;
pub mod cli;
pub mod config;
pub mod council;
pub mod endpoint;
pub mod files;
pub mod grants;
pub mod handlers;
pub mod heading;
pub mod http;
pub mod keys;
pub mod local;
#[cfg(feature = "otel")]
pub mod otel;
#[cfg(not(feature = "otel"))]
#[path = "no_otel.rs"]
pub mod otel;
mod passphrases;
pub mod period;
pub mod plan;
pub mod reconnect;
pub mod rights;
pub mod saving;
pub(crate) mod secret_files;
pub mod serf;
pub mod services;
pub mod setup;
pub mod size;
pub mod stores;
pub mod timing;
pub mod tokens;
mod topics;
pub mod transport;
pub mod websocket;
