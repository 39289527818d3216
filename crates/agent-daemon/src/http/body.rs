//! The bodies of POST requests.

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::de::DeserializeOwned;

use crate::error::{Code, Error};

/// The longest request body, in bytes.
pub(super) const MAX_BODY: usize = 64 * 1024;

/// The body of a request with the content type JSON.
///
/// The type is required because browsers do not let a page of another site send it unless the agent
/// allows that, which it never does.
pub(super) struct Body<const LIMIT: usize = MAX_BODY>(Bytes);

impl<S: Send + Sync, const LIMIT: usize> FromRequest<S> for Body<LIMIT> {
    type Rejection = Error;

    async fn from_request(request: Request, state: &S) -> Result<Self, Error> {
        if !is_json(request.headers())? {
            let detail = "POST requests need the header Content-Type: application/json";
            return Err(Error::new(Code::UnsupportedMediaType, detail));
        }
        let bytes = Bytes::from_request(request, state).await;
        bytes.map(Self).map_err(|rejection| error(&rejection, "body", LIMIT))
    }
}

/// Returns the error for a body that could not be read. `what` is the client's word for it.
pub(super) fn error(rejection: &BytesRejection, what: &str, limit: usize) -> Error {
    if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
        let detail = format!("the {what} is too large; send at most {limit} bytes");
        return Error::new(Code::BodyTooLarge, detail);
    }
    Error::new(Code::InvalidBody, format!("the {what} is incomplete; send it again"))
}

impl<const LIMIT: usize> Body<LIMIT> {
    /// Parses the body. `usage` is the error message if it is invalid.
    pub(super) fn read<T: DeserializeOwned>(&self, usage: &str) -> Result<T, Error> {
        // serde would take the elements of an array as the fields of a struct.
        if !self.0.trim_ascii_start().starts_with(b"{") {
            return Err(Error::new(Code::InvalidBody, usage));
        }
        serde_json::from_slice(&self.0).map_err(|_| Error::new(Code::InvalidBody, usage))
    }

    /// Parses a body with many fields. The error names the wrong one, and shows an example.
    pub(super) fn explain<T: DeserializeOwned>(&self, example: &str) -> Result<T, Error> {
        let usage = format!("send an object such as {example}");
        let object: serde_json::Value = self.read(&usage)?;
        serde_path_to_error::deserialize(object)
            .map_err(|it| Error::new(Code::InvalidBody, format!("{it}; {usage}")))
    }

    /// Checks that a request without parameters has no body, or `{}`.
    pub(super) fn is_empty_for(&self, what: &str) -> Result<(), Error> {
        let object = serde_json::from_slice::<serde_json::Map<String, serde_json::Value>>(&self.0);
        if self.0.is_empty() || object.is_ok_and(|object| object.is_empty()) {
            return Ok(());
        }
        Err(Error::new(
            Code::InvalidBody,
            format!("a request to {what} takes no parameters in its body; send {{}} or no body"),
        ))
    }
}

/// Returns `true` if the `Content-Type` is JSON, with any parameters. Fails if the header is
/// repeated.
fn is_json(headers: &HeaderMap) -> Result<bool, Error> {
    let mut values = headers.get_all(header::CONTENT_TYPE).iter();
    let kind = values.next().map(HeaderValue::to_str);
    if values.next().is_some() {
        return Err(Error::invalid("the header content-type is repeated; send it once"));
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
        let is_valid = |text: &'static str| {
            Body::<MAX_BODY>(text.into()).read::<serde_json::Value>("").is_ok()
        };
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
