//! Headings for groups of flags in the help.

pub const MEMBER: &str = "Member identity";
pub const GOSSIP: &str = "Gossip";
pub const SECURITY: &str = "Gossip security";
pub const HTTP: &str = "HTTP API and web UI";
pub const TIMING: &str = "Failure detection and timing";
pub(crate) const HANDLERS: &str = "Event handlers";
pub const SERVICES: &str = "Services and DNS";
pub const DATA: &str = "Key-value store";
pub const SERF: &str = "Serf compatibility";
pub const FILES: &str = "State and recordings";
pub(crate) const LOGS: &str = "Logging and telemetry";
pub(crate) const SIGNALS: &str = "Signals";
pub const ASKED: &str = "Agent connection";
