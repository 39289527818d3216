//! The settings whose value is one of a few words.

use clap::ValueEnum;
use mingle::Config;

/// Timing presets, from memberlist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// One data centre
    Lan,
    /// Several data centres
    Wan,
    /// One machine
    Local,
}

impl Profile {
    pub fn config(self) -> Config {
        match self {
            Self::Lan => Config::lan(),
            Self::Wan => Config::wan(),
            Self::Local => Config::local(),
        }
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Wan => "wan",
            Self::Local => "local",
        }
    }
}

/// The application protocol that the agent advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Application {
    /// No versions, for plain memberlist applications
    None,
    /// Serf's versions and tags
    Serf,
}

/// The lowest level of events to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(rename_all = "lowercase"))]
pub enum LogLevel {
    /// Errors that stop the agent
    #[value(alias = "err")]
    Error,
    /// Also problems that an operator can solve
    #[value(alias = "warning")]
    Warn,
    /// Also membership changes
    Info,
    /// Also each decision of the agent
    Debug,
    /// Also each packet
    Trace,
}

/// Formats of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Readable text, with fields as key=value
    Text,
    /// One JSON object per line
    Json,
}
