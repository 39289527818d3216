//! The settings, JSON types and process supervisor of the mingle agent.

#![expect(missing_docs, reason = "only the agent's other crates use this API")]

pub mod advice;
pub mod api;
pub mod error;
pub mod exit;
pub mod output;
pub mod process;
pub mod secrets;
pub mod settings;
pub mod task;
pub mod text;
