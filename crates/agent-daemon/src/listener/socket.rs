//! A Unix socket that only the agent's own user and root can open.

use std::fs::{File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};

/// A listening Unix socket. Its file is removed when it is dropped.
pub(super) struct Socket {
    listener: UnixListener,
    path: PathBuf,
    /// The device and inode of the file.
    identity: (u64, u64),
}

impl Socket {
    /// Listens at this path. Replaces the file that a killed agent has left there.
    pub(super) async fn bind(path: &Path) -> io::Result<Self> {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder = folder.unwrap_or(Path::new("."));
        let _lock = lock(folder).await;
        let found = std::fs::symlink_metadata(path);
        if found.is_ok_and(|data| data.file_type().is_socket()) {
            match UnixStream::connect(path).await {
                Ok(_) => return Err(io::ErrorKind::AddrInUse.into()),
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    std::fs::remove_file(path)?;
                }
                Err(error) => return Err(error),
            }
        }
        // Restrict the permissions in a private folder first, so that no other user can connect
        // before that.
        let hidden = tempfile::Builder::new().prefix(".mingle-").tempdir_in(folder)?;
        let first = hidden.path().join("socket");
        let listener = UnixListener::bind(&first)?;
        std::fs::set_permissions(&first, Permissions::from_mode(0o600))?;
        std::fs::hard_link(&first, path)?;
        let identity = identity(&first)?;
        Ok(Self { listener, path: path.to_owned(), identity })
    }

    pub(super) async fn accept(&self) -> UnixStream {
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) => return stream,
                // The process may have run out of file descriptors. Try again later.
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

/// Locks the folder of the socket, so that two agents do not both replace the same stale file.
/// Returns `None` if that fails, or after two seconds: the lock is only a precaution.
async fn lock(folder: &Path) -> Option<File> {
    let folder = File::open(folder).ok()?;
    for _ in 0..100 {
        match folder.try_lock() {
            Ok(()) => return Some(folder),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(Duration::from_millis(20)).await,
            Err(TryLockError::Error(_)) => return None,
        }
    }
    None
}

/// The pause after a connection could not be accepted.
const PAUSE: Duration = Duration::from_secs(1);

impl Drop for Socket {
    fn drop(&mut self) {
        // The file may be gone, or belong to another agent now.
        if identity(&self.path).is_ok_and(|found| found == self.identity) {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    let metadata = std::fs::symlink_metadata(path)?;
    Ok((metadata.dev(), metadata.ino()))
}
