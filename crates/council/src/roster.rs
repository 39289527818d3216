//! The list of voters that gossip spreads. It tells clients whom to ask, and never counts as a vote.

use std::collections::BTreeMap;

use mingle::Cluster;
use mingle::replication::{OpenError, Replicator};
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::error::Error;

/// The names of voters by their ids. An id is random, and belongs to one council file.
pub(crate) type Voters = BTreeMap<u64, String>;

/// The voters of one council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    /// The random id of the council.
    pub(crate) council: u64,
    /// The index of the log entry with these voters.
    pub(crate) version: u64,
    pub(crate) voters: Voters,
}

pub(crate) fn names(voters: &Voters) -> Vec<String> {
    let mut names: Vec<String> = voters.values().cloned().collect();
    names.sort();
    names
}

/// The key of the fence from which the last recovered council counts. Its value is too short for a roster, so
/// all versions skip it in lists.
const FENCE: &str = "fence";

/// A replicated map with the roster of each council. Normally there is at most one.
#[derive(Debug)]
pub(crate) struct Rosters(pub(crate) Replicator);

impl Rosters {
    pub(crate) async fn open(cluster: &Cluster) -> Result<Self, OpenError> {
        Replicator::open(cluster, "council", "voters", 1 << 20).await.map(Self)
    }

    pub(crate) fn all(&self) -> Vec<Roster> {
        self.0.lock().list("").filter_map(|item| postcard::from_bytes(&item.value).ok()).collect()
    }

    /// Returns the only roster.
    pub(crate) fn current(&self) -> Result<Roster, Error> {
        let mut all = self.all();
        if all.len() > 1 {
            let voters = all.iter().map(|roster| names(&roster.voters)).collect();
            return Err(Error::SeveralCouncils { voters });
        }
        all.pop().ok_or(Error::NoCouncil)
    }

    pub(crate) fn publish(&self, roster: &Roster) {
        let value = postcard::to_vec(roster).expect("a roster is plain data");
        if let Err(error) = self.0.lock().put(&roster.council.to_string(), value.into(), None) {
            warn!(%error, "the list of voters can't be published");
        }
    }

    /// Returns the fence from which the last recovered council counts, which can be ahead of the clock.
    pub(crate) fn recovered_fence(&self) -> Option<u64> {
        postcard::from_bytes(&self.0.lock().get(FENCE)?.value).ok()
    }

    pub(crate) fn set_recovered_fence(&self, fence: u64) {
        let value = postcard::to_vec(&fence).expect("a number is plain data");
        if let Err(error) = self.0.lock().put(FENCE, value.into(), None) {
            warn!(%error, "the first fencing token of the council can't be published");
        }
    }

    /// Removes all other rosters, which makes their voters stop.
    pub(crate) fn replace_all(&self, roster: &Roster) {
        let others = self.all();
        self.publish(roster);
        for other in others {
            self.0.lock().remove(&other.council.to_string());
        }
    }
}
