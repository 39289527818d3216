use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use mingle::{Member, RespondError};

use super::asking::Asking;
use super::wire::{Query, QueryAnswer, UserEvent};
use crate::api::{Payload, QueryView, UserEventView};
use crate::settings::handlers::{QUERY, USER};

/// An event or a query, for handlers and clients.
#[derive(Clone, Debug)]
pub(crate) enum Notice {
    /// A change of a member. The text is its type, such as `member-join`.
    Member(&'static str, Arc<Member>),
    User(Arc<ReceivedEvent>),
    Query(Arc<ReceivedQuery>),
}

/// A user event, with the name of the member that sent it. The name is empty for a Serf agent.
#[derive(Debug)]
pub(crate) struct ReceivedEvent {
    pub(crate) event: UserEvent,
    pub(crate) from: Arc<str>,
}

impl Notice {
    /// Returns the type of the event, as in Serf.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Member(kind, _) => kind,
            Self::User(_) => USER,
            Self::Query(_) => QUERY,
        }
    }

    /// Returns the name of a user event or a query.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Member(..) => None,
            Self::User(sent) => Some(&sent.event.name),
            Self::Query(query) => Some(&query.call.name),
        }
    }

    pub(crate) fn payload(&self) -> &[u8] {
        match self {
            Self::Member(..) => &[],
            Self::User(sent) => &sent.event.payload,
            Self::Query(query) => &query.call.payload,
        }
    }
}

impl From<&ReceivedEvent> for UserEventView {
    fn from(ReceivedEvent { event, from }: &ReceivedEvent) -> Self {
        let UserEvent { name, ltime, payload } = event;
        let (name, from) = (name.clone(), from.to_string());
        Self { name, payload: Payload::new(payload), from, ltime: *ltime }
    }
}

/// A query that this agent received. The first answer counts.
///
/// All listeners share it. When the last one drops it without an answer, the asking member gets the
/// reason, so that it does not have to wait until its timeout.
#[derive(Debug)]
pub(crate) struct ReceivedQuery {
    /// The number by which clients answer it.
    pub(crate) id: u64,
    pub(crate) call: Asking,
    is_answered: AtomicBool,
    /// The dialect of the asking member.
    dialect: Option<u8>,
    /// The answer about the first listener that failed.
    failure: Mutex<Option<QueryAnswer>>,
}

impl ReceivedQuery {
    pub(super) fn new(id: u64, call: Asking, dialect: Option<u8>) -> Self {
        Self { id, call, dialect, is_answered: AtomicBool::new(false), failure: Mutex::default() }
    }

    /// Answers the query.
    ///
    /// # Errors
    ///
    /// Fails if it has an answer already, or if the asking member no longer waits.
    pub(crate) fn answer(&self, payload: Vec<u8>, dropped: u64) -> Result<(), RespondError> {
        self.is_answered.store(true, Ordering::Relaxed);
        self.call.respond(&QueryAnswer::Answered { payload, dropped })
    }

    /// Notes why a listener did not answer. Others may still do so.
    pub(crate) fn fail(&self, reason: String) {
        self.fail_with(reason, Vec::new(), 0);
    }

    /// Notes why a handler failed, and what it has written. `dropped` more bytes were cut off.
    pub(crate) fn fail_with(&self, reason: String, payload: Vec<u8>, dropped: u64) {
        let answer = if payload.is_empty() {
            QueryAnswer::Failed { reason }
        } else if self.dialect > Some(1) {
            QueryAnswer::FailedWith { reason, payload, dropped }
        } else {
            let output = String::from_utf8_lossy(&payload);
            QueryAnswer::Failed { reason: format!("{reason}; its output: {}", output.trim_end()) }
        };
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(answer);
    }

    /// Returns `true` if there is an answer, or if the asking member no longer waits.
    pub(crate) fn is_over(&self) -> bool {
        self.is_answered.load(Ordering::Relaxed) || self.call.time_left().is_zero()
    }

    pub(crate) fn view(&self) -> QueryView {
        let Query { name, ltime, payload } = &*self.call;
        QueryView {
            id: self.id,
            name: name.clone(),
            payload: Payload::new(payload),
            from: self.call.from().to_owned(),
            ltime: *ltime,
            left_ms: u64::try_from(self.call.time_left().as_millis()).unwrap_or(u64::MAX),
        }
    }
}

impl Drop for ReceivedQuery {
    fn drop(&mut self) {
        let failure = self.failure.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        let reason = "its listener ended without an answer".to_owned();
        // This has no effect if there was an answer.
        let _ = self.call.respond(&failure.unwrap_or(QueryAnswer::Failed { reason }));
    }
}
