//! Errors as responses, in the format of RFC 9457.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::api::Problem;
use crate::error::{Code, Error};
use crate::{output, secrets};

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let json = [(header::CONTENT_TYPE, "application/problem+json")];
        // The audit log takes the code from the extension.
        (status(self.code), json, axum::Extension(self.code), output::json(&Problem::from(self)))
            .into_response()
    }
}

impl From<Error> for Problem {
    fn from(Error { code, detail }: Error) -> Self {
        let status = status(code);
        Self {
            kind: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            code: Some(code),
            detail: secrets::hide(&detail).into_owned(),
        }
    }
}

pub(super) const fn status(code: Code) -> StatusCode {
    match code {
        Code::InvalidRequest | Code::InvalidBody => StatusCode::BAD_REQUEST,
        Code::Unauthorized => StatusCode::UNAUTHORIZED,
        Code::MissingScope | Code::ForeignSite => StatusCode::FORBIDDEN,
        Code::UnknownPath
        | Code::UnknownMember
        | Code::UnknownStore
        | Code::UnknownKey
        | Code::UnknownService
        | Code::UnknownJob
        | Code::NoMatchingMember => StatusCode::NOT_FOUND,
        Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        Code::Conflict
        | Code::AlreadyLeaving
        | Code::TagsDisabled
        | Code::QueryClosed
        | Code::CouncilExists
        | Code::VoterRefused
        | Code::VoterOutdated
        | Code::WouldLoseMajority
        | Code::OtherTimeZone
        | Code::NotInGroup => StatusCode::CONFLICT,
        Code::LeaseLost => StatusCode::GONE,
        Code::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::UnsupportedMediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Code::InvalidSetting => StatusCode::UNPROCESSABLE_ENTITY,
        Code::LockHeld => StatusCode::LOCKED,
        Code::DiskFailed | Code::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unavailable
        | Code::Unresponsive
        | Code::NotJoined
        | Code::StoreBehind
        | Code::Resting
        | Code::AddressLost
        | Code::Stopping
        | Code::TooManyRequests
        | Code::NoCouncil
        | Code::NoMajority
        | Code::Undecided
        | Code::ClocksDisagree
        | Code::SeveralCouncils
        | Code::CouncilFull => StatusCode::SERVICE_UNAVAILABLE,
        Code::TimedOut | Code::Unconfirmed => StatusCode::GATEWAY_TIMEOUT,
        Code::StoreFull => StatusCode::INSUFFICIENT_STORAGE,
    }
}
