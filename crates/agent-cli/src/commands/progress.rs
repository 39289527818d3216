//! Shows on a terminal how many things a long command has handled.

use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};

/// Its line is erased when it is dropped.
pub(super) struct Progress {
    verb: &'static str,
    things: &'static str,
    pub(super) count: usize,
    /// `None` without a terminal.
    due: Option<Instant>,
    is_shown: bool,
}

const PAUSE: Duration = Duration::from_millis(250);

impl Progress {
    pub(super) fn new(verb: &'static str, things: &'static str) -> Self {
        Self {
            verb,
            things,
            count: 0,
            due: stderr().is_terminal().then(|| Instant::now() + PAUSE),
            is_shown: false,
        }
    }

    pub(super) fn add(&mut self, count: usize) {
        self.count += count;
        if self.due.is_some_and(|due| due <= Instant::now()) {
            let _ = write!(stderr(), "\r{} {} {}", self.verb, self.count, self.things);
            (self.due, self.is_shown) = (Some(Instant::now() + PAUSE), true);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown {
            let _ = write!(stderr(), "\r\x1b[K");
        }
    }
}
