//! Sends the events of this node, one batch at a time.
//!
//! A batch begins when the one before it has ended. So a member that receives an older batch after
//! a newer one can drop it: its receipt has said that the member did not confirm it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_serf_core::{TooLong, is_agent};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::wire::{Age, AgeAnswer, AgeQuestion, Batch, Stamp, Unstamped};
use super::{EventReceipt, UserEvent};
use crate::cluster::Cluster;
use crate::history::member::Member;
use crate::host::runtime::sleep;
use crate::messaging::{CallError, NotSent, Receipt, Received, Requests, Subscriber, Target};
use crate::queues::fanout::Item;
use crate::sync::lock;

/// The most events in a batch. Further callers wait in the order in which they came.
const MAX_BATCH: usize = 64;
/// The number of batches whose end is remembered.
const MAX_ENDS: usize = 256;

/// The events that wait to be sent, and the times at which recent batches ended.
pub(super) struct Outbox {
    run: u64,
    queue: mpsc::Sender<Queued>,
    /// The numbers of recent batches with the times of their ends, the oldest first.
    ends: Mutex<VecDeque<(u64, Instant)>>,
}

/// An event that waits for the next batch.
pub(super) struct Queued {
    event: UserEvent,
    to: Target,
    reply: oneshot::Sender<EventReceipt>,
}

impl Outbox {
    pub(super) fn new() -> (Self, mpsc::Receiver<Queued>) {
        let (queue, queued) = mpsc::channel(MAX_BATCH);
        (Self { run: crate::host::random(), queue, ends: Mutex::default() }, queued)
    }

    /// Returns `None` if the node has stopped. Once the event is queued, dropping the future does not cancel it.
    pub(super) async fn send(&self, event: UserEvent, to: Target) -> Option<EventReceipt> {
        let (reply, receipt) = oneshot::channel();
        self.queue.send(Queued { event, to, reply }).await.ok()?;
        receipt.await.ok()
    }

    /// Sends the queued events, and answers the questions of members about them, until the node stops.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        mut queued: mpsc::Receiver<Queued>,
        (mut stamps, mut notes): (Requests<Stamp>, Subscriber<AgeQuestion>),
    ) {
        let sending = async {
            let mut taken = Vec::new();
            for number in 1.. {
                if taken.is_empty() {
                    queued.recv_many(&mut taken, MAX_BATCH).await;
                }
                let to = taken.first()?.to.clone();
                let alike = taken.iter().take_while(|it| it.to == to).count();
                self.send_batch(cluster, number, to, taken.drain(..alike).collect()).await?;
            }
            Some(())
        };
        let answering = async {
            while let Some(call) = stamps.next().await {
                // This fails if the member no longer waits.
                let _ = call.respond(&self.age(cluster, &call));
                consume_budget().await;
            }
        };
        let answering_notes = async {
            while let Some(item) = notes.next().await {
                if let Item::Item(Received { message: AgeQuestion { ticket, stamp }, from }) = item
                {
                    cluster.note(&from, &AgeAnswer { ticket, age: self.age(cluster, &stamp) });
                }
                consume_budget().await;
            }
        };
        tokio::select! {
            _ = sending => {}
            () = answering => {}
            () = answering_notes => {}
        }
    }

    fn age(&self, cluster: &Cluster, stamp: &Stamp) -> Age {
        if stamp.run != self.run {
            return Age::Restarted(cluster.uptime());
        }
        let ends = lock(&self.ends);
        let end = ends.iter().find(|(number, _)| *number >= stamp.number);
        Age::Ended(end.map_or(Duration::ZERO, |(_, at)| at.elapsed()))
    }

    async fn send_batch(
        &self,
        cluster: &Cluster,
        number: u64,
        to: Target,
        queued: Vec<Queued>,
    ) -> Option<()> {
        let members = cluster.select(&to);
        let names = |is_of_kind: fn(&Member) -> bool| {
            BTreeSet::from_iter(
                members.iter().filter(|it| is_of_kind(it)).map(|it| Arc::from(it.name())),
            )
        };
        let agents = names(|member| is_agent(member.versions()));
        let is_for_all = to.is_everybody();
        let (layer, driver) = (cluster.serf(), &cluster.node);
        if is_for_all && !agents.is_empty() {
            sleep(layer.call(driver, |serf, now| serf.pause(now)).await?).await;
        }
        let (mut events, replies): (Vec<_>, Vec<_>) =
            queued.into_iter().map(|it| (it.event, it.reply)).unzip();
        let stamping = layer.call(driver, |serf, now| {
            events.iter_mut().map(|event| serf.stamp_event(now, event, is_for_all)).collect()
        });
        let fits: Vec<_> = stamping.await?;
        let stamp = Stamp { run: self.run, incarnation: cluster.local().incarnation.get(), number };
        let batch = Batch { stamp, events: events.into_iter().map(Into::into).collect() };
        let newer = cluster
            .publish(to.clone().except(older(cluster, &to)), &batch)
            .await
            .unwrap_or_else(failed);
        self.note_end(number);
        let mut older = Unbatched { names: older(cluster, &to), failed: Vec::new() };
        for ((sent, fits), reply) in batch.events.iter().zip(fits).zip(replies) {
            let Receipt { reached, mut missing } =
                older.send(cluster, &sent.event, newer.clone()).await.unwrap_or_else(failed);
            missing.retain(|error| !error.member().is_some_and(|name| agents.contains(name)));
            let mut gossiped = Vec::from_iter(agents.iter().cloned());
            if !sent.is_gossiped {
                let why = fits.err().map_or(NotSent::FilteredForSerf, too_long);
                missing
                    .extend(gossiped.drain(..).map(|name| CallError::not_sent(&name, why.clone())));
            }
            // The caller may be gone.
            let _ = reply.send(EventReceipt { reached, gossiped, missing });
        }
        Some(())
    }

    fn note_end(&self, number: u64) {
        let mut ends = lock(&self.ends);
        if ends.len() == MAX_ENDS {
            ends.pop_front();
        }
        ends.push_back((number, Instant::now()));
    }
}

fn failed(error: CallError) -> Receipt {
    Receipt { reached: Vec::new(), missing: vec![error] }
}

pub(super) const fn too_long(TooLong { length, limit }: TooLong) -> NotSent {
    NotSent::TooLongForSerf { length, limit }
}

/// Returns the names of the members that run mingle 0.2, which has events but no batches.
fn older(cluster: &Cluster, among: &Target) -> Vec<Arc<str>> {
    let members = cluster.select(among).into_iter();
    let older = members.filter(|member| member.versions().dialect() == Some(1));
    older.map(|member| member.name().into()).collect()
}

/// The members that get the events of a batch one by one.
struct Unbatched {
    /// All of them, ordered by name.
    names: Vec<Arc<str>>,
    /// Those that did not confirm an event. Later ones could overtake it, so they are not sent.
    failed: Vec<CallError>,
}

impl Unbatched {
    /// Sends an event, and adds the result to the receipt of the batch.
    async fn send(
        &mut self,
        cluster: &Cluster,
        event: &Unstamped,
        mut receipt: Receipt,
    ) -> Result<Receipt, CallError> {
        // One that joined while the batch was sent has confirmed it without understanding it.
        let is_older = |name: &str| self.names.binary_search_by(|it| (**it).cmp(name)).is_ok();
        receipt.reached.retain(|name| !is_older(name));
        receipt.missing.retain(|error| !error.member().is_some_and(is_older));
        let has_failed = |name: &str| self.failed.iter().any(|error| error.member() == Some(name));
        let names: Vec<_> = self.names.iter().filter(|name| !has_failed(name)).collect();
        if !names.is_empty() {
            let own = cluster.publish(Target::members(names), event).await?;
            receipt.reached.extend(own.reached);
            self.failed.extend(own.missing);
        }
        receipt.missing.extend(self.failed.iter().cloned());
        Ok(receipt)
    }
}
