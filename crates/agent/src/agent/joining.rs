//! Joins a cluster, leaves it, and marks dead members as left or removes them.

use mingle::join::Census;
use mingle::{Cluster, JoinReport, ResolveError, State};
use tokio::sync::oneshot;

use super::{Agent, members, views};
use crate::api::{
    Attempt, ForceLeaveAnswer, ForceLeaveRequest, JoinAnswer, LeaveAnswer, MAX_JOIN, MemberView,
    PrunedView,
};
use crate::error::{Code, Error};
use crate::secrets;

/// Joins the nodes at these addresses. It is not an error if none answers.
pub(crate) async fn join(cluster: &Cluster, addresses: Vec<String>) -> Result<JoinAnswer, Error> {
    if addresses.is_empty() || addresses.len() > MAX_JOIN {
        return Err(Error::invalid(format!("send between 1 and {MAX_JOIN} addresses")));
    }
    let report = cluster.join(addresses).await;
    Ok(JoinAnswer { joined: report.succeeded(), attempts: attempts(&report) })
}

/// Returns the result of each address, without secrets.
pub(crate) fn attempts(report: &JoinReport) -> Vec<Attempt> {
    let mut attempts = Vec::new();
    for target in &report.targets {
        let attempt = |address, members, error: Option<String>| Attempt {
            given: secrets::hide(&target.given).into_owned(),
            address,
            members,
            error: error.map(|error| secrets::hide(&error).into_owned()),
            invalid: matches!(
                target.result,
                Err(ResolveError::Malformed { .. } | ResolveError::Unsuitable(_))
            ),
        };
        match &target.result {
            Err(error) => attempts.push(attempt(None, None, Some(error.to_string()))),
            Ok(tried) => attempts.extend(tried.iter().map(|tried| match &tried.result {
                Ok(members) => attempt(Some(tried.address), Some(*members), None),
                Err(error) => attempt(Some(tried.address), None, Some(error.to_string())),
            })),
        }
    }
    attempts
}

impl Agent {
    /// Asks the daemon to leave the cluster and to stop, and waits until it has left.
    pub(crate) async fn leave(&self) -> Result<LeaveAnswer, Error> {
        let leaving = || {
            Error::new(Code::AlreadyLeaving, "the agent is already leaving; wait until it stops")
        };
        let (reply, answer) = oneshot::channel();
        self.leave.try_send(reply).map_err(|_| leaving())?;
        answer.await.map_err(|_| leaving())
    }
}

/// Tells all members that the agent is on its way out. It keeps running.
pub(crate) async fn announce_leaving(cluster: &Cluster) -> Result<MemberView, Error> {
    let result = cluster.announce_leaving().await;
    result.map_err(|error| Error::new(Code::AlreadyLeaving, error.to_string()))?;
    Ok(views::member(&cluster.local()))
}

/// Marks a dead member as left, or removes a member that is gone from all views.
pub(crate) async fn force_leave(
    cluster: &Cluster,
    ForceLeaveRequest { name, prune }: ForceLeaveRequest,
) -> Result<ForceLeaveAnswer, Error> {
    if cluster.member(&name).is_none() {
        let census = Census::take(cluster).await.unwrap_or_else(|_| Census::local(cluster));
        census
            .missing()
            .find(|&missing| missing == name)
            .ok_or_else(|| members::unknown(cluster, &name))?;
    }
    let pruned = if prune {
        let receipt = cluster.forget(&name).await.map_err(conflict)?;
        Some(PrunedView { asked: receipt.of, confirmed: receipt.reached })
    } else {
        cluster.force_leave(&name).await.map_err(conflict)?;
        None
    };
    Ok(ForceLeaveAnswer { name, state: State::Left.as_str().to_owned(), pruned })
}

fn conflict(error: impl std::error::Error) -> Error {
    Error::new(Code::Conflict, error.to_string())
}
