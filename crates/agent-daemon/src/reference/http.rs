use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::{Map, Value};

use super::{cell, check, prose};
use crate::http::DOCUMENT;

/// The name and the title of each page, and the starts of its paths. The longest start counts.
const PAGES: [(&str, &str, &[&str]); 11] = [
    (
        "members",
        "Members",
        &["/v1/members", "/v1/join", "/v1/leave", "/v1/leaving", "/v1/force-leave", "/v1/tags"],
    ),
    ("history", "Event history", &["/v1/members/{name}/why", "/v1/recorder"]),
    ("events", "Events and queries", &["/v1/events", "/v1/queries", "/v1/answers"]),
    ("services", "Service discovery", &["/v1/services", "/v1/watch/services", "/v1/targets"]),
    ("offers", "Service registration", &["/v1/offers"]),
    ("store", "Key-value store", &["/v1/kv", "/v1/watch/kv"]),
    ("council", "Locks and the council", &["/v1/council", "/v1/leases"]),
    ("agent", "Agent status", &["/"]),
    ("doctor", "Diagnostics", &["/v1/doctor", "/v1/members/{name}/diagnostics"]),
    ("settings", "Keys and settings", &["/v1/keys", "/v1/cluster/keys", "/v1/reload"]),
    // This one also has the types that no request names, because only streams contain them.
    ("streams", "Watching members", &["/v1/watch"]),
];

#[test]
fn the_served_document_is_current() {
    let text = DOCUMENT.to_pretty_json().expect("it is made to be JSON");
    super::check_file("crates/agent-base/src/api/openapi.json", &(text + "\n"));
}

#[test]
fn the_pages_of_the_http_interface_are_current() {
    let document = serde_json::to_value(&*DOCUMENT).expect("it is made to be JSON");
    let introduction =
        document["info"]["description"].as_str().expect("the interface is described");
    let mut first = format!("# HTTP API\n\n{}\n\n## Endpoints\n\n", prose(introduction));
    first.push_str("| Topic | Paths |\n|---|---|\n");
    let schemas = &document["components"]["schemas"];
    let (mut pages, mut homes) = (Vec::new(), BTreeMap::new());
    for (page, title, _) in PAGES {
        let (mut text, mut paths) = (format!("# HTTP API: {title}\n"), Vec::new());
        for (path, methods) in object(&document["paths"]).filter(|(path, _)| page_of(path) == page)
        {
            paths.push(format!("`{path}`"));
            for (method, operation) in object(methods) {
                add_operation(&mut text, &format!("{} {path}", method.to_uppercase()), operation);
                place_types(operation, schemas, page, &mut homes);
            }
        }
        let _ = writeln!(first, "| [{title}](http/{page}.md) | {} |", paths.join(", "));
        pages.push((page, text + "\n## Types\n"));
    }
    check("http.md", &first);
    let home = |name: &str| *homes.get(name).unwrap_or(&PAGES[PAGES.len() - 1].0);
    for (page, mut text) in pages {
        for (name, schema) in object(schemas).filter(|(name, _)| home(name) == page) {
            add_schema(&mut text, name, schema);
        }
        for (name, _) in object(schemas).filter(|(name, _)| home(name) != page) {
            text =
                text.replace(&format!("`{name}`"), &format!("[{name}](#{})", name.to_lowercase()));
            text = text.replace(&format!("[{name}](#"), &format!("[{name}]({}.md#", home(name)));
        }
        check(&format!("http/{page}.md"), &text.replace("](#errors)", "](../http.md#errors)"));
    }
}

fn page_of(path: &str) -> &'static str {
    let starts = PAGES.iter().flat_map(|(page, _, starts)| starts.iter().map(move |it| (it, page)));
    let longest = starts.filter(|(start, _)| path.starts_with(**start)).max();
    longest.expect("each path begins with a slash").1
}

/// Puts each type that a value refers to on this page, unless an earlier page has it.
fn place_types<'a>(
    value: &'a Value,
    schemas: &'a Value,
    page: &'static str,
    homes: &mut BTreeMap<&'a str, &'static str>,
) {
    if let Some(name) = referred(value).filter(|name| !homes.contains_key(name)) {
        homes.insert(name, page);
        place_types(&schemas[name], schemas, page, homes);
    }
    let parts = object(value).map(|(_, part)| part).chain(value.as_array().into_iter().flatten());
    parts.for_each(|part| place_types(part, schemas, page, homes));
}

fn referred(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.rsplit('/').next()
}

fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn add_operation(text: &mut String, request: &str, operation: &Value) {
    let summary = operation["summary"].as_str().unwrap_or_default();
    let _ = write!(text, "\n## `{request}`\n\n{}\n", prose(summary));
    if let Some(description) = operation["description"].as_str() {
        let _ = write!(text, "\n{}\n", prose(description));
    }
    let parameters = operation["parameters"].as_array().map(Vec::as_slice).unwrap_or_default();
    if !parameters.is_empty() {
        text.push_str("\n| Parameter | In | Description |\n|---|---|---|\n");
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
            let _ = write!(text, "\nResponse: {body}. {}\n", prose(description));
        }
        None => {
            let _ = write!(text, "\nResponse: {}\n", prose(description));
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
    text.push_str("\n| Field | Type | Description |\n|---|---|---|\n");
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
    if let Some(name) = referred(schema) {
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
