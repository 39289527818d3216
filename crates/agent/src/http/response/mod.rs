//! Responses with JSON.

pub(super) mod pieces;

use axum::http::header::{self, HeaderName};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use crate::output;

/// The header of JSON responses.
pub(super) const JSON: (HeaderName, &str) = (header::CONTENT_TYPE, "application/json");

/// Returns a response with the value as JSON.
pub(super) fn json(value: &impl Serialize) -> Response {
    ([JSON], output::json(value)).into_response()
}
