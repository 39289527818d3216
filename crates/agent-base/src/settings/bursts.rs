//! The timing of commands that follow a state, which is the same for handlers and mirrors.

use std::time::Duration;

/// The time without a change that ends a burst of changes.
pub const QUIET: Duration = Duration::from_millis(100);
/// The time after which a burst ends although it goes on.
pub const LONGEST_BURST: Duration = Duration::from_secs(1);
/// The time after which a command that has failed runs again.
pub const RETRY: Duration = Duration::from_secs(5);
