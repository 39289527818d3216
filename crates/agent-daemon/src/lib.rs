//! The front ends and the lifecycle of the mingle agent.

mod consul;
pub mod daemon;
pub mod demo;
mod dns;
mod http;
mod listener;
mod mdns;
#[cfg(test)]
mod reference;
mod serf_rpc;

use mingle_agent_base::{api, error, exit, output, process, secrets, settings, task, text};
use mingle_agent_core::agent;
