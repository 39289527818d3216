//! Consul's parameter `filter`: an expression that selects items by their fields.

mod parse;
pub(super) mod shapes;
mod words;

use regex::bytes::Regex;
use serde_json::Value;

use self::shapes::Shape;

/// The most bytes in a filter.
const MAX_LENGTH: usize = 4 << 10;

#[derive(Debug)]
pub(super) enum Filter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Test(Test),
}

#[derive(Debug)]
pub(super) struct Test {
    /// The way from an item to the field.
    steps: Vec<Step>,
    operator: Operator,
    /// For a list of objects, `a != b` differs from `not a == b`: it needs only one that differs.
    is_negated: bool,
}

#[derive(Debug)]
enum Step {
    Field(&'static str),
    Key(String),
    /// Any element of a list.
    Each,
}

#[derive(Debug)]
enum Operator {
    Equals(Value),
    HasPart(String),
    /// An element of a list, or a key of a map.
    Has(String),
    Matches(Regex),
    IsEmpty,
}

impl Filter {
    /// Returns the cause and the remedy if the text is invalid for items of this shape. An empty one selects all.
    pub(super) fn new(text: &str, shape: &'static Shape) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("it has more than {MAX_LENGTH} bytes; shorten it"));
        }
        let words = words::split(text)?;
        if words.is_empty() { Ok(Self::All(Vec::new())) } else { parse::filter(&words, shape) }
    }

    pub(super) fn selects(&self, item: &Value) -> bool {
        match self {
            Self::All(parts) => parts.iter().all(|part| part.selects(item)),
            Self::Any(parts) => parts.iter().any(|part| part.selects(item)),
            Self::Not(part) => !part.selects(item),
            Self::Test(test) => test.passes(&test.steps, item),
        }
    }
}

impl Test {
    fn passes(&self, steps: &[Step], value: &Value) -> bool {
        let Some((step, rest)) = steps.split_first() else {
            return self.operator.holds(value) != self.is_negated;
        };
        match step {
            Step::Field(name) => self.passes(rest, &value[name]),
            Step::Each => value.as_array().into_iter().flatten().any(|it| self.passes(rest, it)),
            Step::Key(key) => match (value.get(key), &self.operator) {
                (Some(value), _) => self.passes(rest, value),
                // In Consul, a missing key passes both `matches` and `not matches`.
                (None, Operator::Matches(_)) => true,
                (None, operator) => matches!(operator, Operator::IsEmpty) != self.is_negated,
            },
        }
    }
}

impl Operator {
    /// A field that an answer leaves out is `null` here, and counts as empty or false.
    fn holds(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Equals(wanted), Value::Null) => wanted == "" || wanted == false,
            (Self::Equals(wanted), _) => wanted == value,
            (Self::HasPart(part), _) => value.as_str().unwrap_or_default().contains(part),
            (Self::Has(one), Value::Array(all)) => all.iter().any(|it| it == one),
            (Self::Has(key), _) => value.get(key).is_some(),
            (Self::Matches(pattern), _) => {
                pattern.is_match(value.as_str().unwrap_or_default().as_bytes())
            }
            (Self::IsEmpty, Value::Array(all)) => all.is_empty(),
            (Self::IsEmpty, Value::Object(all)) => all.is_empty(),
            (Self::IsEmpty, _) => value.as_str().is_none_or(str::is_empty),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn expressions_select_as_in_consul() {
        let item = json!({
            "Node": {"Node": "a", "Meta": {"rack-id": "r1"}},
            "Service": {"Service": "web", "Port": 80, "Tags": ["v1"], "Meta": {}},
            "Checks": [{"Status": "passing"}, {"Status": "critical"}],
        });
        for (text, expected) in [
            (" ", true),
            ("Service.Service==web and Service.Port != 81", true),
            ("v1 in Service.Tags and Service.Tags not contains `v`", true),
            (r#"Node.Meta["rack-id"] matches "^r\\d" and "e" in Service.Service"#, true),
            ("Service.Meta.x != a and Service.Meta is empty and x not in Service.Meta", true),
            (r#"Service.Meta.x == """#, false),
            (r#"Service.Kind == "" and Service.Connect.Native == false"#, true),
            (r"Service.Service matches `^\w{3,200}$`", true),
            ("Checks.Status != passing", true),
            ("not Checks.Status == passing", false),
            ("Node.Node == a or Node.Node == b and Service.Port == 1", true),
            ("(Node.Node == a or Node.Node == b) and Service.Port == 1", false),
            ("Service.Tags is not empty and not not (Service.Port == 80)", true),
        ] {
            assert_eq!(
                Filter::new(text, &shapes::HEALTH).unwrap().selects(&item),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn mistakes_and_excesses_are_refused_with_a_remedy() {
        let nested =
            |start: &str, end: &str| start.repeat(1000) + "Node.Node == a" + &end.repeat(1000);
        for (text, expected) in [
            ("Service.Tag == a", "use one of ID, Service, Tags"),
            ("Checks.Output == a", "not a selector"),
            ("Service.Port.x == 1", "has no parts"),
            ("Service.Port == x", "whole number"),
            ("Service.Tags == a", "contains"),
            ("Service == a", "use one of ID"),
            ("Node.Meta.rack-id == a", r#"Meta["rack-id"]"#),
            ("Node.Node = a", "=="),
            ("Node.Node ==", "a value"),
            ("Node.Node == 'a'", "double quotes"),
            (r#"Node.Node == "a"#, "close"),
            ("(Node.Node == a", "\")\""),
            ("Node.Node == a AND Node.Node == b", "lowercase"),
            ("Node.Node matches `(`", "regular expression"),
            ("Node.Node matches `(a{99}){999}`", "regular expression"),
            (&["Node.Node matches a"; 17].join(" or "), "16 regular expressions"),
            (&nested("(", ")"), "nested"),
            (&nested("not ", ""), "nested"),
            (&"a".repeat(1 << 20), "shorten it"),
        ] {
            let error = Filter::new(text, &shapes::HEALTH).unwrap_err();
            assert!(error.contains(expected), "{text:.60}: {error}");
        }
    }
}
