//! Errors in JSON.

use serde::{Deserialize, Serialize};

use crate::error::Code;
use crate::exit::Failure;
use crate::output;

/// An error, in the format of RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Problem {
    /// Always `about:blank`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The name of the HTTP status.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The kind of the error, for programs. Agents before mingle 0.3 do not send it.
    #[cfg_attr(feature = "openapi", schema(value_type = Code))]
    pub code: Option<Code>,
    /// One sentence that says what is wrong and what to change. It is for people and may change.
    pub detail: String,
}

impl From<Problem> for Failure {
    fn from(Problem { status, code, detail, .. }: Problem) -> Self {
        Self::Refused { status, code, why: output::escape(&detail) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_of_older_and_newer_agents_are_understood() {
        let table = [
            ("", None),
            (r#", "code": "stopping""#, Some(Code::Stopping)),
            (r#", "code": "of_a_later_version""#, Some(Code::Unknown)),
        ];
        for (field, code) in table {
            let json =
                format!(r#"{{"type": "", "title": "", "status": 503, "detail": "a"{field}}}"#);
            let failure = Failure::from(serde_json::from_str::<Problem>(&json).unwrap());
            assert_eq!(failure, Failure::Refused { status: 503, code, why: "a".to_owned() });
        }
    }
}
