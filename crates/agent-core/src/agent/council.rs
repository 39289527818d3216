//! Shows and changes the council, and grants leases that clients renew themselves.

use std::time::Duration;

use futures_util::{Stream, stream};
use mingle::Cluster;
use mingle_council::{
    Council, Error as CouncilError, Held, Holder, Lock, Locking, Name, NextPage, Problem, Renewal,
    Selection, Status, Ticket, VoterStatus,
};
use tokio::time::timeout;

use super::audit::Record;
use super::jobs::run_view;
use crate::api::council::{
    BacklogView, CouncilView, HeldView, HolderState, HolderView, LeaseView, RevokedView, TurnEvent,
    VoterView,
};
use crate::error::{Code, Error};
use crate::task::spawn;

/// The time in which a relay is found on a LAN.
const DETOUR: Duration = Duration::from_secs(2);

/// Returns the voters, their leader, and the first page of the holders. [`pages`] fetches the rest.
pub async fn status(
    cluster: &Cluster,
    council: &Council,
) -> Result<(CouncilView, Option<NextPage>), Error> {
    let (mut status, mut next) = council.status_in_pages().await?;
    let is_cut_off = |voter: &VoterStatus| {
        matches!(voter.problem, Some(Problem::Unreachable(_)))
            && cluster.member(&voter.name).is_some_and(|it| it.state.is_live())
    };
    // A greeting gives up before a relay is found. A read waits, and makes a blocked leader hand over.
    if status.leader.is_none()
        && status.voters.iter().any(is_cut_off)
        && let Ok(Ok(_)) = timeout(DETOUR, council.holder(&Name::lock("-"))).await
    {
        (status, next) = council.status_in_pages().await?;
    }
    let Status { voters, leader, held, jobs, .. } = status;
    let voter = |it: VoterStatus| VoterView {
        name: it.name,
        problem: it.problem.map(|it| it.to_string()),
        slow_disk_ms: it.slow_disk.map(milliseconds),
    };
    let (voters, held) = (voters.into_iter().map(voter), held.into_iter().map(held_view));
    let runs = jobs.into_iter().map(run_view).collect();
    Ok((CouncilView { voters: voters.collect(), leader, runs, held: held.collect() }, next))
}

/// Fetches each further page of holders from the leader when it is needed.
pub fn pages(next: Option<NextPage>) -> impl Stream<Item = Result<Vec<HeldView>, Error>> {
    stream::try_unfold(next, |next| async {
        let Some(page) = next else { return Ok(None) };
        let (held, next) = page.fetch().await?;
        Ok(Some((held.into_iter().map(held_view).collect(), next)))
    })
}

/// A change of the voters.
pub enum Change {
    Found(Vec<String>),
    AddVoter(String),
    RemoveVoter(String),
    /// Makes this agent the only voter.
    Recover,
}

/// Makes a change, which finishes even if the caller stops waiting.
pub async fn change(council: &Council, change: Change) -> Result<(), Error> {
    let council = council.clone();
    let changing = spawn(async move {
        match change {
            Change::Found(voters) => council.create(voters).await,
            Change::AddVoter(name) => council.add_voter(&name).await,
            Change::RemoveVoter(name) => council.remove_voter(&name).await,
            Change::Recover => council.recover().await,
        }
    });
    Ok(changing.await.expect("a change does not panic")?)
}

pub async fn backlog(council: &Council, name: &str) -> Result<BacklogView, Error> {
    Ok(BacklogView { remaining_bytes: council.backlog(name).await? })
}

/// Returns the holder of a lock, as confirmed by a majority.
pub async fn holder(council: &Council, name: &Name) -> Result<HolderState, Error> {
    Ok(known(council.holder(name).await?))
}

/// Refuses further renewals of the holder, and returns it.
pub async fn revoke(council: &Council, name: &Name) -> Result<HolderState, Error> {
    Ok(known(council.revoke(name).await?))
}

/// Refuses further renewals of the selected holders and waiters.
pub async fn revoke_all(council: &Council, selection: &Selection) -> Result<RevokedView, Error> {
    let revoked = council.revoke_all(selection).await?;
    if revoked.leases > 0 {
        tracing::info!(%selection, leases = revoked.leases, "an operator revoked leases");
    }
    let expire_within_ms = milliseconds(revoked.expire_within);
    Ok(RevokedView { revoked: revoked.leases as u64, expire_within_ms })
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the holder at once and after each change, or the reason why it is unknown.
pub fn watch(council: &Council, name: Name) -> impl Stream<Item = HolderState> + use<> {
    stream::unfold(council.watch(name), async |mut holders| {
        Some((holders.next().await?.map_or_else(|error| unknown(error.into()), known), holders))
    })
}

fn known(holder: Option<Holder>) -> HolderState {
    HolderState { holder: holder.map(holder_view), error: None, code: None }
}

fn unknown(Error { code, detail }: Error) -> HolderState {
    HolderState { holder: None, error: Some(detail), code: Some(code) }
}

/// Acquires a lock if it is free, and leaves its renewal to the caller.
pub async fn try_acquire(request: Locking, record: &Record) -> Result<LeaseView, Error> {
    let lock = request.no_wait().await?;
    let (renewal, ticket) = (lock.as_renewal(), lock.detach());
    record.name_lease(ticket);
    Ok(lease(renewal, ticket))
}

/// Returns the end of a wait for a lock, and leaves its renewal to the client.
pub fn turn(lock: Result<Lock, CouncilError>, record: &Record) -> TurnEvent {
    let ticket = lock.map(Lock::detach).map_err(Error::from);
    record.finish(&ticket);
    match ticket.inspect(|&ticket| record.name_lease(ticket)) {
        Ok(ticket) => TurnEvent { ticket: Some(ticket.to_string()), problem: None },
        Err(error) => TurnEvent { ticket: None, problem: Some(error.into()) },
    }
}

pub async fn renew(council: &Council, ticket: Ticket) -> Result<LeaseView, Error> {
    Ok(lease(council.renew(ticket).await?, ticket))
}

pub async fn release(council: &Council, ticket: Ticket) -> Result<(), Error> {
    council.release(ticket).await.map_err(|error| match Error::from(error) {
        Error { code: code @ (Code::NoMajority | Code::Undecided), detail } => Error::new(
            code,
            format!("the agent will release it as soon as the council responds; {detail}"),
        ),
        other => other,
    })
}

fn lease(renewal: Renewal, ticket: Ticket) -> LeaseView {
    let valid_ms = u64::try_from(renewal.valid_for.as_millis()).unwrap_or(0);
    LeaseView { ticket: ticket.to_string(), fence: renewal.fence, valid_ms }
}

fn held_view(Held { name, holder, waiters, .. }: Held) -> HeldView {
    HeldView {
        kind: if name.is_election { "election" } else { "lock" }.to_owned(),
        name: name.text,
        among: name.group.map(|(tag, value)| format!("{tag}={value}")),
        holder: holder_view(holder),
        waiters,
    }
}

fn holder_view(Holder { member, value, fence, .. }: Holder) -> HolderView {
    HolderView { member, value, fence }
}
