//! Files and folders, as in `std::fs`. Each function fails as the system call does.

use std::fs;
use std::io::{self, Read, Seek as _, Write};
#[cfg(unix)]
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{SimulatedFile, simulation};

/// The mode of a new file that only its owner may read.
pub const PRIVATE: u32 = 0o600;

/// The ways to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Reads a file that exists.
    Read,
    /// Appends to a file that exists.
    Append,
    /// Reads and writes a file, and creates it as [`PRIVATE`] if it is missing.
    Update,
    /// Creates a file with this mode, to read and write it. Fails if it exists.
    Create(u32),
}

/// An open file.
#[derive(Debug)]
pub enum File {
    /// A file of the system.
    Real(fs::File),
    /// A file of a [`Simulation`](super::Simulation).
    Simulated(Box<dyn SimulatedFile>),
}

impl File {
    /// Opens a file.
    pub fn open(path: &Path, how: Open) -> io::Result<Self> {
        if let Some(simulation) = simulation() {
            return simulation.disk().open(path, how).map(Self::Simulated);
        }
        let mut options = fs::File::options();
        match how {
            Open::Read => options.read(true),
            Open::Append => options.append(true),
            Open::Update => options.read(true).write(true).create(true).truncate(false),
            Open::Create(_) => options.read(true).write(true).create_new(true),
        };
        #[cfg(unix)]
        options.mode(if let Open::Create(mode) = how { mode } else { PRIVATE });
        options.open(path).map(Self::Real)
    }

    /// Moves to the beginning.
    pub fn rewind(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => (&mut &*file).rewind(),
            Self::Simulated(file) => {
                file.seek(0);
                Ok(())
            }
        }
    }

    /// Waits until the content and the metadata are on the disk.
    pub fn sync_all(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.sync_all(),
            Self::Simulated(file) => file.sync(),
        }
    }

    /// Waits until the content is on the disk.
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.sync_data(),
            Self::Simulated(file) => file.sync(),
        }
    }

    /// Waits for an exclusive lock.
    pub(crate) fn lock(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.lock(),
            Self::Simulated(file) => file.try_lock(),
        }
    }

    /// Takes an exclusive lock, or fails with `WouldBlock`.
    pub(crate) fn try_lock(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => Ok(file.try_lock()?),
            Self::Simulated(file) => file.try_lock(),
        }
    }

    /// Takes a lock that needs no right to write, or fails with `WouldBlock`.
    pub(crate) fn try_lock_shared(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => Ok(file.try_lock_shared()?),
            Self::Simulated(file) => file.try_lock(),
        }
    }

    /// Unlocks a file that is about to be closed.
    pub(crate) fn unlock(&self) {
        // Closing is not enough: a child that another thread is starting has a copy of the descriptor.
        if let Self::Real(file) = self {
            let _ = file.unlock();
        }
    }

    /// Takes the mode, the owner, the group and the ACL of another file. Returns `false` if this
    /// process may not set one of the last three.
    pub(crate) fn copy_rights(&self, from: &Path) -> io::Result<bool> {
        let Self::Real(file) = self else { return Ok(true) };
        from.symlink_metadata().map_or(Ok(true), |old| copy_rights(from, &old, file))
    }
}

#[cfg(unix)]
#[cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "ACLs are read only on Linux")
)]
fn copy_rights(from: &Path, old: &fs::Metadata, file: &fs::File) -> io::Result<bool> {
    let new = file.metadata()?;
    let has_group = new.gid() == old.gid() || fchown(file, None, Some(old.gid())).is_ok();
    #[cfg(target_os = "linux")]
    let has_acl = match super::acl::read(from) {
        // An ACL has an entry for the owning group, which must not apply to another group.
        Ok(acl) if has_group || acl.is_none() => super::acl::write(file, acl.as_deref()).is_ok(),
        Ok(_) | Err(_) => false,
    };
    #[cfg(not(target_os = "linux"))]
    let has_acl = true;
    let mode = match (has_acl, has_group) {
        (true, true) => old.mode(),
        // Another group must not get more than everybody has.
        (true, false) => old.mode() & !0o070 | (old.mode() & 0o007) << 3,
        // The ACL may have denied users what the mode alone would grant them.
        (false, _) => old.mode() & !0o077,
    };
    if mode != new.mode() {
        file.set_permissions(fs::Permissions::from_mode(mode & 0o777))?;
    }
    let has_owner = new.uid() == old.uid() || fchown(file, Some(old.uid()), None).is_ok();
    Ok(has_owner && has_group && has_acl)
}

#[cfg(not(unix))]
fn copy_rights(_: &Path, old: &fs::Metadata, file: &fs::File) -> io::Result<bool> {
    file.set_permissions(old.permissions()).map(|()| true)
}

impl Read for &File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            File::Real(file) => (&mut &*file).read(buffer),
            File::Simulated(file) => file.read(buffer),
        }
    }
}

impl Write for &File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            File::Real(file) => (&mut &*file).write(bytes),
            File::Simulated(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the first `limit` bytes of a file.
pub(crate) fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    (&File::open(path, Open::Read)?).take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The description of a file or a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// `true` for a regular file.
    pub is_file: bool,
    /// The length in bytes.
    pub bytes: u64,
    /// The time of the last write, if the system records it.
    pub modified: Option<SystemTime>,
}

impl From<fs::Metadata> for Metadata {
    fn from(real: fs::Metadata) -> Self {
        Self { is_file: real.is_file(), bytes: real.len(), modified: real.modified().ok() }
    }
}

/// Describes a path, or the target of a symbolic link.
pub fn metadata(path: &Path) -> io::Result<Metadata> {
    match simulation() {
        Some(simulation) => simulation.disk().metadata(path),
        None => path.metadata().map(Metadata::from),
    }
}

/// Describes a path without following a symbolic link.
pub(crate) fn link_metadata(path: &Path) -> io::Result<Metadata> {
    match simulation() {
        Some(simulation) => simulation.disk().metadata(path),
        None => path.symlink_metadata().map(Metadata::from),
    }
}

/// Returns `true` if a file or a folder is at this path.
pub fn exists(path: &Path) -> io::Result<bool> {
    match metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// Returns a line that differs for a copy of the file, and for a snapshot of its machine or disk.
pub(crate) fn identity(file: &Path) -> Option<String> {
    match simulation() {
        Some(simulation) => simulation.disk().identity(file),
        None => real_identity(file),
    }
}

#[cfg(target_os = "linux")]
fn real_identity(file: &Path) -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    // Unlike the time of modification, no program can restore the time of the last change.
    let file = file.metadata().ok()?;
    let changed = (file.ctime(), file.ctime_nsec());
    Some(format!("{} {} {} {} {changed:?}\n", boot.trim(), file.dev(), file.ino(), file.size()))
}

#[cfg(not(target_os = "linux"))]
const fn real_identity(_: &Path) -> Option<String> {
    None
}

/// Returns the bytes that this process can still write to the disk of a folder, if the system tells.
#[cfg(unix)]
pub(crate) fn free_space(folder: &Path) -> Option<u64> {
    let disk = simulation().is_none().then(|| rustix::fs::statvfs(folder).ok())??;
    // Only root may use the reserved blocks.
    let blocks = if rustix::process::geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
    (disk.f_blocks > 0).then(|| blocks.saturating_mul(disk.f_frsize))
}

#[cfg(not(unix))]
pub(crate) const fn free_space(_: &Path) -> Option<u64> {
    None
}

/// Returns the paths in a folder, in any order.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    match simulation() {
        Some(simulation) => simulation.disk().list(folder),
        None => folder.read_dir()?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Creates a folder and its parents, unless they exist.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has modes"))]
pub(crate) fn create_folder(folder: &Path, mode: u32) -> io::Result<()> {
    if let Some(simulation) = simulation() {
        return simulation.disk().create_folder(folder);
    }
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    builder.mode(mode);
    builder.recursive(true).create(folder)
}

/// Waits until the names in a folder are on the disk.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    match simulation() {
        Some(simulation) => simulation.disk().sync_folder(folder),
        None => fs::File::open(folder)?.sync_all(),
    }
}

/// Renames a file or a folder.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match simulation() {
        Some(simulation) => simulation.disk().rename(from, to),
        None => fs::rename(from, to),
    }
}

/// Removes a file.
pub(crate) fn remove(file: &Path) -> io::Result<()> {
    match simulation() {
        Some(simulation) => simulation.disk().remove(file),
        None => fs::remove_file(file),
    }
}

/// Gives a file a second name. A simulated disk has no links, like some real ones.
pub(crate) fn hard_link(file: &Path, link: &Path) -> io::Result<()> {
    match simulation() {
        Some(_) => Err(io::ErrorKind::Unsupported.into()),
        None => fs::hard_link(file, link),
    }
}

/// Returns the content of a symbolic link.
pub(crate) fn read_link(link: &Path) -> Option<PathBuf> {
    simulation().is_none().then(|| link.read_link().ok())?
}
