//! The state and operations of the mingle agent.

#![expect(missing_docs, reason = "only the agent's other crates use this API")]

pub mod agent;

use mingle_agent_base::{advice, api, error, exit, output, process, secrets, settings, task, text};
