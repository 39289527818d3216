use std::fmt::Write;

use serde_json::{Map, Value};

use super::{cell, check, prose};
use crate::http::DOCUMENT;

#[test]
fn the_page_of_the_http_interface_is_current() {
    let document = serde_json::to_value(&*DOCUMENT).expect("it is made to be JSON");
    let introduction =
        document["info"]["description"].as_str().expect("the interface is described");
    let mut text = format!("# HTTP interface\n\n{}\n\n", prose(introduction));
    text.push_str("| request | |\n|---|---|\n");
    let mut sections = String::new();
    for (path, methods) in object(&document["paths"]) {
        for (method, operation) in object(methods) {
            let request = format!("{} {path}", method.to_uppercase());
            let summary = operation["summary"].as_str().unwrap_or_default();
            let _ = writeln!(
                text,
                "| [`{request}`](#{}) | {} |",
                anchor(&request),
                cell(&prose(summary))
            );
            add_operation(&mut sections, &request, summary, operation);
        }
    }
    text += &sections;
    text.push_str("\n## Types\n");
    for (name, schema) in object(&document["components"]["schemas"]) {
        add_schema(&mut text, name, schema);
    }
    check("http.md", &text);
}

fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the anchor that GitHub gives to a heading.
fn anchor(heading: &str) -> String {
    let dashed = heading.to_lowercase().replace(' ', "-");
    dashed.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

fn add_operation(text: &mut String, request: &str, summary: &str, operation: &Value) {
    let _ = write!(text, "\n## `{request}`\n\n{}\n", prose(summary));
    if let Some(description) = operation["description"].as_str() {
        let _ = write!(text, "\n{}\n", prose(description));
    }
    let parameters = operation["parameters"].as_array().map(Vec::as_slice).unwrap_or_default();
    if !parameters.is_empty() {
        text.push_str("\n| parameter | in | meaning |\n|---|---|---|\n");
    }
    for parameter in parameters {
        let field = |name: &str| parameter[name].as_str().unwrap_or_default();
        let meaning = cell(&prose(field("description")));
        let _ = writeln!(text, "| `{}` | {} | {meaning} |", field("name"), field("in"));
    }
    if let Some(body) = body(&operation["requestBody"]) {
        let _ = write!(text, "\nBody: {body}\n");
    }
    let answer = &operation["responses"]["200"];
    let description = answer["description"].as_str().unwrap_or_default();
    match body(answer) {
        Some(body) => {
            let _ = write!(text, "\nAnswer: {body}. {}\n", prose(description));
        }
        None => {
            let _ = write!(text, "\nAnswer: {}\n", prose(description));
        }
    }
}

/// Returns the type of a body, whatever its content type is.
fn body(of: &Value) -> Option<String> {
    let describe = |(content, body): (&String, &Value)| {
        if content == "application/json" { kind(&body["schema"]) } else { format!("`{content}`") }
    };
    object(&of["content"]).map(describe).reduce(|one, other| format!("{one} or {other}"))
}

fn add_schema(text: &mut String, name: &str, schema: &Value) {
    let _ = write!(text, "\n### {name}\n");
    if let Some(description) = schema["description"].as_str() {
        let _ = write!(text, "\n{}\n", prose(description));
    }
    let mut fields = Vec::new();
    collect(schema, &mut fields);
    if fields.is_empty() {
        return;
    }
    text.push_str("\n| field | type | meaning |\n|---|---|---|\n");
    for (name, field) in fields {
        // A nullable object has its description next to its type.
        let nullable = field["oneOf"].as_array().into_iter().flatten();
        let meaning =
            [field].into_iter().chain(nullable).find_map(|part| part["description"].as_str());
        let meaning = meaning.unwrap_or_default();
        let _ = writeln!(text, "| `{name}` | {} | {} |", cell(&kind(field)), cell(&prose(meaning)));
    }
}

/// Collects the fields of a type, including those of its parts and variants.
fn collect<'a>(schema: &'a Value, fields: &mut Vec<(&'a String, &'a Value)>) {
    fields.extend(object(&schema["properties"]));
    for part in ["allOf", "oneOf", "anyOf"] {
        for schema in schema[part].as_array().into_iter().flatten() {
            collect(schema, fields);
        }
    }
}

/// Describes a type in words, with a link to its fields.
fn kind(schema: &Value) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        let name = reference.rsplit('/').next().unwrap_or_default();
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(" or ");
    }
    let variants = ["oneOf", "anyOf", "allOf"].into_iter().find_map(|part| schema[part].as_array());
    if let Some(variants) = variants {
        return variants.iter().map(kind).collect::<Vec<_>>().join(" or ");
    }
    match &schema["type"] {
        Value::Array(kinds) => {
            let of = |kind: &Value| one(kind.as_str().unwrap_or_default(), schema.as_object());
            kinds.iter().map(of).collect::<Vec<_>>().join(" or ")
        }
        single => one(single.as_str().unwrap_or("object"), schema.as_object()),
    }
}

fn one(kind: &str, schema: Option<&Map<String, Value>>) -> String {
    let part =
        |name: &str| schema.and_then(|schema| schema.get(name)).filter(|part| part.is_object());
    match kind {
        "array" => {
            format!("list of {}", part("items").map_or_else(|| "values".to_owned(), self::kind))
        }
        "object" => part("additionalProperties").map_or_else(
            || "object".to_owned(),
            |values| format!("object of {}", self::kind(values)),
        ),
        other => other.to_owned(),
    }
}
