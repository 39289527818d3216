//! Asks members whether the keys of a reload would lock the agent out.
//!
//! A stale file and the replacement of a stolen key both bring a key that no member accepts. They differ
//! in that the replacement is in the files of all members, and has never been in use. Only fingerprints
//! travel, because the current key may be the stolen one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use mingle::messaging::{Call, CallError, CodecRequest, NotSent, OnlyPostcard};
use mingle::monitoring::Path;
use mingle::sync::lock;
use mingle::{Cluster, Key, Keyring, Member, State};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::Agent;
use super::findings::names;
use super::reload::Source;
use crate::exit::Failure;

/// The first dialect in which agents answer a [`Proposal`].
const DIALECT: u8 = 5;
const MAX_ASKED: usize = 16;
/// The time for a verdict. `mingle reload` waits 10 s.
const WITHIN: Duration = Duration::from_secs(6);
/// The time that a member may spend on reading its settings. It must not seem silent for that.
const READING: Duration = Duration::from_secs(3);
const MAX_RETIRED: usize = 256;

/// The fingerprints of a keyring. The first key encrypts.
#[derive(Serialize, Deserialize)]
struct Proposal(Vec<u32>);

impl CodecRequest for Proposal {
    const NAME: &'static str = "mingle/key-check";
    type Response = Verdict;
    type Codec = OnlyPostcard;
}

/// It is sent with postcard, so new variants go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Verdict {
    /// The member can communicate with an agent that has these keys.
    Accepts,
    /// It cannot, and it has used the first key before.
    Retired,
    /// It can after its own reload.
    Prepared,
    Rejects,
    /// It responds, but cannot be asked.
    Unknown,
}

impl Proposal {
    fn of<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Self {
        Self(keys.into_iter().map(Key::fingerprint).collect())
    }

    /// Returns whether each side can decrypt what the other side encrypts.
    fn fits(&self, other: &Self) -> bool {
        let reads = |one: &Self, other: &Self| other.0.first().is_some_and(|it| one.0.contains(it));
        reads(self, other) && reads(other, self)
    }
}

/// The fingerprints of the keys with which the agent has stopped encrypting, the oldest first.
#[derive(Default)]
pub struct Retired(Mutex<VecDeque<u32>>);

impl Retired {
    /// Replaces the keys of the node.
    pub(super) fn switch(&self, cluster: &Cluster, ring: Keyring) -> Result<(), Failure> {
        let old = cluster.list_keys().first().map(Key::fingerprint);
        let new = ring.primary().map(Key::fingerprint);
        cluster.set_keyring(ring).map_err(|error| Failure::Failed(error.to_string()))?;
        let mut retired = lock(&self.0);
        retired.retain(|&key| Some(key) != new);
        retired.extend(old.filter(|_| old != new));
        if retired.len() > MAX_RETIRED {
            retired.pop_front();
        }
        Ok(())
    }

    fn has_first_of(&self, proposal: &Proposal) -> bool {
        proposal.0.first().is_some_and(|key| lock(&self.0).contains(key))
    }
}

/// Fails if a member that responds now would stop responding with these keys. Silent members have no
/// say: the agent may be locked out already, or they may have switched first.
pub(super) async fn check(agent: &Agent, ring: &Keyring) -> Result<(), Failure> {
    let (new, held) = (Proposal::of(ring.iter()), Proposal::of(&agent.cluster.list_keys()));
    if new.0.first() == held.0.first() && held.0.iter().all(|key| new.0.contains(key)) {
        return Ok(());
    }
    let is_stale = !new.fits(&held) && agent.retired_keys.has_first_of(&new);
    let mut peers = agent.cluster.members();
    peers.retain(|it| it.state == State::Alive && it.name() != agent.cluster.name());
    fastrand::shuffle(&mut peers);
    peers.sort_by_key(|member| !can_be_asked(member));
    peers.truncate(MAX_ASKED);
    peers.retain(|member| is_stale || can_be_asked(member));
    let verdicts = join_all(peers.iter().map(|member| ask(agent, member, &new))).await;
    let verdicts = peers.iter().zip(verdicts).filter_map(|(it, said)| Some((it.name(), said?)));
    judge(verdicts.collect(), is_stale).map_err(Failure::Failed)
}

fn can_be_asked(member: &Member) -> bool {
    member.versions().dialect() >= Some(DIALECT)
}

/// Returns `None` if the member is silent.
async fn ask(agent: &Agent, member: &Member, proposal: &Proposal) -> Option<Verdict> {
    if !can_be_asked(member) {
        let path = agent.paths.test(member.name(), WITHIN).await;
        return (!matches!(path, Path::Silent | Path::Congested)).then_some(Verdict::Unknown);
    }
    match agent.cluster.request(member.name(), proposal).within(WITHIN).await {
        Ok(verdict) => Some(verdict),
        Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. }) => Some(Verdict::Unknown),
        Err(_) => None,
    }
}

/// `is_stale` is `true` if this agent has retired the first key itself.
fn judge(mut verdicts: Vec<(&str, Verdict)>, is_stale: bool) -> Result<(), String> {
    let is_stale = is_stale || verdicts.iter().any(|(_, it)| *it == Verdict::Retired);
    verdicts
        .retain(|(_, it)| if is_stale { *it != Verdict::Accepts } else { *it == Verdict::Rejects });
    if verdicts.is_empty() {
        return Ok(());
    }
    verdicts.sort_unstable_by_key(|(name, _)| *name);
    let members = names(verdicts.iter().map(|(name, _)| name));
    let (why, fix) = if is_stale {
        ("are outdated, and", "restore the cluster's current keyring or passphrase")
    } else {
        (
            "are not in use elsewhere, and",
            "restore the cluster's current keyring or passphrase, or to replace a compromised key, \
             put the new one on all members before you reload any",
        )
    };
    Err(format!(
        "nothing was reloaded, because the configured encryption keys {why} would cut this agent off \
         from {members}; {fix} (a restart applies the configured keys without this check)"
    ))
}

/// Answers members until the node stops.
pub(super) fn answer_members(agent: Arc<Agent>) -> impl Future<Output = ()> {
    let proposals = agent.cluster.requests::<Proposal>();
    async move {
        // A copy, because agents that reload concurrently hold this lock while they ask each other.
        let source = agent.changing.lock().await.settings.as_ref().map(|(it, _)| it.clone());
        // Deriving keys from a passphrase takes much memory.
        let reader = Semaphore::new(1);
        let (agent, source, reader) = (&*agent, source.as_ref(), &reader);
        let answer = |call: Call<Proposal>| async move {
            let verdict = verdict(agent, source, reader, &call).await;
            // This fails if the member has given up.
            let _ = call.respond(&verdict);
        };
        proposals.for_each_concurrent(4 * MAX_ASKED, answer).await;
    }
}

async fn verdict(
    agent: &Agent,
    source: Option<&Source>,
    reader: &Semaphore,
    proposal: &Proposal,
) -> Verdict {
    if proposal.fits(&Proposal::of(&agent.cluster.list_keys())) {
        return Verdict::Accepts;
    } else if agent.retired_keys.has_first_of(proposal) {
        return Verdict::Retired;
    }
    let configured = async {
        let _permit = reader.acquire().await;
        source?.next_plan().await?.ok()?.keyring
    };
    match timeout(READING, configured).await {
        Ok(Some(ring)) if proposal.fits(&Proposal::of(ring.iter())) => Verdict::Prepared,
        _ => Verdict::Rejects,
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Accepts, Prepared, Rejects, Retired, Unknown};
    use super::*;

    #[test]
    fn only_a_responding_member_that_would_be_lost_stops_a_reload() {
        let cases: [(&[Verdict], bool, Option<&str>); 7] = [
            (&[], true, None),
            (&[Accepts], true, None),
            (&[Accepts, Prepared, Unknown], false, None),
            (&[Prepared, Rejects], false, Some("from b;")),
            (&[Prepared, Retired], false, Some("from a, b;")),
            (&[Accepts, Prepared], true, Some("from b;")),
            (&[Unknown], true, Some("outdated")),
        ];
        for (verdicts, is_stale, expected) in cases {
            let named = ["a", "b", "c"].into_iter().zip(verdicts.iter().copied()).collect();
            match (judge(named, is_stale), expected) {
                (Ok(()), None) => {}
                (Err(error), Some(words)) if error.contains(words) => {}
                (result, _) => panic!("{verdicts:?}, {is_stale}: {result:?}"),
            }
        }
    }
}
