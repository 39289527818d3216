//! The bodies of POST requests.

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::de::DeserializeOwned;

use super::MAX_BODY;
use super::problem::Refusal;
use super::problem::bad_request;

/// The body of a request with the content type JSON.
///
/// The type is required because browsers do not let a page of another site send it unless the agent
/// allows that, which it never does.
pub(super) struct Body(Bytes);

impl<S: Send + Sync> FromRequest<S> for Body {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refusal> {
        if !is_json(request.headers())? {
            let detail = "POST requests need the header Content-Type: application/json";
            return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail));
        }
        let bytes = Bytes::from_request(request, state).await;
        bytes.map(Self).map_err(|rejection| match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body is too large; send at most {MAX_BODY} bytes"),
            ),
            _ => bad_request("the body is incomplete; send it again"),
        })
    }
}

impl Body {
    /// Parses the body. `usage` is the error message if it is invalid.
    pub(super) fn read<T: DeserializeOwned>(&self, usage: &str) -> Result<T, Refusal> {
        // serde would take the elements of an array as the fields of a struct.
        if !self.0.trim_ascii_start().starts_with(b"{") {
            return Err(bad_request(usage));
        }
        serde_json::from_slice(&self.0).map_err(|_| bad_request(usage))
    }

    /// Checks that a request without parameters has no body, or `{}`.
    pub(super) fn is_empty_for(&self, what: &str) -> Result<(), Refusal> {
        let object = serde_json::from_slice::<serde_json::Map<String, serde_json::Value>>(&self.0);
        if self.0.is_empty() || object.is_ok_and(|object| object.is_empty()) {
            return Ok(());
        }
        Err(bad_request(format!(
            "a request to {what} takes no parameters in its body; send {{}} or no body"
        )))
    }
}

/// Returns `true` if the `Content-Type` is JSON, with any parameters. Fails if the header is
/// repeated.
fn is_json(headers: &HeaderMap) -> Result<bool, Refusal> {
    let mut values = headers.get_all(header::CONTENT_TYPE).iter();
    let kind = values.next().map(HeaderValue::to_str);
    if values.next().is_some() {
        return Err(bad_request("the header content-type is repeated; send it once"));
    }
    let Some(Ok(kind)) = kind else { return Ok(false) };
    let kind = kind.split_once(';').map_or(kind, |(kind, _)| kind);
    Ok(kind.trim().eq_ignore_ascii_case("application/json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_must_be_an_object() {
        let is_valid = |text: &'static str| Body(text.into()).read::<serde_json::Value>("").is_ok();
        assert_eq!(["\r\n {}", "[]", "[{}]", ""].map(is_valid), [true, false, false, false]);
    }

    #[test]
    fn only_json_is_accepted_and_only_one_content_type() {
        let table = [
            ("application/json", true),
            ("Application/JSON; charset=utf-8", true),
            ("text/plain", false),
            ("application/x-www-form-urlencoded", false),
            ("application/jsonp", false),
        ];
        for (kind, expected) in table {
            let mut headers = HeaderMap::new();
            headers.append(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            assert_eq!(is_json(&headers).ok(), Some(expected), "{kind:?}");
            headers.append(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            assert_eq!(is_json(&headers).ok(), None, "{kind:?}");
        }
        assert_eq!(is_json(&HeaderMap::new()).ok(), Some(false));
    }
}
