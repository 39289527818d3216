use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::addresses::join_address::ResolveError;
use crate::error::StartError;

/// The reason why a store or a set of rumors was not opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The name cannot be part of a file name on all systems.
    #[error("the name {name:?} is invalid; use 1 to 64 lowercase letters, digits, '-' or '_'")]
    Name {
        /// The name.
        name: String,
    },
    /// This node has opened the name already.
    #[error("{name:?} is already open on this node; clone its handle instead")]
    AlreadyOpen {
        /// The kind and the name.
        name: String,
    },
    /// Rumors have neither a key nor the permission to go without one.
    #[error(
        "rumors need a key or a passphrase that is not empty; call `unencrypted` to let every host \
         read and publish them"
    )]
    NoKey,
    /// A setting conflicts with the cluster, which decides it.
    #[error("`{setting}` has no effect on rumors among a cluster; set it for the cluster instead")]
    SetByCluster {
        /// The function of the builder.
        setting: &'static str,
    },
    /// The transport checks the names of members, and rumors without a cluster have no members.
    #[error(
        "rumors without a cluster have no member names to check; use a transport that does not check \
         names, or start the rumors with `among`"
    )]
    NoMemberNames,
    /// The address of a peer is invalid.
    #[error(transparent)]
    Peer(#[from] ResolveError),
    /// A socket or a file cannot be used.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// The reason why a write was not confirmed. The write is not undone, and continues to spread.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HoldError {
    /// Too few members confirmed it in time.
    #[error(
        "only {} of {wanted} members confirmed the write in time: {holders:?}; it continues to \
         spread, so check that enough members are alive and have the same store, and that their disks \
         work", .holders.len()
    )]
    TooFew {
        /// The members that have it.
        holders: Vec<Arc<str>>,
        /// The number of members that should have it.
        wanted: usize,
    },
    /// This node could not save it.
    #[error(
        "the write is in memory and spreads, but {file:?} can't be written: {kind}; free disk \
         space for a second copy of that file, and make sure that this program may write there"
    )]
    Disk {
        /// The file.
        file: PathBuf,
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The node stopped first.
    #[error("the node stopped before the write was confirmed")]
    Stopped,
}
