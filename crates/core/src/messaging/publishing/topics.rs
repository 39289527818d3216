//! Delivers published messages to all subscribers of their names.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_messaging::{Publisher, Seen};
use mingle_wire::messaging::{Body, Outcome, Publication};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::host::runtime::spawn;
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
    /// Each broadcast that waits for a subscriber holds a clone.
    broadcasts: Arc<()>,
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
    /// The number of messages that have left that list.
    released: watch::Sender<u64>,
}

type Backlog = VecDeque<(TopicMessage, Source)>;

/// The way in which a message arrived.
enum Source {
    Call(ReplyTo),
    Broadcast { _count: Arc<()> },
    Other,
}

impl Source {
    fn confirm(self) {
        if let Self::Call(mut reply) = self {
            reply.answer(Outcome::Done, Payload::default());
        }
    }
}

/// The time after its last read at which publishers no longer wait for a slow subscriber.
const PATIENCE: Duration = Duration::from_secs(2);
/// The pause between two checks of a full queue, which by itself reports only when it is half empty.
const RECHECK: Duration = Duration::from_millis(200);
/// The most messages that may wait, unless the credit of a session limits them.
const MAX_WAITING: usize = 1024;

impl Topics {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            channels: Mutex::default(),
            seen: Mutex::default(),
            broadcasts: Arc::default(),
        }
    }

    pub(super) fn subscribe(&self, name: &str) -> Subscription<TopicMessage> {
        let Channels { by_name, is_closed } = &mut *lock(&self.channels);
        by_name.retain(|_, channel| channel.topic.has_subscribers());
        let channel = by_name.entry(name.into()).or_insert_with(|| {
            Arc::new(Channel {
                topic: Topic::with_patience(PATIENCE),
                waiting: Mutex::new(None),
                released: watch::Sender::new(0),
            })
        });
        if *is_closed {
            channel.topic.close();
        }
        channel.topic.subscribe()
    }

    /// Delivers a message. `reply` confirms it when all subscribers have it.
    pub(crate) fn deliver(&self, name: &str, message: TopicMessage, reply: Option<ReplyTo>) {
        self.enqueue(name, message, reply.map_or(Source::Other, Source::Call));
    }

    fn channel(&self, name: &str) -> Option<Arc<Channel>> {
        lock(&self.channels).by_name.get(name).cloned()
    }

    fn enqueue(&self, name: &str, message: TopicMessage, source: Source) {
        match self.channel(name) {
            Some(channel) => channel.deliver(&self.shared, message, source),
            None => {
                self.shared.traffic.tallies.count(Tally::PublishedUnheard);
                source.confirm();
            }
        }
    }

    /// Delivers a message that members passed on, unless it has arrived before.
    pub(crate) fn deliver_once(&self, publication: &Publication<'_>, payload: Payload) {
        self.enqueue_once(publication, payload, Source::Other);
    }

    fn enqueue_once(&self, publication: &Publication<'_>, payload: Payload, source: Source) {
        let (publisher, from) = publisher_of(publication);
        // The lock is held until the message is queued. Otherwise a copy could be confirmed first,
        // and the publisher's next message could overtake this one.
        let mut seen = lock(&self.seen);
        if seen.insert(&publisher, publication.number) {
            self.enqueue(publication.name, TopicMessage { from, payload }, source);
        }
    }

    /// Delivers a short message that arrived in a packet.
    pub(crate) fn deliver_short(&self, publication: &Publication<'_>, message: &[u8]) {
        let payload = payload(publication.body, bytes::Bytes::copy_from_slice(message));
        let source = Source::Broadcast { _count: Arc::clone(&self.broadcasts) };
        self.enqueue_once(publication, payload, source);
    }

    /// Returns `true` while a message that arrived in a packet waits for a subscriber.
    pub(crate) fn has_waiting_broadcasts(&self) -> bool {
        Arc::strong_count(&self.broadcasts) > 1
    }

    /// Waits until the subscribers have all messages of this name that have arrived so far.
    pub(super) async fn flushed(&self, name: &str) {
        let Some(channel) = self.channel(name) else { return };
        let end = |backlog: &Backlog| *channel.released.borrow() + backlog.len() as u64;
        let Some(end) = lock(&channel.waiting).as_ref().map(end) else { return };
        // The channel owns the sender, so this cannot fail.
        let _ = channel.released.subscribe().wait_for(|&released| released >= end).await;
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

/// Returns the encoding and the bytes of a message.
pub(crate) fn payload(body: Body, bytes: bytes::Bytes) -> Payload {
    Payload { codec: body.codec, plain: body.plain, bytes }
}

impl Channel {
    fn deliver(self: &Arc<Self>, shared: &Arc<Shared>, message: TopicMessage, source: Source) {
        let mut waiting = lock(&self.waiting);
        let is_full = self.topic.is_full();
        match &mut *waiting {
            Some(queue) => {
                let is_crowded = !matches!(source, Source::Call(_)) && queue.len() >= MAX_WAITING;
                queue.push_back((message, source));
                // The oldest one goes on without waiting for room, so that none is overtaken.
                if is_crowded {
                    self.release_oldest(shared, queue);
                }
            }
            None if is_full => {
                *waiting = Some(VecDeque::from([(message, source)]));
                spawn(Arc::clone(self).deliver_waiting(Arc::clone(shared)));
            }
            None => {
                self.publish(shared, message);
                source.confirm();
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

    fn release_oldest(&self, shared: &Shared, backlog: &mut Backlog) {
        if let Some((message, source)) = backlog.pop_front() {
            self.publish(shared, message);
            source.confirm();
            self.released.send_modify(|released| *released += 1);
        }
    }

    /// Delivers the waiting messages in order.
    async fn deliver_waiting(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            while self.topic.is_full() {
                self.topic.wait_for_room(Instant::now() + RECHECK).await;
            }
            // A message stays in the list until it is published, so that none can overtake it.
            let mut waiting = lock(&self.waiting);
            if let Some(backlog) = &mut *waiting {
                self.release_oldest(&shared, backlog);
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
