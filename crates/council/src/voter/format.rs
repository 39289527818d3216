//! The contents of log entries and snapshots, and their encoding.

use std::io::{self, Cursor};

use mingle_leases::{Command, Extension, Reply, Table};
use openraft::{BasicNode, Entry, EntryPayload, LogId, StorageError, StoredMembership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::runtime::Runtime;

openraft::declare_raft_types!(
    /// A log entry has many commands, so that they share one sync. A node's address is its name.
    pub(crate) Types: D = Vec<Command>, R = Vec<Reply>, AsyncRuntime = Runtime
);

pub(super) type Stored<T> = Result<T, StorageError<u64>>;

/// The dialect of the commands that only the log needs. A snapshot of their results has an older one.
pub(super) const TRANSIENT: u8 = 5;

/// Returns the highest dialect of the commands in an entry.
pub(super) fn dialect_of(entry: &Entry<Types>) -> Option<u8> {
    match &entry.payload {
        EntryPayload::Normal(commands) => commands.iter().map(Command::dialect).max(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// The result of all entries up to one. It is also the content of a snapshot.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Applied {
    pub(super) last: Option<LogId<u64>>,
    pub(super) membership: StoredMembership<u64, BasicNode>,
    pub(super) table: Table,
}

impl Applied {
    pub(super) fn new(table: Table) -> Self {
        Self { last: None, membership: StoredMembership::default(), table }
    }

    /// The extension of the table follows the format of mingle 0.2, once there is one. Its notes come last, where
    /// mingle 0.3 ignores them.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = encode(self);
        if let Some(extension) = &self.table.extension {
            bytes.extend(encode(&(extension, extension.notes())));
        }
        // A voter keeps its last snapshot in memory, and up to half of the buffer is unused.
        bytes.shrink_to_fit();
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        let (mut applied, rest): (Self, _) = postcard::take_from_bytes(bytes).map_err(invalid)?;
        if !rest.is_empty() {
            let (mut extension, notes): (Extension, _) =
                postcard::take_from_bytes(rest).map_err(invalid)?;
            if !notes.is_empty() {
                extension.restore(decode(notes)?);
            }
            applied.table.extension = Some(extension);
        }
        Ok(applied)
    }
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("the values of a council are plain data")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    postcard::from_bytes(bytes).map_err(invalid)
}

/// Postcard's errors only display the name of their variant.
fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a record cannot be decoded ({error})"))
}
