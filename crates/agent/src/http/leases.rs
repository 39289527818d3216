//! Locks and elections. Clients renew their leases themselves, so they do not depend on this agent.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::{FutureExt, stream};
use mingle_council::{Error, Name, Ticket};

use super::body::Body;
use super::council::council;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request};
use super::response::json;
use super::slots::{Purpose, Slot};
use super::{Agent, Pairs, events, guard, named, parameters};
use crate::api::council::{HolderState, LeaseView, TurnEvent};
use crate::api::{Nothing, StreamEvent};
use crate::daemon::lifecycle::Running;

/// The kind and the name in the path of a request.
type Place = Result<Path<(String, String)>, PathRejection>;

/// Returns the holder of a lock, or the leader of an election.
///
/// With `watch=true`, the response is a stream of server-sent events. An event `holder` with a
/// `HolderState` comes at once and after each change, and `still` after a second without one. If the
/// request has `Last-Event-ID`, `gap` comes first, because holders may have been missed.
#[utoipa::path(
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
            description = "The state, as confirmed by a majority",
            content((HolderState = "application/json"), (String = "text/event-stream"))
        ),
        Refusals
    )
)]
pub(super) async fn holder(
    running: Agent,
    place: Place,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let [among, watch] = parameters::read(query, ["among", "watch"])?;
    let (council, name) = (council(&running)?, name(place, among)?);
    if !parameters::flag("watch", watch.as_deref())? {
        let holder = council.holder(&name).await?.map(Into::into);
        return Ok(json(&HolderState { holder, error: None }));
    }
    let changes = stream::unfold(council.watch(name), async |mut holders| {
        let state = match holders.next().await? {
            Ok(holder) => HolderState { holder: holder.map(Into::into), error: None },
            Err(error) => HolderState { holder: None, error: Some(error.to_string()) },
        };
        Some((events::text(&StreamEvent::Holder(Box::new(state))), holders))
    });
    events::follow(running, &headers, &events::GAP, changes)
}

/// Acquires a lock, or campaigns in an election.
///
/// Fails with 423 if another client is the holder, and with 503 without a majority. The client must
/// renew the lease in time, and must stop its work when `valid_ms` are over.
///
/// With `wait=true`, the client waits in line as long as it stays connected. The response is a stream
/// of server-sent events: `still` once a second, and then `turn` with a `TurnEvent`. If too many
/// clients wait already, the client gets only a lock that is free, and otherwise 503.
#[utoipa::path(
    post,
    path = "/v1/council/{kind}/{name}",
    params(
        ("kind" = String, Path, description = "`locks` or `elections`"),
        ("name" = String, Path, description = "The name, of at most 255 bytes"),
        ("among" = Option<String>, Query, description = "The tag that candidates need, as `KEY=VALUE`"),
        ("ttl" = Option<String>, Query, description = "The time to live, from `1s` to `1h`; `10s` by default"),
        ("value" = Option<String>, Query, description = "A text that others see, of at most 1024 bytes"),
        ("wait" = Option<bool>, Query, description = "`true` to wait in line")
    ),
    request_body = Nothing,
    responses(
        (
            status = 200,
            description = "The lease",
            content((LeaseView = "application/json"), (String = "text/event-stream"))
        ),
        Refusals
    )
)]
pub(super) async fn acquire(
    running: Agent,
    place: Place,
    query: Pairs,
    headers: HeaderMap,
    Extension(slot): Extension<Arc<Slot>>,
    body: Body,
) -> Result<Response, Refusal> {
    body.is_empty_for("acquire")?;
    let [among, ttl, value, wait] = parameters::read(query, ["among", "ttl", "value", "wait"])?;
    let mut request =
        council(&running)?.acquire(name(place, among)?).value(value.unwrap_or_default());
    if let Some(ttl) = parameters::time("ttl", ttl.as_deref())? {
        request = request.ttl(ttl);
    }
    if !parameters::flag("wait", wait.as_deref())? {
        let lock = request.no_wait().await?;
        // If this fails or the client disconnects, dropping the lock releases it.
        return renewed(&running, lock.ticket()).await.inspect(|_| _ = lock.detach());
    }
    let lock = match slot.use_for(Purpose::LockWait) {
        Ok(()) => request.into_future().boxed(),
        Err(refusal) => match request.no_wait().await {
            Ok(lock) => std::future::ready(Ok(lock)).boxed(),
            Err(Error::Busy(_)) => return Ok(guard::crowded(&running.access, refusal)),
            Err(error) => return Err(error.into()),
        },
    };
    let turn = stream::once(lock.map(|lock| {
        events::text(&StreamEvent::Turn(Box::new(match lock {
            Ok(lock) => TurnEvent { ticket: Some(lock.detach().to_string()), problem: None },
            Err(error) => TurnEvent { ticket: None, problem: Some(Refusal::from(error).problem()) },
        })))
    }));
    let events = events::with_keep_alive(&running, turn);
    Ok(events::answer(running, &headers, events))
}

/// Renews a lease, at any agent of the cluster.
///
/// Send it after a fifth of the time to live, and repeat it after errors. Fails with 410 if the lease
/// has ended.
#[utoipa::path(
    put,
    path = "/v1/leases/{ticket}",
    params(("ticket" = String, Path, description = "The ticket of the lease")),
    responses((status = 200, description = "The renewed lease", body = LeaseView), Refusals)
)]
pub(super) async fn renew(State(running): Agent, text: super::Name) -> Result<Response, Refusal> {
    renewed(&running, ticket(text)?).await
}

/// Releases a lock, or resigns from an election.
///
/// It also succeeds if the lease has ended already.
#[utoipa::path(
    delete,
    path = "/v1/leases/{ticket}",
    params(("ticket" = String, Path, description = "The ticket of the lease")),
    responses((status = 200, description = "The lease has ended", body = Nothing), Refusals)
)]
pub(super) async fn release(State(running): Agent, text: super::Name) -> Result<Response, Refusal> {
    council(&running)?.release(ticket(text)?).await?;
    Ok(json(&Nothing {}))
}

async fn renewed(running: &Running, ticket: Ticket) -> Result<Response, Refusal> {
    let renewal = council(running)?.renew(ticket).await?;
    let valid_ms = u64::try_from(renewal.valid_for.as_millis()).unwrap_or(0);
    Ok(json(&LeaseView { ticket: ticket.to_string(), fence: renewal.fence, valid_ms }))
}

fn ticket(text: super::Name) -> Result<Ticket, Refusal> {
    named(text)?.parse().map_err(|_| bad_request("the ticket is invalid; use that of the lease"))
}

fn name(place: Place, among: Option<String>) -> Result<Name, Refusal> {
    let Path((kind, text)) = place.map_err(|_| bad_request("the name in the path is not UTF-8"))?;
    let mut name = match kind.as_str() {
        "locks" => Name::lock(text),
        "elections" => Name::election(text),
        _ => {
            let detail = format!("the council has no {kind:?}; use locks or elections");
            return Err(Refusal::new(StatusCode::NOT_FOUND, detail));
        }
    };
    if let Some(among) = among {
        let invalid = || bad_request(format!("among {among:?} is not a tag; write it as role=db"));
        let (tag, value) = among.split_once('=').ok_or_else(invalid)?;
        name.group = Some((tag.to_owned(), value.to_owned()));
    }
    if name.is_valid() { Ok(name) } else { Err(Error::Length.into()) }
}
