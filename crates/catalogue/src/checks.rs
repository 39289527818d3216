//! The checks that a member lists to explain the statuses of its services.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Status;

/// The most checks that one member lists.
pub const MAX_CHECKS: usize = 384;

/// A health check of a service, or of a whole member. Peers choose its texts, so escape them before you
/// show them.
// New fields go to the end, where older nodes ignore them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Check {
    /// Its name on its member.
    pub id: Box<str>,
    /// The id of its service; `None` for a check of the member.
    pub service: Option<Box<str>>,
    /// Its method, such as `http`.
    pub kind: Box<str>,
    /// Its name for people; empty if it has none.
    pub name: Box<str>,
    /// Further text for people.
    pub notes: Box<str>,
}

impl Check {
    /// Returns a check without texts for people.
    #[must_use]
    pub fn new(id: &str, service: Option<&str>, kind: &str) -> Self {
        let (id, service, kind) = (id.into(), service.map(Box::from), kind.into());
        Self { id, service, kind, ..Self::default() }
    }
}

/// All checks that a member lists, with their statuses. It is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checks(Arc<Listed>);

#[derive(Debug, PartialEq, Eq)]
struct Listed {
    checks: Arc<[Check]>,
    statuses: Box<[Status]>,
}

impl Checks {
    pub(crate) fn new(checks: &Arc<[Check]>, statuses: &[Status]) -> Self {
        Self(Arc::new(Listed { checks: Arc::clone(checks), statuses: statuses.into() }))
    }

    /// Returns the checks of the service with this id, or with `None` those of the member.
    pub fn of<'a>(&'a self, service: Option<&'a str>) -> impl Iterator<Item = (&'a Check, Status)> {
        let Listed { checks, statuses } = &*self.0;
        let statuses = statuses.iter().copied().chain(std::iter::repeat(Status::Critical));
        checks.iter().zip(statuses).filter(move |(check, _)| check.service.as_deref() == service)
    }
}
