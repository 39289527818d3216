//! The one definition of everybody.

use std::collections::BTreeMap;
use std::net::SocketAddr;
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
/// An [ephemeral](crate::Builder::ephemeral) member also stops counting once it has been dead for its grace period.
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
    /// The names of up to 1,024 ephemeral members whose grace period has ended within the last day.
    /// They no longer count, although they may only be partitioned.
    pub expired: Vec<Arc<str>>,
    /// The dead and the absent members.
    missing: BTreeMap<Arc<str>, Entry>,
    /// The asked members, and this node, if they have reached none of their seeds. Others can join such a
    /// member, so all live members may be newcomers that do not know the rest of their cluster.
    pub(crate) stranded: Vec<Arc<str>>,
    /// The live members that were silent or have only just joined, unless enough others have responded.
    /// They may know further members.
    pub(crate) unheard: Vec<Arc<str>>,
}

/// The node has seeds and has met no member, so it does not know who is in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this member has not joined its cluster yet, so it does not know the others; wait until one \
     of its seeds responds, or remove the seeds"
)]
#[non_exhaustive]
pub struct NotJoined;

/// Asks for all members that a peer knows. If they have this checksum, it sends only the missing ones,
/// whose downtime may be news. Since dialect 4.
#[derive(Serialize, Deserialize)]
pub(crate) struct RollCall(u32);

impl CodecRequest for RollCall {
    const NAME: &'static str = "mingle/census/2";
    type Response = Roll;
    type Codec = OnlyPostcard;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Roll {
    misses_seeds: bool,
    entries: Entries,
}

/// The [`RollCall`] of dialect 3, which knows no ephemeral members and sends nothing for the same checksum.
#[derive(Serialize, Deserialize)]
pub(crate) struct OldRollCall(u32);

impl CodecRequest for OldRollCall {
    const NAME: &'static str = "mingle/census";
    type Response = Vec<(Arc<str>, OldEntry)>;
    type Codec = OnlyPostcard;
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct OldEntry {
    address: SocketAddr,
    incarnation: Incarnation,
    has_left: bool,
}

const WITHIN: Duration = Duration::from_secs(2);
/// The most members that are asked. Each passes on what it has learned from others.
const MAX_ASKED: usize = 16;

impl Census {
    /// Returns what this node knows, also from its [state folder](crate::Builder::state).
    #[must_use]
    pub fn local(cluster: &Cluster) -> Self {
        let (view, gone) = cluster.node.shared.published.timeline.everybody();
        let expired = gone.iter().filter(|(_, entry)| entry.has_expired());
        let expired = expired.map(|(name, _)| Arc::clone(name)).collect();
        let missing: BTreeMap<_, _> = gone.into_iter().filter(|(_, it)| it.counts()).collect();
        let is_in_view = |name: &str| view.binary_search_by(|it| it.name().cmp(name)).is_ok();
        let absent = missing.keys().filter(|name| !is_in_view(name)).cloned().collect();
        let (live, mut dead): (Vec<_>, Vec<_>) =
            view.into_iter().partition(|member| member.state.is_live());
        dead.retain(|member| missing.contains_key(member.name()));
        Self { live, dead, absent, expired, missing, stranded: Vec::new(), unheard: Vec::new() }
    }

    /// Adds what up to 16 other members know, and waits for silent ones for 2 s or several round trips. Agents
    /// answer, and so do programs that have a [`Serf`](crate::serf::Serf).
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
        let within = WITHIN.max(cluster.allowance(asked.clone().map(|it| it.name())));
        let (current, old): (Vec<_>, Vec<_>) =
            asked.partition(|member| member.versions().dialect() >= Some(4));
        let named =
            |members: Vec<&Arc<Member>>| Target::members(members.iter().map(|it| it.name()));
        let (current, old) = (named(current), named(old));
        let known = entries(cluster);
        let (call, old_call) = (RollCall(checksum(&known)), OldRollCall(old_checksum(&known)));
        drop(known);
        let (mut stranded, mut heard, mut heard_old) = (Vec::new(), Vec::new(), Vec::new());
        let from_current = async {
            let mut answers = cluster.request_all(current, &call).stall_timeout(within);
            while let Some(answer) = answers.next().await {
                let Ok(roll) = answer.result else { continue };
                heard.push(Arc::clone(&answer.member));
                if roll.misses_seeds {
                    stranded.push(answer.member);
                }
                enrol(cluster, roll.entries).await;
            }
        };
        let from_old = async {
            let mut answers = cluster.request_all(old, &old_call).stall_timeout(within);
            while let Some(answer) = answers.next().await {
                let Ok(entries) = answer.result else { continue };
                heard_old.push(answer.member);
                let entries = entries.into_iter().map(|(name, it)| {
                    (
                        name,
                        Entry { has_left: it.has_left, ..Entry::new(it.address, it.incarnation) },
                    )
                });
                enrol(cluster, entries.collect()).await;
            }
        };
        tokio::join!(from_current, from_old);
        let (reply, awaits_seeds) = oneshot::channel();
        let _ = cluster.node.command(Command::AwaitsSeeds(reply)).await;
        if awaits_seeds.await == Ok(true) {
            return Err(NotJoined);
        }
        if misses_seeds(cluster).await {
            stranded.push(cluster.name().into());
        }
        let mut census = Self { stranded, ..Self::local(cluster) };
        heard.append(&mut heard_old);
        if heard.len() < members / 2 {
            heard.push(cluster.name().into());
            let able = census.live.iter().filter(|it| it.versions().dialect() >= Some(3));
            census.unheard =
                able.map(|it| Arc::from(it.name())).filter(|name| !heard.contains(name)).collect();
        }
        Ok(census)
    }

    /// Returns the names of the dead and the absent members.
    pub fn missing(&self) -> impl Iterator<Item = &str> {
        self.dead.iter().map(|member| member.name()).chain(self.absent.iter().map(|name| &**name))
    }

    /// Returns how long a dead or absent member is known to have been down; `None` for other names.
    /// If no member has seen it die, the time counts from the restart after which it was missing.
    #[must_use]
    pub fn downtime(&self, name: &str) -> Option<Duration> {
        self.missing.get(name).map(|entry| entry.downtime)
    }

    /// Returns the names of the dead and the absent members that are not [ephemeral](crate::Builder::ephemeral),
    /// in order.
    pub fn missing_permanent(&self) -> impl Iterator<Item = &str> {
        self.missing.iter().filter(|(_, entry)| entry.grace.is_none()).map(|(name, _)| &**name)
    }
}

impl Cluster {
    /// Returns `true` if the node has known other members, and all of them have left or expired.
    #[doc(hidden)]
    #[must_use]
    pub fn is_last(&self) -> bool {
        let mut others = entries(self);
        others.retain(|(name, _)| **name != *self.name());
        !others.is_empty() && others.iter().all(|(_, entry)| !entry.counts())
    }
}

async fn misses_seeds(cluster: &Cluster) -> bool {
    let (reply, misses_seeds) = oneshot::channel();
    !cluster.node.shared.lifetime.joined.is_set()
        && cluster.node.command(Command::MissesSeeds(reply)).await.is_ok()
        && misses_seeds.await == Ok(true)
}

/// Passes the response of a peer to the driver.
async fn enrol(cluster: &Cluster, mut entries: Entries) {
    let is_news = |name: &str, entry: &Entry| {
        cluster.member(name).is_none_or(|member| entry.has_left && member.state == State::Dead)
    };
    entries.retain(|(name, entry)| is_valid(name, entry) && is_news(name, entry));
    // The limit must not cut off permanent members.
    entries.sort_by_key(|(_, entry)| entry.grace.is_some());
    entries.truncate(3 * MAX_ENTRIES);
    // A node that has stopped takes no commands, and fails whatever the caller does next.
    let _ = cluster.node.command(Command::Enrol(entries)).await;
}

/// Returns all members that the node knows, including those that have left or expired.
fn entries(cluster: &Cluster) -> Entries {
    let (view, gone) = cluster.node.shared.published.timeline.everybody();
    let live = view.iter().filter(|member| member.state.is_live());
    live.map(|member| (member.name().into(), Entry::of(member, Duration::ZERO)))
        .chain(gone)
        .collect()
}

fn checksum(entries: &Entries) -> u32 {
    let hash = |(name, entry): &(Arc<str>, Entry)| {
        let flags = [entry.has_expired(), entry.grace.is_some(), entry.has_left];
        hash(name, flags.into_iter().fold(0, |bits, flag| bits << 1 | u32::from(flag)))
    };
    entries.iter().map(hash).fold(0, u32::wrapping_add)
}

/// Returns the checksum of dialect 3.
fn old_checksum(entries: &Entries) -> u32 {
    entries.iter().map(|(name, it)| hash(name, it.has_left.into())).fold(0, u32::wrapping_add)
}

fn hash(name: &str, flags: u32) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(flags);
    hasher.update(name.as_bytes());
    // The sums of similar names would cancel each other out.
    hasher.finalize().wrapping_mul(0x9e37_79b1).swap_bytes()
}

/// Returns `false` for an entry that would make the state file invalid.
fn is_valid(name: &str, entry: &Entry) -> bool {
    (1..=usize::from(u8::MAX)).contains(&name.len())
        && Incarnation::new(entry.incarnation.get()).is_some()
}

/// Answers other members until the node stops.
pub(crate) async fn answer(
    cluster: Cluster,
    mut calls: Requests<RollCall>,
    mut old_calls: Requests<OldRollCall>,
) {
    loop {
        // Responding fails if the member has stopped waiting.
        tokio::select! {
            Some(call) = calls.next() => {
                // In this order, a node that has just reached a seed also lists that seed.
                let misses_seeds = misses_seeds(&cluster).await;
                let response = Roll { misses_seeds, entries: response(&cluster, call.0) };
                let _ = call.respond(&response);
            }
            Some(call) = old_calls.next() => {
                let response = old_response(&cluster, call.0);
                let _ = call.respond(&response);
            }
            else => return,
        }
    }
}

fn response(cluster: &Cluster, known: u32) -> Entries {
    let mut entries = entries(cluster);
    if known == checksum(&entries) {
        entries.retain(|(_, entry)| entry.counts() && !entry.downtime.is_zero());
    }
    entries
}

fn old_response(cluster: &Cluster, known: u32) -> Vec<(Arc<str>, OldEntry)> {
    let entries = entries(cluster);
    if known == old_checksum(&entries) {
        return Vec::new();
    }
    // The caller would wait for an expired member for ever, and expiry must not be reported as a leave.
    let entries = entries.into_iter().filter(|(_, entry)| !entry.has_expired());
    let convert = |(name, Entry { address, incarnation, has_left, .. })| {
        (name, OldEntry { address, incarnation, has_left })
    };
    entries.map(convert).collect()
}
