//! The messages that mingle members send to each other.
//!
//! Postcard has no field names, so a field that is added later needs a message with a new name.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::UserEvent;
use crate::messaging::{CodecMessage, CodecRequest, OnlyPostcard, PING};

/// A named event for all members. Only members that run mingle 0.2 send or get it on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unstamped {
    pub(super) name: String,
    /// The Lamport time.
    pub(super) ltime: u64,
    pub(super) payload: Vec<u8>,
}

impl CodecMessage for Unstamped {
    const NAME: &'static str = "mingle/user-event";
    type Codec = OnlyPostcard;
}

/// An event in a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) event: Unstamped,
    pub(super) is_gossiped: bool,
    pub(super) may_coalesce: bool,
}

impl From<UserEvent> for Sent {
    fn from(UserEvent { name, time, payload, is_gossiped, may_coalesce, .. }: UserEvent) -> Self {
        Self { event: Unstamped { name, ltime: time, payload }, is_gossiped, may_coalesce }
    }
}

impl Sent {
    pub(super) fn of(self, sender: &Arc<str>) -> UserEvent {
        let mut event = UserEvent::new(self.event.name, self.event.payload);
        (event.time, event.from) = (self.event.ltime, Some(Arc::clone(sender)));
        (event.is_gossiped, event.may_coalesce) = (self.is_gossiped, self.may_coalesce);
        event
    }
}

/// Events of one sender in their order, for members of dialect 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) stamp: Stamp,
    pub(super) events: Vec<Sent>,
}

impl CodecMessage for Batch {
    const NAME: &'static str = "mingle/events";
    type Codec = OnlyPostcard;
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
impl CodecRequest for Stamp {
    const NAME: &'static str = "mingle/events/age";
    type Response = Age;
    type Codec = OnlyPostcard;
}

/// The answer of a sender about one of its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Age {
    /// The batch ended at least this long ago. It is zero while the batch is being sent.
    Ended(Duration),
    /// The batch is of another run, and the present one began this long ago.
    Restarted(Duration),
}

/// Asks like the request [`Stamp`], in a note.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AgeQuestion {
    /// A random number, by which the asker knows that the answer is no old one.
    pub(super) ticket: u64,
    pub(super) stamp: Stamp,
}

impl CodecMessage for AgeQuestion {
    const NAME: &'static str = "mingle/notes/age-question";
    type Codec = OnlyPostcard;
}

/// The note that answers an [`AgeQuestion`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AgeAnswer {
    pub(super) ticket: u64,
    pub(super) age: Age,
}

impl CodecMessage for AgeAnswer {
    const NAME: &'static str = "mingle/notes/age";
    type Codec = OnlyPostcard;
}

/// A named question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Query {
    pub(super) name: String,
    /// The Lamport time.
    pub(super) ltime: u64,
    pub(super) payload: Vec<u8>,
}

impl CodecRequest for Query {
    const NAME: &'static str = "mingle/query";
    type Response = QueryAnswer;
    type Codec = OnlyPostcard;
}

/// The answer of a member to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum QueryAnswer {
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

/// Asks for the round-trip time that a member has measured to one member, or to all.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Measured(pub(super) Option<String>);

impl CodecRequest for Measured {
    const NAME: &'static str = "mingle/rtts";
    type Response = Vec<(String, Duration)>;
    type Codec = OnlyPostcard;
}

/// A request without a subscriber. A member that says so can be reached.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ping;

impl CodecRequest for Ping {
    const NAME: &'static str = PING;
    type Response = ();
    type Codec = OnlyPostcard;
}
