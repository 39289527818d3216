//! Delivers published messages to all subscribers of their names.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use futures_core::Stream;
use mingle_messaging::{Publisher, Seen};
use mingle_wire::messaging::{Body, Outcome, Publication};
use tokio::time::Instant;
use tracing::warn;

use crate::history::log_limit::{LogLimit, Verdict};
use crate::messaging::error::shortened;
use crate::messaging::payload::Payload;
use crate::messaging::requests::reply::ReplyTo;
use crate::messaging::{Compression, Content, DecodeError, Messaging};
use crate::queues::fanout::{Item, Queued, Subscription, Topic};
use crate::replication::Reader;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::topics";

/// The subscribers to published messages.
#[derive(Debug)]
pub(crate) struct Topics {
    shared: Arc<Shared>,
    channels: Mutex<Channels>,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Channels {
    by_name: BTreeMap<Arc<str>, Arc<Channel>>,
    is_closed: bool,
}

/// A published message, as all its subscribers share it.
#[derive(Clone, Debug)]
pub(crate) struct TopicMessage {
    pub(crate) from: Arc<str>,
    pub(crate) payload: Payload,
}

impl Queued for TopicMessage {
    const MISSED: Tally = Tally::PublishedMissed;
}

/// The subscribers to one name.
struct Channel {
    topic: Topic<TopicMessage>,
    /// Messages that wait for room in the queue of a subscriber. There is a list as long as a task
    /// delivers them.
    waiting: Mutex<Option<Backlog>>,
}

/// Messages in order, each with its publisher if that waits.
type Backlog = VecDeque<(TopicMessage, Option<ReplyTo>)>;

/// The time after its last read at which publishers no longer wait for a slow subscriber.
const PATIENCE: Duration = Duration::from_secs(2);
/// The most messages that may wait if their publishers do not.
const MAX_WAITING: usize = 1024;

impl Topics {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, channels: Mutex::default(), seen: Mutex::default() }
    }

    fn subscribe(&self, name: &str) -> Subscription<TopicMessage> {
        let Channels { by_name, is_closed } = &mut *lock(&self.channels);
        by_name.retain(|_, channel| channel.topic.has_subscribers());
        let channel = by_name.entry(name.into()).or_insert_with(|| {
            Arc::new(Channel { topic: Topic::with_patience(PATIENCE), waiting: Mutex::new(None) })
        });
        if *is_closed {
            channel.topic.close();
        }
        channel.topic.subscribe()
    }

    /// Delivers a message. `reply` confirms it when all subscribers have it.
    pub(crate) fn deliver(&self, name: &str, message: TopicMessage, reply: Option<ReplyTo>) {
        let channel = lock(&self.channels).by_name.get(name).cloned();
        match channel {
            Some(channel) => channel.deliver(&self.shared, message, reply),
            None => {
                self.shared.traffic.tallies.count(Tally::PublishedUnheard);
                confirm(reply);
            }
        }
    }

    /// Delivers a message that members passed on, unless it has arrived before.
    pub(crate) fn deliver_once(&self, publication: &Publication<'_>, payload: Payload) {
        let (publisher, from) = publisher_of(publication);
        // The lock is held until the message is queued. Otherwise a copy could be confirmed first,
        // and the publisher's next message could overtake this one.
        let mut seen = lock(&self.seen);
        if seen.insert(&publisher, publication.number) {
            self.deliver(publication.name, TopicMessage { from, payload }, None);
        }
    }

    /// Delivers a short message that arrived in a packet.
    pub(crate) fn deliver_short(&self, publication: &Publication<'_>, message: &[u8]) {
        let payload = payload(publication.body, bytes::Bytes::copy_from_slice(message));
        self.deliver_once(publication, payload);
    }

    /// Returns `true` if a message has arrived before.
    pub(crate) fn has(&self, publication: &Publication<'_>) -> bool {
        lock(&self.seen).contains(&publisher_of(publication).0, publication.number)
    }

    /// Ends all subscriptions.
    pub(crate) fn close(&self) {
        let mut channels = lock(&self.channels);
        channels.is_closed = true;
        channels.by_name.values().for_each(|channel| channel.topic.close());
    }
}

fn publisher_of(publication: &Publication<'_>) -> (Publisher, Arc<str>) {
    let name: Arc<str> = publication.publisher.into();
    let Publication { run, audience, .. } = *publication;
    (Publisher { name: Arc::clone(&name), run, audience }, name)
}

fn confirm(reply: Option<ReplyTo>) {
    if let Some(mut reply) = reply {
        reply.answer(Outcome::Done, Payload::default());
    }
}

/// Returns the encoding and the bytes of a message.
pub(crate) fn payload(body: Body, bytes: bytes::Bytes) -> Payload {
    Payload { codec: body.codec, plain: body.plain, bytes }
}

impl Channel {
    fn deliver(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        message: TopicMessage,
        reply: Option<ReplyTo>,
    ) {
        let mut waiting = lock(&self.waiting);
        let is_full = self.topic.is_full();
        match &mut *waiting {
            Some(queue) => {
                let is_crowded = reply.is_none() && queue.len() >= MAX_WAITING;
                queue.push_back((message, reply));
                // The oldest one goes on without waiting for room, so that none is overtaken.
                if is_crowded && let Some((oldest, reply)) = queue.pop_front() {
                    self.publish(shared, oldest);
                    confirm(reply);
                }
            }
            None if is_full => {
                *waiting = Some(VecDeque::from([(message, reply)]));
                tokio::spawn(Arc::clone(self).deliver_waiting(Arc::clone(shared)));
            }
            None => {
                self.publish(shared, message);
                confirm(reply);
            }
        }
    }

    fn publish(&self, shared: &Shared, message: TopicMessage) {
        let tallies = &shared.traffic.tallies;
        let bytes = message.payload.bytes.len();
        if !self.topic.publish(tallies, bytes, || message) {
            tallies.count(Tally::PublishedUnheard);
        }
    }

    /// Delivers the waiting messages in order.
    async fn deliver_waiting(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            self.topic.wait_for_room(Instant::now() + PATIENCE).await;
            // A message stays in the list until it is published, so that none can overtake it.
            let mut waiting = lock(&self.waiting);
            if let Some((message, reply)) = waiting.as_mut().and_then(VecDeque::pop_front) {
                self.publish(&shared, message);
                confirm(reply);
            }
            if waiting.take_if(|queue| queue.is_empty()).is_some() {
                return;
            }
        }
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}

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

    fn poll_encoded(&mut self, context: &mut Context<'_>) -> Poll<Option<Item<TopicMessage>>> {
        // Kept messages can wait, but the queue of the others may overflow.
        let live = Pin::new(&mut self.messages).poll_next(context);
        while live.is_pending()
            && let Some(next) = ready!(self.kept.poll(context))
        {
            let next = match next {
                Item::Item(item) => {
                    crate::messaging::publishing::kept::open(&self.shared, &item).map(Item::Item)
                }
                Item::Gap { missed } => Some(Item::Gap { missed }),
            };
            if next.is_some() {
                return Poll::Ready(next);
            }
        }
        live
    }

    fn poll_checked(&mut self, context: &mut Context<'_>) -> Poll<Option<Checked<M>>> {
        Poll::Ready(ready!(self.poll_encoded(context)).map(|item| match item {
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
                Err(DecodeError { from, reason: shortened(&reason) })
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Item<Received<M>>>> {
        loop {
            match ready!(self.poll_checked(context)).transpose() {
                Ok(item) => return Poll::Ready(item),
                Err(error) => {
                    if self.log_limit.next(SystemTime::now()) != Verdict::LeaveOut {
                        warn!(target: TARGET, name = &*self.name, "{error}");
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
