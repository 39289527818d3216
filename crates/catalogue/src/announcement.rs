//! The text of a member's tag: the hash of its definitions, a dot, and a letter for each status.

use std::fmt;

use crate::{Hash, MAX_SERVICES, Status};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    pub(crate) hash: Hash,
    /// The status of each service, in the order of the definitions.
    pub(crate) statuses: Box<[Status]>,
}

impl Announcement {
    /// Reads a tag. Later versions may add parts after another dot, and letters, which count as critical.
    pub(crate) fn parse(tag: &str) -> Option<Self> {
        let mut parts = tag.split('.');
        let hash = Hash(u64::from_str_radix(parts.next()?, 16).ok()?);
        let status = |given| Status::ALL.into_iter().find(|&status| letter(status) == given);
        let statuses = parts.next()?.chars().map(|given| status(given).unwrap_or(Status::Critical));
        Some(Self { hash, statuses: statuses.take(MAX_SERVICES).collect() })
    }
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.", self.hash.0)?;
        self.statuses.iter().try_for_each(|&status| write!(f, "{}", letter(status)))
    }
}

const fn letter(status: Status) -> char {
    match status {
        Status::Passing => 'p',
        Status::Warning => 'w',
        Status::Draining => 'd',
        Status::Critical => 'c',
    }
}
