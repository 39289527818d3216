//! Changes the voters through openraft's joint consensus, and publishes the result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{sleep, timeout};
use openraft::error::{ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};
use tracing::{debug, info};

use super::format::TRANSIENT;
use super::{Voter, voters_of};
use crate::error::{Error, Problem};
use crate::messages::{Header, Request};
use crate::node::Node;
use crate::node::calls::DECISION;
use crate::roster::{Roster, Voters, names};

/// The most voters, which leaves room to replace two of five.
const MAX_VOTERS: usize = 7;

impl Voter {
    pub(super) async fn add(&self, node: &Arc<Node>, name: &str) -> Result<(), Error> {
        let _changing = self.changing.lock().await;
        self.finish_change().await?;
        let dialect = self.log.last_transient().map_or_else(|| self.state.dialect(), |_| TRANSIENT);
        if dialect >= 2 && node.lacks(name, dialect) {
            // The operator's member may be too old for another error.
            return Err(Error::Unfinished(
                Error::outdated(dialect, vec![name.to_owned()]).to_string(),
            ));
        }
        let mut voters = voters_of(&self.membership());
        let old = voters.iter().find(|(_, other)| *other == name).map(|(id, _)| *id);
        let old = old.and_then(|id| voters.remove_entry(&id));
        if let Some((id, _)) = old {
            // Enlisting replaces the member's file, which a working voter must keep.
            match Arc::clone(node).hello(id, name.to_owned()).await.1 {
                Err(Problem::LostDisk) => {}
                Err(problem) => return Err(problem.of(name)),
                Ok(_) => return Err(Problem::AlreadyAVoter.of(name)),
            }
        }
        let mut header = Header::new(self.header.council, name, self.header.start.clone());
        let membership = Arc::clone(&self.raft.metrics().borrow().membership_config);
        header.since = membership.log_id().map_or(0, |it| it.index).max(1);
        let id = header.id;
        voters.insert(id, name.to_owned());
        if voters.len() > MAX_VOTERS {
            return Err(Error::Voters { voters: names(&voters) });
        }
        node.order(name, Request::Enlist(Box::new(header))).await?;
        self.receipts.set_learner(id, true);
        step(self.raft.add_learner(id, BasicNode::new(name), false)).await?;
        self.await_learner(node, id, name).await?;
        self.receipts.set_learner(id, false);
        self.set_voters(node, voters).await
    }

    /// Returns `true` if the council has changed since a leader made this header. A request that waits for a
    /// broken link can arrive after another attempt has succeeded.
    pub(super) fn is_newer_than(&self, header: &Header) -> bool {
        self.header.council == header.council
            && self.state.membership().log_id().is_some_and(|it| it.index > header.since)
    }

    /// Returns `true` until [`Voter::add`] has made this member a voter, which may never happen.
    pub(crate) fn is_only_enlisted(&self, node: &Node) -> bool {
        let id = &self.header.id;
        self.header.since > 0
            && !voters_of(&self.membership()).contains_key(id)
            && !node.rosters.all().iter().any(|roster| roster.voters.contains_key(id))
    }

    pub(super) async fn remove(&self, node: &Arc<Node>, name: &str) -> Result<(), Error> {
        let _changing = self.changing.lock().await;
        self.finish_change().await?;
        let mut voters = voters_of(&self.membership());
        if !voters.values().any(|other| other == name) {
            return Err(Problem::NotAVoter.of(name));
        }
        voters.retain(|_, other| other != name);
        if voters.is_empty() {
            return Err(Error::Voters { voters: Vec::new() });
        }
        self.set_voters(node, voters).await
    }

    async fn set_voters(&self, node: &Arc<Node>, voters: Voters) -> Result<(), Error> {
        // A change whose new voters have no majority would stop the council, and cannot be undone.
        let greetings = node.hello_all(voters.clone()).join_all().await;
        let missing = greetings.into_iter().filter(|(_, it)| it.is_err()).map(|(name, _)| name);
        let missing: Vec<String> = missing.collect();
        if 2 * missing.len() >= voters.len() {
            return Err(Error::WouldLoseMajority { missing });
        }
        step(self.raft.change_membership(voters.into_keys(), false)).await?;
        self.publish(node);
        Ok(())
    }

    /// Publishes the voters, and completes a change that an earlier leader has left unfinished.
    pub(super) async fn keep_the_roster(&self, node: &Node) {
        loop {
            sleep(Duration::from_millis(200)).await;
            let _changing = self.changing.lock().await;
            let membership = self.membership();
            self.receipts.retain(|id| membership.get_node(&id).is_some());
            if !self.leads() {
                continue;
            }
            self.publish(node);
            if let Err(error) = self.finish_change().await {
                debug!(%error, "an unfinished change of voters is tried again");
            }
        }
    }

    async fn finish_change(&self) -> Result<(), Error> {
        let membership = self.membership();
        let learners: BTreeSet<u64> = membership.learner_ids().collect();
        let change = match &membership.get_joint_config()[..] {
            [_, .., goal] => ChangeMembers::ReplaceAllVoters(goal.clone()),
            _ if learners.is_empty() => return Ok(()),
            _ => ChangeMembers::RemoveNodes(learners),
        };
        let changed = step(self.raft.change_membership(change, false)).await?.log_id.index;
        let wait = self.raft.wait(Some(DECISION));
        let applied = wait.applied_index_at_least(Some(changed), "the metrics show it").await;
        applied.map(drop).map_err(|_| late())
    }

    fn publish(&self, node: &Node) {
        let (applied, council) = (self.state.membership(), self.header.council);
        let is_final = applied.membership().get_joint_config().len() == 1;
        let Some(version) = applied.log_id().filter(|_| is_final).map(|it| it.index) else {
            return;
        };
        let (voters, known) = (voters_of(applied.membership()), node.rosters.all());
        let is_outdated =
            |old: &Roster| old.council == council && old.version < version && old.voters != voters;
        if known.is_empty() || known.iter().any(is_outdated) {
            info!(voters = ?names(&voters), "the council has new voters");
            node.rosters.publish(&Roster { council, version, voters });
        }
    }
}

/// Describes errors itself, because those of openraft show its internal state.
async fn step<T>(
    work: impl Future<Output = Result<T, RaftError<u64, ClientWriteError<u64, BasicNode>>>>,
) -> Result<T, Error> {
    timeout(DECISION, work).await.map_err(|_| late())?.map_err(|error| {
        debug!(%error, "a step of a change of voters has failed");
        let why = match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => "the leader has changed",
            RaftError::APIError(ClientWriteError::ChangeMembershipError(_)) => {
                "another change is in progress"
            }
            RaftError::Fatal(_) => "the leader has stopped voting",
        };
        Error::Unfinished(why.to_owned())
    })
}

fn late() -> Error {
    Error::Unfinished(format!("the voters did not agree within {DECISION:?}"))
}
