//! User events and queries.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
pub use mingle::serf::MAX_PAYLOAD;
use serde::{Deserialize, Serialize};

/// The reason why an event or a query is not sent to a dead member.
pub const SKIPPED: &str = "skipped, because it counts as dead";

/// The content of an event, a query, a response or an entry: text, or bytes in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum Payload {
    /// Text.
    Text(String),
    /// Bytes that are not UTF-8.
    Bytes(Base64),
}

/// Bytes in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Base64 {
    /// The bytes in base64, with padding.
    pub base64: String,
}

impl Default for Payload {
    fn default() -> Self {
        Self::Text(String::new())
    }
}

impl Payload {
    /// Returns the payload as text if possible.
    pub fn new(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::encoded(bytes),
        }
    }

    /// Returns the payload in base64. Its length does not depend on the content.
    pub fn encoded(bytes: &[u8]) -> Self {
        Self::Bytes(Base64 { base64: STANDARD.encode(bytes) })
    }

    /// Returns the bytes, or `None` if the base64 is invalid.
    pub fn into_bytes(self) -> Option<Vec<u8>> {
        match self {
            Self::Text(text) => Some(text.into_bytes()),
            Self::Bytes(Base64 { base64 }) => STANDARD.decode(base64).ok(),
        }
    }
}

/// A user event to send. Without `nodes` and `tags`, it goes to all live members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct EventRequest {
    /// The name, which decides who reacts: 1 to 255 bytes without control characters.
    pub name: String,
    /// The content, at most 64 KiB. Empty by default.
    #[serde(default)]
    pub payload: Payload,
    /// The names of the members to send it to. Serf agents get only events without `nodes` and `tags`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Filters for tags, such as `role=web`. The value is a regular expression, as in `/v1/members`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// `true` if a later event with the same name may replace it. Members then wait 1 to 3 s for one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub coalesce: bool,
    /// `true` to report the members that count as dead in `missing` too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The members that have a user event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventAnswer {
    /// The names of the members that have the event, this agent included.
    pub reached: Vec<String>,
    /// The names of the Serf agents that it was gossiped to. They never confirm an event.
    #[serde(default)]
    pub gossiped: Vec<String>,
    /// The other members that did not confirm it.
    pub missing: Vec<MissingMember>,
    /// The names of the members that it was not sent to, because they count as dead. They may only be
    /// partitioned, and do not get it later.
    #[serde(default)]
    pub skipped: Vec<String>,
}

/// A member that did not confirm or respond to something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MissingMember {
    /// The name of the member.
    pub name: String,
    /// The reason.
    pub error: String,
}

/// A query to ask. Without `nodes` and `tags`, it goes to all live members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct QueryRequest {
    /// The name, which decides who responds: 1 to 255 bytes without control characters.
    pub name: String,
    /// The content, at most 64 KiB. Empty by default.
    #[serde(default)]
    pub payload: Payload,
    /// The names of the members to ask.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Filters for tags, such as `role=web`. The value is a regular expression, as in `/v1/members`.
    #[serde(default)]
    pub tags: Vec<String>,
    /// The time that each member has to respond, in milliseconds: 10,000 by default, and at most an
    /// hour.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// `true` to report the members that count as dead as `failed` instead of `skipped`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The data of an `answer` or `skipped` event: the response of one member to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AnswerView {
    /// The name of the member.
    pub member: String,
    /// `answered`, `unheard` (nothing there listens to this query), `failed`, or `skipped` (the member
    /// counts as dead, and was not asked).
    pub outcome: String,
    /// The response, or the output of a handler that failed.
    #[serde(default)]
    pub payload: Payload,
    /// The number of bytes that the member dropped, because its response was longer than 64 KiB.
    #[serde(default)]
    pub dropped_bytes: u64,
    /// The reason why there is no response; `null` if there is one.
    pub error: Option<String>,
}

/// A response to a query that `GET /v1/events` has sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AnswerRequest {
    /// The `id` of the query.
    pub id: u64,
    /// The response, at most 64 KiB. Empty by default.
    #[serde(default)]
    pub payload: Payload,
}

/// The data of a `user_event` event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UserEventView {
    /// The name of the event.
    pub name: String,
    /// The content.
    pub payload: Payload,
    /// The name of the member that sent it; empty for an event of a Serf agent.
    pub from: String,
    /// The Lamport time: later than that of all events that the sender had seen. Among Serf agents, events
    /// that they do not get can share a time.
    pub ltime: u64,
}

/// The data of a `query` event. Respond with `POST /v1/answers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueryView {
    /// The number to send with the response.
    pub id: u64,
    /// The name of the query.
    pub name: String,
    /// The content.
    pub payload: Payload,
    /// The name of the member that asks.
    pub from: String,
    /// The Lamport time: later than that of all queries that the sender had seen. Among Serf agents,
    /// queries can share a time.
    pub ltime: u64,
    /// The time left for the response, in milliseconds.
    pub left_ms: u64,
}

/// A user event or a query that the agent received. `GET /v1/events` has the content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReceivedView {
    /// The name of the event or query.
    pub name: String,
    /// The name of the member that sent it; empty for an event of a Serf agent.
    pub from: String,
    /// The Lamport time.
    pub ltime: u64,
}

/// A handler that failed, was killed, or could not be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HandlerFailedView {
    /// The types that the handler reacts to, as in `--on`.
    pub handler: String,
    /// The type of the event, such as `user`, `query` or `member-join`.
    pub event: String,
    /// The name of the user event or query; `null` for a change of a member.
    pub name: Option<String>,
    /// The reason. The log has the handler's error messages.
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_keep_all_bytes() {
        let table: [(&[u8], &str); 4] = [
            (b"", r#""""#),
            (b"it's $(x)\x1b\n", r#""it's $(x)\u001b\n""#),
            ("ü\u{202e}".as_bytes(), "\"ü\u{202e}\""),
            (b"\xff\0", r#"{"base64":"/wA="}"#),
        ];
        for (bytes, json) in table {
            let payload = Payload::new(bytes);
            assert_eq!(serde_json::to_string(&payload).unwrap(), json);
            assert_eq!(serde_json::from_str::<Payload>(json).unwrap().into_bytes().unwrap(), bytes);
            assert_eq!(Payload::encoded(bytes).into_bytes().unwrap(), bytes);
        }
        let invalid = Payload::Bytes(Base64 { base64: "?".to_owned() });
        assert_eq!(invalid.into_bytes(), None);
    }
}
