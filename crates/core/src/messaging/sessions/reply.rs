use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use mingle_messaging::Answer;
use mingle_proto::Instant;
use mingle_wire::messaging::Outcome;
use tokio::sync::oneshot;

use super::served::Served;
use crate::messaging::payload::Payload;

/// A request for the application, with the means to answer it.
#[derive(Debug)]
pub(crate) struct IncomingRequest {
    /// The name of the member that sent it.
    pub(crate) from: Arc<str>,
    pub(crate) deadline: Instant,
    pub(crate) payload: Payload,
    pub(crate) reply: ReplyTo,
}

/// Answers a request. If it is dropped before, the caller learns that there is no answer.
pub(crate) struct ReplyTo {
    to: Caller,
    is_taken: bool,
    is_answered: bool,
    /// Makes a shutdown wait for the response.
    token: Option<Arc<()>>,
}

enum Caller {
    Remote { session: Arc<Served>, id: u32 },
    Local(Option<oneshot::Sender<(Outcome, Payload)>>),
}

impl ReplyTo {
    /// Creates the reply to a request of this node itself.
    pub(crate) fn local() -> (Self, oneshot::Receiver<(Outcome, Payload)>) {
        let (sender, answer) = oneshot::channel();
        (
            Self {
                to: Caller::Local(Some(sender)),
                is_taken: false,
                is_answered: false,
                token: None,
            },
            answer,
        )
    }

    /// Creates the reply to a call on the session of a peer.
    pub(super) fn remote(session: Arc<Served>, id: u32) -> Self {
        Self {
            to: Caller::Remote { session, id },
            is_taken: false,
            is_answered: false,
            token: None,
        }
    }

    /// Notes that a subscriber has taken the request. Returns `false` if nobody waits for the answer any
    /// longer, so that the request must not be carried out.
    pub(crate) fn take(&mut self) -> bool {
        self.is_taken = true;
        match &self.to {
            Caller::Remote { session, id } => session.taken(*id),
            Caller::Local(sender) => sender.as_ref().is_some_and(|sender| !sender.is_closed()),
        }
    }

    /// Counts the request as work of the application until this reply is dropped.
    pub(crate) fn track(&mut self, token: Arc<()>) {
        self.token = Some(token);
        if let Caller::Remote { session, .. } = &self.to {
            session.begin_handler();
        }
    }

    /// Answers the request. Returns `false` if nobody waits for the answer any longer.
    pub(crate) fn answer(&mut self, outcome: Outcome, payload: Payload) -> bool {
        self.is_answered = true;
        match &mut self.to {
            Caller::Remote { session, id } => {
                let Payload { codec, plain, bytes } = payload;
                session.answer(*id, Answer { outcome, codec, plain, payload: bytes })
            }
            Caller::Local(sender) => {
                sender.take().is_some_and(|sender| sender.send((outcome, payload)).is_ok())
            }
        }
    }

    /// Ready when nobody waits for the answer any longer.
    pub(crate) fn poll_cancelled(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.to {
            Caller::Remote { session, id } => session.poll_cancelled(*id, context),
            Caller::Local(Some(sender)) => sender.poll_closed(context),
            Caller::Local(None) => Poll::Ready(()),
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if !self.is_answered {
            let outcome = if self.is_taken { Outcome::Unanswered } else { Outcome::NoSubscriber };
            self.answer(outcome, Payload::default());
        }
        if let (Some(_), Caller::Remote { session, .. }) = (&self.token, &self.to) {
            session.end_handler();
        }
    }
}

impl fmt::Debug for ReplyTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("is_taken", &self.is_taken).finish_non_exhaustive()
    }
}
