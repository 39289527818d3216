//! Sends an event.

use std::pin::Pin;
use std::sync::Arc;

use super::error::{MessageError, check};
use super::{Serf, UserEvent};
use crate::messaging::{CallError, Target};

impl Serf {
    /// Sends an event to all members, this node included, when you `await` it.
    ///
    /// The result comes when all mingle members have confirmed it, or after about 10 s. It first waits for
    /// earlier events of this node. While Serf agents are members, a cluster sends about 100 events a second.
    pub fn event(&self, name: impl Into<String>, payload: impl Into<Vec<u8>>) -> SendingEvent {
        SendingEvent { serf: self.clone(), event: UserEvent::new(name, payload), to: Target::all() }
    }
}

/// An event that is sent when you `await` it: [`Serf::event`].
#[derive(Debug)]
#[must_use = "an event is only sent when it is awaited"]
pub struct SendingEvent {
    serf: Serf,
    event: UserEvent,
    to: Target,
}

impl SendingEvent {
    /// Sends it only to some members. Serf's events have no filter, so its agents among them are missing.
    pub fn to(mut self, target: impl Into<Target>) -> Self {
        self.to = target.into();
        self
    }

    /// Lets a later event with the same name replace it. Receivers hold it back until none has come for 1 s, and
    /// for at most 3 s, so other events can overtake it.
    pub const fn coalesce(mut self, may_coalesce: bool) -> Self {
        self.event.may_coalesce = may_coalesce;
        self
    }
}

impl IntoFuture for SendingEvent {
    type Output = Result<EventReceipt, MessageError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            check(&self.event.name, &self.event.payload)?;
            self.serf.0.core.outbox.send(self.event, self.to).await.ok_or(MessageError::Stopped)
        })
    }
}

/// Says which members have an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the receipt says which members do not have the event"]
pub struct EventReceipt {
    /// The members that have confirmed it.
    pub reached: Vec<Arc<str>>,
    /// The Serf agents to which it was gossiped. They never confirm an event.
    pub gossiped: Vec<Arc<str>>,
    /// The other members, with the reason.
    pub missing: Vec<CallError>,
}
