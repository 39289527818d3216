//! Describes errors in the `OpenAPI` document.

use std::fmt::Write;

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{IntoResponses, PartialSchema, ToSchema};

use super::status::status;
use crate::api::Problem;
use crate::error::{CODES, Code, Described};

impl ToSchema for Code {}

impl PartialSchema for Code {
    fn schema() -> RefOr<Schema> {
        let description = "The kind of an error: a string from the table in [Errors](#errors).";
        let schema = ObjectBuilder::new().schema_type(Type::String).description(Some(description));
        schema.enum_values(Some(CODES.iter().map(|it| it.name))).into()
    }
}

/// Returns a Markdown table of all codes.
pub fn table() -> String {
    let mut table = "| Code | Status | Cause |\n|---|---|---|\n".to_owned();
    for &Described { code, name, cause } in CODES {
        let _ = writeln!(table, "| `{name}` | {} | {cause} |", status(code).as_u16());
    }
    table
}

/// The errors that every request may get.
#[derive(IntoResponses)]
pub enum Problems {
    /// The request was rejected. `detail` says what to change.
    #[response(status = "4XX", content_type = "application/problem+json")]
    Client(Problem),
    /// The agent cannot answer now. `detail` says why.
    #[response(status = "5XX", content_type = "application/problem+json")]
    Agent(Problem),
}
