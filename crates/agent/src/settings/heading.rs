//! Headings for groups of flags in the help.

pub(crate) const MEMBER: &str = "Member (what others see)";
pub(crate) const GOSSIP: &str = "Gossip (between members)";
pub(crate) const SECURITY: &str = "Security (who may take part)";
pub(crate) const HTTP: &str = "HTTP (page, API, commands)";
pub(crate) const TIMING: &str = "Timing (the same on all members)";
pub(crate) const HANDLERS: &str = "Event handlers (commands that react)";
pub(crate) const SERVICES: &str = "Services (what runs here, and DNS)";
pub(crate) const DATA: &str = "Data (shared by members)";
pub(crate) const SERF: &str = "Serf (its settings and tools)";
pub(crate) const FILES: &str = "Files (state, recordings)";
pub(crate) const LOGS: &str = "Logs (and telemetry)";
pub(crate) const SIGNALS: &str = "Signals (how the agent stops)";
pub(crate) const ASKED: &str = "Agent (which one to contact)";
