//! The messages that agents send to each other.
//!
//! Postcard has no field names, so a field that is added later needs a message with a new name.

use std::time::Duration;

use mingle::{Request, TypedMessage};
use serde::{Deserialize, Serialize};

use crate::api::MAX_PAYLOAD;

/// The most bytes in the name of an event or a query.
pub(super) const MAX_NAME: usize = 255;

/// A named event for all members. Only members that run mingle 0.2 send or get it on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserEvent {
    pub(crate) name: String,
    /// The Lamport time.
    pub(crate) ltime: u64,
    pub(crate) payload: Vec<u8>,
}

impl TypedMessage for UserEvent {
    const NAME: &'static str = "mingle/user-event";
}

/// Events of one sender in their order, for members of dialect 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) stamp: Stamp,
    pub(super) events: Vec<UserEvent>,
}

impl TypedMessage for Batch {
    const NAME: &'static str = "mingle/events";
}

/// The position of a batch among those of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// A random number that the sender chose when it started.
    pub(super) run: u64,
    /// The sender's incarnation, which is higher in a later run that has met the cluster.
    pub(super) incarnation: u32,
    /// The position within the run.
    pub(super) number: u64,
}

/// Asks the sender how long ago it finished sending the batch.
impl Request for Stamp {
    const NAME: &'static str = "mingle/events/age";
    type Response = Age;
}

/// The answer of a sender about one of its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Age {
    /// The batch ended at least this long ago. It is zero while the batch is being sent.
    Ended(Duration),
    /// The batch is of another run, and the present one began this long ago.
    Restarted(Duration),
}

/// A named question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Query {
    pub(crate) name: String,
    /// The Lamport time.
    pub(crate) ltime: u64,
    pub(crate) payload: Vec<u8>,
}

impl Request for Query {
    const NAME: &'static str = "mingle/query";
    type Response = QueryAnswer;
}

/// The answer of a member to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum QueryAnswer {
    Answered {
        payload: Vec<u8>,
        /// The number of further bytes that were cut off.
        dropped: u64,
    },
    /// Nothing on the member listens to queries with this name.
    Unheard,
    /// A handler or a client received the query, but none answered.
    Failed { reason: String },
    /// A handler failed after it had written this. Only for members of dialect 2.
    FailedWith { reason: String, payload: Vec<u8>, dropped: u64 },
}

/// Checks the name and the payload of an event or a query.
///
/// # Errors
///
/// Returns a sentence for the user.
pub(crate) fn check(name: &str, payload: &[u8]) -> Result<(), String> {
    if !(1..=MAX_NAME).contains(&name.len()) || name.chars().any(char::is_control) {
        return Err(format!(
            "the name {name:?} is invalid; use 1 to {MAX_NAME} bytes without control characters"
        ));
    }
    check_payload(payload)
}

/// Checks the length of a payload.
///
/// # Errors
///
/// Returns a sentence for the user.
pub(crate) fn check_payload(payload: &[u8]) -> Result<(), String> {
    let length = payload.len();
    if length > MAX_PAYLOAD {
        return Err(format!(
            "the payload has {length} bytes, and at most {MAX_PAYLOAD} are allowed; send the place \
             of the data instead"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_payloads_have_limits() {
        assert_eq!(check("deploy", &[0; MAX_PAYLOAD]), Ok(()));
        assert_eq!(check(&"ü".repeat(127), &[]), Ok(()));
        for name in ["", "a\nb", "\0", &"ü".repeat(128)] {
            assert!(check(name, &[]).unwrap_err().contains("is invalid"), "{name:?}");
        }
        assert!(check("a", &[0; MAX_PAYLOAD + 1]).unwrap_err().contains("65537 bytes"));
    }
}
