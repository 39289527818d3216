use std::collections::BTreeMap;
use std::fmt;

use super::expression::{Regex, whole};
use crate::history::member::Member;

/// Selects members by their state, name and tags, with conditions that people can write.
///
/// A condition is a pair of `state`, `name` or `tag` and a value. Names and tags are regular expressions
/// for the whole text. A member must match all conditions, but only one of several states.
///
/// ```
/// use mingle::messaging::Selection;
///
/// let selection = Selection::new([("tag", "role=db|cache"), ("name", "eu-.*")])?;
/// assert_eq!(selection.to_string(), r#"tag "role=db|cache" name "eu-.*""#);
/// assert!(Selection::new([("state", "ill")]).is_err());
/// # Ok::<(), mingle::messaging::SelectionError>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The accepted states; empty accepts all.
    states: Vec<String>,
    name: Option<Regex>,
    tags: Vec<(String, Regex)>,
    /// The conditions as they were given.
    pub(crate) given: Vec<(String, String)>,
}

/// The reason why a condition of a [`Selection`] is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SelectionError(String);

/// The most conditions in one selection.
const MAX_CONDITIONS: usize = 64;
/// The most bytes in all conditions together.
const MAX_BYTES: usize = 8 * 1024;
/// The most bytes that one compiled expression may use.
const MAX_COMPILED: usize = 1 << 20;
/// The most bytes that all compiled expressions of a selection may use. Each has an equal share.
const MAX_COMPILED_TOGETHER: usize = 4 << 20;

impl Selection {
    /// The states of members, as they are written in a condition.
    pub const STATES: [&str; 4] = ["alive", "suspect", "dead", "left"];

    /// Creates a selection. It can take some milliseconds, because it compiles the expressions.
    ///
    /// # Errors
    ///
    /// Fails if a condition is invalid, or needs too much memory. In `mingle-core`, names and tags need
    /// the feature `regex`.
    pub fn new<K, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Result<Self, SelectionError>
    where
        K: AsRef<str>,
        V: AsRef<str>,
    {
        let pairs: Vec<_> = pairs.into_iter().collect();
        Self::check(&pairs)?;
        let most = (MAX_COMPILED_TOGETHER / pairs.len().max(1)).min(MAX_COMPILED);
        let mut selection = Self::default();
        for (key, value) in pairs {
            let (key, value) = (key.as_ref(), value.as_ref());
            selection.add(key, value, most).map_err(SelectionError)?;
            selection.given.push((key.to_owned(), value.to_owned()));
        }
        Ok(selection)
    }

    /// Refuses a selection that is too large. This is quick, because it compiles nothing.
    ///
    /// # Errors
    ///
    /// Fails if there are more than 64 conditions, or more than 8 KiB of them.
    pub fn check<K: AsRef<str>, V: AsRef<str>>(pairs: &[(K, V)]) -> Result<(), SelectionError> {
        let count = pairs.len();
        if count > MAX_CONDITIONS {
            return Err(SelectionError(format!(
                "the filter has {count} conditions, and at most {MAX_CONDITIONS} are allowed; combine \
                 expressions as one|other"
            )));
        }
        let bytes: usize =
            pairs.iter().map(|(key, value)| key.as_ref().len() + value.as_ref().len()).sum();
        if bytes > MAX_BYTES {
            return Err(SelectionError(format!(
                "the filter has {bytes} bytes, and at most {MAX_BYTES} are allowed; shorten its \
                 expressions, or split it into several requests"
            )));
        }
        Ok(())
    }

    fn add(&mut self, key: &str, value: &str, most: usize) -> Result<(), String> {
        match key {
            "state" if Self::STATES.contains(&value) => self.states.push(value.to_owned()),
            "state" => {
                return Err(format!(
                    "{value:?} is not a state; use one of {}",
                    Self::STATES.join(", ")
                ));
            }
            "name" if self.name.is_some() => {
                return Err("only one name filter is allowed; combine them as one|other".to_owned());
            }
            "name" => self.name = Some(whole(value, most)?),
            "tag" => {
                let (tag, pattern) = value.split_once('=').ok_or_else(|| {
                    format!("{value:?} is not a tag filter; write it as role=web")
                })?;
                self.tags.push((tag.to_owned(), whole(pattern, most)?));
            }
            _ => return Err(format!("{key:?} is not a filter; use state, name or tag")),
        }
        Ok(())
    }

    /// Returns `true` if a member matches.
    #[must_use]
    pub fn matches(&self, member: &Member) -> bool {
        // Decoding the tags costs more than the other conditions.
        self.matches_name(member.state.as_str(), member.name())
            && (self.tags.is_empty() || self.matches_tags(&member.tags()))
    }

    /// Returns `true` if a member with this state, name and tags matches, for programs that have them from
    /// elsewhere.
    #[must_use]
    pub fn matches_parts(&self, state: &str, name: &str, tags: &BTreeMap<String, String>) -> bool {
        self.matches_name(state, name) && self.matches_tags(tags)
    }

    fn matches_name(&self, state: &str, name: &str) -> bool {
        (self.states.is_empty() || self.states.iter().any(|accepted| accepted == state))
            && self.name.as_ref().is_none_or(|pattern| pattern.is_match(name))
    }

    fn matches_tags(&self, tags: &BTreeMap<String, String>) -> bool {
        self.tags
            .iter()
            .all(|(tag, pattern)| tags.get(tag).is_some_and(|value| pattern.is_match(value)))
    }
}

impl PartialEq for Selection {
    fn eq(&self, other: &Self) -> bool {
        self.given == other.given
    }
}

impl Eq for Selection {}

/// Writes the conditions, for messages to people.
impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.given.iter().map(|(key, value)| format!("{key} {value:?}"));
        f.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    type Parts = (&'static str, &'static str, BTreeMap<String, String>);

    fn member(name: &'static str, state: &'static str, tags: &[(&str, &str)]) -> Parts {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        (name, state, tags.collect())
    }

    #[test]
    fn expressions_match_whole_values() {
        let members = [
            member("web-1", "alive", &[("role", "web"), ("dc", "eu-1")]),
            member("web-10", "dead", &[("role", "web")]),
            member("db", "suspect", &[("role", "database")]),
        ];
        type Pairs = &'static [(&'static str, &'static str)];
        let table: [(Pairs, &[&str]); 9] = [
            (&[], &["web-1", "web-10", "db"]),
            (&[("state", "alive"), ("state", "suspect")], &["web-1", "db"]),
            (&[("name", "web-1")], &["web-1"]),
            (&[("name", "web-.*|db")], &["web-1", "web-10", "db"]),
            (&[("tag", "role=web")], &["web-1", "web-10"]),
            (&[("tag", "role=.*b.*")], &["web-1", "web-10", "db"]),
            (&[("tag", "role=web"), ("tag", "dc=eu-.")], &["web-1"]),
            (&[("tag", "rack=.*")], &[]),
            (&[("tag", "dc=")], &[]),
        ];
        for (pairs, expected) in table {
            let selection = Selection::new(pairs.iter().copied()).unwrap();
            let matches = |(name, state, tags): &&Parts| selection.matches_parts(state, name, tags);
            let names = members.iter().filter(matches).map(|(name, ..)| *name);
            assert_eq!(names.collect::<Vec<_>>(), expected, "{pairs:?}");
        }
    }

    #[test]
    fn wrong_filters_are_refused_with_a_remedy() {
        let table = [
            ("state", "ill", "\"ill\" is not a state; use one of alive, suspect, dead, left"),
            ("tag", "role", "\"role\" is not a tag filter; write it as role=web"),
            (
                "name",
                "(",
                "\"(\" is not a valid regular expression; escape special characters with \\",
            ),
            (
                "name",
                "a{999}{999}",
                "the expression \"a{999}{999}\" needs more than 1 MiB of memory; use fewer \
                 repetitions, or fewer expressions in one request",
            ),
            ("size", "1", "\"size\" is not a filter; use state, name or tag"),
        ];
        for (key, value, expected) in table {
            assert_eq!(Selection::new([(key, value)]).unwrap_err().to_string(), expected);
        }
        assert!(Selection::new([("name", "a"), ("name", "b")]).is_err());
    }

    #[test]
    fn a_filter_that_is_too_large_is_refused_with_the_limit() {
        let refusal = |count, value: &str| {
            Selection::new(iter::repeat_n(("tag", value), count))
                .map_or_else(|error| error.to_string(), |_| String::new())
        };
        assert_eq!(refusal(MAX_CONDITIONS, "role=web-.*"), "");
        assert!(refusal(1000, "role=web").contains("at most 64"));
        assert!(refusal(1, &format!("a={}", "b".repeat(MAX_BYTES))).contains("at most 8192"));
        // Many expressions share the memory that one alone may use.
        assert_eq!(refusal(1, r"role=\w{10}"), "");
        assert!(refusal(MAX_CONDITIONS, r"role=\w{10}").contains("more than 64 KiB"));
    }
}
