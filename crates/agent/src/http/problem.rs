use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::api::Problem;
use crate::output;
use crate::secrets;

/// An error response in the format of RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    status: StatusCode,
    detail: String,
}

impl Refusal {
    /// Creates a response. `detail` is one sentence that says what is wrong and what to change.
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into() }
    }

    pub(super) fn problem(&self) -> Problem {
        Problem {
            kind: "about:blank".to_owned(),
            title: self.status.canonical_reason().unwrap_or_default().to_owned(),
            status: self.status.as_u16(),
            detail: secrets::hide(&self.detail).into_owned(),
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let json = [(header::CONTENT_TYPE, "application/problem+json")];
        (self.status, json, output::json(&self.problem())).into_response()
    }
}

pub(super) fn bad_request(detail: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, detail)
}

/// Returns the error for a name that the agent does not know.
pub(super) fn unknown(name: &str) -> Refusal {
    let detail = format!("nothing is known of {name:?}; see the names in \"mingle members\"");
    Refusal::new(StatusCode::NOT_FOUND, detail)
}
