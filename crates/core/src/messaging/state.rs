use std::fmt;
use std::sync::Arc;

use tokio::sync::Semaphore;

use super::publishing::numbers::Numbers;
use super::publishing::topics::Topics;
use super::publishing::transfer::Transfers;
use super::sessions::in_flight::{InFlight, is_for_application};
use super::sessions::pool::Sessions;
use super::sessions::reply::IncomingRequest;
use super::{ByteStream, Compression, Target};
use crate::driver::WeakCommands;
use crate::history::member::Member;
use crate::queues::work::WorkQueues;
use crate::random::entropy;
use crate::replication::ReplicaSet;
use crate::shared::Shared;

/// The state of typed messages that handles and streams share. It does not keep the node running.
pub(crate) struct Messaging {
    pub(crate) shared: Arc<Shared>,
    pub(super) driver: WeakCommands,
    pub(crate) compression: Compression,
    pub(crate) sessions: Sessions,
    /// Requests that wait for a subscriber.
    pub(crate) requests: WorkQueues<IncomingRequest>,
    pub(crate) in_flight: InFlight,
    /// Streams of bytes that wait for a subscriber.
    pub(crate) streams: Arc<WorkQueues<ByteStream>>,
    pub(crate) topics: Topics,
    pub(super) transfers: Transfers,
    pub(super) numbers: Numbers,
    /// The replicas of the node, one of which has the kept messages.
    pub(super) replicas: Arc<ReplicaSet>,
    /// Slots for sessions and transfers of peers.
    pub(super) served: Arc<Semaphore>,
    /// Slots for streams of bytes that peers opened.
    pub(super) accepted: Arc<Semaphore>,
}

const MAX_SERVED: usize = 1024;
const MAX_ACCEPTED: usize = 1024;

impl Messaging {
    pub(crate) fn new(
        shared: Arc<Shared>,
        driver: WeakCommands,
        streams: Arc<WorkQueues<ByteStream>>,
        replicas: Arc<ReplicaSet>,
        compression: Compression,
    ) -> Self {
        Self {
            driver,
            compression,
            sessions: Sessions::default(),
            requests: WorkQueues::default(),
            in_flight: InFlight::default(),
            streams,
            topics: Topics::new(Arc::clone(&shared)),
            transfers: Transfers::default(),
            numbers: Numbers::new(u64::from_be_bytes(entropy().unwrap_or_default())),
            replicas,
            served: Arc::new(Semaphore::new(MAX_SERVED)),
            accepted: Arc::new(Semaphore::new(MAX_ACCEPTED)),
            shared,
        }
    }

    /// Returns the live members of a target, ordered by name.
    pub(crate) fn select(&self, target: &Target) -> Vec<Arc<Member>> {
        let published = &self.shared.published;
        if let Some(name) = target.name() {
            return published.live_member(name).into_iter().collect();
        }
        let mut members = published.timeline.members();
        members.retain(|member| member.state.is_live() && target.matches(member, &published.name));
        members
    }

    /// Returns the live members of a target, the best for a request first: those with the fewest open
    /// requests from this node, and the shortest round trip time among them. Members that are leaving
    /// come last.
    pub(crate) fn best(&self, target: &Target) -> Vec<Arc<Member>> {
        let mut members = self.select(target);
        if members.len() > 1 {
            let sessions = &self.sessions;
            members.sort_by_cached_key(|member| {
                (member.is_leaving(), sessions.open_calls(member.name()), member.rtt())
            });
        }
        members
    }

    /// Ends the application's subscriptions to requests, and rejects those that wait.
    pub(crate) fn reject_requests(&self) {
        self.requests.close_where(is_for_application);
    }

    /// Ends all calls and subscriptions.
    pub(crate) fn close(&self) {
        self.sessions.close();
        self.requests.close();
        self.streams.close();
        self.topics.close();
    }
}

impl fmt::Debug for Messaging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messaging").finish_non_exhaustive()
    }
}
