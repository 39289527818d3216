//! `mingle kv mirror`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{io, iter};

use serde_json::json;

use super::folder::{Folder, path_of};
use super::reload::Reloader;
use super::{client, explain, query};
use crate::api::{EntryEvent, GapEvent, StreamEvent};
use crate::commands::client::{Client, Step};
use crate::commands::needs_current_agent;
use crate::error::Code;
use crate::exit::Failure;
use crate::output::{self, cell, escape};
use crate::secrets;
use crate::settings::bursts::{LONGEST_BURST, QUIET, RETRY};
use crate::settings::reconnect::ReconnectArgs;
use crate::settings::stores::{MirrorArgs, PEER_SEARCH};

/// The pause between two checks that the folder is still there.
const PATROL: Duration = Duration::from_secs(1);

struct Mirror<'a> {
    args: &'a MirrorArgs,
    folder: Folder,
    reloader: Reloader,
    prefix: String,
    entries: BTreeMap<String, Vec<u8>>,
    /// `true` while `entries` is complete.
    is_ready: bool,
    has_reported: bool,
    /// `true` until the command has succeeded with the present files.
    owes_command: bool,
    /// The problems that were printed, and still exist.
    warned: BTreeSet<String>,
}

pub(super) fn run(args: &MirrorArgs) -> Result<(), Failure> {
    let slash = if args.prefix.is_empty() || args.prefix.ends_with('/') { "" } else { "/" };
    let prefix = format!("{}{slash}", args.prefix);
    let client = client(&args.of)?.reconnecting(&ReconnectArgs { reconnect: !args.once });
    let path = format!("/v1/watch/kv/{}{}", args.of.store, query(Some(prefix.clone())));
    let steps = synced_steps(client.clone(), path);
    let folder = Folder::open(
        &args.folder,
        format!("{prefix:?} of the store {}", args.of.store),
        args.rights,
    )
    .map_err(|error| Failure::Invalid(unusable(args, &error)))?;
    let (sender, received) = sync_channel(64);
    std::thread::spawn(move || steps.into_iter().try_for_each(|step| sender.send(step)).is_ok());
    let reloader = Reloader::new()
        .map_err(|error| Failure::Failed(format!("can't listen for signals: {error}")))?;
    let (entries, warned) = Default::default();
    let mut mirror = Mirror {
        args,
        folder,
        reloader,
        prefix,
        entries,
        is_ready: false,
        has_reported: false,
        owes_command: true,
        warned,
    };
    mirror.follow(&received)?;
    if mirror.is_ready { Ok(()) } else { Err(client.lost()) }
}

/// Follows a store once the agent has synced it. Even a copy from the agent's disk can be older than the files.
fn synced_steps(client: Client, path: String) -> impl Iterator<Item = Result<Step, Failure>> {
    let follow = move |condition: &str| client.follow(&format!("{path}&{condition}=true"));
    let (mut steps, mut is_old, began) = (follow("synced"), false, Instant::now());
    iter::from_fn(move || {
        loop {
            match steps.next()? {
                // Agents before mingle 0.5 lack the parameter.
                Err(Failure::Refused { status: 400, .. }) if !is_old => {
                    (steps, is_old) = (follow("loaded"), true);
                    return Some(Ok(Step::Event(StreamEvent::Gap(GapEvent::RECONNECTED))));
                }
                // The agent may come back upgraded.
                Ok(Step::Outage(Failure::Unreachable(_))) if is_old => {
                    (steps, is_old) = (follow("synced"), false);
                    sleep(PATROL);
                    return Some(Ok(Step::Event(StreamEvent::Gap(GapEvent::RECONNECTED))));
                }
                // With `--once`, a partitioned machine must still get its files when it boots.
                Err(Failure::Refused {
                    code: Some(Code::NotJoined | Code::StoreBehind), ..
                }) if began.elapsed() < PEER_SEARCH + PATROL => {}
                step => return Some(step),
            }
        }
    })
}

fn unusable(args: &MirrorArgs, error: &io::Error) -> String {
    format!(
        "can't write to the directory {}: {}",
        escape(&args.folder.display().to_string()),
        explain(error)
    )
}

impl Mirror<'_> {
    /// Returns after the first update with `--once`, or if the stream ends before it.
    fn follow(&mut self, steps: &Receiver<Result<Step, Failure>>) -> Result<(), Failure> {
        // The time of the next update, and the latest to which further changes can move it.
        let mut due: Option<(Instant, Instant)> = None;
        loop {
            let left = due
                .filter(|_| self.is_ready)
                .map_or(Duration::MAX, |(at, _)| at.saturating_duration_since(Instant::now()));
            if left.is_zero() || self.is_ready && self.args.once {
                let (problems, may_pass) = self.update();
                if self.args.once {
                    return problems
                        .into_iter()
                        .reduce(|a, b| a + "\n       " + &b)
                        .map_or(Ok(()), |it| Err(Failure::Failed(it)));
                }
                problems.difference(&self.warned).for_each(|problem| output::warn(problem));
                (self.warned, due) =
                    (problems, may_pass.then(|| (Instant::now() + RETRY, Instant::now() + RETRY)));
                continue;
            }
            if due.is_none() && self.folder.has_vanished() {
                // The program that removes it may not have finished.
                due = Some((Instant::now() + PATROL, Instant::now() + PATROL));
                continue;
            }
            match steps.recv_timeout(left.min(PATROL)) {
                Ok(step) => {
                    if self.take(step.map_err(|it| needs_current_agent("mirrors", it))?) {
                        let latest = due
                            .map_or_else(|| Instant::now() + LONGEST_BURST, |(_, latest)| latest);
                        due = Some((latest.min(Instant::now() + QUIET), latest));
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }

    /// Returns `true` if the files may be out of date afterwards.
    fn take(&mut self, step: Step) -> bool {
        let (change, entry) = match step {
            Step::Event(StreamEvent::Entry(event)) => {
                let EntryEvent { change, entry, .. } = *event;
                (change, entry)
            }
            Step::Event(StreamEvent::Gap(_)) => ("gap".to_owned(), None),
            Step::Event(_) => return false,
            Step::Outage(why) => {
                let problem = format!(
                    "{}; the files stay as they are meanwhile",
                    secrets::hide(why.sentence())
                );
                if self.warned.insert(problem.clone()) {
                    output::warn(&problem);
                }
                return false;
            }
        };
        match (change.as_str(), entry) {
            ("put", Some(entry)) => {
                self.entries.insert(entry.key, entry.value.into_bytes().unwrap_or_default());
            }
            ("removed" | "expired", Some(entry)) => drop(self.entries.remove(&entry.key)),
            ("gap", _) => (self.entries, self.is_ready) = (BTreeMap::new(), false),
            ("ready", _) => self.is_ready = true,
            _ => return false,
        }
        true
    }

    /// Writes the files, and runs the command. Returns the problems, and `true` if another attempt may solve one.
    fn update(&mut self) -> (BTreeSet<String>, bool) {
        let (files, mut problems) = files_of(&self.entries, &self.prefix, &self.folder);
        let _busy = self.reloader.delay_stop();
        let result = match self.folder.update(&files) {
            Ok(0) if !self.owes_command => Ok(()),
            Ok(changes) => {
                if changes > 0 || !self.has_reported {
                    report(self.args, files.len());
                    self.has_reported = true;
                }
                self.reloader.run(&self.args.command)
            }
            Err(error) => Err(unusable(self.args, &error)),
        };
        self.owes_command = result.is_err();
        problems.extend(result.err());
        (problems, self.owes_command)
    }
}

/// Returns the content of each file, and a problem for each key that can have none.
fn files_of<'a>(
    entries: &'a BTreeMap<String, Vec<u8>>,
    prefix: &str,
    folder: &Folder,
) -> (BTreeMap<&'a Path, &'a [u8]>, BTreeSet<String>) {
    let (mut files, mut problems) = (BTreeMap::new(), BTreeSet::new());
    let mut names = folder.names();
    let rest = |key: &'a String| key.strip_prefix(prefix).unwrap_or_default();
    // Consul marks its folders with such keys.
    let all = entries.iter().filter(|(key, value)| !(key.ends_with('/') && value.is_empty()));
    // A new key must not take the file of another one, whose name differs only in case.
    let (known, new): (Vec<_>, Vec<_>) = all.partition(|(key, _)| folder.has(rest(key)));
    for (key, value) in known.into_iter().chain(new) {
        let inner = format!("{key}/");
        let is_folder =
            entries.range(inner.clone()..).next().is_some_and(|(next, _)| next.starts_with(&inner));
        let path = match path_of(rest(key)) {
            Ok(_) if is_folder => Err("other keys need its path for a directory".to_owned()),
            Ok(path) => names.take(rest(key)).map(|()| path),
            Err(why) => Err(why.to_owned()),
        };
        match path {
            Ok(path) => drop(files.insert(path, &value[..])),
            Err(why) => {
                problems
                    .insert(format!("the key {} has no file, because {why}; rename it", cell(key)));
            }
        }
    }
    (files, problems)
}

fn report(args: &MirrorArgs, count: usize) {
    let text = if args.of.json {
        output::json_line(&json!({ "files": count }))
    } else {
        format!("the directory now has {count} file{}\n", if count == 1 { "" } else { "s" })
    };
    // The files matter more than their report.
    let _ = output::print(&text);
}
