use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::RequestError;
use tokio::sync::oneshot;

use super::Cluster;
use super::builder::Builder;
use super::shutdown::report::Unfinished;
use crate::addresses::join_address::ResolveError;
use crate::driver::{Command, join_attempts};
use crate::error::{ForgetError, LeaveError, NotSaved, SendError};
use crate::events::{Events, Wait, Why};
use crate::history::member::Member;
use crate::history::recent::History;
use crate::history::stop::StopReason;
use crate::host::runtime::{sleep, timeout};
use crate::join::admission::{self, Joiners};
use crate::join::report::JoinReport;
use crate::user_messages::BroadcastReceipt;

/// Starting a node, and reading its view of the cluster.
impl Cluster {
    /// Creates a builder for a node with this name, which must be unique in the cluster.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(Some(name.into()))
    }

    /// Creates a builder for a node whose name is the name of the host and a random suffix.
    pub fn builder_unnamed() -> Builder {
        Builder::new(None)
    }

    /// Returns the name of this node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.node.shared.published.name
    }

    /// Returns the address on which this node receives packets and streams.
    ///
    /// This is the wildcard address if the node is bound to all addresses. Other members use the
    /// [`Member::address`] of [`Cluster::local`].
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.node.shared.published.local_addr
    }

    /// Returns the time since the node started, by a monotonic clock. On Linux it includes the time
    /// that the machine was suspended.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.node.shared.clock.now().since(mingle_proto::Instant::ORIGIN)
    }

    /// Returns this node as a member.
    #[must_use]
    pub fn local(&self) -> Arc<Member> {
        self.member(self.name())
            .expect("the local member is there from the start, and never reaped")
    }

    /// Returns all known members, ordered by name. They include the local node, and members that
    /// are dead or have left, until they are forgotten.
    #[must_use]
    pub fn members(&self) -> Vec<Arc<Member>> {
        self.node.shared.published.timeline.members()
    }

    /// Returns the member with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Arc<Member>> {
        self.node.shared.published.timeline.member(name)
    }

    /// Returns the round trip time of the last direct ping to this member.
    #[must_use]
    pub fn rtt(&self, name: &str) -> Option<Duration> {
        self.member(name)?.rtt()
    }

    /// Returns the typical round trip to the farthest of these members, for timers that trigger a failover.
    /// It is zero on a LAN. This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub fn round_trip(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Duration {
        self.live_peers(names).map(|it| it.round_trips.typical()).max().unwrap_or_default()
    }

    /// Returns the time to add to a timeout before giving up on a request to any of these members.
    /// It is zero on a LAN. This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub fn allowance(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Duration {
        self.live_peers(names).map(|it| it.round_trips.allowance()).max().unwrap_or_default()
    }

    fn live_peers(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> impl Iterator<Item = Arc<Member>> {
        let others = names.into_iter().filter(|name| name.as_ref() != self.name());
        others.filter_map(|name| self.node.shared.published.live_member(name.as_ref()))
    }

    /// Subscribes to events, beginning with a snapshot of all members. Further events are changes
    /// of members with their evidence, degraded links, name conflicts, and this node's own health.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::{Cluster, EventKind};
    ///
    /// let node = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let mut events = node.events();
    /// node.set_tags([("role", "db")]).await?;
    /// node.stop().await;
    /// while let Some(event) = events.next().await {
    ///     match &event.kind {
    ///         EventKind::Snapshot(members) => println!("{} members", members.len()),
    ///         EventKind::Member(change) => println!("{:?} {}", change.member.name(), change.change),
    ///         _ => println!("{event}"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(&self.node.shared)
    }

    /// Returns the last events, at most 256 of them and 256 KiB.
    #[must_use]
    pub fn history(&self) -> History {
        self.node.shared.published.timeline.history()
    }

    /// Returns the events that explain this node's view of a member. It works for the local node
    /// too, and returns `None` if nothing is known about the name.
    #[must_use]
    pub fn why(&self, name: &str) -> Option<Why> {
        Why::of(&self.node.shared, name)
    }

    /// Returns why a suspect is not dead yet, and for how long. `None` if the member is not a suspect.
    ///
    /// ```
    /// # async fn explain(cluster: mingle::Cluster) {
    /// if let Some(wait) = cluster.why_suspect("web-7").await {
    ///     println!("{:?} to go, because {}", wait.remaining, wait.reason);
    /// }
    /// # }
    /// ```
    pub async fn why_suspect(&self, name: &str) -> Option<Wait> {
        let (reply, answer) = oneshot::channel();
        let command = Command::WaitFor { name: name.to_owned(), reply };
        self.node.commands.send(Box::new(command)).await.ok()?;
        answer.await.ok()?
    }
}

/// Joining and leaving.
impl Cluster {
    /// Joins the cluster of the nodes at these addresses. Exchanges views with one after another.
    ///
    /// Each address is text in the form of [`JoinAddress`](crate::JoinAddress), a URL if members are
    /// reached by URL, or a value such as a [`SocketAddr`]. The default port is the port of this
    /// node, or 7946 if the system chose that port. If a name resolves to several addresses, all are
    /// tried. One success is enough to join the cluster. The report has the result of each address.
    ///
    /// A successful join also ends a [rest](Cluster::resting).
    pub async fn join<I>(&self, addresses: I) -> JoinReport
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        let targets = addresses.into_iter().map(|address| address.to_string()).collect();
        let commands = self.node.commands.downgrade();
        join_attempts::join(&commands, targets, &self.node.shared.lifetime.lookup).await
    }

    /// Replaces the seeds of [`Builder::seeds`]. The node contacts them now, and again whenever no
    /// live member is at one of them. It resolves names repeatedly. The seeds of registries stay.
    ///
    /// # Errors
    ///
    /// Fails if one of them is not an address. The node then keeps its old seeds.
    pub fn set_seeds<I>(&self, addresses: I) -> Result<(), ResolveError>
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        let seeds = addresses.into_iter().map(|address| address.to_string()).collect();
        self.node.shared.lifetime.seeds.set(seeds)
    }

    /// Subscribes to members that want to join through this node, so that the program can refuse them.
    ///
    /// Each join waits for the decision, but not longer than two seconds. A member that joins through
    /// another node does not ask this one.
    #[must_use]
    pub fn joiners(&self) -> Joiners {
        Joiners(self.node.shared.admission.joiners.subscribe(admission::JOINERS))
    }

    /// Waits until the node has joined a cluster: through a seed, a member from [`Builder::state`],
    /// or [`Cluster::join`]. It also counts if a seed makes contact first. Returns `false` if the node
    /// stops first.
    pub async fn joined(&self) -> bool {
        self.node.shared.lifetime.joined.wait().await
    }

    /// Waits while a new node is making its first attempts to reach its seeds and remembered members.
    /// This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub async fn first_contact(&self) {
        loop {
            let (reply, is_pending) = oneshot::channel();
            let _ = self.node.command(Command::ContactsSeeds(reply)).await;
            if is_pending.await != Ok(true) {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Tells all members that this node is on its way out, so that they stop sending it work. Call
    /// [`Cluster::leave`] when the work in progress is done.
    ///
    /// The node stays a member and still takes requests. Others see [`Member::is_leaving`], and
    /// choose it for a request to any one member only if no other member takes that. The
    /// announcement lasts until the node stops, and needs no room in the tags. Members of mingle 0.2
    /// or older, memberlist and Serf pass it on, but do not show it.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::{Cluster, EventKind};
    ///
    /// let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
    /// let db = Cluster::builder("db-1").bind("127.0.0.1:0").start().await?;
    /// assert!(db.join([web.local_addr()]).await.succeeded());
    /// let mut events = web.events();
    /// events.next().await; // the snapshot
    ///
    /// db.announce_leaving().await?;
    /// while let Some(event) = events.next().await {
    ///     if matches!(&event.kind, EventKind::Member(change) if change.member.is_leaving()) {
    ///         println!("{event}"); // "db-1" updated: it is leaving
    ///         break;
    ///     }
    /// }
    /// // Finish the work in progress here.
    /// db.leave().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the node has left or stopped, or if it runs with [`Mark::Plain`](crate::serf::Mark).
    pub async fn announce_leaving(&self) -> Result<(), LeaveError> {
        self.local().versions().leaving().ok_or(LeaveError::PlainMark)?;
        Ok(self.node.order(Command::AnnounceLeaving).await.ok_or(LeaveError::Stopped)??)
    }

    /// Leaves the cluster, so that other members see this node as left and not as failed.
    ///
    /// The call takes at most a second longer than `leave_timeout` (5 s). It first takes as many steps of a
    /// [graceful shutdown](crate::shutdown) as fit, and the receipt lists the rest. Use
    /// [`Cluster::shutdown`] to choose the time limit. Requests that no subscriber has taken are rejected
    /// immediately, so that their callers can try another member.
    ///
    /// It then waits until three live members have acknowledged the leave, or all if there are fewer. They
    /// inform the others. Serf agents first receive Serf's own leave message, which takes two gossip
    /// intervals. The node keeps answering pings until [`Cluster::stop`].
    ///
    /// Members see that the node [is leaving](Member::is_leaving) if it has services or recent callers,
    /// or if it has to wait. If you drop the future, the node continues to leave, and another call waits
    /// for the result.
    ///
    /// # Errors
    ///
    /// Fails if no member has acknowledged it, not even on a stream, if an earlier call has already
    /// returned, or if the node has stopped.
    pub async fn leave(&self) -> Result<LeaveReceipt, LeaveError> {
        self.leave_once().await
    }

    /// Marks a dead member as left, so that no member tries to reach it or counts it as failed. It
    /// can still come back. Has no effect on a member that has left already.
    ///
    /// Members that run memberlist keep it as dead until they forget it. An [absent](crate::join::Census::absent) member is
    /// [forgotten](Cluster::forget). With [`Builder::state`], the departure is on this node's disk when the call returns.
    ///
    /// # Errors
    ///
    /// Fails if the member is alive, suspect or unknown, if this node has left or stopped, or if it can't
    /// write its state.
    pub async fn force_leave(&self, name: impl Into<String>) -> Result<(), SendError> {
        let name = name.into();
        if self.node.shared.published.timeline.absent(&name).is_some() {
            self.node
                .order(|reply| Command::Forget { name, reply })
                .await
                .ok_or(SendError::Stopped)??;
        } else {
            let command = |reply| Command::ForceLeave { name, reply };
            self.node.order(command).await.ok_or(SendError::Stopped)??;
        }
        self.save_members().await.ok_or(SendError::Stopped)?.map_err(SendError::NotSaved)
    }

    /// Waits until the known members are on the disk; `None` if the node has stopped.
    async fn save_members(&self) -> Option<Result<(), NotSaved>> {
        let (reply, saved) = oneshot::channel();
        self.node.command(Command::SaveMembers(reply)).await.ok()?;
        // The caller's runtime may have no timers.
        let saved = self.node.run(async { timeout(SAVE_TIMEOUT, saved).await }).await?;
        let result = saved.unwrap_or(Ok(Err(io::ErrorKind::TimedOut))).ok()?;
        Some(result.map_err(|kind| NotSaved { kind }))
    }

    /// Removes a dead or left member from the views of all members now, instead of after
    /// `reap_time`. They no longer try to reach it, unless it is one of their seeds, and remove it from
    /// their state files.
    ///
    /// Each keeps a tombstone, so old gossip does not bring the member back, but a restart of the member does.
    /// The receipt counts the live members of mingle 0.3 or above that have confirmed it. Serf agents
    /// are asked to prune the member. Older mingle nodes mark it as left, and a member that is cut
    /// off now keeps it as it is.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::Cluster;
    ///
    /// let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
    /// let db = Cluster::builder("db-1").bind("127.0.0.1:0").start().await?;
    /// assert!(db.join([web.local_addr()]).await.succeeded());
    /// assert!(web.forget("db-1").await.is_err(), "it is alive");
    ///
    /// db.leave().await?;
    /// web.forget("db-1").await?;
    /// assert!(web.member("db-1").is_none());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`Cluster::force_leave`].
    pub async fn forget(&self, name: impl Into<String>) -> Result<BroadcastReceipt, ForgetError> {
        let name = name.into();
        let command = |reply| Command::Forget { name, reply };
        let result = self.node.order(command).await.ok_or(ForgetError::Stopped)?;
        let receipt = result.map_err(|error| match error {
            RequestError::NotDead { name, state: Some(state) } => ForgetError::Live { name, state },
            RequestError::NotDead { name, state: None } => ForgetError::Unknown { name },
            error => ForgetError::Request(error),
        })?;
        self.save_members().await.ok_or(ForgetError::Stopped)?.map_err(ForgetError::NotSaved)?;
        Ok(receipt)
    }

    /// Stops the node, and returns when all its tasks have ended and its sockets are closed.
    ///
    /// It does not wait for other members, so responses and writes in transit can be lost. [`Cluster::shutdown`]
    /// waits for them.
    pub async fn stop(&self) {
        self.node.shared.lifetime.request_stop(StopReason::Requested);
        self.stopped().await;
    }

    /// Waits until the node has stopped.
    pub async fn stopped(&self) {
        self.node.shared.lifetime.stopped.wait().await;
    }

    /// Returns why the node has stopped; `None` while it runs.
    ///
    /// ```
    /// use mingle::shutdown::StopReason;
    ///
    /// let runtime = tokio::runtime::Runtime::new()?;
    /// let cluster = runtime.block_on(mingle::Cluster::builder("a").bind("127.0.0.1:0").start())?;
    /// assert_eq!(cluster.stop_reason(), None);
    /// drop(runtime);
    /// assert_eq!(cluster.stop_reason(), Some(StopReason::RuntimeEnded));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        let lifetime = &self.node.shared.lifetime;
        lifetime.reason.get().copied().filter(|_| lifetime.stopped.is_set())
    }
}

/// The longest wait for the disk after a member was removed.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of leaving.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveReceipt {
    /// The members that have acknowledged that this node leaves: three, or all if there are fewer.
    pub confirmed: Vec<Arc<str>>,
    /// The steps of a graceful shutdown that did not finish in time.
    pub unfinished: Vec<Unfinished>,
}
