//! A problem and its fix, which findings show separately and errors in one sentence.

use std::fmt;

/// Both parts begin in lowercase, and have no full stop.
#[derive(Clone, Debug)]
pub struct Advice {
    pub cause: String,
    pub fix: String,
}

impl Advice {
    pub fn new(cause: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { cause: cause.into(), fix: fix.into() }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.fix)
    }
}
