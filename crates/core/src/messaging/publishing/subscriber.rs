//! Decodes the published and the kept messages of one name for a program.

use std::marker::PhantomData;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use tracing::warn;

use super::kept;
use super::topics::TopicMessage;
use crate::history::log_limit::{LogLimit, Verdict};
use crate::host;
use crate::messaging::error::shortened;
use crate::messaging::{Compression, Content, DecodeError, Messaging};
use crate::queues::fanout::{Item, Subscription};
use crate::replication::Reader;
use crate::shared::Shared;
use crate::stats::Tally;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::topics";

/// Receives the published messages of one type: [`crate::Cluster::subscribe`].
///
/// Each subscription gets all messages. When 1024 messages or 16 MiB are waiting, publishers wait for
/// the subscriber, but not longer than two seconds after its last read. Then its oldest messages are
/// dropped, and it gets an [`Item::Gap`]. It is also a [`Stream`].
///
/// It begins with the [kept](crate::Publishing::keep) messages that no subscription has received.
#[derive(Debug)]
pub struct Subscriber<M> {
    shared: Arc<Shared>,
    name: Arc<str>,
    messages: Subscription<TopicMessage>,
    kept: Reader,
    compression: Compression,
    /// Limits the warnings about messages that cannot be decoded.
    log_limit: LogLimit,
    kind: PhantomData<fn() -> M>,
}

/// A published message. It dereferences to the message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Received<M> {
    /// The message.
    pub message: M,
    /// The name of the member that published it. Any node that has the cluster's key can claim any
    /// name.
    pub from: Arc<str>,
}

impl<M> Deref for Received<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.message
    }
}

type Checked<M> = Result<Item<Received<M>>, DecodeError>;
type Encoded = Result<Item<TopicMessage>, DecodeError>;

impl<M: Content> Subscriber<M> {
    pub(crate) fn new(messaging: &Messaging, name: &str) -> Self {
        Self {
            shared: Arc::clone(&messaging.shared),
            name: name.into(),
            messages: messaging.topics.subscribe(name),
            kept: Reader::new(&messaging.replicas.kept, name),
            compression: messaging.compression.clone(),
            log_limit: LogLimit::default(),
            kind: PhantomData,
        }
    }

    /// Waits for the next message. Returns `None` when the node has stopped.
    ///
    /// It skips a message that cannot be decoded, and logs a warning. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Item<Received<M>>> {
        std::future::poll_fn(|context| self.poll(context)).await
    }

    /// Waits for the next message like [`Subscriber::next`], but returns an error for a message that
    /// cannot be decoded. The subscription goes on after it.
    pub async fn next_checked(&mut self) -> Option<Result<Item<Received<M>>, DecodeError>> {
        std::future::poll_fn(|context| self.poll_checked(context)).await
    }

    fn poll_encoded(&mut self, context: &mut Context<'_>) -> Poll<Option<Encoded>> {
        // Kept messages can wait, but the queue of the others may overflow.
        let live = Pin::new(&mut self.messages).poll_next(context);
        while live.is_pending()
            && let Some(next) = ready!(self.kept.poll(context))
        {
            let next = match next {
                Item::Item(item) => {
                    kept::open(&self.shared, &item).transpose().map(|it| it.map(Item::Item))
                }
                Item::Gap { missed } => Some(Ok(Item::Gap { missed })),
            };
            if next.is_some() {
                return Poll::Ready(next);
            }
        }
        live.map(|item| item.map(Ok))
    }

    fn poll_checked(&mut self, context: &mut Context<'_>) -> Poll<Option<Checked<M>>> {
        Poll::Ready(ready!(self.poll_encoded(context)).map(|item| match item? {
            Item::Item(message) => self.decode(message).map(Item::Item),
            Item::Gap { missed } => Ok(Item::Gap { missed }),
        }))
    }

    fn decode(&self, message: TopicMessage) -> Result<Received<M>, DecodeError> {
        let TopicMessage { from, payload } = message;
        match self.compression.unpack(payload).and_then(M::decode_content) {
            Ok(message) => Ok(Received { message, from }),
            Err(reason) => {
                self.shared.traffic.tallies.count(Tally::RequestsUndecodable);
                let remedy =
                    "use the same type on both sides, and check the codec and the compressor";
                Err(DecodeError { from, reason: shortened(&reason), remedy })
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Item<Received<M>>>> {
        loop {
            match ready!(self.poll_checked(context)).transpose() {
                Ok(item) => return Poll::Ready(item),
                Err(error) => {
                    if self.log_limit.next(host::wall_clock()) != Verdict::LeaveOut {
                        // The program polls a subscriber, so the span of the node is missing.
                        let local = self.shared.published.local();
                        warn!(target: TARGET, node = local.name(), name = &*self.name, "{error}");
                    }
                }
            }
        }
    }
}

impl<M: Content> Stream for Subscriber<M> {
    type Item = Item<Received<M>>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll(context)
    }
}
