//! Responses with JSON.

use axum::response::{IntoResponse, Response};
use serde::Serialize;

use crate::listener::pieces::JSON;
use crate::output;

/// Returns a response with the value as JSON.
pub(super) fn json(value: &impl Serialize) -> Response {
    ([JSON], output::json(value)).into_response()
}
