//! The reasons why a member has not answered.

use mingle::messaging::{CallError, NotSent, Unclear};
use mingle::{Capabilities, Member};
use serde::de::DeserializeOwned;

/// The reason why a live member has sent no report.
pub(super) enum Failure {
    TooOld,
    NoAgent,
    Silent(String),
}

impl Failure {
    /// Returns `None` if the member can be asked.
    pub(super) fn foreseen(member: &Member) -> Option<Self> {
        match member.versions().dialect() {
            Some(3..) => None,
            _ if Capabilities::of(member.versions()).mingle => Some(Self::TooOld),
            _ => Some(Self::NoAgent),
        }
    }

    pub(super) fn of(error: &CallError) -> Self {
        match error {
            CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. } => Self::NoAgent,
            // The library's words are for programmers, and for requests that change something.
            CallError::NotSent { why: NotSent::TimedOut, .. }
            | CallError::Unclear { why: Unclear::TimedOut, .. } => {
                Self::Silent("it did not respond in time".to_owned())
            }
            _ => Self::Silent(error.reason()),
        }
    }

    pub(super) fn reason(self) -> String {
        match self {
            Self::TooOld => "it runs a version of mingle before 0.4".to_owned(),
            Self::NoAgent => "it is not a mingle agent".to_owned(),
            Self::Silent(reason) => reason,
        }
    }
}

pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Failure> {
    const MAX_ANSWER: usize = 2 << 20;
    let parsed = (text.len() <= MAX_ANSWER).then(|| serde_json::from_str(text).ok()).flatten();
    parsed.ok_or_else(|| Failure::Silent("its response is invalid".to_owned()))
}
