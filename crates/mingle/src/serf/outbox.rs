//! Sends the user events of this agent, one batch at a time.
//!
//! A batch begins when the one before it has ended. So a member that receives an older batch after
//! a newer one can drop it: its clients have been told that the member did not confirm it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::{CallError, Cluster, NotSent, Receipt, Target};
use tokio::sync::{mpsc, oneshot};

use super::wire::{Age, Batch, Stamp, UserEvent};
use super::{LamportClock, lock};

/// The most events in a batch. Further clients wait in the order in which they came.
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
    name: String,
    payload: Vec<u8>,
    reply: oneshot::Sender<Result<Receipt, CallError>>,
}

impl Outbox {
    pub(super) fn new() -> (Self, mpsc::Receiver<Queued>) {
        let (queue, queued) = mpsc::channel(MAX_BATCH);
        let run = getrandom::u64().expect("the node has started, so there are random numbers");
        (Self { run, queue, ends: Mutex::default() }, queued)
    }

    /// Sends an event to all members. Once it is queued, dropping the future does not cancel it.
    pub(super) async fn send(&self, name: String, payload: Vec<u8>) -> Result<Receipt, CallError> {
        let stopped = || CallError::NotSent { member: None, why: NotSent::Stopped };
        let (reply, receipt) = oneshot::channel();
        self.queue.send(Queued { name, payload, reply }).await.map_err(|_| stopped())?;
        receipt.await.map_err(|_| stopped())?
    }

    /// Answers the question of a member about a batch.
    pub(super) fn age(&self, cluster: &Cluster, stamp: &Stamp) -> Age {
        if stamp.run != self.run {
            return Age::Restarted(cluster.uptime());
        }
        let ends = lock(&self.ends);
        let end = ends.iter().find(|(number, _)| *number >= stamp.number);
        Age::Ended(end.map_or(Duration::ZERO, |(_, at)| at.elapsed()))
    }

    /// Sends the queued events. Never returns.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        clock: &LamportClock,
        mut queued: mpsc::Receiver<Queued>,
    ) {
        let mut taken = Vec::new();
        for number in 1.. {
            queued.recv_many(&mut taken, MAX_BATCH).await;
            let split = |Queued { name, payload, reply }| {
                (UserEvent { name, ltime: clock.tick(), payload }, reply)
            };
            let (events, replies): (Vec<_>, Vec<_>) = taken.drain(..).map(split).unzip();
            let incarnation = cluster.local().incarnation.get();
            let batch = Batch { stamp: Stamp { run: self.run, incarnation, number }, events };
            let newer = cluster.publish(Target::all().except(older(cluster)), &batch).await;
            self.note_end(number);
            let mut older = Unbatched::new(cluster);
            for (event, reply) in batch.events.iter().zip(replies) {
                let receipt = match newer.clone() {
                    Ok(receipt) => older.send(cluster, event, receipt).await,
                    Err(error) => Err(error),
                };
                // The client may have disconnected.
                let _ = reply.send(receipt);
            }
        }
    }

    fn note_end(&self, number: u64) {
        let mut ends = lock(&self.ends);
        if ends.len() == MAX_ENDS {
            ends.pop_front();
        }
        ends.push_back((number, Instant::now()));
    }
}

/// Returns the names of the live members that run mingle 0.2, which has events but no batches.
fn older(cluster: &Cluster) -> Vec<Arc<str>> {
    let members = cluster.select(&Target::others()).into_iter();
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
    fn new(cluster: &Cluster) -> Self {
        Self { names: older(cluster), failed: Vec::new() }
    }

    /// Sends an event, and adds the result to the receipt of the batch.
    async fn send(
        &mut self,
        cluster: &Cluster,
        event: &UserEvent,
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
