use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use mingle_wire::State;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::Cluster;
use crate::addresses::join_address::ResolveError;
use crate::disk::state::StateFile;
use crate::driver::Command;
use crate::history::conflicts::NatMember;
use crate::history::event::Conflict;
use crate::history::rest::{Rest, RestGuard};
use crate::refusals::{self, Refused};
use crate::replication::{Replica, Status, metrics};
use crate::shared::Shared;
use crate::stats::Stats;
use crate::streams::routes::BrokenLink;
use crate::transport::ReceiveBuffer;

/// Statistics and warnings for operators.
impl Cluster {
    /// Returns all counters, gauges and histograms, including those of open features such as stores
    /// and services. After a stop, the node's own have their last values.
    pub async fn stats(&self) -> Stats {
        let mut stats = self.stats_of_node().await;
        self.layers.features.all().iter().rev().for_each(|it| it.report(&mut stats));
        metrics::report(&self.replicas(), &mut stats);
        stats
    }

    /// Returns the statistics without those of features, so it never waits for their locks. This is for
    /// mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub async fn stats_of_node(&self) -> Stats {
        let Shared { traffic, lifetime, .. } = &*self.node.shared;
        traffic.packets.count_dropped(&traffic.tallies).await;
        let (reply, answer) = oneshot::channel();
        if self.node.commands.send(Box::new(Command::Stats(reply))).await.is_ok()
            && let Ok(stats) = answer.await
        {
            return stats;
        }
        lifetime.stopped.wait().await;
        lifetime.last_stats()
    }

    /// Returns the address of another node that uses this node's name, if there is one. Members
    /// that know both refuse the one that came second.
    #[must_use]
    pub fn conflicting_node(&self) -> Option<SocketAddr> {
        self.node.shared.published.conflicts.conflicting_node()
    }

    /// Returns the [conflicting node](Self::conflicting_node) if the members know only that node.
    /// This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    #[must_use]
    pub fn name_holder(&self) -> Option<SocketAddr> {
        self.node.shared.published.conflicts.name_holder()
    }

    /// Follows whether a probe has failed and no member has responded since. `mingle-services` uses
    /// this to fail open. It may change with any version.
    #[doc(hidden)]
    #[must_use]
    pub fn isolation(&self) -> watch::Receiver<bool> {
        self.node.shared.published.isolation.subscribe()
    }

    /// Returns the live members whose link to this node is broken, ordered by name.
    ///
    /// The node tests a link when the member misses a response, and routes around a fault. A link that
    /// nothing uses can stay broken unnoticed. Only links to mingle 0.6 and later are tested.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mingle::monitoring::Connections;
    ///
    /// let cluster = mingle::Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
    /// for link in cluster.broken_links() {
    ///     match link.connections {
    ///         Connections::Relayed(relay) => eprintln!("{relay} relays to {}", link.member),
    ///         Connections::Blocked => eprintln!("{} is unreachable", link.member),
    ///         _ => eprintln!("packets to {} are lost", link.member),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn broken_links(&self) -> Vec<BrokenLink> {
        self.node.shared.broken_links()
    }

    /// Requests a test of the link to a member. This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub fn doubt_link(&self, member: &str) {
        let Shared { published, traffic, .. } = &*self.node.shared;
        if let Some(member) = published.live_member(member).filter(|_| member != published.name) {
            traffic.routes.doubt(&member);
        }
    }

    /// Follows the members that neither packets nor connections reach directly. This is for mingle's own
    /// crates, and may change with any version.
    #[doc(hidden)]
    #[must_use]
    pub fn unreachable(&self) -> watch::Receiver<BTreeSet<Arc<str>>> {
        self.node.shared.traffic.routes.unreachable.subscribe()
    }

    /// Returns the node's health score. This is for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    #[must_use]
    pub fn health_score(&self) -> u32 {
        self.node.shared.published.timeline.health()
    }

    /// Returns the present rest, if this node stays out of the cluster because it kept failing and
    /// returning. It returns by itself when its network works again, or with [`Cluster::join`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = mingle::Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
    /// let readiness = match cluster.resting() {
    ///     Some(rest) => format!("not ready: {rest}"),
    ///     None => "ready".to_owned(),
    /// };
    /// assert_eq!(readiness, "ready");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn resting(&self) -> Option<Rest> {
        self.node.shared.published.rests.get(&self.node.shared.clock)
    }

    /// Keeps this node from resting until the guard is dropped, and ends a present rest within a
    /// probe interval. Use it while the others need this node even if it is unreliable, as they need
    /// a voter of the council.
    pub fn prevent_rest(&self) -> RestGuard {
        self.node.shared.published.rests.guard()
    }

    /// Returns the size of the socket's receive buffer; `None` if the transport does not report it.
    #[must_use]
    pub fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        self.node.shared.published.receive_buffer
    }

    /// Returns members behind NAT that can't be reached at the address they advertise, although
    /// their packets arrive from another address. They can't notice this themselves.
    #[must_use]
    pub fn behind_nat(&self) -> Vec<NatMember> {
        self.node.shared.published.conflicts.behind_nat()
    }

    /// Returns up to 256 hosts whose packets or streams were refused within the last five minutes
    /// because of another key, label or transport, or for their certificate or token. They are not
    /// members, but their operators may think so.
    #[must_use]
    pub fn refused(&self) -> Vec<Refused> {
        let mut refused = self.node.shared.traffic.refusals.recent();
        refused.extend(self.node.shared.traffic.packets.refused());
        refused.retain(|it| !(it.is_key_mismatch() && self.may_have_late_messages(it.from)));
        refused.truncate(refusals::MAX_SOURCES);
        refused
    }

    /// Returns `true` if a host's messages may have waited for a broken link while their key was removed. A
    /// member that still used the key would not stay alive.
    fn may_have_late_messages(&self, host: IpAddr) -> bool {
        let Shared { published, traffic, .. } = &*self.node.shared;
        // The connection gives up within one such period, and the refusal is reported for another.
        if traffic.sealer.last_removal().is_none_or(|at| at.elapsed() >= 2 * refusals::RECENT) {
            return false;
        }
        let mut members = published.timeline.members();
        members.retain(|it| it.address().ip() == host.to_canonical());
        !members.is_empty()
            && members.iter().all(|it| it.state == State::Alive && it.name() != published.name)
    }

    /// Returns the seeds whose last lookup has failed, each with the error.
    #[must_use]
    pub fn unresolved_seeds(&self) -> BTreeMap<String, ResolveError> {
        self.node.shared.lifetime.seeds.unresolved()
    }

    /// Returns up to 64 names that two nodes claimed within the last five minutes. A conflict ends
    /// sooner if the port of the second node is closed.
    #[must_use]
    pub fn conflicts(&self) -> Vec<Conflict> {
        self.node.shared.published.conflicts.recent(Instant::now())
    }

    /// Returns the size and the condition of each open store, and of kept messages once there are any.
    #[must_use]
    pub fn replicas(&self) -> Vec<Status> {
        self.layers.replicas.statuses()
    }

    /// Reads the open replica with this [name](Status::name), and blocks its writes meanwhile. This is
    /// for mingle's own crates, and may change with any version.
    #[doc(hidden)]
    pub fn read_replica<T>(&self, name: &str, read: impl FnOnce(&Replica) -> T) -> Option<T> {
        let core = self.layers.replicas.cores().into_iter().find(|core| core.name == name)?;
        let state = core.lock();
        Some(read(state.machine.replica()))
    }

    /// Returns the file of [`Builder::state`](crate::Builder::state) and its condition; `None` for
    /// a node without one.
    #[must_use]
    pub fn state_file(&self) -> Option<StateFile> {
        self.state_file.as_ref().map(|state| state.get())
    }
}
