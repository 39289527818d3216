//! Creates, replaces and locks files that only the user of this process may read.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::warn;

use crate::durable::{self, Draft, PRIVATE, folder_of};
use crate::error::StartError;
use crate::host::files::{self, File, Open};
use crate::stats::{Tallies, Tally};

/// The most characters to use from a node's name, which may be too long for a file system.
const LONGEST_STEM: usize = 64;

/// Converts a node's name to a file name for all file systems. Different names may get the same
/// one.
pub(crate) fn stem(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '_' || c == '-' { c } else { '_' };
    name.chars().take(LONGEST_STEM).map(plain).collect()
}

/// Creates the folder and its parents, unless they exist.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    durable::create_folder(path, 0o700)
}

/// Creates a file. Fails if it exists.
pub(crate) fn create_file(path: &Path) -> io::Result<File> {
    File::open(path, Open::Create(PRIVATE))
}

/// Replaces a file in a locked folder, by way of a draft with a fixed name.
pub(crate) fn replace(file: &Path, draft: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = Draft::at(draft, file, PRIVATE)?;
    draft.file().write_all(bytes)?;
    draft.commit()
}

/// Reports the failed writes of a file without which the node can go on.
#[derive(Debug, Default)]
pub(super) struct Writes {
    is_failing: AtomicBool,
}

impl Writes {
    /// Counts each failure, and warns of the first one in a row.
    pub(super) fn note(&self, file: &Path, written: io::Result<()>, risk: &str, tallies: &Tallies) {
        let was_failing = self.is_failing.swap(written.is_err(), Ordering::Relaxed);
        let Err(error) = written else { return };
        tallies.count(Tally::StateFileErrors);
        if !was_failing {
            warn!(target: "mingle::state", ?file, %error, "the file can't be written, so {risk}; free some disk space");
        }
    }
}

/// The most damaged files to keep. With one more, the node does not start.
const MAX_DAMAGED: u32 = 9;

pub(crate) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut path = file.to_owned();
    path.as_mut_os_string().push(suffix);
    path
}

/// Returns the paths for damaged copies of a file.
pub(crate) fn asides(file: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=MAX_DAMAGED).map(|n| with_suffix(file, &format!(".damaged-{n}")))
}

/// Returns the first of those that is free. The caller has a lock, so no other node takes it.
pub(crate) fn free_aside(file: &Path) -> Result<PathBuf, StartError> {
    let free = asides(file).find(|name| files::link_metadata(name).is_err());
    free.ok_or_else(|| StartError::StateDamaged { file: file.to_owned(), aside: MAX_DAMAGED })
}

/// Renames a damaged file, and returns its new path.
pub(crate) fn set_aside(file: &Path) -> Result<PathBuf, StartError> {
    let (aside, folder) = (free_aside(file)?, folder_of(file));
    let renamed = durable::rename_all([(file.to_owned(), aside.clone())]);
    renamed.map(|()| aside).map_err(|error| refused(folder, &error))
}

/// Refuses everything but regular files. Reading a named pipe would block until there is a writer.
pub(crate) fn check_file(file: &Path) -> Result<(), StartError> {
    if files::metadata(file).is_ok_and(|found| !found.is_file) {
        return Err(StartError::StateNoFile { file: file.to_owned() });
    }
    Ok(())
}

pub(crate) fn refused(folder: &Path, error: &io::Error) -> StartError {
    let folder = folder.to_owned();
    match error.kind() {
        io::ErrorKind::WouldBlock => StartError::StateInUse { folder },
        kind => StartError::State { folder, kind },
    }
}

/// Keeps a file locked until it is dropped.
#[derive(Debug)]
pub(crate) struct FileLock(File);

impl Drop for FileLock {
    fn drop(&mut self) {
        self.0.unlock();
    }
}

/// Locks a file. Fails with [`io::ErrorKind::WouldBlock`] if another node has locked it, in
/// this process or another one.
pub(crate) fn lock_file(path: &Path) -> io::Result<FileLock> {
    let file = File::open(path, Open::Update)?;
    file.try_lock()?;
    Ok(FileLock(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_a_copy_of_its_descriptor_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lock = lock_file(file.path()).unwrap();
        let File::Real(real) = &lock.0 else { panic!("{lock:?}") };
        let _inherited = real.try_clone().unwrap();
        assert_eq!(lock_file(file.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        lock_file(file.path()).unwrap();
    }

    #[test]
    fn node_names_are_converted_to_file_names() {
        assert_eq!(stem("../a b\u{1b}"), "___a_b_");
        assert_eq!(stem(&"x".repeat(255)).len(), LONGEST_STEM);
    }
}
