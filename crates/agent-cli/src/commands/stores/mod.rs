//! `mingle kv`.

mod archive;
mod export;
mod folder;
mod import;
mod mirror;
mod names;
mod reload;
pub(super) mod sync;
mod usage;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use mingle_store::MAX_VALUE;
use serde_json::json;

use crate::api::{EntryEvent, EntryView, Payload, StoreView, StreamEvent, WriteAnswer};
use crate::commands::client::{Client, encode};
use crate::commands::format::Template;
use crate::commands::{LONG_TIMEOUT, TIMEOUT, content};
use crate::error::Code;
use crate::exit::Failure;
use crate::output::{self, JsonList, Reader, cell, printable};
use crate::settings::reconnect::ReconnectArgs;
use crate::settings::stores::{KvArgs, KvCommand, WriteArgs};
use crate::text::counted;

/// Runs a subcommand of `mingle kv`.
pub fn kv(command: KvCommand) -> Result<(), Failure> {
    let (result, of) = match command {
        KvCommand::Get { key, of } => (get(&key, &of), of),
        KvCommand::Put { key, value, ttl, write } => (put(&key, &value, ttl, &write), write.of),
        KvCommand::Rm { key: Some(key), write, .. } => {
            (remove(&format!("/{}?", encode(&key)), &write), write.of)
        }
        KvCommand::Rm { prefix, dry_run: true, write, .. } => {
            (count_removals(&query(prefix), &write.of), write.of)
        }
        KvCommand::Rm { prefix, write, .. } => {
            (remove(&format!("{}&", query(prefix)), &write), write.of)
        }
        KvCommand::List { prefix, format: None, of } => (list(&query(prefix), &of), of),
        KvCommand::List { prefix, format: Some(format), of } => {
            (list_as(&format, &query(prefix), &of), of)
        }
        KvCommand::Usage { prefix, of } => (usage::run(&prefix.unwrap_or_default(), &of), of),
        KvCommand::Mirror(args) => (mirror::run(&args), args.of),
        KvCommand::Export(args) => (export::run(&args), args.of),
        KvCommand::Import(args) => (import::run(&args), args.write.of),
        KvCommand::Watch { prefix, reconnect, of } => (watch(&query(prefix), &reconnect, &of), of),
    };
    match result {
        // Scripts take the exit code 1 for the absence of a key, so a missing store needs another.
        Err(Failure::Refused { code: Some(Code::UnknownStore), why, .. }) => {
            Err(Failure::Invalid(why))
        }
        Err(Failure::Refused { status: 404, code: None, why }) if !has_store(&of)? => {
            Err(Failure::Invalid(why))
        }
        result => result,
    }
}

fn has_store(of: &KvArgs) -> Result<bool, Failure> {
    let stores: Vec<StoreView> = Client::new(&of.agent, TIMEOUT)?.get("/v1/kv")?;
    Ok(stores.iter().any(|store| store.name == of.store))
}

fn query(prefix: Option<String>) -> String {
    format!("?prefix={}", encode(&prefix.unwrap_or_default()))
}

fn client(of: &KvArgs) -> Result<Client, Failure> {
    Client::new(&of.agent, LONG_TIMEOUT)
}

/// Returns a client for listing entries, and warns if they are incomplete.
fn reader(of: &KvArgs) -> Result<Client, Failure> {
    let client = client(of)?;
    sync::warn(sync::unfinished(&client.until(Some(Instant::now() + TIMEOUT)), &of.store)?);
    Ok(client)
}

fn get(key: &str, of: &KvArgs) -> Result<(), Failure> {
    let client = Client::new(&of.agent, TIMEOUT)?;
    let unfinished = sync::unfinished(&client, &of.store)?;
    let path = format!("/v1/kv/{}/{}?format=json", of.store, encode(key));
    let entry: EntryView = match client.get(&path) {
        Err(missing @ Failure::Refused { code: Some(Code::UnknownKey), .. }) => {
            // The sync may have begun or ended during the request.
            let Some(progress) = sync::unfinished(&client, &of.store)?.or(unfinished) else {
                return Err(missing);
            };
            // Scripts take the exit code 1 for the absence of a key.
            return Err(Failure::Unreachable(format!(
                "the agent can't tell yet whether {key:?} exists ({progress}); try again later"
            )));
        }
        entry => entry?,
    };
    sync::warn(unfinished);
    if of.json {
        return output::print(&output::json(&entry));
    }
    let bytes = entry.value.into_bytes().ok_or_else(|| client.not_an_agent())?;
    if !io::stdout().is_terminal() {
        return output::write(&bytes).map(drop);
    }
    let text = String::from_utf8_lossy(&bytes);
    output::print(&text.lines().map(|line| printable(line) + "\n").collect::<String>())
}

fn put(key: &str, value: &str, ttl: Option<Duration>, args: &WriteArgs) -> Result<(), Failure> {
    let (WriteArgs { held_by, of }, value) = (args, content("value", value, MAX_VALUE)?);
    let ttl = ttl.map(|ttl| format!("&ttl={}ms", ttl.as_millis())).unwrap_or_default();
    let path = format!("/v1/kv/{}/{}?held_by={held_by}{ttl}", of.store, encode(key));
    report(&client(of)?.put(&path, &value)?, "written", of)
}

/// Removes keys. `which` is the rest of the path, up to the next parameter.
fn remove(which: &str, WriteArgs { held_by, of }: &WriteArgs) -> Result<(), Failure> {
    let answer: WriteAnswer =
        client(of)?.delete(&format!("/v1/kv/{}{which}held_by={held_by}", of.store))?;
    let keys = if answer.removed == 1 { "key" } else { "keys" };
    report(&answer, &format!("removed {} {keys}", answer.removed), of)
}

fn count_removals(query: &str, of: &KvArgs) -> Result<(), Failure> {
    let mut removed = 0;
    reader(of)?.list(&format!("/v1/kv/{}{query}", of.store), |_: EntryView| {
        removed += 1;
        Ok(Reader::There)
    })?;
    let text = format!("would remove {}\n", counted(removed, "key"));
    output::print(&if of.json { output::json(&json!({ "removed": removed })) } else { text })
}

fn report(answer: &WriteAnswer, done: &str, of: &KvArgs) -> Result<(), Failure> {
    let holders: Vec<_> = answer.holders.iter().map(|name| cell(name)).collect();
    output::print(&match holders[..] {
        _ if of.json => output::json(answer),
        [] => format!("{done}\n"),
        _ => format!("{done}, confirmed by {}\n", holders.join(", ")),
    })
}

fn list_as(format: &str, query: &str, of: &KvArgs) -> Result<(), Failure> {
    let template = Template::new(format)?;
    let path = format!("/v1/kv/{}{query}", of.store);
    reader(of)?.list(&path, |entry: EntryView| output::write(&template.line(&entry)))
}

/// Returns the reason why a file cannot be written, with its remedy.
fn explain(error: &io::Error) -> String {
    match error.kind() {
        _ if mingle::durable::is_unsynced(error) => output::reason(error),
        kind @ (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            format!("{kind}; free some disk space")
        }
        io::ErrorKind::BrokenPipe => {
            "the reading program closed the pipe early; check that program".to_owned()
        }
        io::ErrorKind::Other | io::ErrorKind::ResourceBusy => output::reason(error),
        io::ErrorKind::NotFound => "there is no such directory; create it".to_owned(),
        kind => format!("{kind}; check the path and its permissions"),
    }
}

fn entries_text(count: usize) -> String {
    format!("{count} entr{}", if count == 1 { "y" } else { "ies" })
}

/// Prints the entries. It keeps only one value in memory, however large the store is.
fn list(query: &str, of: &KvArgs) -> Result<(), Failure> {
    let (client, path) = (reader(of)?, format!("/v1/kv/{}{query}", of.store));
    if of.json {
        let mut list = JsonList::default();
        client.list(&path, |entry: EntryView| output::write(&list.item(&entry)))?;
        return output::print(&list.end());
    }
    // The widths are known only at the end. Cells have no tabs or line breaks, which are escaped.
    let mut rows = "KEY\tWRITER\tEXPIRES\tVALUE\n".to_owned();
    client.list(&path, |entry: EntryView| {
        let ttl = entry.ttl_ms.map(|ms| Duration::from_secs(ms.div_ceil(1000)));
        let ttl = ttl.map_or("-".to_owned(), |ttl| humantime::format_duration(ttl).to_string());
        let cells = [cell(&entry.key), cell(&entry.writer), ttl.replace(' ', ""), preview(&entry)];
        rows += &(cells.join("\t") + "\n");
        Ok(Reader::There)
    })?;
    let mut widths = [0; 4];
    for (column, cell) in rows.lines().flat_map(|row| row.split('\t').enumerate()) {
        widths[column] = widths[column].max(output::width(cell));
    }
    for row in rows.lines() {
        let cells = Vec::from_iter(row.split('\t').map(str::to_owned));
        if output::write(&(output::row(&cells, &widths) + "\n"))? == Reader::Gone {
            break;
        }
    }
    Ok(())
}

/// Returns the start of a value, on one line.
fn preview(entry: &EntryView) -> String {
    const COLUMNS: usize = 60;
    match &entry.value {
        Payload::Text(text) => {
            output::without_end(&cell(&text.chars().take(COLUMNS + 1).collect::<String>()), COLUMNS)
        }
        bytes => format!("({} bytes)", bytes.clone().into_bytes().unwrap_or_default().len()),
    }
}

fn watch(query: &str, reconnect: &ReconnectArgs, of: &KvArgs) -> Result<(), Failure> {
    let path = format!("/v1/watch/kv/{}{query}", of.store);
    let client = client(of)?.reconnecting(reconnect);
    client.print_events(&path, |event| {
        // This also covers a reconnection to an agent that has restarted.
        if matches!(&event, StreamEvent::Entry(event) if event.change == "ready") {
            let client = client.until(Some(Instant::now() + TIMEOUT));
            sync::warn(sync::unfinished(&client, &of.store).unwrap_or_default());
        }
        let event = match event {
            StreamEvent::Entry(event) => *event,
            StreamEvent::Gap(_) => {
                EntryEvent { change: "gap".to_owned(), entry: None, winner: None }
            }
            _ => return None,
        };
        if of.json { Some(output::json_line(&event)) } else { line(&event) }
    })
}

fn line(EntryEvent { change, entry, winner }: &EntryEvent) -> Option<String> {
    let written = |entry| format!("{} (by {})", preview(entry), cell(&entry.writer));
    let details = match (change.as_str(), entry, winner) {
        ("gap", ..) => "changes were dropped; all current entries follow".to_owned(),
        ("put", Some(entry), _) => format!("{} = {}", cell(&entry.key), written(entry)),
        (_, Some(ours), Some(winner)) => {
            format!("{} = {} to {}", cell(&ours.key), preview(ours), written(winner))
        }
        (_, entry, _) => cell(&entry.as_ref()?.key),
    };
    Some(format!("{:<8}{details}\n", printable(change)))
}
