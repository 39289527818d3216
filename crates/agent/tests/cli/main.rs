//! Tests that run the program as its users do: real processes on the loopback interface.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod access;
mod addresses;
mod agents;
mod backups;
mod changes;
mod commands;
mod config;
#[cfg(unix)]
mod council;
#[cfg(unix)]
mod damage;
mod demo;
mod doctor;
mod encryption;
mod errors;
#[cfg(unix)]
mod grants;
#[cfg(target_os = "linux")]
mod guards;
mod habits;
#[cfg(target_os = "linux")]
mod handlers;
mod http;
#[cfg(unix)]
mod init;
mod input;
#[cfg(target_os = "linux")]
mod jobs;
mod messages;
#[cfg(unix)]
mod mirror;
mod otlp;
#[cfg(target_os = "linux")]
mod pressure;
mod process;
mod reconnect;
mod recording;
mod replicas;
mod scraping;
#[cfg(unix)]
mod serf;
#[cfg(target_os = "linux")]
mod services;
mod state;
mod stores;
#[cfg(unix)]
mod supervisor;
#[cfg(unix)]
mod sync;
#[cfg(unix)]
mod tokens;
mod transports;
mod watch;
mod why;
