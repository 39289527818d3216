//! Reads, changes and follows stores.

use std::future::ready;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::iter;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use mingle_store::{Change, Entry, MAX_VALUE, Store, Write};
use tracing::info;

use super::parameters::{self, AgentState, Calling, Name, Pairs, named};
use super::response::json;
use super::{body, events};
use crate::agent::stores::{self, Stores, pages};
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::{BatchAnswer, WriteAnswer};
use crate::api::{BatchRequest, EntryEvent, EntryView, MAX_BATCH, StoreView, StreamEvent};
use crate::error::Error;
use crate::listener::caller::Caller;
use crate::listener::pieces::{self, Text, Value};
use crate::output::{self, timestamp_millis};
use crate::settings::grants::Resource;

const TARGET: &str = "mingle::store";

/// The store and the key in the path of a request.
type Key = Result<Path<(String, String)>, PathRejection>;

/// Lists the agent's key-value stores with their sizes and their sync progress.
///
/// While `first_sync` is `receiving`, entries may be missing or stale. Each response to a get, list
/// or watch request then has the header `Mingle-Sync: receiving`.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/kv",
    responses((status = 200, description = "The stores, ordered by name", body = [StoreView]), Problems)
))]
pub(super) async fn stores(State(agent): AgentState, Extension(caller): Calling) -> Response {
    json(&agent.stores.views_for(&caller.grant))
}

/// Lists the entries of a store.
///
/// The response has an `ETag`. With it in `If-None-Match`, the status is 304 until an entry changes.
///
/// A long list is read from the store while it is sent, so it can include changes from that time. A key
/// that exists throughout appears exactly once.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/kv/{store}",
    params(
        ("store" = String, Path, description = "The store name, such as `default`"),
        ("prefix" = Option<String>, Query, description = "Only keys with this prefix"),
        ("synced" = Option<bool>, Query, description = "`true` to fail with 503 until the agent has the entries of its peers"),
        ("undecided" = Option<bool>, Query, description = "`true` to list instead the entries that repairs have set aside since the agent started")
    ),
    responses(
        (
            status = 200,
            description = "The entries, ordered by key",
            body = [EntryView],
            headers(("Mingle-Sync" = String, description = "`receiving` during the first sync; otherwise absent"))
        ),
        (status = 304, description = "No entry has changed"),
        Problems
    )
))]
pub(super) async fn entries(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let name = named(name)?;
    let (store, [prefix, synced, undecided]) =
        (agent.stores.get(&name)?, parameters::read(query, ["prefix", "synced", "undecided"])?);
    let prefixes = caller.grant.visible_keys(&name, &prefix.unwrap_or_default())?;
    let needs_sync = parameters::flag("synced", synced.as_deref())?;
    if parameters::flag("undecided", undecided.as_deref())? {
        let mut entries = store.undecided();
        entries.retain(|entry| has_prefix(entry, &prefixes));
        entries.sort_by(|one, other| one.key.cmp(&other.key));
        return Ok(list(entries.into_iter()));
    }
    if needs_sync {
        agent.catalogue.check_met()?;
        agent.stores.await_synced(&name, &agent.cluster, &agent.catalogue).await?;
    }
    let is_receiving = stores::is_receiving(&store);
    let (mut promised, mut sent) = (Fingerprint::default(), Fingerprint::default());
    let visible = || {
        let store = store.clone();
        prefixes.clone().into_iter().flat_map(move |prefix| pages(store.clone(), prefix))
    };
    for page in visible() {
        page.iter().for_each(|entry| promised.add(entry));
        tokio::task::yield_now().await;
    }
    let promised = promised.finish();
    let tag = format!("W/\"{:016x}\"", promised.wrapping_add(WRONG_TAGS.load(Ordering::Relaxed)));
    let mut entries = visible().flatten();
    let entries = iter::from_fn(move || {
        let next = entries.next();
        match &next {
            Some(entry) => sent.add(entry),
            None if sent.finish() == promised => {}
            None => _ = WRONG_TAGS.fetch_add(1, Ordering::Relaxed),
        }
        next
    });
    Ok(with_sync_header(is_receiving, cached(&headers, tag, || list(entries))))
}

fn has_prefix(entry: &Entry, prefixes: &[String]) -> bool {
    prefixes.iter().any(|prefix| entry.key.starts_with(prefix))
}

fn list(entries: impl Iterator<Item = Entry> + Send + 'static) -> Response {
    pieces::json(pieces::list(entries, |entry, list| {
        let (view, value) = view(entry);
        pieces::fill(list.item(&view), vec![value])
    }))
}

fn with_sync_header(is_receiving: bool, response: impl IntoResponse) -> Response {
    (is_receiving.then_some([("mingle-sync", StoreView::RECEIVING)]), response).into_response()
}

/// Counts the lists that changed after their `ETag` was computed. It is part of each tag, because
/// such a tag would match again after the change has been undone.
static WRONG_TAGS: AtomicU64 = AtomicU64::new(0);

/// A hash of the versions in a list.
#[derive(Default)]
struct Fingerprint(DefaultHasher);

impl Fingerprint {
    fn add(&mut self, entry: &Entry) {
        entry.version.to_string().hash(&mut self.0);
    }

    fn finish(&self) -> u64 {
        self.0.finish()
    }
}

/// Returns the value of a key.
///
/// The response has an `ETag` that is the same on all agents. With it in `If-None-Match`, the status
/// is 304 until the value changes. Fails with 404 if the agent does not have the key. If that
/// response has the header `Mingle-Sync: receiving`, the key may exist but has not arrived yet.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/kv/{store}/{key}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("key" = String, Path, description = "The key, which may contain slashes"),
        ("format" = Option<String>, Query, description = "`json` for an `EntryView` instead of the bytes")
    ),
    responses(
        (
            status = 200,
            description = "The value",
            headers(("Mingle-Sync" = String, description = "`receiving` during the first sync; otherwise absent")),
            content((String = "application/octet-stream"), (EntryView = "application/json"))
        ),
        (status = 304, description = "The value has not changed"),
        Problems
    )
))]
pub(super) async fn value(
    State(agent): AgentState,
    Extension(caller): Calling,
    key: Key,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let ((store, key), [format]) = (
        place(&agent.stores, key, |it| caller.grant.check_read(Resource::Key, it))?,
        parameters::read(query, ["format"])?,
    );
    let is_receiving = stores::is_receiving(&store);
    let response = stores::entry(&store, &key, is_receiving)
        .and_then(|entry| formatted(entry, format.as_deref(), &headers));
    Ok(with_sync_header(is_receiving, response))
}

fn formatted(entry: Entry, format: Option<&str>, headers: &HeaderMap) -> Result<Response, Error> {
    let tag = format!("\"{}\"", entry.version);
    match format {
        // Bytes have the type application/octet-stream, so no browser runs a value as a page.
        None => Ok(cached(headers, tag, || entry.value.into_response())),
        Some("json") => Ok(cached(headers, format!("W/{tag}"), || {
            let (view, value) = view(entry);
            pieces::json(pieces::fill(output::json(&view), vec![value]))
        })),
        Some(other) => Err(Error::invalid(format!("{other:?} is not a format; use json, or none"))),
    }
}

/// Returns the response with its `ETag`, or 304 if the client has it.
fn cached(headers: &HeaderMap, tag: String, response: impl FnOnce() -> Response) -> Response {
    let lists = headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|it| it.to_str().ok());
    let mut known = lists.flat_map(|list| list.split(',')).map(str::trim);
    let is_same = |other: &str| other.trim_start_matches("W/") == tag.trim_start_matches("W/");
    let is_known = known.any(|other| other == "*" || is_same(other));
    let response = if is_known { StatusCode::NOT_MODIFIED.into_response() } else { response() };
    let control = (header::CACHE_CONTROL, "private, no-cache".to_owned());
    ([(header::ETAG, tag), control], response).into_response()
}

/// Sets the value of a key.
///
/// The body is the value, with any content type and at most 1 MiB. Fails with 507 if the store is
/// full. After 504 (too few members confirmed it) and 500 (the disk failed), the write stays and
/// continues to spread.
#[cfg_attr(test, utoipa::path(
    put,
    path = "/v1/kv/{store}/{key}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("key" = String, Path, description = "The key, of at most 1024 bytes"),
        ("ttl" = Option<String>, Query, description = "The time after which the entry expires, such as `90s`"),
        ("held_by" = Option<u8>, Query, description = "The number of members that must confirm it within 10 s, up to 64; 1 by default")
    ),
    request_body(content = String, content_type = "application/octet-stream"),
    responses((status = 200, description = "The members that have it", body = WriteAnswer), Problems)
))]
pub(super) async fn put(
    State(agent): AgentState,
    Extension(caller): Calling,
    key: Key,
    query: Pairs,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Error> {
    let (store, key) = place(&agent.stores, key, |it| caller.grant.check_write(Resource::Key, it))?;
    let [ttl, held_by] = parameters::read(query, ["ttl", "held_by"])?;
    let value = body.map_err(|rejection| body::error(&rejection, "value", MAX_VALUE))?;
    let mut put = store.put(key, value);
    if let Some(ttl) = parameters::time("ttl", ttl.as_deref())? {
        put = put.ttl(ttl);
    }
    write(put, held_by, &headers).await
}

/// Sets or removes many keys.
///
/// The body is limited to 2 MiB. If an entry is invalid, none is written. The request is not a
/// transaction: members can see some of the entries before others, and the earlier ones stay if the
/// store becomes full.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/kv/{store}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("dry_run" = Option<bool>, Query, description = "`true` to write nothing"),
        ("restore" = Option<bool>, Query, description = "`true` to write unchanged entries too, so that they win over earlier writes that have not arrived yet"),
        ("held_by" = Option<u8>, Query, description = "The number of members that must confirm them")
    ),
    request_body = BatchRequest,
    responses((status = 200, description = "The effect", body = BatchAnswer), Problems)
))]
pub(super) async fn put_all(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
    body: body::Body<MAX_BATCH>,
) -> Result<Response, Error> {
    let name = named(name)?;
    let store = agent.stores.get(&name)?;
    let [dry_run, restore, held_by] = parameters::read(query, ["dry_run", "restore", "held_by"])?;
    let (is_dry, held_by) =
        (parameters::flag("dry_run", dry_run.as_deref())?, holders(held_by.as_deref())?);
    let is_restore = parameters::flag("restore", restore.as_deref())?;
    let batch: BatchRequest =
        body.read(r#"the body is not a batch; send {"entries": [{"key": "a", "value": "1"}]}"#)?;
    check_batch(&caller, &name, &batch)?;
    caller.record.set_change(!is_dry);
    // A write that is not confirmed stays, so the log comes first.
    if !is_dry && (is_restore || !batch.remove.is_empty()) {
        let (entries, removals) = (batch.entries.len(), batch.remove.len());
        info!(target: TARGET, store = name, entries, removals, "a client restores entries");
    }
    Ok(json(&stores::put_all(&store, batch, (!is_dry).then_some(held_by), is_restore).await?))
}

/// Checks all keys of a batch. The audit log gets the prefix that they share.
fn check_batch(caller: &Caller, store: &str, batch: &BatchRequest) -> Result<(), Error> {
    let keys = batch.entries.iter().map(|entry| &entry.key).chain(&batch.remove);
    if caller.grant.is_limited() {
        let check = |key| caller.check_write(Resource::Key, &format!("{store}/{key}"));
        keys.clone().try_for_each(check)?;
        // An empty batch still makes other members confirm a write.
        caller.grant.check_any_write(Resource::Key)?;
    }
    if let Some((first, last)) = keys.clone().min().zip(keys.max()) {
        let shared = first.bytes().zip(last.bytes()).take_while(|(one, other)| one == other);
        let prefix = &first[..first.floor_char_boundary(shared.count())];
        let rest = if first == last { "" } else { "*" };
        caller.record.set_resource(format_args!("{store}/{prefix}{rest}"));
    }
    Ok(())
}

/// Removes a key.
///
/// It also succeeds if the key does not exist.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/kv/{store}/{key}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("key" = String, Path, description = "The key"),
        ("held_by" = Option<u8>, Query, description = "The number of members that must confirm it")
    ),
    responses((status = 200, description = "The members that have it", body = WriteAnswer), Problems)
))]
pub(super) async fn remove(
    State(agent): AgentState,
    Extension(caller): Calling,
    key: Key,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let ((store, key), [held_by]) = (
        place(&agent.stores, key, |it| caller.grant.check_write(Resource::Key, it))?,
        parameters::read(query, ["held_by"])?,
    );
    write(store.remove(key), held_by, &headers).await
}

/// Removes all keys with a prefix.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/kv/{store}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("prefix" = String, Query, description = "The key prefix; required, and empty for all keys"),
        ("held_by" = Option<u8>, Query, description = "The number of members that must confirm it")
    ),
    responses((status = 200, description = "The members that have it", body = WriteAnswer), Problems)
))]
pub(super) async fn remove_prefix(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let name = named(name)?;
    let store = agent.stores.get(&name)?;
    let [prefix, held_by] = parameters::read(query, ["prefix", "held_by"])?;
    let prefix =
        prefix.ok_or_else(|| Error::invalid("name the keys to remove with ?prefix=TEXT"))?;
    caller.record.set_resource(format_args!("{name}/{prefix}*"));
    caller.grant.check_write(Resource::Key, &format!("{name}/{prefix}"))?;
    info!(target: TARGET, store = name, prefix, "a client removes all keys with a prefix");
    write(store.remove_prefix(prefix), held_by, &headers).await
}

async fn write(
    write: Write,
    held_by: Option<String>,
    headers: &HeaderMap,
) -> Result<Response, Error> {
    if [header::IF_MATCH, header::IF_NONE_MATCH].iter().any(|name| headers.contains_key(name)) {
        return Err(Error::invalid(
            "a store has no conditional writes, because two members can write concurrently; leave \
             out If-Match and If-None-Match",
        ));
    }
    Ok(json(&stores::write(write.held_by(holders(held_by.as_deref())?)).await?))
}

fn holders(held_by: Option<&str>) -> Result<usize, Error> {
    let held_by = held_by.unwrap_or("1");
    held_by
        .parse()
        .map_err(|_| Error::invalid(format!("held_by {held_by:?} is not a number; use 0 to 64")))
}

/// Streams the entries of a store and their changes as server-sent events.
///
/// Each event `entry` has an `EntryEvent`. Its `change` is:
///
/// - `put`: a key has this value. The stream begins with one for each entry. Other changes can come
///   between them.
/// - `ready`: the client now has all entries.
/// - `removed`, `expired`: a key is gone.
/// - `lost`: a write of this agent lost to a later concurrent write.
/// - `gap`: the client read too slowly, or has reconnected with `Last-Event-ID`. It must discard
///   all entries, because the stream begins again.
///
/// The event `still` comes after a second without changes, and `end` when the agent stops.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/watch/kv/{store}",
    params(
        ("store" = String, Path, description = "The store name"),
        ("prefix" = Option<String>, Query, description = "Only keys with this prefix"),
        ("loaded" = Option<bool>, Query, description = "`true` to fail with 503 until the agent has the entries from its file or its peers"),
        ("synced" = Option<bool>, Query, description = "`true` to fail with 503 until the agent has the entries of its peers, or has its own and reaches no peer")
    ),
    responses(
        (
            status = 200,
            description = "The changes, until the agent stops or its token changes",
            headers(("Mingle-Sync" = String, description = "`receiving` during the first sync; otherwise absent")),
            body = String,
            content_type = "text/event-stream"
        ),
        Problems
    )
))]
pub(super) async fn watch_store(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let name = named(name)?;
    let (store, [prefix, loaded, synced]) =
        (agent.stores.get(&name)?, parameters::read(query, ["prefix", "loaded", "synced"])?);
    let prefix = prefix.unwrap_or_default();
    let prefixes = caller.grant.visible_keys(&name, &prefix)?;
    if parameters::flag("loaded", loaded.as_deref())? {
        agent.stores.check_loaded(&name, &agent.cluster, &agent.catalogue).await?;
    }
    if parameters::flag("synced", synced.as_deref())? {
        agent.stores.await_synced(&name, &agent.cluster, &agent.catalogue).await?;
    }
    let is_receiving = stores::is_receiving(&store);
    let changes = store.follow(if let [only] = &prefixes[..] { only.clone() } else { prefix });
    let changes = changes.filter(move |change| ready(is_visible(change, &prefixes))).map(text_of);
    let response = events::follow(&agent, &headers, &event("gap", None, None), changes)?;
    Ok(with_sync_header(is_receiving, response))
}

fn is_visible(change: &Change, prefixes: &[String]) -> bool {
    match change {
        Change::Put(entry)
        | Change::Removed(entry)
        | Change::Expired(entry)
        | Change::Lost { ours: entry, .. } => has_prefix(entry, prefixes),
        _ => true,
    }
}

fn event(change: &str, entry: Option<EntryView>, winner: Option<EntryView>) -> StreamEvent {
    StreamEvent::Entry(Box::new(EntryEvent { change: change.to_owned(), entry, winner }))
}

/// Returns the event for a change.
fn text_of(change: Change) -> impl Text {
    let (change, entries) = match change {
        Change::Ready => ("ready", vec![]),
        Change::Put(entry) => ("put", vec![entry]),
        Change::Removed(entry) => ("removed", vec![entry]),
        Change::Expired(entry) => ("expired", vec![entry]),
        Change::Lost { ours, winner } => ("lost", vec![ours, winner]),
        Change::Gap => ("gap", vec![]),
        _ => return pieces::fill(StreamEvent::Unknown.as_server_sent(), vec![]),
    };
    let (views, values): (Vec<_>, _) = entries.into_iter().map(view).unzip();
    let mut views = views.into_iter();
    pieces::fill(event(change, views.next(), views.next()).as_server_sent(), values)
}

/// Returns a view with a blank, and the value for it.
fn view(entry: Entry) -> (EntryView, Value) {
    // A peer chooses the stamp, and RFC 3339 ends with the year 9999.
    let latest = std::time::UNIX_EPOCH + std::time::Duration::from_secs(253_402_300_799);
    let value = Value::new(entry.value);
    let view = EntryView {
        key: entry.key.to_string(),
        value: value.blank(),
        version: entry.version.to_string(),
        writer: entry.writer.to_string(),
        written: timestamp_millis(entry.written.min(latest)),
        ttl_ms: entry.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
    };
    (view, value)
}

/// Returns the store and the key, if `STORE/KEY` passes the check.
fn place(
    stores: &Stores,
    key: Key,
    check: impl Fn(&str) -> Result<(), Error>,
) -> Result<(Store, String), Error> {
    let Path((name, key)) = key.map_err(|_| Error::invalid("the key in the path is not UTF-8"))?;
    check(&format!("{name}/{key}"))?;
    Ok((stores.get(&name)?, key))
}
