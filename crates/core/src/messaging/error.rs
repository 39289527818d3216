use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::messaging::Target;

/// The reason why a request has no answer, or why a member did not confirm a message.
///
/// The important question is whether the request may have been carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// It was not carried out. It is safe to send it again.
    #[error("not sent{}: {why}", to(.member.as_deref()))]
    NotSent {
        /// The member; `None` if no member was selected.
        member: Option<Arc<str>>,
        /// The reason.
        why: NotSent,
    },
    /// It may have been carried out, once at most. mingle never sends it again.
    #[error("it is unknown whether {member:?} processed it: {why}")]
    Unclear {
        /// The member.
        member: Arc<str>,
        /// The reason.
        why: Unclear,
    },
}

/// The reason why a request was certainly not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// No live member matches.
    #[error("no live member matches {target}")]
    NoMember {
        /// A description of the target. Names in it are escaped.
        target: Arc<str>,
    },
    /// The member does not know this protocol.
    #[error("the member must run mingle 0.2 or newer")]
    Unsupported,
    /// Nobody on the member subscribes to this name.
    #[error("the member has no subscriber for {name:?}")]
    NoSubscriber {
        /// The name of the request or stream.
        name: Arc<str>,
    },
    /// The member has no room for the message now.
    #[error("the member has too many messages to store another one; send it again later")]
    Busy,
    /// The time was over before the member's application could take the request.
    #[error(
        "the member did not accept it in time; check that it can be reached, or allow more time"
    )]
    TimedOut,
    /// The message is too long.
    #[error("the message has {length} bytes, and at most {limit} are allowed; send it as a stream")]
    TooLong {
        /// The length of the message, in bytes.
        length: usize,
        /// The greatest length, in bytes.
        limit: usize,
    },
    /// The kept messages have reached their limit.
    #[error(
        "the message can't be retained: {0}; wait until others expire, or retain them for less \
         time"
    )]
    Full(crate::replication::Full),
    /// A message for any one member cannot be kept, because each late member would take it.
    #[error("a message for any one member can't be retained; name the member, or leave out `keep`")]
    KeptForOne,
    /// The name of the message is empty or too long.
    #[error("the name {name:?} must have 1 to 255 bytes")]
    Name {
        /// The name.
        name: Arc<str>,
    },
    /// The message cannot be encoded or compressed.
    #[error("the message can't be encoded: {reason}")]
    Encoding {
        /// The reason that the codec or the compressor gave.
        reason: Arc<str>,
    },
    /// The member cannot decode the request.
    #[error(
        "the member can't decode it: {reason:?}; use the same type on both sides, and check the codec and the compressor"
    )]
    Undecodable {
        /// The reason that the member gave. Escape it before you show it.
        reason: Arc<str>,
    },
    /// The member cannot be reached.
    #[error("the member can't be reached: {kind}")]
    Unreachable {
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// Another node has the member's address.
    #[error("another node is at the member's address")]
    OtherNode,
    /// The connection broke first.
    #[error("the connection broke")]
    Disconnected,
    /// The member has failed or left.
    #[error("the member is gone")]
    MemberGone,
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
    /// The member only knows the built-in codecs.
    #[error("the member must run mingle 0.3 or newer to read the codec {codec:?}")]
    UnsupportedCodec {
        /// The name of the message's codec.
        codec: Arc<str>,
    },
    /// The member is a Serf agent, and the event or query is too long for it.
    #[error(
        "it has {length} bytes in Serf's encoding, and Serf agents accept at most {limit}; \
         shorten it"
    )]
    TooLongForSerf {
        /// The length of the encoded message, in bytes.
        length: usize,
        /// The greatest length, in bytes.
        limit: usize,
    },
    /// The member is a Serf agent, and the event is not for all members.
    #[error("Serf agents only get events for all members; leave out the filter, or send a query")]
    FilteredForSerf,
}

/// The reason why nobody knows whether a request was carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unclear {
    /// No answer came in time.
    #[error("no response in time")]
    TimedOut,
    /// The member has not confirmed a kept message, and may still pull it. Do not send it again.
    #[error("it has not confirmed the message, which is retained for it")]
    Kept,
    /// The connection broke before the answer came.
    #[error("the connection broke before the response arrived")]
    Disconnected,
    /// The member failed before it answered.
    #[error("the member failed before it responded")]
    MemberGone,
    /// The application there took the request, and did not answer.
    #[error("the member's application received the request, but did not respond")]
    Unanswered,
    /// The answer cannot be decoded.
    #[error(
        "its response can't be decoded: {reason}; use the same type on both sides, and check the \
         codec and the compressor"
    )]
    Undecodable {
        /// The reason that the codec gave.
        reason: Arc<str>,
    },
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

/// A published message that a subscriber cannot decode:
/// [`Subscriber::next_checked`](super::Subscriber::next_checked).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message from {from:?} can't be decoded: {reason:?}; {remedy}")]
#[non_exhaustive]
pub struct DecodeError {
    /// The name of the member that published the message.
    pub from: Arc<str>,
    /// The reason. It may quote the message, so escape it before you show it.
    pub reason: Arc<str>,
    pub(super) remedy: &'static str,
}

impl NotSent {
    pub(crate) fn no_member(target: &Target) -> Self {
        Self::NoMember { target: target.to_string().into() }
    }
}

impl CallError {
    /// Returns `true` if the request may have been carried out.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        matches!(self, Self::Unclear { .. })
    }

    /// Returns the name of the member, unless none was selected. [`Target::except`] takes it, to ask
    /// another one.
    #[must_use]
    pub fn member(&self) -> Option<&str> {
        match self {
            Self::NotSent { member, .. } => member.as_deref(),
            Self::Unclear { member, .. } => Some(member),
        }
    }

    /// Returns the reason without the name of the member.
    #[must_use]
    pub fn reason(&self) -> String {
        match self {
            Self::NotSent { why, .. } => why.to_string(),
            Self::Unclear { why, .. } => why.to_string(),
        }
    }

    pub(crate) fn not_sent(member: &str, why: NotSent) -> Self {
        Self::NotSent { member: Some(member.into()), why }
    }

    pub(crate) fn unclear(member: &str, why: Unclear) -> Self {
        Self::Unclear { member: member.into(), why }
    }
}

/// Returns the beginning of a reason whose length a peer decides.
pub(super) fn shortened(reason: &str) -> Arc<str> {
    reason.chars().take(MAX_REASON).collect::<String>().into()
}

/// The most characters of such a reason.
const MAX_REASON: usize = 500;

/// Runs a codec or a compressor, and turns its panic into an error. Otherwise one message of a peer
/// could end the task of a subscriber.
pub(super) fn catch_panic<T>(
    kind: &str,
    name: &str,
    work: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| describe_panic(kind, name, &*panic))?
}

fn describe_panic(kind: &str, name: &str, panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    format!("the {kind} `{name}` panicked: {}", message.unwrap_or("no message"))
}

fn to(member: Option<&str>) -> String {
    member.map(|name| format!(" to {name:?}")).unwrap_or_default()
}
