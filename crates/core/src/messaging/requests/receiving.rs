use std::fmt;
use std::future::poll_fn;
use std::iter;
use std::marker::PhantomData;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use mingle_wire::messaging::Outcome;
use tracing::debug;

use crate::messaging::payload::Payload;
use crate::messaging::sessions::reply::{IncomingRequest, ReplyTo};
use crate::messaging::{Compression, Exchange, Messaging};
use crate::queues::work::Consumer;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::incoming";

/// Receives the requests of one type: [`crate::Cluster::requests`].
///
/// If there are several subscriptions, each request goes to one of them. When the last one is
/// dropped, callers learn at once that nobody subscribes. It is also a [`Stream`].
#[derive(Debug)]
pub struct Requests<R> {
    shared: Arc<Shared>,
    compression: Compression,
    name: Arc<str>,
    queue: Consumer<IncomingRequest>,
    tokens: Weak<()>,
    kind: PhantomData<fn() -> R>,
}

impl<R: Exchange> Requests<R> {
    pub(crate) fn new(messaging: &Messaging, name: &str) -> Self {
        let queue = messaging.requests.subscribe(name);
        let (shared, compression) = (Arc::clone(&messaging.shared), messaging.compression.clone());
        let tokens = messaging.in_flight.tokens(name);
        Self { shared, compression, name: name.into(), queue, tokens, kind: PhantomData }
    }

    /// Waits for the next request. Returns `None` when the node leaves or stops.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Call<R>> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<Option<Call<R>>> {
        loop {
            // Taken first, so that a shutdown cannot miss a request that is being decoded.
            let token = self.tokens.upgrade();
            let Some(incoming) = std::task::ready!(self.queue.poll_next(context)) else {
                return Poll::Ready(None);
            };
            if let Some(call) = self.open(incoming, token) {
                return Poll::Ready(Some(call));
            }
        }
    }

    /// Decodes a request. Refuses it if nobody waits any longer, or if it is of another type.
    fn open(&self, incoming: IncomingRequest, token: Option<Arc<()>>) -> Option<Call<R>> {
        let IncomingRequest { from, deadline, payload, mut reply } = incoming;
        if self.shared.clock.until(deadline).is_zero() {
            reply.answer(Outcome::Expired, Payload::default());
            return None;
        }
        match self.compression.unpack(payload).and_then(R::decode_question) {
            Ok(request) => {
                if !reply.take() {
                    return None;
                }
                if let Some(token) = token {
                    reply.track(token);
                }
                let (shared, compression) = (Arc::clone(&self.shared), self.compression.clone());
                let reply = Mutex::new(Some(reply));
                Some(Call { request, from, deadline, shared, compression, reply })
            }
            Err(reason) => {
                debug!(target: TARGET, name = &*self.name, ?from, ?reason, "a request can't be decoded");
                self.shared.traffic.tallies.count(Tally::RequestsUndecodable);
                reply.answer(Outcome::Undecodable, Payload::raw(reason.into()));
                None
            }
        }
    }
}

impl<R: Exchange> Stream for Requests<R> {
    type Item = Call<R>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Call<R>>> {
        self.poll(context)
    }
}

/// A request from another member, or from this node itself. It dereferences to the request.
///
/// If it is dropped without an answer, the caller gets [`crate::Unclear::Unanswered`].
pub struct Call<R: Exchange> {
    request: R::Question,
    from: Arc<str>,
    deadline: mingle_proto::Instant,
    shared: Arc<Shared>,
    compression: Compression,
    reply: Mutex<Option<ReplyTo>>,
}

/// The reason why an answer was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RespondError {
    /// The caller does not wait for the answer any longer, or has one already.
    #[error("the caller is no longer waiting for a response")]
    NotAwaited,
    /// The answer cannot be encoded, or is too long.
    #[error("the response can't be sent: {reason}")]
    Encoding {
        /// The reason.
        reason: String,
    },
}

impl<R: Exchange> Call<R> {
    /// Returns the name of the member that sent the request. Any node that has the cluster's key can
    /// claim any name.
    #[must_use]
    pub fn from(&self) -> &str {
        &self.from
    }

    /// Returns how long the caller still waits, not counting the time that the request took to arrive.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.shared.clock.until(self.deadline)
    }

    /// Waits until the caller has given up or is gone, so that long work can stop.
    pub async fn cancelled(&self) {
        poll_fn(|context| match &mut *lock(&self.reply) {
            Some(reply) => reply.poll_cancelled(context),
            None => Poll::Ready(()),
        })
        .await;
    }

    /// Sends the answer. It does not wait for the caller, but a [shutdown](crate::shutdown) does.
    ///
    /// # Errors
    ///
    /// Fails if the answer cannot be encoded, or if the caller does not wait for it any longer.
    pub fn respond(&self, response: &R::Answer) -> Result<(), RespondError> {
        let caller = iter::once_with(|| self.shared.published.live_member(&self.from));
        let payload = R::encode_answer(response).and_then(|payload| {
            let packed = payload.checked().and_then(|it| self.compression.pack(it, caller));
            packed.map_err(|why| why.to_string())
        });
        let payload = payload.map_err(|reason| RespondError::Encoding { reason })?;
        let reply = lock(&self.reply).take();
        let mut reply = reply.ok_or(RespondError::NotAwaited)?;
        let is_awaited = reply.answer(Outcome::Done, payload);
        if is_awaited { Ok(()) } else { Err(RespondError::NotAwaited) }
    }
}

impl<R: Exchange> Deref for Call<R> {
    type Target = R::Question;

    fn deref(&self) -> &R::Question {
        &self.request
    }
}

impl<R: Exchange> fmt::Debug for Call<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("from", &self.from).finish_non_exhaustive()
    }
}
