use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::history::member::Member;
use crate::messaging::{Selection, SelectionError};

/// Selects live members.
///
/// ```
/// use mingle::Target;
///
/// let one = Target::from("web-1");
/// let databases = Target::tag("role", "db").and_tag("dc", "eu").except(["db-3"]);
/// assert_eq!(databases.to_string(), r#"dc="eu" role="db" except "db-3""#);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The names to choose from; `None` for all members.
    names: Option<BTreeSet<Arc<str>>>,
    tags: BTreeMap<Arc<str>, Arc<str>>,
    except: BTreeSet<Arc<str>>,
    selection: Option<Selection>,
    /// `true` to leave out the local node.
    others: bool,
    /// `true` for only one of them.
    one: bool,
}

impl Target {
    /// Selects all live members, including the local node.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Selects all live members except the local node.
    #[must_use]
    pub fn others() -> Self {
        Self { others: true, ..Self::default() }
    }

    /// Selects the members with these names.
    #[must_use]
    pub fn members<I>(names: I) -> Self
    where
        I: IntoIterator,
        I::Item: AsRef<str>,
    {
        Self { names: Some(arcs(names)), ..Self::default() }
    }

    /// Selects the members that have this tag with this value.
    #[must_use]
    pub fn tag(name: impl AsRef<str>, value: impl ToString) -> Self {
        Self::all().and_tag(name, value)
    }

    /// Selects only those that also have this tag with this value.
    #[must_use]
    #[expect(clippy::needless_pass_by_value, reason = "callers pass text and numbers by value")]
    pub fn and_tag(mut self, name: impl AsRef<str>, value: impl ToString) -> Self {
        self.tags.insert(name.as_ref().into(), value.to_string().into());
        self
    }

    /// Selects the members that match regular expressions.
    #[must_use]
    pub fn matching(selection: Selection) -> Self {
        Self { selection: Some(selection), ..Self::default() }
    }

    /// Leaves out the members with these names.
    #[must_use]
    pub fn except<I>(mut self, names: I) -> Self
    where
        I: IntoIterator,
        I::Item: AsRef<str>,
    {
        self.except.extend(arcs(names));
        self
    }

    /// Selects any one of them: the one that has the fewest open requests from this node, and the
    /// shortest round trip time among those. A member that [is leaving](Member::is_leaving) is chosen
    /// only if no other one takes the call.
    #[must_use]
    pub fn one(mut self) -> Self {
        self.one = true;
        self
    }

    /// Returns `true` if the target is any one of its members.
    pub(crate) const fn is_one(&self) -> bool {
        self.one
    }

    /// Returns `true` if the target is all members, with or without the local node.
    pub(crate) fn is_everybody(&self) -> bool {
        *self == Self::all() || *self == Self::others()
    }

    /// Returns the name if the target is one certain member.
    pub(crate) fn name(&self) -> Option<&str> {
        let names = self.names.as_ref()?;
        let name = names.first().filter(|_| names.len() == 1)?;
        let has_conditions = !self.tags.is_empty() || self.selection.is_some();
        let is_plain = !has_conditions && self.except.is_empty() && !self.others;
        is_plain.then_some(&**name)
    }

    /// Returns the selected names that are not among the members.
    pub(crate) fn names_without(&self, members: &[Arc<Member>]) -> Vec<Arc<str>> {
        let Some(names) = &self.names else { return Vec::new() };
        let known: BTreeSet<&str> = members.iter().map(|member| member.name()).collect();
        let is_left = |name: &&Arc<str>| !self.except.contains(*name) && !known.contains(&***name);
        names.iter().filter(is_left).cloned().collect()
    }

    /// Returns `true` if a member matches. `local` is the name of the local node. A member's state
    /// does not matter.
    #[must_use]
    pub fn matches(&self, member: &Member, local: &str) -> bool {
        let name = member.name();
        let is_named = self.names.as_ref().is_none_or(|names| names.contains(name));
        if !is_named || self.except.contains(name) || (self.others && name == local) {
            return false;
        }
        if self.selection.as_ref().is_some_and(|selection| !selection.matches(member)) {
            return false;
        }
        if self.tags.is_empty() {
            return true;
        }
        let tags = member.tags();
        self.tags.iter().all(|(tag, value)| tags.get(&**tag).is_some_and(|own| **own == **value))
    }
}

/// A target as it travels with a kept message.
#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedTarget {
    names: Option<BTreeSet<Arc<str>>>,
    tags: BTreeMap<Arc<str>, Arc<str>>,
    except: BTreeSet<Arc<str>>,
    selection: Option<Vec<(String, String)>>,
    others: bool,
}

impl Target {
    pub(crate) fn encode(&self) -> EncodedTarget {
        let Self { names, tags, except, selection, others, one: _ } = self.clone();
        EncodedTarget { names, tags, except, selection: selection.map(|it| it.given), others }
    }

    pub(crate) fn decode(encoded: EncodedTarget) -> Result<Self, SelectionError> {
        let EncodedTarget { names, tags, except, selection, others } = encoded;
        let selection = selection.map(Selection::new).transpose()?;
        Ok(Self { names, tags, except, selection, others, one: false })
    }
}

fn arcs<I>(names: I) -> BTreeSet<Arc<str>>
where
    I: IntoIterator,
    I::Item: AsRef<str>,
{
    names.into_iter().map(|name| name.as_ref().into()).collect()
}

impl From<&str> for Target {
    fn from(name: &str) -> Self {
        Self::members([name])
    }
}

impl From<String> for Target {
    fn from(name: String) -> Self {
        Self::members([name])
    }
}

impl From<&String> for Target {
    fn from(name: &String) -> Self {
        Self::members([name])
    }
}

impl From<Arc<str>> for Target {
    fn from(name: Arc<str>) -> Self {
        Self::members([name])
    }
}

impl From<&Member> for Target {
    fn from(member: &Member) -> Self {
        Self::members([member.name()])
    }
}

/// Writes the conditions, for messages to people. Names and values are escaped.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |names: &BTreeSet<Arc<str>>| {
            names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ")
        };
        let mut words: Vec<String> = Vec::new();
        words.extend(self.names.as_ref().map(list));
        words.extend(
            self.tags.iter().map(|(tag, value)| format!("{}={value:?}", tag.escape_debug())),
        );
        words.extend(self.selection.as_ref().map(ToString::to_string));
        if words.is_empty() {
            words.push("all members".to_owned());
        }
        if !self.except.is_empty() {
            words.push(format!("except {}", list(&self.except)));
        }
        if self.others {
            words.push("except this node".to_owned());
        }
        f.write_str(&words.join(" "))
    }
}
