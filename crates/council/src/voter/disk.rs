//! The file of a voter: a redb database whose values are encoded with postcard.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use mingle::durable::{Draft, PRIVATE};
use mingle::host::{self, files};
use mingle::sync::lock;
use mingle_leases::Table;
use openraft::{Entry, EntryPayload, LogId, StorageError, StorageIOError, Vote};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;

use super::backend;
use super::format::{Applied, TRANSIENT, Types, decode, dialect_of, encode};
use super::mark::{Mark, Promise};
use crate::error::Problem;
use crate::messages::Header;

/// The log entries by index.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// The values `version`, `header`, `vote`, `purged` and `snapshot`, and `trial` for a moment.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");

/// The version of a new file. It rises with the [dialect](dialect_of) of the commands in it, so an older
/// mingle opens the file until a newer feature is used.
const FIRST_VERSION: u8 = 1;
const LAST_VERSION: u8 = TRANSIENT;
/// The version to which a file returns when its log has no more [`TRANSIENT`] commands.
const LASTING_VERSION: u8 = 3;

pub(super) struct Contents {
    pub(super) header: Header,
    pub(super) log: Entries,
    pub(super) snapshot: Option<Applied>,
}

/// The log, and the vote that goes with it.
pub(super) struct Entries {
    pub(super) vote: Option<Vote<u64>>,
    /// The last entry that was deleted because the snapshot has it.
    pub(super) purged: Option<LogId<u64>>,
    pub(super) by_index: BTreeMap<u64, Entry<Types>>,
}

impl Entries {
    pub(super) fn last(&self) -> Option<LogId<u64>> {
        self.by_index.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }

    /// Returns `true` if no client has used the council yet, so that the file may be replaced. A
    /// founding that fails leaves such files. Clients only begin when they know the roster.
    pub(super) fn is_unused(&self) -> bool {
        let has_commands = |entry: &Entry<Types>| matches!(entry.payload, EntryPayload::Normal(_));
        self.purged.is_none() && !self.by_index.values().any(has_commands)
    }

    fn promise(&self) -> Promise {
        let vote = self.vote.as_ref().map(Promise::of_vote);
        vote.max(self.last().as_ref().map(Promise::of_entry)).unwrap_or_default()
    }
}

impl Contents {
    /// Returns the leases after all entries, including those that may not be committed.
    pub(super) fn into_table(self) -> Table {
        let mut applied = self.snapshot.unwrap_or_else(|| Applied::new(self.header.start));
        for entry in self.log.by_index.values().filter(|it| Some(it.log_id) > applied.last) {
            if let EntryPayload::Normal(commands) = &entry.payload {
                commands.iter().for_each(|command| _ = applied.table.apply(command));
            }
        }
        applied.table
    }
}

/// One transaction.
pub(super) enum Write {
    Header(Box<Header>),
    Vote(Vote<u64>),
    Append(Vec<Entry<Types>>),
    /// Deletes the entries from this index on.
    Truncate(u64),
    /// Deletes the entries up to this one.
    Purge(LogId<u64>),
    /// An encoded [`Applied`], and the dialect of its table.
    Snapshot(Vec<u8>, u8),
    /// Sets or removes a value that only takes up room.
    Trial(Option<Vec<u8>>),
}

impl Write {
    fn version(&self) -> u8 {
        match self {
            Self::Append(entries) => {
                entries.iter().filter_map(dialect_of).max().unwrap_or(FIRST_VERSION)
            }
            Self::Snapshot(_, dialect) => *dialect,
            Self::Header(_)
            | Self::Vote(_)
            | Self::Truncate(_)
            | Self::Purge(_)
            | Self::Trial(_) => FIRST_VERSION,
        }
    }

    fn promise(&self) -> Option<Promise> {
        match self {
            Self::Vote(vote) => Some(Promise::of_vote(vote)),
            Self::Append(entries) => entries.last().map(|entry| Promise::of_entry(&entry.log_id)),
            Self::Purge(last) => Some(Promise::of_entry(last)),
            Self::Header(_) | Self::Truncate(_) | Self::Snapshot(..) | Self::Trial(_) => None,
        }
    }
}

/// The place of the file, and the last fault that it had.
#[derive(Clone)]
pub(super) struct Place {
    pub(super) path: PathBuf,
    fault: Arc<Mutex<Option<(Problem, Retry)>>>,
}

/// The condition for using a file again after a fault.
#[derive(Clone, Copy)]
enum Retry {
    /// The file takes a snapshot of this size, and [`HEADROOM`]. A full disk still allows opening
    /// it, so without this trial the voter would seem to work after each attempt.
    WithRoom(usize),
    /// The file no longer has this length and time of change.
    IfChanged(Option<Stamp>),
}

type Stamp = (u64, SystemTime);

/// More bytes than the log entries of one message have.
const HEADROOM: usize = 1 << 20;
/// The log is in memory, so only the paths to the pages that change are worth caching.
const CACHE: usize = 256 << 10;

impl Place {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, fault: Arc::default() }
    }

    /// Verifies and reads the file; `None` if it does not exist.
    pub(super) async fn open(&self) -> Result<Option<(Disk, Contents)>, Problem> {
        let room = match self.fault() {
            Some((problem, Retry::IfChanged(old @ Some(_)))) if old == self.stamp() => {
                return Err(problem);
            }
            Some((_, Retry::WithRoom(bytes))) => Some(bytes),
            Some((_, Retry::IfChanged(_))) | None => None,
        };
        let path = self.path.clone();
        let opened = blocking(move || files::exists(&path)?.then(|| open(&path, room)).transpose());
        let opened = opened.await.map_err(|error| self.fail(&error, room.unwrap_or(0)))?;
        *lock(&self.fault) = None;
        let disk = |open| Disk { place: self.clone(), open: Arc::new(Mutex::new(Some(open))) };
        Ok(opened.map(|(open, contents)| (disk(open), contents)))
    }

    /// Creates or replaces the file atomically.
    pub(super) async fn create(&self, header: Header) -> Result<(), Problem> {
        let (file, draft) = (self.path.clone(), self.path.with_extension("tmp"));
        let created = blocking(move || {
            let draft = Draft::at(&draft, &file, PRIVATE)?;
            commit(&backend::create(&draft)?, Write::Header(Box::new(header)))?;
            Ok(draft.commit()?)
        });
        created.await.map_err(|error| self.problem(&error))?;
        *lock(&self.fault) = None;
        Ok(())
    }

    pub(super) fn problem(&self, error: &impl Display) -> Problem {
        Problem::Disk(format!("{:?}: {error}", self.path))
    }

    fn fault(&self) -> Option<(Problem, Retry)> {
        lock(&self.fault).clone()
    }

    fn stamp(&self) -> Option<Stamp> {
        let file = files::metadata(&self.path).ok()?;
        Some((file.bytes, file.modified?))
    }

    /// Records a fault, and describes it.
    fn fail(&self, error: &redb::Error, room: usize) -> Problem {
        let (problem, retry) = match damage(error) {
            Some(why) => (
                self.problem(&format_args!("it is corrupt: {why}")),
                Retry::IfChanged(self.stamp()),
            ),
            None => (self.problem(error), Retry::WithRoom(room)),
        };
        *lock(&self.fault) = Some((problem.clone(), retry));
        problem
    }
}

/// Describes an error that the content of the file has caused.
fn damage(error: &redb::Error) -> Option<String> {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error {
        redb::Error::Corrupted(why) => Some(why.clone()),
        redb::Error::RepairAborted => Some(
            "its last write is incomplete (if mingle 0.2 crashed or had a full disk, start and stop \
             that version once)"
                .to_owned(),
        ),
        // No mingle has used an older format of redb.
        redb::Error::UpgradeRequired(version) => Some(format!("its header names the format {version}")),
        redb::Error::TableDoesNotExist(_) => Some(error.to_string()),
        redb::Error::Io(why) if [InvalidData, UnexpectedEof].contains(&why.kind()) => {
            Some(why.to_string())
        }
        _ => None,
    }
}

fn gone_back() -> redb::Error {
    let why = "its log was rolled back to an earlier state, such as a backup, and lacks what this voter \
         has confirmed";
    redb::Error::Corrupted(why.to_owned())
}

/// An open file. All clones close together.
#[derive(Clone)]
pub(super) struct Disk {
    pub(super) place: Place,
    open: Arc<Mutex<Option<Open>>>,
}

struct Open {
    database: Database,
    mark: Mark,
}

impl Disk {
    /// Returns when the change is synced.
    pub(super) async fn write(&self, write: Write) -> Result<(), StorageError<u64>> {
        let room = if let Write::Snapshot(bytes, _) = &write { bytes.len() } else { 0 };
        let written = self.change(room, move |Open { database, mark }| {
            let promise = write.promise();
            commit(database, write)?;
            Ok(promise.map_or(Ok(()), |promise| mark.raise(promise))?)
        });
        written.await.map_err(|error| StorageIOError::write(&error).into())
    }

    /// Syncs twice like a commit, but changes nothing and does not block commits. It only serves to
    /// measure the time, so reporting errors is left to the next commit.
    pub(super) async fn exercise(&self) {
        let open = Arc::clone(&self.open);
        let syncs = move || {
            (0..2).try_for_each(|_| {
                let file = lock(&open).as_mut()?.mark.touch().ok()?;
                file.sync_all().ok()
            })
        };
        let _ = host::blocking(syncs).await;
    }

    /// Refuses the file from now on, also after a restart, because its log has gone back.
    pub(super) async fn condemn(&self) {
        // The result is always a fault, which the seat notices.
        let _ = self
            .change(0, |open| Err(open.mark.condemn().map_or_else(Into::into, |()| gone_back())))
            .await;
    }

    async fn change(
        &self,
        room: usize,
        work: impl FnOnce(&mut Open) -> Result<(), redb::Error> + Send + 'static,
    ) -> Result<(), Problem> {
        let disk = self.clone();
        // The thread records the fault itself, because the caller may be cancelled.
        let changed = host::blocking(move || {
            let mut open = lock(&disk.open);
            let open = open.as_mut().ok_or_else(|| disk.place.problem(&"it is closed"))?;
            disk.failure().map_or(Ok(()), Err)?;
            work(open).map_err(|error| disk.place.fail(&error, room))
        });
        changed.await.map_err(|error| self.place.problem(&error))?
    }

    /// Returns the fault that has ended all writing.
    pub(super) fn failure(&self) -> Option<Problem> {
        self.place.fault().map(|(problem, _)| problem)
    }

    pub(super) async fn close(&self) {
        let open = Arc::clone(&self.open);
        // Every change is synced already, so an error loses nothing.
        let _ = host::blocking(move || drop(lock(&open).take())).await;
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, redb::Error> + Send + 'static,
) -> Result<T, redb::Error> {
    match host::blocking(work).await {
        Err(error) if error.is_panic() => Err(redb::Error::Corrupted(error.to_string())),
        result => result.map_err(io::Error::from)?,
    }
}

/// The progress that redb reports only when it is about to drop a last commit that does not verify.
const ROLLING_BACK: std::ops::Range<f64> = 0.1..0.5;

fn open(path: &Path, room: Option<usize>) -> Result<(Open, Contents), redb::Error> {
    let mut builder = Database::builder();
    builder
        .set_cache_size(CACHE)
        // Otherwise redb reads pages before it has verified them, and panics at a damaged one.
        .set_check_integrity_on_open(true)
        // mingle 0.2 commits in one phase, so its last commit may have been confirmed.
        .set_repair_callback(|repair| {
            if ROLLING_BACK.contains(&repair.progress()) {
                repair.abort();
            }
        });
    let database = backend::open(&builder, path)?;
    let contents = read(&database)?;
    let mut mark = Mark::open(path, contents.header.id)?;
    if contents.log.promise() < mark.promise() {
        return Err(gone_back());
    }
    mark.raise(contents.log.promise())?;
    if let Some(bytes) = room {
        commit(&database, Write::Trial(Some(vec![0xff; bytes + HEADROOM])))?;
        commit(&database, Write::Trial(None))?;
    }
    Ok((Open { database, mark }, contents))
}

fn commit(database: &Database, write: Write) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    // With one sync, a commit that is damaged later looks like one that a crash has cut short, and
    // redb would drop it. The voter would then forget what it has confirmed.
    transaction.set_two_phase_commit(true);
    let (mut log, mut meta) = (transaction.open_table(LOG)?, transaction.open_table(META)?);
    if get(&meta, "version")? < Some(write.version()) {
        meta.insert("version", &[write.version()][..])?;
    }
    let shortens = matches!(write, Write::Truncate(_) | Write::Purge(_));
    match write {
        Write::Header(header) => _ = meta.insert("header", &*encode(&header))?,
        Write::Vote(vote) => _ = meta.insert("vote", &*encode(&vote))?,
        Write::Append(entries) => {
            for entry in entries {
                log.insert(entry.log_id.index, &*encode(&entry))?;
            }
        }
        Write::Truncate(first) => log.retain_in(first.., |_, _| false)?,
        Write::Purge(last) => {
            log.retain_in(..=last.index, |_, _| false)?;
            meta.insert("purged", &*encode(&last))?;
        }
        Write::Snapshot(bytes, _) => _ = meta.insert("snapshot", &*bytes)?,
        Write::Trial(Some(bytes)) => _ = meta.insert("trial", &*bytes)?,
        Write::Trial(None) => _ = meta.remove("trial")?,
    }
    if shortens && get(&meta, "version")? == Some(TRANSIENT) && !has_transient(&log)? {
        meta.insert("version", &[LASTING_VERSION][..])?;
    }
    drop((log, meta));
    Ok(transaction.commit()?)
}

fn has_transient(log: &impl ReadableTable<u64, &'static [u8]>) -> Result<bool, redb::Error> {
    for entry in log.iter()? {
        if dialect_of(&decode(entry?.1.value())?) == Some(TRANSIENT) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn read(database: &Database) -> Result<Contents, redb::Error> {
    let transaction = database.begin_read()?;
    let meta = transaction.open_table(META)?;
    if get(&meta, "version")?.is_none_or(|version: u8| version > LAST_VERSION) {
        return Err(io::Error::other("a newer version of mingle wrote it, so run that one").into());
    }
    let mut by_index = BTreeMap::new();
    for entry in transaction.open_table(LOG)?.iter()? {
        let (index, bytes) = entry?;
        by_index.insert(index.value(), decode(bytes.value())?);
    }
    Ok(Contents {
        header: get(&meta, "header")?
            .ok_or_else(|| redb::Error::Corrupted("it has no header".into()))?,
        log: Entries { vote: get(&meta, "vote")?, purged: get(&meta, "purged")?, by_index },
        snapshot: meta.get("snapshot")?.map(|bytes| Applied::decode(bytes.value())).transpose()?,
    })
}

fn get<T: DeserializeOwned>(
    meta: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &str,
) -> Result<Option<T>, redb::Error> {
    Ok(meta.get(key)?.map(|bytes| decode(bytes.value())).transpose()?)
}

#[cfg(test)]
mod tests;
