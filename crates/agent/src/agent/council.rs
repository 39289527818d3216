//! Shows and changes the council, and grants leases that clients renew themselves.

use futures_util::{Stream, stream};
use mingle_council::{
    Council, Error as CouncilError, Held, Holder, Lock, Locking, Name, NextPage, Renewal, Status,
    Ticket, VoterStatus,
};

use crate::api::council::{
    CouncilView, HeldView, HolderState, HolderView, LeaseView, RunView, TurnEvent, VoterView,
};
use crate::error::{Code, Error};
use crate::task::spawn;

/// Returns the voters, their leader, and the first page of the holders. [`pages`] fetches the rest.
pub(crate) async fn status(council: &Council) -> Result<(CouncilView, Option<NextPage>), Error> {
    let (Status { voters, leader, held, jobs, .. }, next) = council.status_in_pages().await?;
    let voter =
        |it: VoterStatus| VoterView { name: it.name, problem: it.problem.map(|it| it.to_string()) };
    let (voters, held) = (voters.into_iter().map(voter), held.into_iter().map(HeldView::from));
    let runs = jobs.into_iter().map(RunView::from).collect();
    Ok((CouncilView { voters: voters.collect(), leader, runs, held: held.collect() }, next))
}

/// Fetches each further page of holders from the leader when it is needed.
pub(crate) fn pages(next: Option<NextPage>) -> impl Stream<Item = Result<Vec<HeldView>, Error>> {
    stream::try_unfold(next, |next| async {
        let Some(page) = next else { return Ok(None) };
        let (held, next) = page.fetch().await?;
        Ok(Some((held.into_iter().map(HeldView::from).collect(), next)))
    })
}

/// A change of the voters.
pub(crate) enum Change {
    Found(Vec<String>),
    AddVoter(String),
    RemoveVoter(String),
    /// Makes this agent the only voter.
    Recover,
}

/// Makes a change, which finishes even if the caller stops waiting.
pub(crate) async fn change(council: &Council, change: Change) -> Result<(), Error> {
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

/// Returns the holder of a lock, as confirmed by a majority.
pub(crate) async fn holder(council: &Council, name: &Name) -> Result<HolderState, Error> {
    Ok(known(council.holder(name).await?))
}

/// Refuses further renewals of the holder, and returns it.
pub(crate) async fn revoke(council: &Council, name: &Name) -> Result<HolderState, Error> {
    Ok(known(council.revoke(name).await?))
}

/// Returns the holder at once and after each change, or the reason why it is unknown.
pub(crate) fn watch(council: &Council, name: Name) -> impl Stream<Item = HolderState> + use<> {
    stream::unfold(council.watch(name), async |mut holders| {
        Some((holders.next().await?.map_or_else(|error| unknown(error.into()), known), holders))
    })
}

fn known(holder: Option<Holder>) -> HolderState {
    HolderState { holder: holder.map(Into::into), error: None, code: None }
}

fn unknown(Error { code, detail }: Error) -> HolderState {
    HolderState { holder: None, error: Some(detail), code: Some(code) }
}

/// Acquires a lock if it is free, and leaves its renewal to the caller.
pub(crate) async fn try_acquire(request: Locking) -> Result<LeaseView, Error> {
    let lock = request.no_wait().await?;
    Ok(lease(lock.as_renewal(), lock.detach()))
}

/// Returns the end of a wait for a lock, and leaves its renewal to the client.
pub(crate) fn turn(lock: Result<Lock, CouncilError>) -> TurnEvent {
    match lock {
        Ok(lock) => TurnEvent { ticket: Some(lock.detach().to_string()), problem: None },
        Err(error) => TurnEvent { ticket: None, problem: Some(Error::from(error).into()) },
    }
}

pub(crate) async fn renew(council: &Council, ticket: Ticket) -> Result<LeaseView, Error> {
    Ok(lease(council.renew(ticket).await?, ticket))
}

pub(crate) async fn release(council: &Council, ticket: Ticket) -> Result<(), Error> {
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

impl From<Held> for HeldView {
    fn from(Held { name, holder, waiters, .. }: Held) -> Self {
        Self {
            kind: if name.is_election { "election" } else { "lock" }.to_owned(),
            name: name.text,
            among: name.group.map(|(tag, value)| format!("{tag}={value}")),
            holder: holder.into(),
            waiters,
        }
    }
}

impl From<Holder> for HolderView {
    fn from(Holder { member, value, fence, .. }: Holder) -> Self {
        Self { member, value, fence }
    }
}

impl From<CouncilError> for Error {
    fn from(error: CouncilError) -> Self {
        let code = match error {
            CouncilError::Ttl(_)
            | CouncilError::Period(_)
            | CouncilError::Length
            | CouncilError::Voters { .. } => Code::InvalidRequest,
            CouncilError::Busy(_) => Code::LockHeld,
            CouncilError::Lost => Code::LeaseLost,
            CouncilError::NotInGroup { .. } => Code::NotInGroup,
            CouncilError::Exists { .. } => Code::CouncilExists,
            CouncilError::Member { .. } => Code::VoterRefused,
            CouncilError::WouldLoseMajority { .. } => Code::WouldLoseMajority,
            CouncilError::NotJoined => Code::NotJoined,
            CouncilError::MembersMissing { .. } => Code::Conflict,
            CouncilError::Closed => Code::Stopping,
            CouncilError::NoCouncil => Code::NoCouncil,
            CouncilError::NoMajority { .. } => Code::NoMajority,
            CouncilError::TimedOut | CouncilError::Unfinished(_) => Code::Undecided,
            CouncilError::SeveralCouncils { .. } => Code::SeveralCouncils,
            CouncilError::Outdated { .. } | CouncilError::NoCalendars { .. } => Code::VoterOutdated,
            CouncilError::OtherZone { .. } => Code::OtherTimeZone,
            CouncilError::ClocksDisagree { .. } => Code::ClocksDisagree,
            CouncilError::Full | CouncilError::TooManyJobs => Code::CouncilFull,
            _ => Code::Unavailable,
        };
        Self::new(code, error.to_string())
    }
}
