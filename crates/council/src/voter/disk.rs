//! The file of a voter: a redb database whose values are encoded with postcard.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use mingle_leases::Table;
use openraft::{Entry, LogId, StorageError, StorageIOError, Vote};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Types;
use super::state::Applied;
use crate::Problem;
use crate::node::{lock, random};

/// The log entries by index.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// The values `version`, `header`, `vote`, `purged` and `snapshot`.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const VERSION: u8 = 1;

/// The part of a file that never changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) council: u64,
    /// The voter's id. It is random, so a member with a new disk cannot vote a second time in a term.
    pub(crate) id: u64,
    pub(crate) name: String,
    /// The index of the leader's last entry when the file was created. Older rosters lack this voter.
    pub(crate) since: u64,
    /// The leases before the first log entry.
    pub(crate) start: Table,
}

impl Header {
    pub(crate) fn new(council: u64, name: &str, start: Table) -> Self {
        Self { council, id: random(), name: name.to_owned(), since: 0, start }
    }
}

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

impl Contents {
    /// Returns `true` if the voter has promised nothing yet, so that its file may be replaced.
    pub(super) fn is_unused(&self) -> bool {
        self.log.vote.is_none_or(|vote| vote == Vote::default()) && self.log.by_index.is_empty()
    }

    /// Returns the leases after all entries, including those that may not be committed.
    pub(super) fn into_table(self) -> Table {
        let mut applied = self.snapshot.unwrap_or_else(|| Applied::new(self.header.start));
        for entry in self.log.by_index.values().filter(|it| Some(it.log_id) > applied.last) {
            if let openraft::EntryPayload::Normal(commands) = &entry.payload {
                commands.iter().for_each(|command| _ = applied.table.apply(command));
            }
        }
        applied.table
    }
}

/// One transaction.
pub(super) enum Write {
    Header(Header),
    Vote(Vote<u64>),
    Append(Vec<Entry<Types>>),
    /// Deletes the entries from this index on.
    Truncate(u64),
    /// Deletes the entries up to this one.
    Purge(LogId<u64>),
    /// An encoded [`Applied`].
    Snapshot(Vec<u8>),
}

/// An open file. All clones close together.
#[derive(Clone)]
pub(super) struct Disk {
    path: PathBuf,
    database: Arc<Mutex<Option<Database>>>,
}

impl Disk {
    /// Reads the file; `None` if it does not exist.
    pub(super) async fn open(path: &Path) -> Result<Option<(Self, Contents)>, Problem> {
        let disk = Self { path: path.to_owned(), database: Arc::default() };
        let opened = blocking(move || {
            if !disk.path.try_exists()? {
                return Ok(None);
            }
            let mut database = Database::builder().set_cache_size(4 << 20).open(&disk.path)?;
            database.check_integrity()?;
            let contents = read(&database)?;
            *lock(&disk.database) = Some(database);
            Ok(Some((disk, contents)))
        });
        opened.await.map_err(|error| problem(path, &error))
    }

    /// Creates or replaces the file atomically.
    pub(super) async fn create(path: &Path, header: Header) -> Result<(), Problem> {
        let (file, draft) = (path.to_owned(), path.with_extension("tmp"));
        let created = blocking(move || {
            let mut options = File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            options.write(true).create(true).truncate(true).open(&draft)?;
            commit(&Database::create(&draft)?, Write::Header(header))?;
            fs::rename(&draft, &file)?;
            #[cfg(unix)]
            File::open(file.with_file_name("."))?.sync_all()?;
            Ok(())
        });
        created.await.map_err(|error| problem(path, &error))
    }

    /// Returns when the change is synced.
    pub(super) async fn write(&self, write: Write) -> Result<(), StorageError<u64>> {
        let database = Arc::clone(&self.database);
        let closed = || io::Error::other("the file is closed");
        let written = blocking(move || commit(lock(&database).as_ref().ok_or_else(closed)?, write));
        written.await.map_err(|error| StorageIOError::write(&error).into())
    }

    pub(super) async fn close(&self) {
        let database = Arc::clone(&self.database);
        // Every change is synced already, so an error loses nothing.
        let _ = tokio::task::spawn_blocking(move || drop(lock(&database).take())).await;
    }

    pub(super) fn problem(&self, error: &impl Display) -> Problem {
        problem(&self.path, error)
    }
}

fn problem(path: &Path, error: &impl Display) -> Problem {
    Problem::Disk(format!("{path:?}: {error}"))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, redb::Error> + Send + 'static,
) -> Result<T, redb::Error> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::from)?
}

fn commit(database: &Database, write: Write) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    let (mut log, mut meta) = (transaction.open_table(LOG)?, transaction.open_table(META)?);
    match write {
        Write::Header(header) => {
            meta.insert("version", &[VERSION][..])?;
            meta.insert("header", &*encode(&header))?;
        }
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
        Write::Snapshot(bytes) => _ = meta.insert("snapshot", &*bytes)?,
    }
    drop((log, meta));
    Ok(transaction.commit()?)
}

fn read(database: &Database) -> Result<Contents, redb::Error> {
    let transaction = database.begin_read()?;
    let meta = transaction.open_table(META)?;
    if get(&meta, "version")? != Some(VERSION) {
        return Err(io::Error::other("a newer version of mingle wrote it, so run that one").into());
    }
    let mut by_index = BTreeMap::new();
    for entry in transaction.open_table(LOG)?.iter()? {
        let (index, bytes) = entry?;
        by_index.insert(index.value(), decode(bytes.value())?);
    }
    Ok(Contents {
        header: get(&meta, "header")?.ok_or_else(|| io::Error::other("it has no header"))?,
        log: Entries { vote: get(&meta, "vote")?, purged: get(&meta, "purged")?, by_index },
        snapshot: get(&meta, "snapshot")?,
    })
}

fn get<T: DeserializeOwned>(
    meta: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &str,
) -> Result<Option<T>, redb::Error> {
    Ok(meta.get(key)?.map(|bytes| decode(bytes.value())).transpose()?)
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("the values of a council are plain data")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    postcard::from_bytes(bytes).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mingle::Cluster;
    use tokio::time::{sleep, timeout};

    use crate::Council;
    use crate::node::lock;

    #[tokio::test]
    #[expect(clippy::await_holding_lock, reason = "the lock is what makes the disk hang")]
    async fn a_leader_whose_disk_hangs_stops_claiming_to_lead() {
        let folder = tempfile::tempdir().unwrap();
        let node = Cluster::builder("a").bind("127.0.0.1:0").state(folder.path());
        let council = Council::join(&node.start().await.unwrap()).await.unwrap();
        council.create(["a"]).await.unwrap();
        let voter = council.node().seat.voter().unwrap();
        let hanging = lock(&voter.disk.database);
        let request = tokio::spawn(council.lock("x").into_future());
        let deposed = async {
            while voter.leads() {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(60), deposed).await.unwrap();
        drop(hanging);
        request.await.unwrap().unwrap().release().await.unwrap();
    }
}
