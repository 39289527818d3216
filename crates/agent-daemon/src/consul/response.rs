//! Responses with one line of JSON. Those that grow with the cluster are made while the client reads.

use std::iter::once;

use axum::response::{IntoResponse as _, Response};
use serde_json::Value;

use super::filter::Filter;
use crate::listener::pieces::{self, JSON, Text};
use crate::output;

pub(super) fn json(body: &Value) -> Response {
    ([JSON], output::json_line(body)).into_response()
}

pub(super) fn list(
    items: impl Iterator<Item = Value> + Send + 'static,
    filter: Filter,
) -> Response {
    enclosed("[", items.filter(move |item| filter.selects(item)).map(|item| text(&item)), "]\n")
}

pub(super) fn object(fields: impl Iterator<Item = (String, Value)> + Send + 'static) -> Response {
    enclosed(
        "{",
        fields.map(|(key, value)| format!("{}:{}", text(&key.into()), text(&value))),
        "}\n",
    )
}

/// Adds the headers without which clients fail.
pub(super) fn indexed(index: u64, response: Response) -> Response {
    let fixed = [("x-consul-knownleader", "true"), ("x-consul-lastcontact", "0")];
    ([("x-consul-index", index.to_string())], fixed, response).into_response()
}

fn enclosed(start: &str, parts: impl Text, end: &str) -> Response {
    let parts =
        parts.enumerate().map(|(place, part)| if place == 0 { part } else { format!(",{part}") });
    pieces::json(once(start.to_owned()).chain(parts).chain(once(end.to_owned())))
}

fn text(value: &Value) -> String {
    let mut line = output::json_line(value);
    line.pop();
    line
}
