//! The templates of `--format`.

use std::marker::PhantomData;

use serde::Serialize;
use serde_json::Value;

use crate::api::services::{InstanceView, ServiceView};
use crate::api::{EntryView, MemberView, document};
use crate::exit::Failure;
use crate::output::printable;

/// A type that `--format` prints.
pub(super) trait Row: Serialize {
    /// The name of its schema in the `OpenAPI` document.
    const SCHEMA: &str;
}

impl Row for EntryView {
    const SCHEMA: &str = "EntryView";
}

impl Row for InstanceView {
    const SCHEMA: &str = "InstanceView";
}

impl Row for MemberView {
    const SCHEMA: &str = "MemberView";
}

impl Row for ServiceView {
    const SCHEMA: &str = "ServiceView";
}

/// A line with the fields of a `T` in braces, as its JSON has them. An `address` also gives `ip` and `port`,
/// where a host name takes the place of the IP.
pub(super) struct Template<T> {
    /// Each text, with the field after it and the key within that.
    parts: Vec<(String, String, Option<String>)>,
    end: String,
    item: PhantomData<T>,
}

impl<T: Serialize> Template<T> {
    pub(super) fn new(text: &str) -> Result<Self, Failure>
    where
        T: Row,
    {
        Self::parse(text, &document::part(&format!("/components/schemas/{}/properties", T::SCHEMA)))
    }

    fn parse(text: &str, properties: &Value) -> Result<Self, Failure> {
        if text == "json" {
            return Err(Failure::Invalid("--format takes a template; use --json for JSON".into()));
        }
        let fields = fields(properties);
        let refuse = |why: String| {
            Failure::Invalid(format!(
                "--format {why}; write fields in braces: {{{}}}",
                fields.join("}, {")
            ))
        };
        let (mut parts, mut plain, mut rest) = (Vec::new(), String::new(), text);
        while let Some(first) = rest.chars().next() {
            let escapes = [("{{", '{'), ("}}", '}'), ("\\t", '\t'), ("\\n", '\n'), ("\\\\", '\\')];
            if let Some((escape, meant)) =
                escapes.iter().find(|(escape, _)| rest.starts_with(escape))
            {
                plain.push(*meant);
                rest = &rest[escape.len()..];
            } else if first == '{' {
                let (inner, after) =
                    rest[1..].split_once('}').ok_or_else(|| refuse("lacks a }".to_owned()))?;
                let (field, key) = inner
                    .trim()
                    .split_once('.')
                    .map_or((inner.trim(), None), |(it, key)| (it, Some(key)));
                let field = fields.iter().find(|known| known.eq_ignore_ascii_case(field));
                let field = field.ok_or_else(|| refuse(format!("has no field {inner:?}")))?;
                if key.is_some() && !has_keys(&properties[field]) {
                    return Err(refuse(format!("has no field {inner:?}")));
                }
                parts.push((std::mem::take(&mut plain), field.clone(), key.map(str::to_owned)));
                rest = after;
            } else {
                plain.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        if parts.is_empty() {
            return Err(refuse("has no field".to_owned()));
        }
        Ok(Self { parts, end: plain + "\n", item: PhantomData })
    }

    /// Returns the line for an item. No field can break it, because control characters are escaped.
    pub(super) fn line(&self, item: &T) -> String {
        let mut item = serde_json::to_value(item).unwrap_or_default();
        if let Some((host, port)) = item["address"].as_str().and_then(|it| it.rsplit_once(':'))
            && let Ok(port) = port.parse::<u16>()
        {
            let ip = host.trim_matches(['[', ']']).split('%').next();
            (item["ip"], item["port"]) = (ip.into(), port.into());
        }
        let part = |(plain, field, key): &(String, String, Option<String>)| {
            format!("{plain}{}", text(key.iter().fold(&item[field], |value, key| &value[key])))
        };
        self.parts.iter().map(part).collect::<String>() + &self.end
    }

    pub(super) fn lines(&self, items: &[T]) -> String {
        items.iter().map(|item| self.line(item)).collect()
    }
}

fn fields(properties: &Value) -> Vec<String> {
    let mut fields = document::keys(properties);
    if fields.iter().any(|it| it == "address") {
        fields.extend(["ip", "port"].map(str::to_owned));
    }
    fields
}

/// Returns `false` for text and numbers. The keys of tags are not known in advance.
fn has_keys(field: &Value) -> bool {
    !field.is_null() && field["type"].as_str().is_none_or(|kind| kind == "object")
}

fn text(value: &Value) -> String {
    let join = |texts: Vec<String>| texts.join(",");
    match value {
        Value::Null => String::new(),
        Value::String(text) => printable(text),
        Value::Array(all) => join(all.iter().map(text).collect()),
        Value::Object(all) => {
            join(all.iter().map(|(key, it)| format!("{}={}", printable(key), text(it))).collect())
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Serialize, utoipa::ToSchema)]
    struct Item {
        name: String,
        address: String,
        tags: BTreeMap<String, String>,
    }

    #[test]
    fn the_document_describes_every_row() {
        assert!(Template::<EntryView>::new("{key}").is_ok());
        assert!(Template::<InstanceView>::new("{port}").is_ok());
        assert!(Template::<MemberView>::new("{tags.role}").is_ok());
        assert!(Template::<ServiceView>::new("{name}").is_ok());
    }

    #[test]
    fn fields_are_filled_in_and_cannot_add_lines() {
        let schema = serde_json::to_value(<Item as utoipa::PartialSchema>::schema()).unwrap();
        let parse = |text| Template::parse(text, &schema["properties"]);
        let tags = [("dc.eu", "1"), ("role", "web")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let item =
            Item { name: "a\n{ip}".to_owned(), address: "[::1]:80".to_owned(), tags: tags.into() };
        for (template, expected) in [
            (r"{ip}\t{ Name }", "::1\ta\\n{ip}\n"),
            ("ü{{{port}}} {tags.dc.eu}{tags.none}", "ü{80} 1\n"),
            ("{tags}", "dc.eu=1,role=web\n"),
        ] {
            assert_eq!(parse(template).unwrap().line(&item), expected);
        }
        for template in ["", "yaml", "{name", "{nmae}", "{name.x}", "{ip.x}", "{{.Name}}"] {
            let error = parse(template).err().unwrap();
            assert!(
                error.sentence().ends_with("{address}, {name}, {tags}, {ip}, {port}"),
                "{error:?}"
            );
        }
    }
}
