//! The text of a member's tag: the hash of its definitions, a letter for each status of a service, and
//! a digit for every three statuses of checks, with dots between them. The seconds of a restart can follow.

use std::fmt;
use std::time::Duration;

use crate::{Hash, MAX_CHECKS, MAX_RESTART, MAX_SERVICES, Status};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    pub(crate) hash: Hash,
    /// The status of each service, in the order of the definitions.
    pub(crate) statuses: Box<[Status]>,
    /// The same for the checks. A tag may have two more than there are checks.
    pub(crate) checks: Box<[Status]>,
    /// The grace period of a restart, in whole seconds. It is zero for a successor that is not ready yet.
    pub(crate) restart: Option<Duration>,
}

/// The digits of base64url. Each has three places in [`Status::ALL`], the first in its lowest bits.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

impl Announcement {
    /// Reads a tag. Later versions may add parts after another dot, and letters, which count as critical.
    pub(crate) fn parse(tag: &str) -> Option<Self> {
        let mut parts = tag.split('.');
        let hash = Hash(u64::from_str_radix(parts.next()?, 16).ok()?);
        let status = |given| Status::ALL.into_iter().find(|&status| letter(status) == given);
        let statuses = parts.next()?.chars().map(|given| status(given).unwrap_or(Status::Critical));
        let checks = parts.next().unwrap_or_default().bytes().flat_map(|given| {
            let bits = DIGITS.iter().position(|&digit| digit == given).unwrap_or(usize::MAX);
            [0, 2, 4].map(|shift| Status::ALL[(bits >> shift) & 3])
        });
        let seconds = parts.next().and_then(|part| part.strip_prefix('r')?.parse().ok());
        Some(Self {
            restart: seconds.map(|seconds| Duration::from_secs(seconds).min(MAX_RESTART)),
            hash,
            statuses: statuses.take(MAX_SERVICES).collect(),
            checks: checks.take(MAX_CHECKS).collect(),
        })
    }
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.", self.hash.0)?;
        self.statuses.iter().try_for_each(|&status| write!(f, "{}", letter(status)))?;
        f.write_str(if self.checks.is_empty() && self.restart.is_none() { "" } else { "." })?;
        self.checks.chunks(3).try_for_each(|three| {
            let bits = three.iter().rev().fold(0, |bits, &status| (bits << 2) | status as usize);
            write!(f, "{}", char::from(DIGITS[bits]))
        })?;
        self.restart.iter().try_for_each(|grace| write!(f, ".r{}", grace.as_secs()))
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
