//! Asks the sender of a batch how long ago it finished sending that.

use std::time::Duration;

use mingle_wire::State;
use tokio::time::Instant;

use super::wire::{Age, AgeAnswer, AgeQuestion, Stamp};
use crate::cluster::Cluster;
use crate::host::runtime::{sleep, timeout};
use crate::messaging::{CallError, Received, Subscriber};
use crate::queues::fanout::Item;

/// The longest time that events wait for the answer of a sender.
const PATIENCE: Duration = Duration::from_secs(3);
/// The pause before a sender that cannot be reached is asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// The time that each question in a packet gets, before a request on a stream follows.
const PACKET_TIMEOUTS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(400)];

pub(super) struct Ages {
    answers: Subscriber<AgeAnswer>,
}

impl Ages {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self { answers: cluster.subscribe() }
    }

    /// Asks whether a batch is of the sender's present run, and was still being sent when this node
    /// started. Returns `None` if the sender does not answer, or no longer knows.
    pub(super) async fn is_current(
        &mut self,
        cluster: &Cluster,
        from: &str,
        stamp: Stamp,
        since: Instant,
    ) -> Option<bool> {
        let (end, ticket) = (Instant::now() + PATIENCE, crate::host::random());
        // All members ask the sender of a first event at once, so each would cost it a descriptor.
        let age = match self.ask_in_packets(cluster, from, stamp, ticket).await {
            Some(age) => age,
            // The packet of a distant sender arrives before a stream is open.
            None => tokio::select! {
                biased;
                age = self.answer(from, ticket) => age?,
                age = ask_on_stream(cluster, from, stamp, end) => age?,
            },
        };
        match age {
            // The uptime is read after the age, so a slow answer cannot make a batch look late.
            Age::Ended(age) => Some(age <= cluster.uptime()),
            // A restart after the arrival says nothing about the batch.
            Age::Restarted(age) => (age > since.elapsed()).then_some(false),
        }
    }

    async fn ask_in_packets(
        &mut self,
        cluster: &Cluster,
        from: &str,
        stamp: Stamp,
        ticket: u64,
    ) -> Option<Age> {
        for time in PACKET_TIMEOUTS {
            cluster.note(from, &AgeQuestion { ticket, stamp })?;
            if let Ok(age) = timeout(time, self.answer(from, ticket)).await {
                return age;
            }
        }
        None
    }

    /// Ignores other members, because one that has taken over the sender's address would report a restart.
    async fn answer(&mut self, sender: &str, ticket: u64) -> Option<Age> {
        loop {
            if let Item::Item(Received { message, from }) = self.answers.next().await?
                && message.ticket == ticket
                && *from == *sender
            {
                return Some(message.age);
            }
        }
    }
}

async fn ask_on_stream(cluster: &Cluster, from: &str, stamp: Stamp, end: Instant) -> Option<Age> {
    let stays_out =
        || cluster.member(from).is_some_and(|it| it.state == State::Left || it.has_withdrawn());
    loop {
        let left = end.checked_duration_since(Instant::now())?;
        match cluster.request(from, &stamp).within(left).once().await {
            // After a start or a partition, an event can arrive before its sender counts as alive.
            Err(CallError::NotSent { .. }) if !stays_out() => sleep(PAUSE).await,
            result => return result.ok(),
        }
    }
}

/// Returns `true` if the sender answers that it no longer repeats a batch.
pub(super) async fn has_ended(cluster: &Cluster, from: &str, stamp: Stamp) -> bool {
    match cluster.request(from, &stamp).within(5 * PAUSE + cluster.round_trip([from])).await {
        Ok(Age::Ended(age)) => !age.is_zero(),
        Ok(Age::Restarted(_)) => true,
        Err(_) => false,
    }
}
