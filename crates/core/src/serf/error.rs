//! The limits of events and queries.

/// The most bytes in the name of an event or a query.
pub const MAX_NAME: usize = 255;
/// The most bytes in the payload of an event, a query or an answer.
pub const MAX_PAYLOAD: usize = 64 << 10;

/// The reason why no member got an event or a query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The name is invalid.
    #[error("the name {0:?} is invalid; use 1 to {MAX_NAME} bytes without control characters")]
    Name(String),
    /// The payload has this many bytes.
    #[error(
        "the payload has {0} bytes, and at most {MAX_PAYLOAD} are allowed; send a reference to \
         the data instead"
    )]
    Payload(usize),
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

pub(super) fn check(name: &str, payload: &[u8]) -> Result<(), MessageError> {
    if !(1..=MAX_NAME).contains(&name.len()) || name.chars().any(char::is_control) {
        Err(MessageError::Name(name.to_owned()))
    } else if payload.len() > MAX_PAYLOAD {
        Err(MessageError::Payload(payload.len()))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_payloads_have_limits() {
        assert_eq!(check("deploy", &vec![0; MAX_PAYLOAD]), Ok(()));
        assert_eq!(check(&"ü".repeat(127), &[]), Ok(()));
        for name in ["", "a\nb", "\0", &"ü".repeat(128)] {
            assert_eq!(check(name, &[]), Err(MessageError::Name(name.to_owned())));
        }
        assert_eq!(check("a", &vec![0; MAX_PAYLOAD + 1]), Err(MessageError::Payload(65537)));
    }
}
