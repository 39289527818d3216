//! `mingle kv export`.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::archive::{Line, VERSION};
use super::{client, entries_text, explain, query};
use crate::api::{EntryView, MissingView, SelfView, StoreView};
use crate::commands::client::Client;
use crate::commands::files::{draft_of, is_stream};
use crate::commands::progress::Progress;
use crate::exit::{Failure, is_closed};
use crate::output::{self, Reader, json_line, timestamp_millis};
use crate::settings::stores::ExportArgs;

pub(super) fn run(args: &ExportArgs) -> Result<(), Failure> {
    let ExportArgs { file, dry_run, of, prefix } = args;
    if file.as_os_str().as_encoded_bytes().ends_with(b"/") || file.is_dir() {
        return Err(unwritten(
            file,
            &io::Error::other("it is a directory; give a file name, and select keys with --prefix"),
        ));
    }
    let count = if *dry_run {
        write(args, io::sink())?
    } else if file == Path::new("-") {
        return write(args, io::stdout().lock()).map(drop);
    } else if is_stream(file) {
        let opened = File::options().append(true).open(file);
        return write(args, opened.map_err(|error| unwritten(file, &error))?).map(drop);
    } else {
        let file = mingle::durable::behind_links(file);
        let draft = draft_of(&file).map_err(|error| unwritten(&file, &error))?;
        let count = write(args, draft.file())?;
        if count == 0 && has_entries(&file) {
            let why = "it has entries, and this export has none; check --prefix, --store and the agent, or remove the file";
            return Err(unwritten(&file, &io::Error::other(why)));
        }
        draft.warning().inspect(|warning| output::warn(warning));
        draft.commit().map_err(|error| unwritten(&file, &error))?;
        count
    };
    let verb = if *dry_run { "would export" } else { "exported" };
    let mut text = format!("{verb} {}", entries_text(count));
    if file != Path::new("-") {
        let part = prefix.as_ref().map_or_else(
            || ", the whole store,".to_owned(),
            |it| format!(" with the prefix {it:?}"),
        );
        text = format!("{text}{part} to the file {}", output::cell(&file.display().to_string()));
        // `consul kv export` takes a prefix in this place.
        if prefix.is_none() && file.extension().is_none() {
            text += "; to export only some keys, use --prefix";
        }
    }
    text.push('\n');
    output::print(&if of.json { output::json(&json!({ "entries": count })) } else { text })
}

fn has_entries(export: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(export).and_then(|file| file.take(1024).read_to_end(&mut start));
    read.is_ok() && String::from_utf8_lossy(&start).contains(r#"{"key":"#)
}

/// Returns `true` if members are missing, and no other one has the store.
pub(super) fn is_cut_off(client: &Client, store: &str) -> Result<bool, Failure> {
    let stores: Vec<StoreView> = client.get("/v1/kv")?;
    let MissingView { failed, seeds, remembered } = client.get::<SelfView>("/v1/self")?.missing;
    Ok(failed + seeds + remembered > 0
        && stores.iter().any(|it| it.name == store && it.contacts == 0))
}

/// Fails if the token would hide some of the keys, because a restore with `--delete` would remove those.
fn check_visible(client: &Client, store: &str, prefix: &str) -> Result<(), Failure> {
    let stores: Vec<StoreView> = client.get("/v1/kv")?;
    match stores.into_iter().find(|it| it.name == store).and_then(|it| it.prefixes) {
        Some(own) if !own.iter().any(|it| prefix.starts_with(it)) => Err(Failure::Failed(format!(
            "the export would be incomplete, because the token may read only the prefixes {own:?}; \
             give one of them with --prefix, or use a token without prefixes"
        ))),
        _ => Ok(()),
    }
}

/// Returns the number of entries. Without the last line, an import knows that the file was cut.
fn write(
    ExportArgs { file, prefix, of, .. }: &ExportArgs,
    to: impl Write,
) -> Result<usize, Failure> {
    let (mut to, mut progress) =
        (BufWriter::with_capacity(64 << 10, to), Progress::new("exported", "entries"));
    let check = |result: io::Result<()>| match result {
        Ok(()) => Ok(Reader::There),
        // A shell reports the failure of the next command in a pipeline, but not of one in `>(...)`.
        Err(error) if is_closed(&error) && file == Path::new("-") => Ok(Reader::Gone),
        Err(error) => Err(unwritten(file, &error)),
    };
    let mut head = json!({ "mingle_export": VERSION, "store": of.store, "time": timestamp_millis(SystemTime::now()) });
    // Released versions reject any unknown field, but skip this one.
    if let Some(prefix) = prefix {
        head["header"] = json!({ "prefix": prefix });
    }
    let (client, path) = (client(of)?, format!("/v1/kv/{}{}", of.store, query(prefix.clone())));
    check_visible(&client, &of.store, prefix.as_deref().unwrap_or_default())?;
    check(to.write_all(json_line(&head).as_bytes()))?;
    let mut take = |EntryView { key, value, ttl_ms, .. }| {
        progress.add(1);
        let expires = ttl_ms.map(|ms| SystemTime::now() + Duration::from_millis(ms).min(LONGEST));
        check(to.write_all(
            json_line(&Line { key, value, expires: expires.map(timestamp_millis) }).as_bytes(),
        ))
    };
    match client.list(&format!("{path}&synced=true"), &mut take) {
        // An agent of mingle 0.2 lacks the parameter, and a backup before its upgrade matters.
        Err(Failure::Refused { status: 400, code: None, .. }) => client.list(&path, take),
        listed => listed,
    }?;
    check(
        to.write_all(json_line(&json!({ "entries": progress.count })).as_bytes())
            .and_then(|()| to.flush()),
    )?;
    let count = progress.count;
    drop(progress);
    // The export is complete, even if the agent has stopped since.
    if is_cut_off(&client, &of.store).unwrap_or(false) {
        output::warn(
            "the export may be outdated, because no other member with the store responds; see \
             \"mingle members\"",
        );
    }
    Ok(count)
}

/// The longest time to live whose end has a year of four digits.
const LONGEST: Duration = Duration::from_secs(7000 * 365 * 24 * 3600);

fn unwritten(file: &Path, error: &io::Error) -> Failure {
    let name = if file == Path::new("-") {
        "the export".to_owned()
    } else {
        output::escape(&file.display().to_string())
    };
    Failure::Failed(format!("can't write {name}: {}", explain(error)))
}
