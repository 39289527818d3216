use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use mingle::serf::{Query, UserEvent};
use mingle::sync::lock;
use mingle::{Member, RespondError};

use crate::api::{Payload, QueryView, UserEventView};
use crate::settings::handlers::{QUERY, USER};

/// An event or a query, for handlers and clients.
#[derive(Clone, Debug)]
pub enum Notice {
    /// A change of a member. The text is its type, such as `member-join`.
    Member(&'static str, Arc<Member>),
    User(Arc<UserEvent>),
    Query(Arc<ReceivedQuery>),
}

/// The source of a notice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The agent's list of members.
    Membership,
    /// Any Serf agent, because their events have no sender.
    Serf,
    Member(Arc<str>),
}

/// Returns the name of the member that has sent an event. It is empty for a Serf agent.
pub fn sender(event: &UserEvent) -> &str {
    event.from.as_deref().unwrap_or_default()
}

impl Notice {
    /// Returns the type of the event, as in Serf.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Member(kind, _) => kind,
            Self::User(_) => USER,
            Self::Query(_) => QUERY,
        }
    }

    /// Returns the name of a user event or a query.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Member(..) => None,
            Self::User(event) => Some(&event.name),
            Self::Query(query) => Some(query.call.name()),
        }
    }

    pub(crate) fn origin(&self) -> Origin {
        match self {
            Self::Member(..) => Origin::Membership,
            Self::User(event) => event.from.clone().map_or(Origin::Serf, Origin::Member),
            Self::Query(query) => Origin::Member(query.call.from().into()),
        }
    }

    pub fn payload(&self) -> &[u8] {
        match self {
            Self::Member(..) => &[],
            Self::User(event) => &event.payload,
            Self::Query(query) => query.call.payload(),
        }
    }
}

pub(super) fn event_view(event: &UserEvent) -> UserEventView {
    let (name, from) = (event.name.clone(), sender(event).to_owned());
    UserEventView { name, payload: Payload::new(&event.payload), from, ltime: event.time }
}

/// A query that this agent received. The first answer counts.
///
/// All listeners share it. When the last one drops it without an answer, the asking member gets the
/// reason, so that it does not have to wait until its timeout.
#[derive(Debug)]
pub struct ReceivedQuery {
    /// The number by which clients answer it.
    pub id: u64,
    pub call: Arc<Query>,
    /// `true` once it has an answer, or needs none.
    is_answered: AtomicBool,
    /// The number of its handlers that have not ended in silence.
    handlers: AtomicUsize,
    /// The reason, the output and the bytes cut off from it, of the first listener that failed.
    failure: Mutex<Option<(String, Vec<u8>, u64)>>,
}

impl ReceivedQuery {
    pub(super) fn new(id: u64, call: Arc<Query>) -> Self {
        let (is_answered, handlers, failure) = Default::default();
        Self { id, call, is_answered, handlers, failure }
    }

    /// Notes how many handlers will run for it.
    pub(super) fn expect_handlers(&self, count: usize) {
        self.handlers.store(count, Ordering::Relaxed);
    }

    /// Notes that a handler has succeeded without output. Returns `true` if all handlers have. Until then, an
    /// empty answer would hide the answer or the failure of another one.
    pub(crate) fn note_silence(&self) -> bool {
        self.handlers.fetch_sub(1, Ordering::Relaxed) == 1
    }

    /// Lets the asking member know that nothing listens.
    pub(super) fn ignore(&self) {
        self.is_answered.store(true, Ordering::Relaxed);
    }

    /// Answers the query.
    ///
    /// # Errors
    ///
    /// Fails if it has an answer already, or if the asking member no longer waits.
    pub fn answer(&self, payload: Vec<u8>, dropped: u64) -> Result<(), RespondError> {
        self.is_answered.store(true, Ordering::Relaxed);
        self.call.answer_partly(payload, dropped)
    }

    /// Notes why a listener did not answer. Others may still do so.
    pub fn fail(&self, reason: String) {
        self.fail_with(reason, Vec::new(), 0);
    }

    /// Notes why a handler failed, and what it has written. `dropped` more bytes were cut off.
    pub(crate) fn fail_with(&self, reason: String, payload: Vec<u8>, dropped: u64) {
        lock(&self.failure).get_or_insert((reason, payload, dropped));
    }

    /// Returns `true` if there is an answer, or if the asking member no longer waits.
    pub(crate) fn is_over(&self) -> bool {
        self.is_answered.load(Ordering::Relaxed) || self.call.time_left().is_zero()
    }

    pub fn view(&self) -> QueryView {
        QueryView {
            id: self.id,
            name: self.call.name().to_owned(),
            payload: Payload::new(self.call.payload()),
            from: self.call.from().to_owned(),
            ltime: self.call.time(),
            left_ms: u64::try_from(self.call.time_left().as_millis()).unwrap_or(u64::MAX),
        }
    }
}

impl Drop for ReceivedQuery {
    fn drop(&mut self) {
        let failure = self.failure.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        let ended = || ("its listener disconnected without responding".to_owned(), Vec::new(), 0);
        if !*self.is_answered.get_mut() {
            let (reason, payload, dropped) = failure.unwrap_or_else(ended);
            // It fails if the member no longer waits.
            let _ = self.call.fail(reason, payload, dropped);
        }
    }
}
