//! Hands the last writes of each replica to a member that stays.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::canvass::{Canvass, Goal, can_confirm};
use super::report::Unfinished;
use crate::cluster::Cluster;
use crate::cluster::census::Census;
use crate::driver::Command;
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, timeout_at};
use crate::replication::LastWrites;

/// The longest wait for members that had the replica, but no longer respond.
const OUTAGE: Duration = Duration::from_secs(30);

/// `was_alone` is `true` if no other member was alive when the departure began.
pub(super) async fn run(cluster: &Cluster, end: Instant, was_alone: bool) -> Vec<Unfinished> {
    let predecessors = cluster.layers.departure.predecessors();
    let mut tasks = JoinSet::new();
    for core in cluster.layers.replicas.cores() {
        let Some(writes) = LastWrites::of(&core, cluster.name(), &predecessors) else { continue };
        let (cluster, can_keep) = (cluster.clone(), was_alone || writes.has_file());
        tasks.spawn(async move {
            let is_safe = timeout_at(end, hand_over(&cluster, writes, can_keep)).await;
            (is_safe != Ok(true)).then(|| core.name.clone())
        });
    }
    let replicas = BTreeSet::from_iter(tasks.join_all().await.into_iter().flatten());
    replicas.into_iter().map(|replica| Unfinished::Writes { replica }).collect()
}

/// Returns `false` if writes are stranded. `can_keep` excuses that if the whole cluster shuts down.
async fn hand_over(cluster: &Cluster, mut writes: LastWrites, can_keep: bool) -> bool {
    let mut leaving = BTreeSet::<Arc<str>>::new();
    let mut give_up = Instant::now() + writes.search_time();
    loop {
        let stays = |member: &Member| {
            // The replica's own list of members can be behind the view.
            let present = cluster.node.shared.published.live_member(member.name());
            present.is_some_and(|it| !it.is_leaving() && !leaving.contains(it.name()))
        };
        if writes.has_taker(&stays) {
            give_up = Instant::now() + OUTAGE;
        } else if !writes.has_own {
            return true;
        }
        if !cluster.node.shared.published.live_others().iter().any(|it| stays(it)) {
            let is_last = !has_missing_members(cluster) && !awaits_seeds(cluster).await;
            return !writes.has_own || (is_last && can_keep && writes.stored().await);
        }
        if Instant::now() >= give_up {
            return false;
        }
        let Some(holders) = writes.request_holders(&stays).await else { return false };
        if holders.iter().any(|holder| !can_confirm(cluster, holder)) {
            return true;
        }
        // A holder may have begun to leave too. One that begins after this notice passes the writes on.
        let mut canvass = Canvass::new(cluster, &holders, Goal::OneThatStays);
        canvass.run(&[]).await;
        if canvass.confirmed.values().any(|&stays| stays) {
            return true;
        }
        leaving.extend(canvass.confirmed.into_keys());
    }
}

pub(super) fn has_missing_members(cluster: &Cluster) -> bool {
    Census::local(cluster).missing().next().is_some()
}

pub(super) async fn awaits_seeds(cluster: &Cluster) -> bool {
    let (reply, awaits_seeds) = oneshot::channel();
    let _ = cluster.node.command(Command::AwaitsSeeds(reply)).await;
    awaits_seeds.await != Ok(false)
}
