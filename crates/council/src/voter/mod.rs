//! The side of a member that votes: openraft with a file, a table of leases, and mingle's requests.

#![expect(clippy::result_large_err, reason = "openraft's traits prescribe its errors")]

mod ahead;
mod backend;
mod changes;
mod disk;
mod elections;
mod format;
mod leading;
mod learners;
mod log;
mod mark;
mod network;
mod pace;
mod receipts;
mod runtime;
mod seat;
mod state;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::host::runtime::{sleep, spawn, timeout};
use mingle::monitoring::RestGuard;
use mingle::sync::lock;
use mingle_leases::{Command, Reply};
use openraft::{BasicNode, Config, Membership, Raft, SnapshotPolicy};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::disk::{Contents, Disk};
use self::format::Types;
use self::log::Log;
pub(crate) use self::network::Rpc;
pub(crate) use self::pace::EVIDENCE;
use self::receipts::Receipts;
use self::runtime::LOYALTY;
pub(crate) use self::seat::{Seat, with_new_fences};
use self::state::State;
use crate::error::{Error, Problem};
use crate::messages::{Condition, Header};
use crate::node::Node;
use crate::node::calls::DECISION;
use crate::roster::Voters;

/// A running voter.
pub(crate) struct Voter {
    pub(crate) header: Header,
    pub(crate) state: State,
    cluster: Cluster,
    raft: Raft<Types>,
    log: Log,
    disk: Disk,
    receipts: Receipts,
    /// The time of the last message from a leader, or of the last vote for a candidate.
    led: Mutex<Instant>,
    /// The last time at which this voter led a majority. A deposed leader has no other record of that.
    in_office: Mutex<Option<Instant>>,
    /// The end of the last pause in which this leader lets the others elect a successor.
    handover: Mutex<Option<Instant>>,
    /// Locked from a candidate's request until `led` shows the result.
    ballot: tokio::sync::Mutex<()>,
    proposals: mpsc::Sender<Proposal>,
    /// Locked during a change of voters.
    changing: tokio::sync::Mutex<()>,
    task: Mutex<Option<JoinHandle<()>>>,
    /// Others look for voters among the live members, and an unreliable one is better than none.
    _stays: RestGuard,
}

type Proposal = (Command, oneshot::Sender<Reply>);

/// The most commands in one log entry.
const MAX_BATCH: usize = 256;
/// The pause between checks for log entries that prevent a rollback.
const QUIET: Duration = Duration::from_secs(20);
/// The milliseconds without answers from a majority after which a leader on a LAN refuses commands.
const ISOLATION: u64 = 600;

impl Voter {
    async fn start(node: &Arc<Node>, disk: Disk, contents: Contents) -> Result<Arc<Self>, Problem> {
        let config = Config {
            // openraft uses this as the timeout for appending. `elections` sends the heartbeats.
            heartbeat_interval: LOYALTY - 2,
            election_timeout_min: LOYALTY - 1,
            election_timeout_max: LOYALTY,
            enable_heartbeat: false,
            enable_elect: false,
            // `network` ends a chunk that stalls, and a retry continues with that chunk.
            install_snapshot_timeout: 3_600_000,
            snapshot_max_chunk_size: 256 << 10,
            max_payload_entries: 32,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(500),
            max_in_snapshot_log_to_keep: 100,
            ..Config::default()
        };
        let Contents { header, log, snapshot } = contents;
        let state = State::new(&node.cluster, &disk, &header, snapshot);
        let (log, receipts) = (Log::new(&disk, &header, log, &state), Receipts::default());
        let network = network::Network::new(node, &header, &receipts, &log.ahead);
        let raft = Raft::new(header.id, Arc::new(config), network, log.clone(), state.clone());
        let failure = |error| disk.failure().unwrap_or_else(|| disk.place.problem(&error));
        let raft = Box::pin(raft).await.map_err(failure)?;
        let (proposals, queue) = mpsc::channel(MAX_BATCH);
        let (led, changing, task) = (Mutex::new(Instant::now()), ().into(), Mutex::default());
        let ballot = ().into();
        let voter = Self {
            header,
            state,
            cluster: node.cluster.clone(),
            raft,
            log,
            disk,
            receipts,
            led,
            in_office: Mutex::default(),
            handover: Mutex::default(),
            ballot,
            proposals,
            changing,
            task,
            _stays: node.cluster.prevent_rest(),
        };
        let voter = Arc::new(voter);
        let (own, node) = (Arc::clone(&voter), Arc::clone(node));
        *lock(&voter.task) = Some(spawn(async move {
            tokio::join!(
                own.write_proposals(&node, queue),
                own.allow_rollback(),
                own.test_the_disk(),
                own.expire_leases(),
                own.keep_a_leader(&node),
                own.greet_voters(&node),
                own.keep_the_roster(&node),
            );
        }));
        Ok(voter)
    }

    /// Replaces the entries that mingle 0.5 cannot read with a snapshot, which it can, once no more of them come.
    async fn allow_rollback(&self) {
        let mut before = None;
        loop {
            sleep(QUIET).await;
            let last = self.log.last_transient();
            if let Some(entry) = last.filter(|_| last == before) {
                // A failure shows in the next round, or stops this voter.
                let _ = self.raft.trigger().snapshot().await;
                let mut metrics = self.raft.metrics();
                let saved = metrics.wait_for(|now| now.snapshot >= Some(entry));
                drop(timeout(DECISION, saved).await);
                let _ = self.raft.trigger().purge_log(entry.index).await;
            }
            before = last;
        }
    }

    /// Stops voting, and closes the file.
    async fn stop(&self) {
        if let Some(task) = lock(&self.task).take() {
            task.abort();
        }
        // This fails if openraft has stopped already.
        let _ = self.raft.shutdown().await;
        self.disk.close().await;
    }

    /// Returns the fault that ends this voter.
    fn failure(&self) -> Option<Problem> {
        let metrics = self.raft.metrics();
        let error = metrics.borrow().running_state.clone().err();
        let panicked =
            || metrics.has_changed().is_err().then_some(openraft::error::Fatal::Panicked);
        let stopped = error.or_else(panicked).map(|error| self.disk.place.problem(&error));
        self.disk.failure().or(stopped)
    }

    /// Reports a write that hangs. openraft would queue all messages meanwhile, without a limit.
    fn stall(&self) -> Option<Problem> {
        let why = format_args!("a write to it has taken more than {DECISION:?}");
        (self.log.blocked_for() > DECISION).then(|| self.disk.place.problem(&why))
    }

    /// Writes the first log entry, with all voters.
    pub(crate) async fn found(&self, council: u64, voters: Voters) -> Result<(), Error> {
        if council != self.header.council {
            return Err(Error::Unfinished(
                "another council was bootstrapped concurrently".to_owned(),
            ));
        }
        let nodes = voters.into_iter().map(|(id, name)| (id, BasicNode::new(name)));
        let nodes = std::collections::BTreeMap::from_iter(nodes);
        self.raft.initialize(nodes).await.map_err(|error| Error::Unfinished(error.to_string()))
    }

    /// Returns `true` if this voter is the leader, and a majority has answered it recently.
    pub(crate) fn leads(&self) -> bool {
        let is_leader = self.raft.metrics().borrow().state.is_leader();
        // An ack counts from when its request was sent, and the next one may need a retransmission.
        is_leader && !self.hands_over() && self.has_quorum_ack(ISOLATION, 4)
            // The metrics are not updated while the disk hangs.
            && self.log.blocked_for() < Duration::from_millis(ISOLATION)
    }

    /// Returns `true` if this voter has neither led nor followed for longer than an election takes.
    pub(crate) fn lacks_leader(&self) -> bool {
        let election = Duration::from_millis(10 * LOYALTY) + 10 * self.farthest();
        let has_led = lock(&self.in_office).is_some_and(|at| at.elapsed() <= election);
        !has_led && !self.has_quorum_ack(10 * LOYALTY, 10) && !self.was_led(10 * LOYALTY, 10)
    }

    /// Returns `true` if a majority has answered this leader within so many milliseconds plus round trips.
    fn has_quorum_ack(&self, millis: u64, round_trips: u32) -> bool {
        let age = self.raft.metrics().borrow().millis_since_quorum_ack;
        let distance = || (round_trips * self.farthest()).max(self.quorum_allowance());
        age.is_some_and(|age| age < millis || Duration::from_millis(age - millis) < distance())
    }

    /// Returns the time that the network can add to the answers of the nearest majority. It covers queues that
    /// fill before they are measured.
    fn quorum_allowance(&self) -> Duration {
        let voters = voters_of(&self.membership());
        let mut times = Vec::from_iter(voters.values().map(|name| self.cluster.allowance([name])));
        times.sort_unstable();
        // Their sessions are open, which saves half of the round trips.
        times.get(times.len() / 2).map_or(Duration::ZERO, |&time| time / 2)
    }

    /// Returns `true` if this voter has followed or voted within so many milliseconds plus round trips. Only
    /// the distance to the leader counts, so that a remote voter does not delay a failover among near ones.
    fn was_led(&self, millis: u64, round_trips: u32) -> bool {
        let id = self.raft.metrics().borrow().vote.leader_id.node_id;
        let round_trip =
            self.cluster.round_trip(self.membership().get_node(&id).map(|it| &it.addr));
        lock(&self.led).elapsed() <= Duration::from_millis(millis) + round_trips * round_trip
    }

    /// Returns the round trip to the farthest live voter.
    fn farthest(&self) -> Duration {
        self.cluster.round_trip(voters_of(&self.membership()).values())
    }

    pub(crate) fn condition(&self) -> Condition {
        let (id, leads, last_entry) = (self.header.id, self.leads(), self.log.last());
        let has_leader = leads || self.was_led(LOYALTY, 2);
        Condition { id, leads, has_leader, last_entry, is_blocked: false }
    }

    /// Returns the members of the last such entry in the log, which may not be committed yet.
    fn membership(&self) -> Membership<u64, BasicNode> {
        self.raft.metrics().borrow().membership_config.membership().clone()
    }
}

fn voters_of(membership: &Membership<u64, BasicNode>) -> Voters {
    let named = |id| Some((id, membership.get_node(&id)?.addr.clone()));
    membership.voter_ids().filter_map(named).collect()
}
