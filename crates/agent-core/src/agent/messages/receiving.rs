//! The task that passes received events, queries and changes of members on to the listeners. It
//! never waits for a listener.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mingle::serf::{Incoming, Listener, Query, UserEvent};
use mingle::sync::lock;
use mingle::{Events, Item};
use tokio::task::coop::consume_budget;

use super::members::Members;
use super::notice::{Notice, ReceivedQuery};
use super::{Flushes, Messages};
use crate::task::spawn;

impl Messages {
    /// Receives events and queries until the node stops.
    pub fn start(self: &Arc<Self>) {
        // Subscribe before the task runs, so that no message arrives without a subscriber.
        let (incoming, changes) = (self.serf.listen(), self.cluster.events());
        let [of_events, of_changes] = lock(&self.work).take().expect("an agent starts only once");
        let messages = Arc::clone(self);
        spawn(async move {
            tokio::join!(
                messages.incoming(incoming, of_events),
                messages.changes(changes, of_changes)
            );
        });
    }

    async fn incoming(&self, mut incoming: Listener<Incoming>, mut flushes: Flushes) {
        loop {
            // Other tasks of this thread get their turn, even during a flood of events.
            consume_budget().await;
            tokio::select! {
                biased;
                item = incoming.next() => match item {
                    Some(Item::Item(item)) => self.take(item),
                    Some(Item::Gap { missed }) => {
                        self.journal.not_received(missed);
                        lock(&self.clients).iter().for_each(|it| it.queue.miss(missed));
                    }
                    None => return,
                },
                Some(done) = flushes.recv() => drop(done),
            }
        }
    }

    fn take(&self, item: Incoming) {
        match item {
            Incoming::Event(event) if self.has_ended.load(Ordering::Relaxed) => {
                self.journal.dropped(&event, "the agent is stopping");
            }
            Incoming::Event(event) => {
                self.journal.event(&event);
                self.pass_on(&Notice::User(event));
            }
            Incoming::Query(query) => self.take_query(query),
            Incoming::Late(event) => self.drop_late(event),
            invalid => {
                self.refused.fetch_add(1, Ordering::Relaxed);
                if let Incoming::InvalidEvent(event) = invalid {
                    self.journal.dropped(&event, "its name or its payload is invalid");
                }
            }
        }
    }

    fn drop_late(&self, event: Arc<UserEvent>) {
        self.late.fetch_add(1, Ordering::Relaxed);
        self.journal
            .dropped(&event, "it arrived too late, and could undo later events of its sender");
        let notice = Notice::User(event);
        let clients = lock(&self.clients);
        clients.iter().filter(|client| client.wants(&notice)).for_each(|it| it.queue.miss(1));
    }

    fn take_query(&self, call: Arc<Query>) {
        self.journal.query(&call);
        let id = self.last_query.fetch_add(1, Ordering::Relaxed) + 1;
        let query = Arc::new(ReceivedQuery::new(id, call));
        let mut open = lock(&self.open);
        open.retain(|_, query| query.strong_count() > 0);
        open.insert(id, Arc::downgrade(&query));
        drop(open);
        if self.pass_on(&Notice::Query(Arc::clone(&query))) == 0 {
            query.ignore();
        }
    }

    async fn changes(&self, mut changes: Events, mut flushes: Flushes) {
        let mut members = Members::default();
        loop {
            consume_budget().await;
            tokio::select! {
                biased;
                change = changes.next() => {
                    let Some(event) = change else { return };
                    for notice in members.take(&event.kind) {
                        self.pass_on(&notice);
                    }
                }
                Some(done) = flushes.recv() => drop(done),
            }
        }
    }
}
