//! `mingle kv import`. It checks the input while it copies it to a temporary file, because a pipe can be read only once.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::Path;
use std::time::SystemTime;

use mingle::replication::Item;
use mingle_store::MAX_KEY;
use serde::Serialize;

use super::archive::{self, Entry, Wanted};
use super::export::is_cut_off;
use super::{client, entries_text, explain, query};
use crate::api::{BatchAnswer, BatchRequest, EntryView, MAX_BATCH, NewEntry, Payload, StoreView};
use crate::commands::client::Client;
use crate::commands::progress::Progress;
use crate::commands::{needs_current_agent, too_old};
use crate::exit::Failure;
use crate::output::{self, Reader, escape, printable};
use crate::settings::size;
use crate::settings::stores::{ImportArgs, WriteArgs};

/// The bytes from which a batch is full. The largest entry still fits after them.
const BATCH: usize = MAX_BATCH / 4;

#[derive(Default, Serialize)]
struct Summary {
    #[serde(flatten)]
    effect: BatchAnswer,
    expired: usize,
}

pub(super) fn run(args: &ImportArgs) -> Result<(), Failure> {
    let ImportArgs { dry_run, delete, force, write: WriteArgs { held_by, of }, .. } = args;
    let (client, path) = (client(of)?, format!("/v1/kv/{}", of.store));
    let dry = format!("{path}?dry_run=true");
    // A missing agent, store or scope must not wait for a long input.
    let trial = |path: &str| client.post::<BatchAnswer>(path, BatchRequest::default());
    trial(&dry).map_err(|failure| needs_current_agent("imports", failure))?;
    let restore = match trial(&format!("{dry}&restore=true")) {
        Err(Failure::Refused { status: 400, .. }) if *delete => {
            return Err(too_old("--delete", "0.6"));
        }
        Err(Failure::Refused { status: 400, .. }) => "",
        result => result.map(|_| "&restore=true")?,
    };
    let mut strays = if *delete { present_keys(&client, args)? } else { BTreeSet::new() };
    let (mut batches, expired) = check(args, &mut strays)?;
    if batches.bytes == 0 && *delete && !force {
        return Err(Failure::Invalid(
            "nothing was imported, because the file has no entries with this prefix, so --delete would remove all keys; check --prefix, or add --force".to_owned(),
        ));
    }
    // Removals come last, so that readers never see fewer keys than the file has.
    batches.remove(strays).map_err(|error| Failure::Failed(no_copy(&error)))?;
    let Batches { file: batches, bytes, .. } = batches;
    let mut effect = BatchAnswer::default();
    // A comparison takes a third of the time, and is not needed if all entries fit as new ones.
    if *dry_run || check_room(&client, &of.store, bytes).is_err() {
        effect = send(&client, &dry, &batches, &mut Progress::new("compared", "entries"))?;
        check_room(&client, &of.store, effect.growth_bytes)?;
    }
    if !dry_run {
        let mut progress = Progress::new("imported", "entries");
        let path = format!("{path}?held_by={held_by}{restore}");
        effect = send(&client, &path, &batches, &mut progress).inspect_err(|_| {
            output::warn(&format!(
                "the import has stopped after {}, and some more may be written; run it again",
                entries_text(progress.count)
            ));
        })?;
    }
    let BatchAnswer { added, replaced, unchanged, removed, .. } = effect;
    if restore.is_empty() && unchanged > 0 {
        output::warn(
            "the agent is older than mingle 0.6, so an earlier delete that it has missed can still remove the unchanged entries",
        );
    }
    let (verb, count) = (
        if *dry_run { "would import" } else { "imported" },
        entries_text(added + replaced + unchanged),
    );
    let removed = if *delete { format!(", {removed} removed") } else { String::new() };
    let late = if expired > 0 { format!("; {expired} more had expired") } else { String::new() };
    let text = format!(
        "{verb} {count}: {added} new, {replaced} replaced, {unchanged} unchanged{removed}{late}\n"
    );
    output::print(&if of.json { output::json(&Summary { effect, expired }) } else { text })
}

/// Lists the keys that `--delete` may remove. Fails if the agent may lack some.
fn present_keys(client: &Client, args: &ImportArgs) -> Result<BTreeSet<String>, Failure> {
    let store = &args.write.of.store;
    if is_cut_off(client, store)? {
        return Err(Failure::Failed(
            "nothing was imported, because no other member with the store responds, so --delete could miss keys; see \"mingle members\"".to_owned(),
        ));
    }
    let mut keys = BTreeSet::new();
    let path = format!("/v1/kv/{store}{}&synced=true", query(args.prefix.clone()));
    client.list(&path, |entry: EntryView| {
        keys.insert(entry.key);
        Ok(Reader::There)
    })?;
    Ok(keys)
}

/// Returns the requests, and the number of entries that have expired. Takes the imported keys out of `strays`.
fn check(
    ImportArgs { file, prefix, force, delete, write, .. }: &ImportArgs,
    strays: &mut BTreeSet<String>,
) -> Result<(Batches, usize), Failure> {
    let name = if file == Path::new("-") {
        "stdin".to_owned()
    } else {
        escape(&file.display().to_string())
    };
    let refuse = |why: String| {
        Failure::Invalid(format!("nothing was imported from {name}: {}", printable(&why)))
    };
    let input: Box<dyn Read> = match file.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(file).map_err(|error| refuse(output::reason(&error)))?),
    };
    let mut batches = Batches {
        file: tempfile::tempfile().map_err(|it| refuse(no_copy(&it)))?,
        open: Vec::new(),
        bytes: 0,
    };
    let (mut progress, mut expired, mut reduced) = (Progress::new("checked", "entries"), 0, 0);
    let take = |Entry { key, value, expires, is_reduced }| {
        progress.add(1);
        let left =
            expires.map(|it: SystemTime| it.duration_since(SystemTime::now()).unwrap_or_default());
        match left.map(|left| u64::try_from(left.as_millis()).unwrap_or(u64::MAX)) {
            Some(0) => expired += 1,
            ttl_ms => {
                reduced += usize::from(is_reduced);
                strays.remove(&key);
                batches.add(key, &value, ttl_ms).map_err(|it| no_copy(&it))?;
            }
        }
        Ok(())
    };
    let wanted = Wanted {
        prefix: prefix.as_deref().unwrap_or_default(),
        protected: (!force).then_some(&write.of.store),
        must_cover: *delete && !force,
    };
    archive::read(input, wanted, take)
        .and_then(|()| batches.close().map_err(|it| no_copy(&it)))
        .map_err(refuse)?;
    drop(progress);
    if reduced > 0 {
        output::warn(&format!(
            "Consul's flags and etcd's leases are dropped, so nothing expires; this affects {}",
            entries_text(reduced)
        ));
    }
    Ok((batches, expired))
}

fn no_copy(error: &io::Error) -> String {
    format!("can't write its copy in TMPDIR: {}", explain(error))
}

struct Batches {
    /// A request on each line.
    file: File,
    open: Vec<u8>,
    /// The size of all entries in a store.
    bytes: usize,
}

impl Batches {
    fn add(&mut self, key: String, value: &[u8], ttl_ms: Option<u64>) -> io::Result<()> {
        self.bytes += Item::OVERHEAD + key.len() + value.len();
        // Text is faster, but its escapes can take six times the room.
        let value =
            if value.len() < BATCH / 4 { Payload::new(value) } else { Payload::encoded(value) };
        self.open.extend(if self.open.is_empty() { &br#"{"entries":["#[..] } else { b"," });
        serde_json::to_writer(&mut self.open, &NewEntry { key, value, ttl_ms })?;
        if self.open.len() >= BATCH { self.close() } else { Ok(()) }
    }

    fn remove(&mut self, keys: BTreeSet<String>) -> io::Result<()> {
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            // One byte of a key can take six.
            let remove = keys.by_ref().take(MAX_BATCH / (8 * MAX_KEY)).collect();
            let batch = BatchRequest { remove, ..BatchRequest::default() };
            self.file.write_all(output::json_line(&batch).as_bytes())?;
        }
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        if !self.open.is_empty() {
            self.open.extend(b"]}\n");
        }
        self.file.write_all(&self.open).map(|()| self.open.clear())
    }
}

fn send(
    client: &Client,
    path: &str,
    mut batches: &File,
    progress: &mut Progress,
) -> Result<BatchAnswer, Failure> {
    let (mut sum, unread) = (BatchAnswer::default(), |error| Failure::Failed(no_copy(&error)));
    batches.rewind().map_err(unread)?;
    for batch in BufReader::new(batches).lines() {
        let BatchAnswer { added, replaced, unchanged, growth_bytes, removed } =
            client.post_text(path, &batch.map_err(unread)?)?;
        sum.added += added;
        sum.replaced += replaced;
        sum.unchanged += unchanged;
        sum.growth_bytes += growth_bytes;
        sum.removed += removed;
        progress.add(added + replaced + unchanged);
    }
    Ok(sum)
}

fn check_room(client: &Client, store: &str, growth: usize) -> Result<(), Failure> {
    let stores: Vec<StoreView> = client.get("/v1/kv")?;
    let Some(full) = stores
        .iter()
        .find(|it| it.name == store && growth > it.limit_bytes.saturating_sub(it.bytes))
    else {
        return Ok(());
    };
    let [needed, limit] = [(full.bytes + growth).next_multiple_of(1 << 20), full.limit_bytes]
        .map(|it| size::spell(it as u64));
    Err(Failure::Failed(format!(
        "nothing was imported, because the store needs {needed} for that and has {limit}; raise --store-size on all agents, or use --prefix"
    )))
}
