//! Checks the keys of a scenario, and finds their lines in the text.
//!
//! Serde cannot reject unknown keys of faults and disturbances, because these are flattened into
//! tables with other keys. So the valid keys come from a sample that contains each of them once,
//! and the text is compared with that sample before it is parsed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::check::ScenarioError;
use crate::base::units::parse_duration;
use crate::network::nodes::Nodes;

/// The sample, which contains every key.
pub(super) const EVERY_KEY: &str = include_str!("every-key.toml");

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Duration,
    Nodes,
    Text,
    Count,
    Integer,
    Number,
    Boolean,
    Table,
    List,
}

impl Kind {
    /// Returns the type of a key from its value in the sample.
    fn of(value: &DeValue<'_>) -> Self {
        match value {
            // A bare number is valid as either, but durations are never written like that.
            DeValue::String(text) if text.parse::<Nodes>().is_ok() => Self::Nodes,
            DeValue::String(text) if parse_duration(text).is_ok() => Self::Duration,
            DeValue::String(_) | DeValue::Datetime(_) => Self::Text,
            DeValue::Integer(number) if number.as_str().starts_with('-') => Self::Integer,
            DeValue::Integer(_) => Self::Count,
            DeValue::Float(_) => Self::Number,
            DeValue::Boolean(_) => Self::Boolean,
            DeValue::Array(_) => Self::List,
            DeValue::Table(_) => Self::Table,
        }
    }

    /// Returns the problem if the value is not of this type.
    fn refuse(self, value: &DeValue<'_>) -> Option<String> {
        let is = describe(value);
        match (self, value) {
            (Self::Duration, DeValue::String(text)) => parse_duration(text).err(),
            (Self::Nodes, DeValue::String(text)) => {
                text.parse::<Nodes>().err().map(|error| error.to_string())
            }
            (Self::Count, DeValue::Integer(number)) if number.as_str().starts_with('-') => {
                Some(format!("{is} is below 0; set it to 0 or more"))
            }
            (Self::Text, DeValue::String(_))
            | (Self::Count | Self::Integer | Self::Number, DeValue::Integer(_))
            | (Self::Number, DeValue::Float(_))
            | (Self::Boolean, DeValue::Boolean(_))
            | (Self::List, DeValue::Array(_))
            | (Self::Table, DeValue::Table(_)) => None,
            (Self::Duration, _) => Some(format!(
                "{is} is not a duration; write it as \"250ms\", \"10s\" or \"1m 30s\""
            )),
            (Self::Nodes, _) => Some(format!(
                "{is} does not select any nodes; write \"all\", \"3\", \"0-4\" or \"10%\""
            )),
            (Self::Text, _) => Some(format!("{is} is not a string; put it in quotes")),
            (Self::Count | Self::Integer, _) => {
                Some(format!("{is} is not a whole number; write one without quotes"))
            }
            (Self::Number, _) => Some(format!("{is} is not a number; write one without quotes")),
            (Self::Boolean, _) => Some(format!("{is} is neither true nor false")),
            (Self::List, DeValue::Table(_)) => {
                Some(format!("{is} is not a list; put its name in double square brackets"))
            }
            (Self::List, _) => Some(format!("{is} is not a list; put it in square brackets")),
            (Self::Table, _) => Some(format!("{is} is not a table; write it as {{ key = value }}")),
        }
    }
}

fn describe(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => format!("{text:?}"),
        DeValue::Integer(number) => number.as_str().to_owned(),
        DeValue::Float(number) => number.as_str().to_owned(),
        DeValue::Boolean(truth) => truth.to_string(),
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(_) => "a list".to_owned(),
        DeValue::Table(_) => "a table".to_owned(),
    }
}

/// The valid keys of each kind of table.
#[derive(Debug, Default)]
struct Known(BTreeMap<String, BTreeMap<String, Kind>>);

/// Keys whose value determines which other keys the table has.
const TAGS: [&str; 3] = ["do", "effect", "shape"];

/// Returns the kinds of a table: one for each tag, or the path if it has no tags.
fn contexts(path: &str, table: &DeTable<'_>) -> Vec<String> {
    let tag = |tag: &&str| {
        let value = table.get(*tag)?.get_ref().as_str()?;
        Some(format!("{tag} = {value:?}"))
    };
    let tagged: Vec<String> = TAGS.iter().filter_map(tag).collect();
    if tagged.is_empty() { vec![path.to_owned()] } else { tagged }
}

impl Known {
    fn all() -> Self {
        let mut known = Self::default();
        let sample = DeTable::parse(EVERY_KEY).expect("the sample is TOML");
        known.learn("", sample.get_ref());
        let config = serde_json::to_value(mingle_proto::Config::lan()).expect("it is plain data");
        known.learn_config("config", &config);
        known
    }

    fn learn(&mut self, path: &str, table: &DeTable<'_>) {
        // In the sample, a `link` fault has two tags. Its effect has no other keys, so all keys
        // belong to the first tag.
        let context = contexts(path, table).swap_remove(0);
        for (key, value) in table {
            let kind = Kind::of(value.get_ref());
            let known = self.0.entry(context.clone()).or_default();
            known.insert(key.get_ref().to_string(), kind);
            each_table(&join(path, key.get_ref()), value.get_ref(), &mut |path, table| {
                self.learn(path, table);
                Ok(())
            })
            .expect("learning refuses nothing");
        }
    }

    fn learn_config(&mut self, path: &str, fields: &serde_json::Value) {
        for (name, value) in fields.as_object().into_iter().flatten() {
            let kind = match value {
                serde_json::Value::Object(object) if object.contains_key("secs") => Kind::Duration,
                serde_json::Value::Object(_) => {
                    self.learn_config(&join(path, name), value);
                    Kind::Table
                }
                serde_json::Value::Array(_) => Kind::List,
                serde_json::Value::Bool(_) => Kind::Boolean,
                serde_json::Value::Number(_) => Kind::Count,
                serde_json::Value::String(_) | serde_json::Value::Null => Kind::Text,
            };
            self.0.entry(path.to_owned()).or_default().insert(name.clone(), kind);
        }
    }

    /// Checks that the values of the tags are valid.
    fn check_tags(&self, text: &str, table: &DeTable<'_>) -> Result<(), ScenarioError> {
        for tag in TAGS {
            let Some(value) = table.get(tag) else { continue };
            let Some(name) = value.get_ref().as_str() else { continue };
            let start = format!("{tag} = ");
            if self.0.contains_key(&format!("{start}{name:?}")) {
                continue;
            }
            let known = self.0.keys().filter_map(|context| context.strip_prefix(&start));
            let what = unknown(&format!("{name:?}"), &format!("value of {tag}"), known);
            return Err(ScenarioError::At { line: line_of(text, value.span()), what });
        }
        Ok(())
    }

    /// Checks that all keys are valid and that their values have the right type.
    fn check(&self, text: &str, path: &str, table: &DeTable<'_>) -> Result<(), ScenarioError> {
        self.check_tags(text, table)?;
        let contexts = contexts(path, table);
        let known: BTreeMap<&String, Kind> = contexts
            .iter()
            .filter_map(|context| self.0.get(context))
            .flat_map(|keys| keys.iter().map(|(key, kind)| (key, *kind)))
            .collect();
        if known.is_empty() {
            return Ok(());
        }
        // Check the keys in the order of the text, so that the first problem is reported first.
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in entries {
            let name = key.get_ref().as_ref();
            let line = line_of(text, key.span());
            let Some(kind) = known.get(&name.to_owned()) else {
                let place = match contexts[0].as_str() {
                    "" => "key of a scenario".to_owned(),
                    context if context.contains('=') => format!("key of a table with {context}"),
                    context => format!("key of [{context}]"),
                };
                let others = known.keys().map(|key| key.as_str());
                let what = unknown(name, &place, others.filter(|&key| !table.contains_key(key)));
                return Err(ScenarioError::At { line, what });
            };
            if let Some(what) = kind.refuse(value.get_ref()) {
                return Err(ScenarioError::At { line, what: format!("{name}: {what}") });
            }
            each_table(&join(path, name), value.get_ref(), &mut |path, table| {
                self.check(text, path, table)
            })?;
        }
        Ok(())
    }
}

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

type Visit<'v> = dyn FnMut(&str, &DeTable<'_>) -> Result<(), ScenarioError> + 'v;

/// Calls `visit` for the table, or for each table in the list.
fn each_table(path: &str, value: &DeValue<'_>, visit: &mut Visit<'_>) -> Result<(), ScenarioError> {
    match value {
        DeValue::Table(table) => visit(path, table),
        DeValue::Array(items) => {
            items.iter().try_for_each(|item| each_table(path, item.get_ref(), visit))
        }
        DeValue::String(_)
        | DeValue::Integer(_)
        | DeValue::Float(_)
        | DeValue::Boolean(_)
        | DeValue::Datetime(_) => Ok(()),
    }
}

/// Says that a word is unknown, and suggests the most similar valid one.
fn unknown<'k>(name: &str, what: &str, known: impl Iterator<Item = &'k str> + Clone) -> String {
    let nearest = known.clone().min_by_key(|key| distance(name, key)).unwrap_or_default();
    if distance(name, nearest) <= 1 + nearest.len() / 4 {
        return format!("{name} is not a {what}; write {nearest}, or remove it");
    }
    let all = known.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ");
    format!("{name} is not a {what}; remove it, or write one of {all}")
}

/// Returns the edit distance between two words.
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (i, a) in one.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, &b) in other.iter().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(row[j + 1] + 1);
        }
    }
    row[other.len()]
}

/// Checks all keys of a scenario.
///
/// # Errors
///
/// Returns the first key that is unknown or whose value has the wrong type, with its line.
pub(super) fn check_keys(text: &str) -> Result<(), ScenarioError> {
    let table = DeTable::parse(text).map_err(|error| syntax(text, &error))?;
    Known::all().check(text, "", table.get_ref())
}

/// Converts an error of the TOML parser.
pub(super) fn syntax(text: &str, error: &toml::de::Error) -> ScenarioError {
    let mut what = error.message().replace('\n', " ");
    if let Some(field) = what.strip_prefix("missing field ") {
        what = format!("{} is missing; write it", field.replace('`', ""));
    }
    match error.span() {
        Some(span) => ScenarioError::At { line: line_of(text, span), what },
        None => ScenarioError::Syntax { what },
    }
}

/// Returns the line of a field such as `fault[2].nodes`. If the field is not in the text, returns
/// the line of the table that it belongs to.
pub(super) fn line_of_field(text: &str, field: &str) -> Option<usize> {
    let document = DeTable::parse(text).ok()?;
    let mut table = document.get_ref();
    let mut span = None;
    for part in field.split('.') {
        let (key, index) = part.split_once('[').unwrap_or((part, ""));
        let Some((name, value)) = table.get_key_value(key) else { break };
        let index: Option<usize> = index.trim_end_matches(']').parse().ok();
        let value: &Spanned<DeValue<'_>> = match (value.get_ref(), index) {
            (DeValue::Array(items), Some(index)) => {
                let item = items.get(index)?;
                span = Some(item.span());
                item
            }
            _ => {
                span = Some(name.span());
                value
            }
        };
        let DeValue::Table(inner) = value.get_ref() else { break };
        table = inner;
    }
    span.map(|span| line_of(text, span))
}

fn line_of(text: &str, span: Range<usize>) -> usize {
    1 + text.bytes().take(span.start).filter(|&byte| byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::super::Scenario;
    use super::*;

    #[test]
    fn the_sample_has_every_kind_of_fault_effect_and_shape() {
        for (text, tag) in
            [("do = 'x'", "do"), ("effect = 'x'", "effect"), ("shape = 'x'", "shape")]
        {
            let error = match tag {
                "do" => toml::from_str::<super::super::Fault>(text).unwrap_err(),
                "effect" => toml::from_str::<super::super::Disturbance>(text).unwrap_err(),
                _ => toml::from_str::<crate::network::Latency>(text).unwrap_err(),
            };
            let (_, names) = error.message().split_once("expected").unwrap();
            for name in names.split('`').skip(1).step_by(2) {
                assert!(EVERY_KEY.contains(&format!("{tag} = \"{name}\"")), "{tag} = {name}");
            }
        }
    }

    /// Together with the parser's own checks, this shows that the sample has exactly the valid
    /// keys.
    #[test]
    fn the_sample_written_back_has_the_same_keys() {
        let scenario: Scenario = toml::from_str(EVERY_KEY).unwrap();
        let mut written = Known::default();
        let text = scenario.to_toml();
        written.learn("", DeTable::parse(&text).unwrap().get_ref());
        let mut sample = Known::default();
        sample.learn("", DeTable::parse(EVERY_KEY).unwrap().get_ref());
        let keys = |known: &Known| -> Vec<String> {
            let each = known.0.iter();
            each.flat_map(|(context, keys)| keys.keys().map(move |key| format!("{context}: {key}")))
                .collect()
        };
        assert_eq!(keys(&written), keys(&sample));
    }

    #[test]
    fn errors_name_the_line_and_the_remedy() {
        for (text, line, expected) in [
            ("nodes = 3\nduraton = \"1s\"", 2, "write duration"),
            ("nodes = 3\nduration = \"-1s\"", 2, "write it as"),
            ("nodes = -3\nduration = \"1s\"", 1, "set it to 0 or more"),
            ("nodes = 3\nduration = 5", 2, "write it as"),
            ("[[fault]]\nat = \"1s\"\ndo = \"crash\"\nnode = \"1\"", 4, "write nodes"),
            ("[[fault]]\nat = \"1s\"\ndo = \"crash\"\nnodes = 1", 4, "does not select any nodes"),
            ("[[fault]]\ndo = \"link\"\neffect = \"loss\"\nshares = 0.5", 4, "write share"),
            ("[[fault]]\ndo = \"link\"\neffect = \"cut\"\nshare = 0.5", 4, "not a key of"),
            ("[config]\nprobe_intervall = \"1s\"", 2, "write probe_interval,"),
            ("[network]\nlatency = { shape = \"fixed\", tme = \"1s\" }", 2, "write time"),
            ("[expect]\nfrobnicate = 3", 2, "one of"),
            ("nodes = 3\n[[fault]]\nat = \"1s\"\ndo = \"crush\"", 4, "write \"crash\""),
            ("[network]\nlatency = { shape = \"log\" }", 2, "one of"),
            ("nodes = \"6\"", 1, "without quotes"),
            ("[fault]\nat = \"1s\"", 1, "double square brackets"),
            ("[[fault]]\ndo = \"crash\"\nnodes = \"1\"\nsides = \"2\"", 4, "one of"),
            ("nodes = = 3", 1, ""),
        ] {
            let Err(ScenarioError::At { line: found, what }) = check_keys(text) else {
                panic!("{text}")
            };
            assert_eq!(found, line, "{what}");
            assert!(what.contains(expected), "{what}");
        }
    }

    #[test]
    fn fields_are_found_in_the_text() {
        let text = "nodes = 3\n\n[[fault]]\nat = \"1s\"\n[[fault]]\nat = \"2s\"\nnodes = \"9\"\n";
        assert_eq!(line_of_field(text, "nodes"), Some(1));
        assert_eq!(line_of_field(text, "fault[1].nodes"), Some(7));
        assert_eq!(line_of_field(text, "fault[0].nodes"), Some(3));
        assert_eq!(line_of_field(text, "repetitions"), None);
    }
}
