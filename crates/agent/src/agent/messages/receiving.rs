//! The task that passes received events, queries and changes of members on to the listeners. It
//! never waits for a listener.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mingle::serf::{Agents, Heard};
use mingle::{Events, Item, Received, Requests, Subscriber};
use tokio::task::coop::consume_budget;

use super::asking::Asking;
use super::members::Members;
use super::notice::{Notice, ReceivedEvent, ReceivedQuery};
use super::order::Order;
use super::wire::{self, Batch, Query, QueryAnswer, Stamp, UserEvent};
use super::{Flushes, Messages, Work, lock};

impl Messages {
    /// Sends and receives events and queries until the node stops.
    pub(crate) fn start(self: &Arc<Self>) {
        // Subscribe before the task runs, so that no message arrives without a subscriber.
        let (batches, unstamped) = (self.cluster.subscribe(), self.cluster.subscribe());
        let (stamps, queries) = (self.cluster.requests(), self.cluster.requests());
        let (changes, agents) = (self.cluster.events(), Agents::listen(&self.cluster));
        let work = lock(&self.work).take().expect("an agent starts only once");
        let Work { queued, flushes: [of_events, of_changes] } = work;
        let messages = Arc::clone(self);
        tokio::spawn(async move {
            let Self { cluster, outbox, event_clock, .. } = &*messages;
            let sending = async {
                tokio::select! {
                    () = outbox.run(cluster, event_clock, queued) => {}
                    () = cluster.stopped() => {}
                }
            };
            // Each subscription is read to its own end, because that of requests comes first.
            tokio::join!(
                sending,
                messages.events(batches, unstamped, of_events),
                messages.stamps(stamps),
                messages.queries(queries),
                messages.of_serf(agents),
                messages.changes(changes, of_changes),
            );
        });
    }

    async fn events(
        &self,
        mut batches: Subscriber<Batch>,
        mut unstamped: Subscriber<UserEvent>,
        mut flushes: Flushes,
    ) {
        let (cluster, mut order) = (&self.cluster, Order::default());
        loop {
            // Other tasks of this thread get their turn, even during a flood of events.
            consume_budget().await;
            tokio::select! {
                biased;
                Some(item) = unstamped.next() => {
                    let Some(Received { message, from, .. }) = self.unless_gap(item) else { continue };
                    let is_next = order.admits_unstamped(cluster, &from);
                    let sent = ReceivedEvent { event: message, from };
                    if is_next { self.take_event(sent) } else { self.drop_late(sent) }
                }
                item = batches.next() => {
                    let Some(item) = item else { return };
                    let Some(Received { message, from, .. }) = self.unless_gap(item) else { continue };
                    let is_next = order.admit(cluster, &from, message.stamp).await;
                    for event in message.events {
                        let sent = ReceivedEvent { event, from: Arc::clone(&from) };
                        if is_next { self.take_event(sent) } else { self.drop_late(sent) }
                    }
                }
                Some(done) = flushes.recv() => drop(done),
            }
        }
    }

    fn unless_gap<T>(&self, item: Item<T>) -> Option<T> {
        match item {
            Item::Item(item) => Some(item),
            Item::Gap { missed } => {
                self.journal.missed(missed);
                lock(&self.clients).iter().for_each(|it| it.queue.miss(missed));
                None
            }
        }
    }

    fn take_event(&self, sent: ReceivedEvent) {
        self.event_clock.witness(sent.event.ltime);
        if wire::check(&sent.event.name, &sent.event.payload).is_err() {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return self.journal.dropped(&sent, "its name or its payload is invalid");
        }
        if self.has_ended.load(Ordering::Relaxed) {
            return self.journal.dropped(&sent, "the agent is stopping");
        }
        self.journal.event(&sent);
        self.pass_on(&Notice::User(Arc::new(sent)));
    }

    fn drop_late(&self, sent: ReceivedEvent) {
        self.late.fetch_add(1, Ordering::Relaxed);
        self.journal
            .dropped(&sent, "it arrived too late, and could undo later events of its sender");
        let notice = Notice::User(Arc::new(sent));
        let clients = lock(&self.clients);
        clients.iter().filter(|client| client.wants(&notice)).for_each(|it| it.queue.miss(1));
    }

    async fn stamps(&self, mut stamps: Requests<Stamp>) {
        while let Some(call) = stamps.next().await {
            // This fails if the member no longer waits.
            let _ = call.respond(&self.outbox.age(&self.cluster, &call));
            consume_budget().await;
        }
    }

    async fn queries(&self, mut queries: Requests<Query>) {
        while let Some(call) = queries.next().await {
            self.take_query(Asking::Member(call));
            consume_budget().await;
        }
    }

    async fn of_serf(&self, mut agents: Agents) {
        while let Some(item) = agents.next().await {
            match self.unless_gap(item) {
                Some(Heard::Event(event)) => {
                    let event =
                        UserEvent { name: event.name, ltime: event.time, payload: event.payload };
                    self.take_event(ReceivedEvent { event, from: Arc::default() });
                }
                Some(Heard::Query(query)) => {
                    self.take_query(Asking::of_serf(self.cluster.clone(), query));
                }
                _ => {}
            }
            consume_budget().await;
        }
    }

    fn take_query(&self, call: Asking) {
        self.query_clock.witness(call.ltime);
        if let Err(reason) = wire::check(&call.name, &call.payload) {
            self.refused.fetch_add(1, Ordering::Relaxed);
            let _ = call.respond(&QueryAnswer::Failed { reason });
            return;
        }
        let id = self.last_query.fetch_add(1, Ordering::Relaxed) + 1;
        let dialect =
            self.cluster.member(call.from()).and_then(|member| member.versions().dialect());
        let query = Arc::new(ReceivedQuery::new(id, call, dialect));
        self.journal.query(&query);
        let mut open = lock(&self.open);
        open.retain(|_, query| query.strong_count() > 0);
        open.insert(id, Arc::downgrade(&query));
        drop(open);
        if self.pass_on(&Notice::Query(Arc::clone(&query))) == 0 {
            let _ = query.call.respond(&QueryAnswer::Unheard);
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
