use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::host::runtime::{JoinSet, timeout};
use mingle::monitoring::Stats;
use mingle::replication::OpenError;
use mingle::shutdown::{Participant, Turn};
use mingle::sync::lock;
use mingle_leases::{Command, Holder, Name, Selection, Ticket, Usage};

use super::{Election, Leaders, Lock, Locking, NextPage, Renewal, metrics};
use crate::error::{Error, Problem};
use crate::founding;
use crate::messages::{Order, Request, Response};
use crate::node::{Node, calls, releases};
use crate::roster::{Rosters, names};
use crate::server::Server;
use crate::status::{LocalStatus, Revoked, Status, VoterStatus};
use crate::voter::{EVIDENCE, Seat};

/// A member's handle of the council. It is cheap to clone, and works from any thread.
///
/// A voter votes as long as it has a handle or a lock.
#[derive(Clone)]
pub struct Council(Arc<CloseOnDrop>);

struct CloseOnDrop {
    server: Arc<Server>,
    node: Arc<Node>,
    _joined: Arc<Joined>,
}

/// Exists for as long as the node has a handle. The first call of [`Council::join`] takes the turn.
struct Joined(Mutex<Option<Turn>>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.node.closing.send_replace(true);
    }
}

/// Locks and elections.
impl Council {
    /// Lets this node use the cluster's council, and vote if it is a voter. It never founds one.
    ///
    /// # Errors
    ///
    /// Fails if this node has joined already, or if its state folder can't be read.
    pub async fn join(cluster: &Cluster) -> Result<Self, OpenError> {
        let joined = cluster.feature(|turn| Arc::new(Joined(Mutex::new(Some(turn)))));
        let mut turn = lock(&joined.0).take();
        if let Some(turn) = &mut turn {
            // The council of a handle that was just dropped may still be releasing its locks.
            turn.begin().await;
        }
        let (server, node) = Server::start(cluster, Rosters::open(cluster).await?, turn);
        let council = Self(Arc::new(CloseOnDrop { server, node, _joined: joined }));
        cluster.add_participant(Arc::<CloseOnDrop>::downgrade(&council.0));
        council.seat().review(council.node()).await;
        Ok(council)
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.0.node
    }

    pub(crate) fn seat(&self) -> &Seat {
        &self.0.server.seat
    }

    /// Waits in line for a lock. [`Locking::no_wait`] only tries.
    pub fn lock(&self, name: impl Into<String>) -> Locking {
        self.acquire(Name::lock(name))
    }

    /// Returns the election with this name, to campaign in it or to watch it.
    #[must_use]
    pub fn election(&self, name: impl Into<String>) -> Election {
        Election { council: self.clone(), name: Name::election(name) }
    }

    /// Waits for a lock or for the lead of an election, for programs that treat both alike.
    pub fn acquire(&self, name: Name) -> Locking {
        Locking::new(self, name)
    }

    /// Returns the present holder of a lock or an election, as confirmed by a majority.
    ///
    /// # Errors
    ///
    /// Fails without a majority.
    pub async fn holder(&self, name: &Name) -> Result<Option<Holder>, Error> {
        calls::read(self.node(), name).await
    }

    /// Follows the holder of a lock or an election.
    #[must_use]
    pub fn watch(&self, name: Name) -> Leaders {
        Leaders::new(self, name)
    }

    /// Releases all locks of this node, stops voting, and waits for both. [`Cluster::shutdown`] and
    /// [`Cluster::leave`] release the locks too, but [`Cluster::stop`] lets them expire.
    pub async fn close(&self) {
        self.node().closing.send_replace(true);
        drop(self.node().stopped.subscribe().wait_for(|has_stopped| *has_stopped).await);
    }
}

/// Leases that outlive a [`Lock`].
impl Council {
    /// Continues a lock with the same fence, for example after a restart. The program must have
    /// stored its [`Lock::ticket`], and only one process may use that.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] if the lease has ended meanwhile.
    pub async fn resume(&self, ticket: Ticket) -> Result<Lock, Error> {
        Lock::resume(self, ticket).await
    }

    /// Renews a lease once, for a holder in another process: see [`Lock::detach`].
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Lost`] if the lease has ended.
    pub async fn renew(&self, ticket: Ticket) -> Result<Renewal, Error> {
        Renewal::request(self.node(), ticket).await
    }

    /// Ends a lease. It also succeeds if the lease has ended already.
    ///
    /// # Errors
    ///
    /// Fails without a majority. This node then repeats the release until one is back.
    pub async fn release(&self, ticket: Ticket) -> Result<(), Error> {
        releases::release(self.node(), ticket).await
    }
}

/// The commands of operators.
impl Council {
    /// Founds the council. The voters must be alive and permanent, have a state folder, and have called
    /// [`Council::join`].
    ///
    /// Do not call this at each start. Voters that are cut off and have lost their disks would
    /// found a second council. If one cluster gets several calls at once, only one succeeds.
    ///
    /// # Errors
    ///
    /// Fails if there is a council, unless most [permanent members](mingle::join::Census) are alive, and
    /// unless there are 3 or 5 suitable voters, or 1 for tests.
    pub async fn create(
        &self,
        voters: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), Error> {
        let voters = voters.into_iter().map(Into::into).collect();
        founding::create(self.node(), voters).await
    }

    /// Checks the number of voters for [`Council::create`], without any request.
    ///
    /// # Errors
    ///
    /// Fails unless there are 1, 3 or 5 different names.
    pub fn check_voters(voters: &[String]) -> Result<(), Error> {
        founding::sorted(voters.to_vec()).map(drop)
    }

    /// Makes a member a voter, or replaces a voter of this name that has lost its disk. The member first
    /// fetches the council's state, and the call waits for as long as that [makes progress](Council::backlog).
    ///
    /// # Errors
    ///
    /// Fails without a majority, or if the member is unsuitable or stops making progress.
    pub async fn add_voter(&self, name: &str) -> Result<(), Error> {
        self.change(Order::Add(name.to_owned())).await
    }

    /// Returns the bytes that a member must still fetch during [`Council::add_voter`], or `None` if it is
    /// not being added.
    ///
    /// ```no_run
    /// # async fn example(council: mingle_council::Council) -> Result<(), mingle_council::Error> {
    /// if let Some(bytes) = council.backlog("db-4").await? {
    ///     println!("db-4 becomes a voter after another {bytes} bytes");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails without a majority, and while a voter runs mingle 0.5 or older.
    pub async fn backlog(&self, name: &str) -> Result<Option<u64>, Error> {
        let bytes = |response| if let Response::Backlog(it) = response { Some(it) } else { None };
        Ok(calls::decide(self.node(), Order::Backlog(name.to_owned()), bytes).await?.1)
    }

    /// Removes a voter, which need not be alive.
    ///
    /// # Errors
    ///
    /// Fails without a majority before or after the change.
    pub async fn remove_voter(&self, name: &str) -> Result<(), Error> {
        self.change(Order::Remove(name.to_owned())).await
    }

    async fn change(&self, order: Order) -> Result<(), Error> {
        let node = self.node();
        let (roster, leader) = calls::find_leader(node).await?;
        let mut rosters = node.rosters.0.lock().watch("");
        node.order(&leader, Request::Leader(roster.council, order)).await?;
        // The change is done, but the next call needs the new roster and perhaps a new leader.
        let _ = timeout(calls::DECISION, rosters.next()).await;
        let _ = calls::find_leader(node).await;
        Ok(())
    }

    /// Refuses further renewals of the present holder, and returns it. The lock passes on when that holder
    /// releases it, or when its lease expires.
    ///
    /// # Errors
    ///
    /// Fails without a majority, and while a voter runs mingle 0.2.
    pub async fn revoke(&self, name: &Name) -> Result<Option<Holder>, Error> {
        let Some(holder) = self.holder(name).await? else { return Ok(None) };
        calls::apply(self.node(), Command::Revoke(name.clone(), holder.fence)).await?;
        Ok(Some(holder))
    }

    /// Refuses further renewals of all selected holders and waiters, of both locks and elections. Each lease
    /// takes up room until its client releases it, or until it expires.
    ///
    /// ```no_run
    /// # async fn example(council: mingle_council::Council) -> Result<(), mingle_council::Error> {
    /// use mingle_council::Selection;
    ///
    /// let revoked = council.revoke_all(&Selection::member("web-3").with_prefix("order-")).await?;
    /// println!("{} leases expire within {:?}", revoked.leases, revoked.expire_within);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if a text of the selection is empty, without a majority, and while a voter runs mingle 0.5 or older.
    pub async fn revoke_all(&self, selection: &Selection) -> Result<Revoked, Error> {
        let command = Command::RevokeAll(selection.clone());
        calls::check(&command)?;
        let revoked = |response| if let Response::Revoked(it) = response { Some(it) } else { None };
        Ok(calls::decide(self.node(), Order::Apply(command), revoked).await?.1)
    }

    /// Returns the number of holders and waiters as this voter knows it, and the member with the most. Other
    /// members return `None`.
    ///
    /// ```no_run
    /// # fn example(council: mingle_council::Council) {
    /// if let Some(usage) = council.lease_usage() {
    ///     println!("{} of {}, mostly by {:?}", usage.used, usage.limit, usage.largest);
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn lease_usage(&self) -> Option<Usage> {
        Some(self.seat().voter().ok()?.state.lease_usage())
    }

    /// Replaces a council whose majority is gone for good. This node becomes the only voter.
    ///
    /// **This can create two holders.** Leases that this node does not know are lost, and their
    /// holders continue until their time to live ends. If the old majority still runs behind a
    /// partition, it continues to grant locks. New fences are higher than all old ones.
    /// The runs of jobs are forgotten.
    ///
    /// # Errors
    ///
    /// Fails if the council still works, or if this node has no state folder.
    pub async fn recover(&self) -> Result<(), Error> {
        founding::recover(self.node(), self.seat()).await
    }

    /// Asks all voters for their condition, and the leader for all holders and waiters.
    ///
    /// # Errors
    ///
    /// Fails if there is no council.
    pub async fn status(&self) -> Result<Status, Error> {
        let (mut status, mut next) = self.status_in_pages().await?;
        while let Some(page) = next {
            let Ok((held, rest)) = page.fetch().await else {
                return Ok(Status {
                    leader: None,
                    held: vec![],
                    runs: vec![],
                    jobs: vec![],
                    ..status
                });
            };
            status.held.extend(held);
            next = rest;
        }
        Ok(status)
    }

    /// Returns the [status](Council::status) with about 64 KiB of holders, and a way to the others.
    ///
    /// Each page shows its own moment. A lock that is held all the time appears exactly once.
    ///
    /// ```no_run
    /// # async fn example(council: mingle_council::Council) -> Result<(), mingle_council::Error> {
    /// let (status, mut next) = council.status_in_pages().await?;
    /// println!("{:?}", status.held);
    /// while let Some(page) = next {
    ///     let (held, rest) = page.fetch().await?;
    ///     println!("{held:?}");
    ///     next = rest;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if there is no council.
    pub async fn status_in_pages(&self) -> Result<(Status, Option<NextPage>), Error> {
        let (node, mut status) = (
            self.node(),
            Status { voters: vec![], leader: None, held: vec![], runs: vec![], jobs: vec![] },
        );
        let (roster, mut next) = (node.rosters.current()?, None);
        let greetings = node.hello_all(roster.voters).join_all().await;
        let working = greetings.iter().filter(|(_, condition)| condition.is_ok());
        let disks: JoinSet<_> =
            working.map(|(name, _)| slow_disk(Arc::clone(node), name.clone())).collect();
        for (name, mut condition) in greetings {
            if condition.as_ref().is_ok_and(|condition| condition.leads)
                && let Some(Ok((held, rest))) = node
                    .unless_blocked(&name, NextPage::first(node, roster.council, &name).fetch())
                    .await
                && let Ok(jobs) = self.jobs(roster.council, &name).await
            {
                status.runs = jobs.iter().map(|job| job.last.clone()).collect();
                status.jobs = jobs;
                (status.leader, status.held, next) = (Some(name.clone()), held, rest);
            } else if condition.as_ref().is_ok_and(|it| it.leads) && node.is_blocked(&name) {
                // The greeting has used an old connection. The search lets the other voters know.
                condition = Err(Problem::Unreachable(
                    "it leads, but accepts no new connections".to_owned(),
                ));
                node.locator.search();
            }
            status.voters.push(VoterStatus { name, problem: condition.err(), slow_disk: None });
        }
        let slow = BTreeMap::from_iter(disks.join_all().await.into_iter().flatten());
        for voter in &mut status.voters {
            voter.slow_disk = slow.get(&voter.name).copied();
        }
        // One round without an answer proves nothing, because this process may have been paused.
        let problems = status.voters.iter().filter_map(|voter| voter.problem.as_ref());
        let unable = problems.filter(|it| !matches!(it, Problem::Unreachable(_))).count();
        if status.leader.is_some() || 2 * unable >= status.voters.len() {
            node.locator.note_majority(status.leader.is_some());
        }
        status.voters.sort_by(|one, other| one.name.cmp(&other.name));
        Ok((status, next))
    }

    /// Returns the time that a write takes, if this node votes and its disk is too slow for that. An idle disk
    /// is tested first, which takes up to 3 s if it is slow.
    ///
    /// ```no_run
    /// # async fn example(council: mingle_council::Council) {
    /// if let Some(time) = council.check_disk().await {
    ///     eprintln!("a write takes {time:?}, so do not restart another voter now");
    /// }
    /// # }
    /// ```
    pub async fn check_disk(&self) -> Option<Duration> {
        self.seat().voter().ok()?.check_disk().await
    }

    /// Returns this node's part in the council, without any request.
    #[must_use]
    pub fn local(&self) -> LocalStatus {
        self.0.local()
    }
}

impl Participant for CloseOnDrop {
    fn report(&self, stats: &mut Stats) {
        metrics::report(&self.local(), stats);
    }
}

impl CloseOnDrop {
    fn local(&self) -> LocalStatus {
        let (node, mut status) = (&self.node, LocalStatus::default());
        status.voters = node.rosters.all().iter().flat_map(|it| names(&it.voters)).collect();
        if let Err(error @ Error::SeveralCouncils { .. }) = node.rosters.current() {
            status.warnings.push(error.to_string());
            status.has_several = true;
        }
        status.has_missed_majority = node.locator.has_missed_majority();
        match self.server.seat.voter() {
            Ok(voter) if voter.is_only_enlisted(node) => {}
            Ok(voter) => {
                (status.votes, status.leads) = (true, voter.leads());
                status.lacks_leader = voter.lacks_leader();
                (status.last_write, status.slow_disk) = (voter.last_write(), voter.slow_disk());
                (status.holders, status.waiters) = voter.state.counts();
            }
            Err(Problem::NotAVoter) => {}
            Err(problem) => {
                status.warnings.push(format!("this member {problem}"));
                status.problem = Some(problem);
            }
        }
        status
    }
}

/// Returns the voter and the time of its writes, if it reports a slow disk.
async fn slow_disk(node: Arc<Node>, voter: String) -> Option<(String, Duration)> {
    if node.lacks(&voter, 5) {
        return None;
    }
    match node.request(&voter, Request::Disk, 2 * EVIDENCE).await {
        Ok(Response::Disk(time)) => Some((voter, time?)),
        Ok(_) | Err(_) => None,
    }
}

impl fmt::Debug for Council {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Council").field("node", &self.node().cluster.name()).finish_non_exhaustive()
    }
}
