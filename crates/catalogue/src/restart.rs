//! Keeps the instances of a member that has announced a restart, until it returns or its time is over.

use std::time::Duration;

use crate::announcement::Announcement;

/// The longest time for which the instances of a restarting member keep their last status.
pub const MAX_RESTART: Duration = Duration::from_secs(600);

/// A restart as this node sees it. It stays after its deadline, so that the same tag cannot begin another one.
#[derive(Debug)]
pub(crate) struct Restart {
    pub(crate) deadline: Duration,
    /// `true` if the member has left, so that its record ends with the deadline.
    pub(crate) has_left: bool,
    /// The tag of a successor that is not ready yet. It counts from the deadline on.
    pub(crate) successor: Option<Announcement>,
}

impl Restart {
    pub(crate) const fn new(deadline: Duration) -> Self {
        Self { deadline, has_left: false, successor: None }
    }
}
