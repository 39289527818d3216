//! The connection between a caller and its supervisor: lines of JSON on a Unix socket.
//!
//! The standard streams belong to the command, and safe Rust cannot adopt another inherited
//! descriptor. The supervisor therefore connects to an address.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::{UnixListener, UnixStream};

use super::signals::Received;
use super::{Deadline, Event};

/// A message to the supervisor, after the [`super::Spec`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Instruction {
    Limit(Deadline),
    Pass(Received),
}

/// A message from the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The command runs, with this process id.
    Started(i32),
    Event(Event),
}

pub(super) struct Link(Lines<BufReader<UnixStream>>);

impl Link {
    /// Connects to the parent of this process.
    pub(super) async fn connect(address: &OsStr) -> io::Result<Self> {
        let stream = UnixStream::connect(path(address)).await?;
        let link = Self::with(stream, std::os::unix::process::parent_id());
        link.ok_or_else(|| io::Error::other("its parent has ended"))
    }

    /// Returns a link if the peer is this process. Every user can use an abstract address.
    fn with(stream: UnixStream, peer: u32) -> Option<Self> {
        let found = stream.peer_cred().ok()?.pid();
        let is_peer = found.is_none_or(|found| u32::try_from(found) == Ok(peer));
        is_peer.then(|| Self(BufReader::new(stream).lines()))
    }

    /// Sends a message. Returns `false` if the peer has ended.
    pub(super) async fn send(&mut self, message: &(impl Serialize + Sync)) -> bool {
        let mut line = serde_json::to_vec(message).expect("the messages have no maps");
        line.push(b'\n');
        self.0.get_mut().write_all(&line).await.is_ok()
    }

    /// Waits for a message. Returns `None` if the peer has ended. Dropping the future loses nothing.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.0.next_line().await.ok()??).ok()
    }
}

/// Waits for a supervisor to connect.
pub(super) struct Listener {
    socket: UnixListener,
    pub(super) address: OsString,
    _folder: Option<tempfile::TempDir>,
}

impl Listener {
    pub(super) fn bind() -> io::Result<Self> {
        // Linux's abstract addresses need no folder that can be written, and leave nothing behind.
        let (address, folder) = if cfg!(target_os = "linux") {
            (format!("@job-{:016x}", getrandom::u64().map_err(io::Error::other)?).into(), None)
        } else {
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            let folder = tempfile::Builder::new().permissions(private).tempdir()?;
            (folder.path().join("job").into_os_string(), Some(folder))
        };
        Ok(Self { socket: UnixListener::bind(path(&address))?, address, _folder: folder })
    }

    /// Waits for a connection from the process with this id.
    pub(super) async fn accept(&self, peer: u32) -> io::Result<Link> {
        loop {
            if let Some(link) = Link::with(self.socket.accept().await?.0, peer) {
                return Ok(link);
            }
        }
    }
}

/// Converts the `@` of an abstract address to NUL, which an argument cannot contain.
fn path(address: &OsStr) -> OsString {
    match address.as_bytes() {
        [b'@', name @ ..] => OsString::from_vec([b"\0", name].concat()),
        _ => address.to_owned(),
    }
}
