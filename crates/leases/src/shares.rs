//! Each member's share of the limits, and the reserve that keeps room for the other members.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::MAX_NAME;

/// A limit, and the room beyond it.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) regular: usize,
    pub(crate) reserve: usize,
}

impl Limit {
    /// Returns `true` if a member that has `own` of `all` items may add one.
    ///
    /// A member takes from the reserve only while it has less than remains. Unlike a fixed share, that
    /// leaves room even if the same leaking program runs on many members.
    pub(crate) const fn admits(self, all: usize, own: usize) -> bool {
        all < self.regular || all + own < self.regular + self.reserve
    }
}

/// How much of a limit is in use, and by whom.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The number of items. It exceeds the limit while the reserve is in use.
    pub used: usize,
    /// The number of items from which only members with few items can add more.
    pub limit: usize,
    /// The member with the most items, and their number.
    pub largest: Option<(String, usize)>,
}

impl Usage {
    pub(crate) fn of<K: AsRef<str>>(by_member: &BTreeMap<K, usize>, limit: Limit) -> Self {
        let largest = by_member.iter().max_by_key(|(_, count)| **count);
        Self {
            used: by_member.values().sum(),
            limit: limit.regular,
            largest: largest.map(|(member, &count)| (member.as_ref().to_owned(), count)),
        }
    }
}

/// Selects leases or jobs by their member, by the start of their name, or by both.
///
/// ```
/// use mingle_leases::Selection;
///
/// let orders = Selection::member("web-3").with_prefix("order-");
/// assert!(orders.contains("web-3", "order-17") && !orders.contains("web-4", "order-17"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Selection {
    member: Option<String>,
    prefix: Option<String>,
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [("member", &self.member), ("prefix", &self.prefix)].into_iter();
        let parts = parts.filter_map(|(name, text)| Some(format!("{name} {:?}", text.as_ref()?)));
        f.write_str(&parts.collect::<Vec<_>>().join(" and "))
    }
}

impl Selection {
    /// Selects the leases that a member has requested, or the jobs that it ran last.
    pub fn member(name: impl Into<String>) -> Self {
        Self { member: Some(name.into()), prefix: None }
    }

    /// Selects the names that start with this text.
    pub fn prefix(text: impl Into<String>) -> Self {
        Self { member: None, prefix: Some(text.into()) }
    }

    /// Restricts the selection to the names that start with this text.
    #[must_use]
    pub fn with_prefix(self, text: impl Into<String>) -> Self {
        Self { prefix: Some(text.into()), ..self }
    }

    /// Returns `true` if the selection includes the lease or job with this member and name.
    #[must_use]
    pub fn contains(&self, member: &str, name: &str) -> bool {
        self.member.as_ref().is_none_or(|it| it == member)
            && self.prefix.as_ref().is_none_or(|it| name.starts_with(it))
    }

    /// Returns `true` if no text is too long or empty. An unset variable must not select everything.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let mut texts = self.member.iter().chain(&self.prefix).peekable();
        texts.peek().is_some() && texts.all(|text| (1..=MAX_NAME).contains(&text.len()))
    }
}
