//! Joins a cluster, leaves it, and marks dead members as left or removes them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use mingle::error::{ForgetError, SendError};
use mingle::join::Census;
use mingle::{Cluster, JoinReport, ResolveError, State};
use tokio::sync::oneshot;

use super::audit::Record;
use super::{Agent, members, views};
use crate::api::departures::{ForceLeaveBatchAnswer, ForceLeaveBatchRequest, MAX_NAMES};
use crate::api::{
    Attempt, ForceLeaveAnswer, ForceLeaveRequest, JoinAnswer, LeaveAnswer, MAX_JOIN, MemberView,
    MissingMember, PrunedView,
};
use crate::error::{Code, Error};
use crate::secrets;

/// Joins the nodes at these addresses. It is not an error if none answers.
pub async fn join_for(
    cluster: &Cluster,
    addresses: Vec<String>,
    record: &Record,
) -> Result<JoinAnswer, Error> {
    record.set_resource(secrets::hide(&addresses.join(",")));
    let answer = join(cluster, addresses).await?;
    if !answer.joined {
        record.fail(Code::NotJoined);
    }
    Ok(answer)
}

async fn join(cluster: &Cluster, addresses: Vec<String>) -> Result<JoinAnswer, Error> {
    if addresses.is_empty() || addresses.len() > MAX_JOIN {
        return Err(Error::invalid(format!("send between 1 and {MAX_JOIN} addresses")));
    }
    let report = cluster.join(addresses).await;
    Ok(JoinAnswer { joined: report.succeeded(), attempts: attempts(&report) })
}

/// Returns the result of each address, without secrets.
pub fn attempts(report: &JoinReport) -> Vec<Attempt> {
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
    pub async fn leave(&self) -> Result<LeaveAnswer, Error> {
        let leaving = || {
            Error::new(Code::AlreadyLeaving, "the agent is already leaving; wait until it stops")
        };
        let (reply, answer) = oneshot::channel();
        self.leave.try_send(reply).map_err(|_| leaving())?;
        answer.await.map_err(|_| leaving())
    }
}

/// Tells all members that the agent is on its way out. It keeps running.
pub async fn announce_leaving(cluster: &Cluster) -> Result<MemberView, Error> {
    let result = cluster.announce_leaving().await;
    result.map_err(|error| Error::new(Code::AlreadyLeaving, error.to_string()))?;
    Ok(views::member(&cluster.local()))
}

/// Marks a dead member as left, or removes a member that is gone from all views.
pub async fn force_leave(
    cluster: &Cluster,
    ForceLeaveRequest { name, prune }: ForceLeaveRequest,
) -> Result<ForceLeaveAnswer, Error> {
    let census = match cluster.member(&name) {
        Some(_) => Census::local(cluster),
        None => Census::take(cluster).await.unwrap_or_else(|_| Census::local(cluster)),
    };
    remove(cluster, &census, name, prune).await
}

/// The most members that are removed concurrently. They share writes to the disk.
const CONCURRENT_REMOVALS: usize = 256;

/// Does the same for several members. A failure for one does not affect the others.
pub async fn force_leave_batch(
    cluster: &Cluster,
    ForceLeaveBatchRequest { names, dead_for_ms, prune }: ForceLeaveBatchRequest,
) -> Result<ForceLeaveBatchAnswer, Error> {
    if names.is_empty() == dead_for_ms.is_none() || names.len() > MAX_NAMES {
        return Err(Error::invalid(format!("send either 1 to {MAX_NAMES} names, or dead_for_ms")));
    }
    let census = match Census::take(cluster).await {
        // An agent that has not joined would wrongly report that no member is dead.
        Err(error) if names.is_empty() => return Err(error.into()),
        result => result.unwrap_or_else(|_| Census::local(cluster)),
    };
    let names: BTreeSet<String> = match dead_for_ms.map(Duration::from_millis) {
        Some(time) => {
            let dead = census.missing().filter(|name| census.downtime(name) >= Some(time));
            dead.map(str::to_owned).collect()
        }
        None => names.into_iter().collect(),
    };
    let census = &census;
    let mut results = stream::iter(names)
        .map(|name| async move { (name.clone(), remove(cluster, census, name, prune).await) })
        .buffered(CONCURRENT_REMOVALS);
    let mut answer = ForceLeaveBatchAnswer::default();
    while let Some((name, result)) = results.next().await {
        match result {
            Ok(left) => answer.left.push(left),
            Err(error) => {
                // A mistyped command can put a key among the names.
                let [name, error] = [name, error.detail].map(|it| secrets::hide(&it).into_owned());
                answer.failed.push(MissingMember { name, error });
            }
        }
    }
    Ok(answer)
}

async fn remove(
    cluster: &Cluster,
    census: &Census,
    name: String,
    prune: bool,
) -> Result<ForceLeaveAnswer, Error> {
    // A script that runs when a machine is terminated should succeed even if the member has expired.
    let has_expired = || census.expired.iter().any(|expired| **expired == *name);
    if cluster.member(&name).is_none() && census.downtime(&name).is_none() && !has_expired() {
        return Err(members::unknown(cluster, &name));
    }
    let pruned = if prune {
        let receipt = cluster.forget(&name).await.map_err(|error| match error {
            ForgetError::NotSaved(_) => Error::new(Code::DiskFailed, error.to_string()),
            _ => conflict(error),
        })?;
        Some(PrunedView { asked: receipt.of, confirmed: receipt.reached })
    } else {
        cluster.force_leave(&name).await.map_err(|error| match error {
            SendError::NotSaved(_) => Error::new(Code::DiskFailed, error.to_string()),
            _ => conflict(error),
        })?;
        None
    };
    Ok(ForceLeaveAnswer { name, state: State::Left.as_str().to_owned(), pruned })
}

fn conflict(error: impl std::error::Error) -> Error {
    Error::new(Code::Conflict, error.to_string())
}
