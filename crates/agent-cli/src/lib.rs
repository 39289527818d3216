//! The commands that call a running mingle agent.

#![expect(missing_docs, reason = "only the agent's other crates use this API")]

pub mod commands;

use mingle_agent_base::{api, error, exit, output, process, secrets, settings, text};
