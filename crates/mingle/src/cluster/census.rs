//! The one definition of everybody.

use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::Cluster;
use crate::driver::Command;
use crate::history::member::Member;
use crate::history::roll::{Entries, Entry, MAX_ENTRIES};
use crate::messaging::{CodecRequest, OnlyPostcard, Requests, Target};
use crate::random::entropy;

/// Everybody: all members that have joined, until they leave or an operator [removes](Cluster::force_leave) them.
///
/// [`Cluster::members`] can be fewer, because it starts empty in each run and drops dead members after a while.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
/// let census = mingle::join::Census::take(&node).await?;
/// if let Some(name) = census.missing().next() {
///     println!("the migration waits for {name:?}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Census {
    /// The members that are alive or suspect, including this node.
    pub live: Vec<Arc<Member>>,
    /// The members that count as dead.
    pub dead: Vec<Arc<Member>>,
    /// The names of those that are not in the view, whose tags are therefore unknown.
    pub absent: Vec<Arc<str>>,
}

/// The node has seeds and has met no member, so it does not know who is in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this member has not joined its cluster yet, so it does not know the others; wait until one of its seeds answers, or remove those"
)]
#[non_exhaustive]
pub struct NotJoined;

/// Asks for all members that a peer knows, unless they have this checksum. Since dialect 3.
#[derive(Serialize, Deserialize)]
pub(crate) struct RollCall(u32);

impl CodecRequest for RollCall {
    const NAME: &'static str = "mingle/census";
    type Response = Entries;
    type Codec = OnlyPostcard;
}

const WITHIN: Duration = Duration::from_secs(2);
/// The most members that are asked. Each passes on what it has learned from others.
const MAX_ASKED: usize = 16;

impl Census {
    /// Returns what this node knows, also from its [state folder](crate::Builder::state).
    #[must_use]
    pub fn local(cluster: &Cluster) -> Self {
        let (view, roll) = cluster.node.shared.published.timeline.everybody();
        let (live, dead) = view
            .into_iter()
            .filter(|member| member.state != State::Left)
            .partition(|member| member.state.is_live());
        let absent =
            roll.into_iter().filter(|(_, entry)| !entry.has_left).map(|(name, _)| name).collect();
        Self { live, dead, absent }
    }

    /// Adds what up to 16 other members know, which takes at most 2 s. Agents answer, and so do programs
    /// that have a [`Serf`](crate::serf::Serf).
    ///
    /// # Errors
    ///
    /// Fails if the node has not joined yet.
    pub async fn take(cluster: &Cluster) -> Result<Self, NotJoined> {
        Self::take_from(cluster, MAX_ASKED).await
    }

    /// Does the same as [`Census::take`], and asks so many members.
    ///
    /// # Errors
    ///
    /// Fails if the node has not joined yet.
    pub async fn take_from(cluster: &Cluster, members: usize) -> Result<Self, NotJoined> {
        let mut able = cluster.node.shared.published.live_others();
        able.retain(|member| member.versions().dialect() >= Some(3));
        let start = entropy().map_or(0, usize::from_ne_bytes).checked_rem(able.len()).unwrap_or(0);
        able.rotate_left(start);
        // Neighbours by name are often of the same age.
        let asked = able.iter().step_by((able.len() / members.max(1)).max(1)).take(members);
        let to = Target::members(asked.map(|member| member.name()));
        let mut answers =
            cluster.request_all(to, &RollCall(checksum(&entries(cluster)))).within(WITHIN);
        // A node that has stopped takes no commands, and fails whatever the caller does next.
        while let Some(answer) = answers.next().await {
            let mut entries = answer.result.unwrap_or_default();
            entries.retain(|(name, entry)| is_valid(name, entry) && cluster.member(name).is_none());
            entries.truncate(2 * MAX_ENTRIES);
            let _ = cluster.node.command(Command::Enrol(entries)).await;
        }
        let (reply, awaits_seeds) = oneshot::channel();
        let _ = cluster.node.command(Command::AwaitsSeeds(reply)).await;
        if awaits_seeds.await == Ok(true) { Err(NotJoined) } else { Ok(Self::local(cluster)) }
    }

    /// Returns the names of the dead and the absent members.
    pub fn missing(&self) -> impl Iterator<Item = &str> {
        self.dead.iter().map(|member| member.name()).chain(self.absent.iter().map(|name| &**name))
    }
}

/// Returns all members that the node knows, including those that have left.
fn entries(cluster: &Cluster) -> Entries {
    let (view, roll) = cluster.node.shared.published.timeline.everybody();
    view.iter().map(|member| (member.name().into(), Entry::of(member))).chain(roll).collect()
}

/// Those that have left count too. The state file lacks them, so a node must learn them again after a restart.
fn checksum(entries: &Entries) -> u32 {
    let sum = |(name, entry): &(Arc<str>, Entry)| {
        let mut hasher = crc32fast::Hasher::new_with_initial(entry.has_left.into());
        hasher.update(name.as_bytes());
        // The sums of similar names would cancel each other out.
        hasher.finalize().wrapping_mul(0x9e37_79b1).swap_bytes()
    };
    entries.iter().map(sum).fold(0, u32::wrapping_add)
}

/// Returns `false` for an entry that would make the state file invalid.
fn is_valid(name: &str, entry: &Entry) -> bool {
    (1..=usize::from(u8::MAX)).contains(&name.len())
        && Incarnation::new(entry.incarnation.get()).is_some()
}

/// Answers other members until the node stops.
pub(crate) async fn answer(cluster: Cluster, mut calls: Requests<RollCall>) {
    while let Some(call) = calls.next().await {
        let mut entries = entries(&cluster);
        if call.0 == checksum(&entries) {
            entries.clear();
        }
        // This fails if the member has stopped waiting.
        let _ = call.respond(&entries);
    }
}
