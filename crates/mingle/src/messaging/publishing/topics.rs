//! Delivers published messages to all subscribers of their names.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_messaging::{Publisher, Seen};
use mingle_wire::messaging::{Body, Outcome, Publication};
use tokio::time::Instant;

use crate::messaging::payload::Payload;
use crate::messaging::sessions::reply::ReplyTo;
use crate::queues::fanout::{Queued, Subscription, Topic};
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;

/// The subscribers to published messages.
#[derive(Debug)]
pub(crate) struct Topics {
    pub(super) shared: Arc<Shared>,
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

    pub(super) fn subscribe(&self, name: &str) -> Subscription<TopicMessage> {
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
