//! Locks and elections. Clients renew their leases themselves, so they do not depend on this agent.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::{FutureExt, StreamExt, stream};
use mingle_council::{Error as CouncilError, Name, Selection, Ticket};

use super::body::Body;
use super::events;
use super::parameters::{self, AgentState, Calling, Pairs, named};
use super::response::json;
use crate::agent::council;
#[cfg(test)]
use crate::api::council::{HolderState, LeaseView, RevokedView};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::api::{Nothing, StreamEvent};
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::listener::guards;
use crate::listener::slots::{Purpose, Slot};
use crate::settings::grants::Resource;

/// The kind and the name in the path of a request.
type Place = Result<Path<(String, String)>, PathRejection>;

/// Returns the holder of a lock, or the leader of an election.
///
/// With `watch=true`, the response is a stream of server-sent events. An event `holder` with a
/// `HolderState` is sent immediately and after each change, and `still` after a second without one.
/// If the request has `Last-Event-ID`, `gap` comes first, because holders may have been missed.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/council/{kind}/{name}",
    params(
        ("kind" = String, Path, description = "`locks` or `elections`"),
        ("name" = String, Path, description = "The name, of at most 255 bytes"),
        ("among" = Option<String>, Query, description = "The tag that candidates need, as `KEY=VALUE`"),
        ("watch" = Option<bool>, Query, description = "`true` to follow changes")
    ),
    responses(
        (
            status = 200,
            description = "The state, as confirmed by a quorum",
            content((HolderState = "application/json"), (String = "text/event-stream"))
        ),
        Problems
    )
))]
pub(super) async fn holder(
    State(agent): AgentState,
    Extension(caller): Calling,
    place: Place,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let [among, watch] = parameters::read(query, ["among", "watch"])?;
    let (council, name) = (&agent.council, name(place, among)?);
    caller.grant.check_read(Resource::Lock, &name.text)?;
    if !parameters::flag("watch", watch.as_deref())? {
        return Ok(json(&council::holder(council, &name).await?));
    }
    let text = |state| events::text(&StreamEvent::Holder(Box::new(state)));
    let changes = council::watch(council, name).map(text);
    events::follow(&agent, &headers, &events::GAP, changes)
}

/// Acquires a lock, or campaigns in an election.
///
/// Fails with 423 if another client is the holder, and with 503 without quorum. The client must
/// renew the lease in time, and must stop its work once `valid_ms` has elapsed.
///
/// With `wait=true`, the client is queued as long as it stays connected. The response is a stream
/// of server-sent events: `still` once a second, and then `turn` with a `TurnEvent`. The stream has
/// the status 200 even if the wait fails, so check `problem` in that event. If too many clients are
/// already waiting, a request for a held lock fails with 503.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/council/{kind}/{name}",
    params(
        ("kind" = String, Path, description = "`locks` or `elections`"),
        ("name" = String, Path, description = "The name, of at most 255 bytes"),
        ("among" = Option<String>, Query, description = "The tag that candidates need, as `KEY=VALUE`"),
        ("ttl" = Option<String>, Query, description = "The TTL, from `1s` to `1h`; `10s` by default"),
        ("value" = Option<String>, Query, description = "A text that others see, of at most 1024 bytes"),
        ("wait" = Option<bool>, Query, description = "`true` to wait for the lock")
    ),
    request_body = Nothing,
    responses(
        (
            status = 200,
            description = "The lease",
            content((LeaseView = "application/json"), (String = "text/event-stream"))
        ),
        Problems
    )
))]
pub(super) async fn acquire(
    State(agent): AgentState,
    Extension(caller): Calling,
    place: Place,
    query: Pairs,
    Extension(slot): Extension<Arc<Slot>>,
    body: Body,
) -> Result<Response, Error> {
    body.is_empty_for("acquire")?;
    let [among, ttl, value, wait] = parameters::read(query, ["among", "ttl", "value", "wait"])?;
    let (name, record) = (name(place, among)?, caller.record);
    caller.grant.check_write(Resource::Lock, &name.text)?;
    let mut request = agent.council.acquire(name).value(value.unwrap_or_default());
    if let Some(ttl) = parameters::time("ttl", ttl.as_deref())? {
        request = request.ttl(ttl);
    }
    if !parameters::flag("wait", wait.as_deref())? {
        return Ok(json(&council::try_acquire(request, &record).await?));
    }
    let lock = match slot.use_for(Purpose::LockWait) {
        Ok(()) => request.into_future().boxed(),
        Err(full) => match request.no_wait().await {
            Ok(lock) => std::future::ready(Ok(lock)).boxed(),
            Err(CouncilError::Busy(_)) => return Ok(guards::reject::<Error>(&agent.access, full)),
            Err(error) => return Err(error.into()),
        },
    };
    record.defer();
    let turn = lock.map(move |lock| council::turn(lock, &record));
    let turn = turn.map(|turn| events::text(&StreamEvent::Turn(Box::new(turn))));
    let events = events::with_keep_alive(&agent.followers, stream::once(turn));
    Ok(events::answer(events))
}

/// Renews a lease through any agent.
///
/// Renew after a fifth of the TTL, and retry after errors. Fails with 410 if the lease has ended.
#[cfg_attr(test, utoipa::path(
    put,
    path = "/v1/leases/{ticket}",
    params(("ticket" = String, Path, description = "The lease ticket")),
    responses((status = 200, description = "The renewed lease", body = LeaseView), Problems)
))]
pub(super) async fn renew(
    State(agent): AgentState,
    Extension(caller): Calling,
    text: parameters::Name,
) -> Result<Response, Error> {
    let ticket = ticket(text, &caller)?;
    Ok(json(&council::renew(&agent.council, ticket).await?))
}

/// Releases a lock, or resigns from an election.
///
/// Succeeds even if the lease has already ended. Without quorum, the request fails with 503, and
/// the agent retries the release until quorum returns.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/leases/{ticket}",
    params(("ticket" = String, Path, description = "The lease ticket")),
    responses((status = 200, description = "The lease has ended", body = Nothing), Problems)
))]
pub(super) async fn release(
    State(agent): AgentState,
    Extension(caller): Calling,
    text: parameters::Name,
) -> Result<Response, Error> {
    let ticket = ticket(text, &caller)?;
    caller.record.set_lease(ticket);
    council::release(&agent.council, ticket).await?;
    Ok(json(&Nothing {}))
}

/// Revokes the current holder's lease by rejecting further renewals.
///
/// The lock passes on when that holder releases it, or when its lease expires. Fails with 409 while
/// a voter runs mingle 0.2.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/council/{kind}/{name}",
    params(
        ("kind" = String, Path, description = "`locks` or `elections`"),
        ("name" = String, Path, description = "The name"),
        ("among" = Option<String>, Query, description = "The tag that candidates need, as `KEY=VALUE`")
    ),
    responses((status = 200, description = "The revoked holder", body = HolderState), Problems)
))]
pub(super) async fn revoke(
    State(agent): AgentState,
    place: Place,
    query: Pairs,
) -> Result<Response, Error> {
    let [among] = parameters::read(query, ["among"])?;
    Ok(json(&council::revoke(&agent.council, &name(place, among)?).await?))
}

/// Revokes the leases of a member, or those whose name has a prefix.
///
/// This applies to holders and waiters, of both locks and elections. Give `member`, `prefix` or both.
/// Each lease remains until its client releases it, or until it expires. Fails with 409 while a voter
/// runs mingle 0.5 or older.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/council/leases",
    params(
        ("member" = Option<String>, Query, description = "The member that requested the leases"),
        ("prefix" = Option<String>, Query, description = "The start of the names")
    ),
    responses((status = 200, description = "The number of leases, and when they expire", body = RevokedView), Problems)
))]
pub(super) async fn revoke_all(
    State(agent): AgentState,
    Extension(caller): Calling,
    query: Pairs,
) -> Result<Response, Error> {
    Ok(json(&council::revoke_all(&agent.council, &selection(query, &caller)?).await?))
}

pub(super) fn selection(query: Pairs, caller: &Caller) -> Result<Selection, Error> {
    let selection = match parameters::read(query, ["member", "prefix"])? {
        [Some(member), Some(prefix)] => Some(Selection::member(member).with_prefix(prefix)),
        [member, prefix] => member.map(Selection::member).or_else(|| prefix.map(Selection::prefix)),
    };
    let usage = "give a member, a prefix or both, each of 1 to 255 bytes";
    let selection = selection.inspect(|it| caller.record.set_resource(it));
    selection.filter(Selection::is_valid).ok_or_else(|| Error::invalid(usage))
}

/// Parses a ticket. Only the client that has acquired a lease knows it, so it needs no check of its name.
pub(super) fn ticket(text: parameters::Name, caller: &Caller) -> Result<Ticket, Error> {
    caller.grant.check_any_write(Resource::Lock)?;
    named(text)?.parse().map_err(|_| {
        Error::invalid("the ticket is invalid; use the ticket returned with the lease")
    })
}

fn name(place: Place, among: Option<String>) -> Result<Name, Error> {
    let Path((kind, text)) =
        place.map_err(|_| Error::invalid("the name in the path is not UTF-8"))?;
    let mut name = match kind.as_str() {
        "locks" => Name::lock(text),
        "elections" => Name::election(text),
        _ => {
            let detail = format!("the council has no {kind:?}; use locks or elections");
            return Err(Error::new(Code::UnknownPath, detail));
        }
    };
    if let Some(among) = among {
        let invalid =
            || Error::invalid(format!("among {among:?} is not a tag; write it as role=db"));
        let (tag, value) = among.split_once('=').ok_or_else(invalid)?;
        name.group = Some((tag.to_owned(), value.to_owned()));
    }
    if name.is_valid() { Ok(name) } else { Err(CouncilError::Length.into()) }
}
