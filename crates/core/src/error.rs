//! The errors of starting, leaving, forgetting, setting tags and sending plain bytes.
//!
//! Each operation has its own error type, and its text says what to change. Other errors are next to
//! their operations, such as [`CallError`](crate::CallError) and [`JoinError`](crate::join::JoinError).
//! Invalid input from peers is never an error: the node counts it in [`Cluster::stats`].
//!
//! ```
//! use mingle::{Cluster, StartError};
//!
//! let error = Cluster::builder("web-1").bind("127.0.0.1:http").validate().unwrap_err();
//! assert!(matches!(error, StartError::BindAddress { .. }), "{error}");
//! ```
//!
//! [`Cluster::stats`]: crate::Cluster::stats

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::ConfigError;
pub use mingle_proto::{ExchangeEnd, RequestError};
use mingle_wire::CipherError;
use mingle_wire::State;
pub use mingle_wire::StreamError;

use crate::addresses::bind::BindParseError;
use crate::addresses::host_port::AddressError;

/// The reason a node did not start. After such an error, no socket is bound and no task runs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration, the name or the meta is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The versions of the application are in the wrong order.
    #[error(
        "the versions of the application go from {first} to {last}; write the lowest one first"
    )]
    ApplicationVersions {
        /// The first version.
        first: u32,
        /// The last version.
        last: u32,
    },
    /// The label is too long.
    #[error("the label has {length} bytes; use at most {limit}")]
    LabelTooLong {
        /// The length of the label, in bytes.
        length: usize,
        /// The longest possible label, in bytes.
        limit: usize,
    },
    /// A cipher does not work with one of the keys.
    #[error(transparent)]
    Cipher(#[from] CipherError),
    /// A cipher was chosen, but there is no key.
    #[error(
        "a cipher is set, but no key, so nothing would be encrypted; add a key or a passphrase"
    )]
    CipherWithoutKey,
    /// A passphrase is empty.
    #[cfg(feature = "passphrase")]
    #[error(transparent)]
    Passphrase(#[from] crate::encryption::EmptyPassphrase),
    /// The tags are too long.
    #[error(
        "the tags take {length} bytes when encoded; at most {limit} fit, so shorten or drop some"
    )]
    TagsTooLong {
        /// The length of the encoded tags, in bytes.
        length: usize,
        /// The longest possible length, in bytes.
        limit: usize,
    },
    /// Both tags and opaque meta were given, although tags are stored in the meta.
    #[error(
        "both tags and opaque meta were given; tags are stored in the meta, so give only one of them \
         (an application's version and a compressor besides LZ4 are tags too)"
    )]
    TagsAndMeta,
    /// The bind address is invalid.
    #[error("{}", BindParseError::of(.text))]
    BindAddress {
        /// The text that was given.
        text: String,
    },
    /// Another process uses the port.
    #[error(
        "{address} is in use, perhaps by another agent; choose another port, or 0 for any free one"
    )]
    AddressInUse {
        /// The address.
        address: SocketAddr,
    },
    /// The system refused to bind the address.
    #[error(
        "can't bind {address}: {kind}; bind an address of this machine and a port that you may use"
    )]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The kernel lacks io_uring or forbids it.
    #[cfg(feature = "io-uring")]
    #[error(
        "can't use io_uring: {kind}; it needs Linux 6.0, and containers or kernel.io_uring_disabled \
         may forbid it; use the ordinary transport (--transport udp, or Builder::start), which \
         reaches the same members"
    )]
    IoUring {
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The node is bound to all addresses, but other machines can use none of them.
    #[error(
        "this machine has no address that other members can use, only those of bridges, loopback and \
         link-local ones; connect it to a network, or set an address with --advertise or \
         Builder::advertise"
    )]
    NoAdvertiseAddress,
    /// The node is bound to all addresses, and several of them could be advertised.
    #[error(
        "this machine has several addresses, and none is a private one with the default route; set \
         --advertise or Builder::advertise to the one that other members can reach: {}", list(.addresses)
    )]
    SeveralAddresses {
        /// The addresses.
        addresses: Vec<IpAddr>,
    },
    /// Other machines can't use the address to advertise.
    #[error("invalid advertise address: {0}")]
    AdvertiseAddress(AddressError),
    /// The packet size is too small for the longest membership claim, or too large for a datagram.
    #[error("the packet size is {size} bytes; set it between {low} and {high}")]
    PacketSize {
        /// The size that was given, in bytes.
        size: usize,
        /// The smallest possible size with this label and encryption, in bytes.
        low: usize,
        /// The largest possible size, in bytes.
        high: usize,
    },
    /// Recordings can't be written to the folder.
    #[error("can't record into {folder:?}: {kind}; use a directory that this program may write to")]
    Record {
        /// The folder.
        folder: PathBuf,
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The limit for recordings is too low to be useful.
    #[error("{bytes} bytes are too few for recordings; allow at least {low}")]
    RecordSize {
        /// The limit that was given, in bytes.
        bytes: u64,
        /// The lowest possible limit, in bytes.
        low: u64,
    },
    /// The state file can't be read or written.
    #[error(
        "can't keep state in {folder:?}: {kind}; use a directory that this program may write to, \
         on a disk with free space"
    )]
    State {
        /// The folder.
        folder: PathBuf,
        /// The system's error.
        kind: io::ErrorKind,
    },
    /// The state file or the lock file is not a regular file.
    #[error(
        "{file:?} in the state directory is not a regular file; move it away, or use another \
         directory"
    )]
    StateNoFile {
        /// The path of the file.
        file: PathBuf,
    },
    /// Another node uses the state folder.
    #[error(
        "the state directory {folder:?} is in use by another node; stop that node, or use a \
         separate directory"
    )]
    StateInUse {
        /// The folder.
        folder: PathBuf,
    },
    /// A newer program wrote the state file. The file stays unchanged.
    #[error(
        "the state file {file:?} has version {version}, but this program reads only versions up to \
         {known}; run the newer program, or move the file away to start without it"
    )]
    StateVersion {
        /// The file.
        file: PathBuf,
        /// The version of the file.
        version: u8,
        /// The highest version that this program can read.
        known: u8,
    },
    /// The state file belongs to another node. It stays unchanged.
    #[error(
        "the state file {file:?} belongs to a node named {held:?}, and this one is {given:?}; use \
         that name, another directory, or move the file away"
    )]
    StateOfOtherName {
        /// The file.
        file: PathBuf,
        /// The name in the file.
        held: String,
        /// The name of this node.
        given: String,
    },
    /// The state file belongs to another cluster. It stays unchanged.
    #[error(
        "the state file {file:?} belongs to the cluster with label {held:?}, and this node's \
         label is {given:?}; use that label, another directory, or move the file away"
    )]
    StateOfOtherLabel {
        /// The file.
        file: PathBuf,
        /// The label in the file.
        held: String,
        /// The label of this node.
        given: String,
    },
    /// The state file is damaged, and the folder already has too many damaged files.
    #[error(
        "the state file {file:?} is corrupt, and the directory already has {aside} earlier \
         corrupt files; check the disk, and move them away"
    )]
    StateDamaged {
        /// The file.
        file: PathBuf,
        /// The number of damaged files from before.
        aside: u32,
    },
    /// The operating system provides no random numbers.
    #[error("the operating system provides no random numbers, which the node needs")]
    Entropy,
    /// The smallest message to compress is longer than the longest one.
    #[error(
        "messages are compressed from {size} bytes on, but never above {high}; lower `min_size`, or \
         use `Compression::off`"
    )]
    CompressionSize {
        /// The size that was given, in bytes.
        size: usize,
        /// The length of the longest message that is compressed, in bytes.
        high: usize,
    },
    /// The name of the compressor is empty or too long.
    #[error("the name {name:?} of the compressor must have 1 to 255 bytes")]
    CompressorName {
        /// The name.
        name: String,
    },
    /// The value of [`Builder::metadata`](crate::Builder::metadata) cannot be stored as tags.
    #[error(transparent)]
    Metadata(MetadataError),
    /// The grace period of [`Builder::ephemeral`](crate::Builder::ephemeral) is out of range.
    #[error(
        "the grace period of an ephemeral member is {}; use between 1s and 30days",
        humantime::format_duration(*.grace)
    )]
    GracePeriod {
        /// The grace period that was given.
        grace: Duration,
    },
    /// An ephemeral member has opaque meta instead of tags.
    #[error(
        "an ephemeral member announces its grace period in a tag, but this one has opaque meta; \
         use Serf's delegate versions without meta, or make it permanent"
    )]
    EphemeralWithoutTags,
}

impl StartError {
    /// Returns `true` if the same start may succeed later without any change to the settings, for
    /// example because an address is in use or a disk is full. A supervisor can retry after these
    /// errors. The others need an operator.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        match self {
            Self::AddressInUse { .. }
            | Self::NoAdvertiseAddress
            | Self::SeveralAddresses { .. }
            | Self::StateInUse { .. }
            | Self::Entropy => true,
            Self::Bind { kind, .. } => !matches!(kind, io::ErrorKind::PermissionDenied),
            Self::Record { kind, .. } | Self::State { kind, .. } => !matches!(
                kind,
                io::ErrorKind::PermissionDenied
                    | io::ErrorKind::NotFound
                    | io::ErrorKind::AlreadyExists
                    | io::ErrorKind::NotADirectory
                    | io::ErrorKind::IsADirectory
                    | io::ErrorKind::ReadOnlyFilesystem
                    | io::ErrorKind::InvalidInput
                    | io::ErrorKind::InvalidData
                    | io::ErrorKind::InvalidFilename
                    | io::ErrorKind::Unsupported
            ),
            _ => false,
        }
    }
}

fn list(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The reason a message was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The node could not send it.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// Another node has the member's address, and refused the message.
    #[error(
        "{name:?} is no longer at {address}: {}; nothing was delivered, so send it again when {name:?} is back",
        answers(.found.as_deref())
    )]
    OtherNode {
        /// The member that should receive the message.
        name: Arc<str>,
        /// The member's last known address.
        address: SocketAddr,
        /// The name of the other node, if it sent one. The node chose it, so escape it before you
        /// show it.
        found: Option<Arc<str>>,
    },
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// [`Cluster::force_leave`](crate::Cluster::force_leave) took effect, but is not on the disk.
    #[error(transparent)]
    NotSaved(NotSaved),
}

/// A member was removed, but the node could not write that to its state directory. It keeps trying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the member was removed, but a restart may undo that, because the state directory can't be \
     written: {kind}; check the disk and its free space"
)]
#[non_exhaustive]
pub struct NotSaved {
    /// The system's error, or [`io::ErrorKind::TimedOut`] if the disk is too slow.
    pub kind: io::ErrorKind,
}

fn answers(found: Option<&str>) -> String {
    match found {
        Some(found) => format!("{found:?} answers there"),
        None => "the node there does not answer to that name".to_owned(),
    }
}

/// The reason the node's tags or meta were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetaError {
    /// The new tags or meta are too long.
    #[error(
        "the new tags or meta take {length} bytes; at most {limit} fit, so shorten or drop some"
    )]
    TooLong {
        /// The length of the encoded bytes.
        length: usize,
        /// The longest possible length, in bytes.
        limit: usize,
    },
    /// Opaque meta would replace the URL at which members reach this node.
    #[error("the meta contains the URL at which members reach this node; set tags instead")]
    HasUrl,
    /// The node refused the change.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The metadata cannot be stored as tags.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// A hidden tag cannot be added to opaque meta.
    #[error("this node has opaque meta; give it tags and Serf's delegate versions instead")]
    OpaqueMeta,
    /// Opaque meta would replace a hidden tag, such as the one that announces services.
    #[error("the meta contains hidden tags, such as that of services; set tags instead")]
    HasHiddenTags,
}

/// The reason a value cannot be stored as tags, or read from those of a member.
///
/// Its text escapes everything that the member chose.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid metadata{}{}: {reason}", part(" of member", .member.as_deref()), part(" in the field", .field.as_deref()))]
#[non_exhaustive]
pub struct MetadataError {
    /// The member whose tags were read; `None` for a value that was to be stored.
    pub member: Option<String>,
    /// The field, by the name of its tag; `None` if the error is about the whole value.
    pub field: Option<String>,
    reason: String,
}

impl MetadataError {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self { member: None, field: None, reason: reason.into() }
    }

    pub(crate) fn in_field(self, field: &str) -> Self {
        Self { field: Some(field.to_owned()), ..self }
    }

    pub(crate) fn of_member(self, member: &str) -> Self {
        Self { member: Some(member.to_owned()), ..self }
    }
}

fn part(words: &str, name: Option<&str>) -> String {
    name.map(|name| format!("{words} {name:?}")).unwrap_or_default()
}

/// The reason a member was not forgotten.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// The member is not gone.
    #[error(
        "{name:?} is {state}, and only a member that is dead or has left can be forgotten; stop \
         it first"
    )]
    Live {
        /// The member's name.
        name: Arc<str>,
        /// The member's state: alive or suspect.
        state: State,
    },
    /// This node does not know the name, or has already forgotten the member.
    #[error("no member is named {name:?}; if another node still lists it, forget it there")]
    Unknown {
        /// The name.
        name: Arc<str>,
    },
    /// The node refused the request.
    #[error(transparent)]
    Request(RequestError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The member is forgotten, but that is not on the disk.
    #[error(transparent)]
    NotSaved(NotSaved),
}

/// The reason leaving failed, or was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeaveError {
    /// The node could not leave properly. After [`RequestError::LeaveUnconfirmed`] and
    /// [`RequestError::NameHeld`], other members may see this node as failed instead of left.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The announcement needs the mark of mingle in the version bytes.
    #[error(
        "a node with Mark::Plain cannot announce that it is leaving; use Mark::Mingle, or leave without it"
    )]
    PlainMark,
}
