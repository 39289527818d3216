//! The listener's side of streams of messages.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use mingle_messaging::Answer;
use mingle_proto::{ExchangeEnd, Instant};
use mingle_wire::messaging::{Accepted as Answered, Opening, Outcome, SALT};
use mingle_wire::{Ack, DecodeError, Parties, Side, StreamMessage, memberlist};
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;
use tracing::debug;

use super::bytes::ByteStream;
use super::records::Records;
use crate::messaging::codec::Payload;
use crate::messaging::publishing::sending::Numbers;
use crate::messaging::publishing::topics::Topics;
use crate::messaging::publishing::transfer::{self, Transfers};
use crate::messaging::sessions::pool::Sessions;
use crate::messaging::sessions::serving::{Served, Serving};
use crate::queues::work::{Line, Lines};
use crate::random::entropy;
use crate::stats::Tally;
use crate::streams::exchange::{Detail, Open, Outcome as StepOutcome, Stream};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::arrival";

/// State that handles and streams share for typed messages.
#[derive(Debug)]
pub(crate) struct Messaging {
    pub(crate) sessions: Sessions,
    /// Requests that wait for a subscriber.
    pub(crate) requests: Lines<Arrival>,
    /// Streams of bytes that wait for a subscriber.
    pub(crate) streams: Lines<ByteStream>,
    pub(crate) topics: Topics,
    pub(crate) transfers: Transfers,
    pub(crate) numbers: Numbers,
    /// Slots for sessions and transfers of peers.
    served: Arc<Semaphore>,
    /// Slots for streams of bytes that peers opened.
    accepted: Arc<Semaphore>,
}

const MAX_SERVED: usize = 1024;
const MAX_ACCEPTED: usize = 1024;
/// The most streams of one name that wait for a subscriber.
const MAX_WAITING: usize = 128;

impl Messaging {
    /// `run` is a random number.
    pub(crate) fn new(run: u64) -> Self {
        Self {
            sessions: Sessions::default(),
            requests: Lines::default(),
            streams: Lines::default(),
            topics: Topics::default(),
            transfers: Transfers::default(),
            numbers: Numbers::new(run),
            served: Arc::new(Semaphore::new(MAX_SERVED)),
            accepted: Arc::new(Semaphore::new(MAX_ACCEPTED)),
        }
    }

    /// Ends all calls and subscriptions.
    pub(crate) fn close(&self) {
        self.sessions.close();
        self.requests.close();
        self.streams.close();
        self.topics.close();
    }
}

/// A request for the application, with the means to answer it.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// The name of the member that sent it.
    pub(crate) from: Arc<str>,
    pub(crate) deadline: Instant,
    pub(crate) payload: Payload,
    pub(crate) reply: Reply,
}

/// Answers a request. If it is dropped before, the caller learns that there is no answer.
pub(crate) struct Reply {
    to: Caller,
    is_taken: bool,
    is_answered: bool,
}

enum Caller {
    Remote { session: Arc<Served>, id: u32 },
    Local(Option<oneshot::Sender<(Outcome, Payload)>>),
}

impl Reply {
    /// Creates the reply to a request of this node itself.
    pub(crate) fn local() -> (Self, oneshot::Receiver<(Outcome, Payload)>) {
        let (sender, answer) = oneshot::channel();
        (Self { to: Caller::Local(Some(sender)), is_taken: false, is_answered: false }, answer)
    }

    /// Creates the reply to a call on the session of a peer.
    pub(crate) fn remote(session: Arc<Served>, id: u32) -> Self {
        Self { to: Caller::Remote { session, id }, is_taken: false, is_answered: false }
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

impl Drop for Reply {
    fn drop(&mut self) {
        if !self.is_answered {
            let outcome = if self.is_taken { Outcome::Unanswered } else { Outcome::NoSubscriber };
            self.answer(outcome, Payload::default());
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("is_taken", &self.is_taken).finish_non_exhaustive()
    }
}

/// Serves a stream of messages that a peer opened. `body` is its first message.
pub(crate) async fn serve<S: Stream>(
    mut open: Open<S>,
    body: Vec<u8>,
    within: Duration,
) -> StepOutcome<S> {
    open.record_kept();
    let accepted = timeout(within, accept(&mut open, &body)).await;
    if let Ok(Some(accepted)) = accepted {
        drop(body);
        let Accepted { purpose, sender, salts: [dialer, listener], slot } = accepted;
        let (peer, shared) = (open.peer, Arc::clone(&open.shared));
        let stream = Box::new(open.into_stream());
        let salts = [&dialer[..], &listener];
        let records = Records::new(stream, peer, Arc::clone(&shared), Side::Listener, salts);
        match purpose {
            Accept::Session => Serving::new(records, shared, sender).run().await,
            Accept::Bytes(line) => {
                line.push(ByteStream::new(records, sender, &shared, Some(slot)));
            }
            Accept::Transfer => {
                let stream = ByteStream::new(records, sender, &shared, Some(slot));
                if let Err(error) = transfer::receive(&shared, stream).await {
                    debug!(target: TARGET, %peer, %error, "a transfer ended early");
                }
            }
        }
    }
    StepOutcome::Ended(ExchangeEnd::Closed, Detail::None)
}

/// A stream that this node accepted.
struct Accepted {
    purpose: Accept,
    /// The name of the peer.
    sender: Arc<str>,
    /// The random bytes of the dialer and of the listener.
    salts: [[u8; SALT]; 2],
    slot: OwnedSemaphorePermit,
}

enum Accept {
    Session,
    Bytes(Arc<Line<ByteStream>>),
    Transfer,
}

/// Answers the first message. Returns `None` if the stream was refused.
async fn accept<S: Stream>(open: &mut Open<S>, body: &[u8]) -> Option<Accepted> {
    let shared = Arc::clone(&open.shared);
    let own: [u8; SALT] = entropy().ok()?;
    let Parties { recipient, sender, .. } = memberlist::parties(body).unwrap_or_default();
    let first = match memberlist::decode_stream(body) {
        Ok(StreamMessage::Numbered { payload, .. }) => Opening::decode(payload),
        _ => Err(DecodeError::UnsupportedType),
    };
    let Ok((opening, salt)) = first else {
        shared.traffic.tallies.count(Tally::StreamMessagesRefused);
        return None;
    };
    let is_ours = recipient == shared.published.name && !sender.is_empty();
    let decision =
        if is_ours { decide(&shared.messaging, opening) } else { Err(Answered::OtherNode) };
    let (answer, payload) = match &decision {
        Ok(_) => (Answered::Yes, &own[..]),
        Err(answer) => (*answer, shared.published.name.as_bytes()),
    };
    if answer == Answered::OtherNode {
        shared.traffic.tallies.count(Tally::MessagesForOthers);
    }
    let mut ack = Vec::new();
    StreamMessage::Ack(Ack { seq: answer.number(), payload }).encode(&mut ack);
    let written = open.write(&ack).await;
    let Ok((purpose, slot)) = decision else {
        // The peer may be gone, which does not matter here.
        let _ = open.stream.shutdown().await;
        return None;
    };
    written.is_ok().then(|| Accepted { purpose, sender: sender.into(), salts: [salt, own], slot })
}

fn decide(
    messaging: &Messaging,
    opening: Opening<'_>,
) -> Result<(Accept, OwnedSemaphorePermit), Answered> {
    let (purpose, slots) = match opening {
        Opening::Session => (Accept::Session, &messaging.served),
        Opening::Transfer => (Accept::Transfer, &messaging.served),
        Opening::Bytes { name } => {
            let line = messaging.streams.get(name).ok_or(Answered::NoSubscriber)?;
            if line.len() >= MAX_WAITING {
                return Err(Answered::TooMany);
            }
            (Accept::Bytes(line), &messaging.accepted)
        }
        _ => return Err(Answered::NoSubscriber),
    };
    let slot = Arc::clone(slots).try_acquire_owned().map_err(|_| Answered::TooMany)?;
    Ok((purpose, slot))
}
