//! The one way to create and replace files, so that a crash or a power cut leaves the old or the new content.
//!
//! The council and the agent use it too. It may change with any version.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tracing::warn;

pub use crate::host::files::PRIVATE;
use crate::host::files::{self, File, Open};
use crate::host::try_fill_random;

/// The mode of a new file that the umask decides.
pub const SHARED: u32 = 0o666;
/// The beginning of the names of [`Draft::beside`].
const PREFIX: &str = ".mingle-draft-";

/// Replaces a file, or creates it as [`PRIVATE`].
pub fn replace(target: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = Draft::beside(target, PRIVATE)?;
    draft.file().write_all(bytes)?;
    draft.commit()
}

/// Returns a checksum for a text file, in which a flipped bit would otherwise be another valid value.
#[must_use]
pub fn checksum(bytes: &[u8]) -> String {
    format!("{:08x}", crc32fast::hash(bytes))
}

/// The beginning of a JSON object whose first field has the checksum of the text after that field.
const CHECKED_JSON: &str = "{\n  \"checksum\": \"";

/// Adds a checksum to a JSON object that has fields. Earlier releases ignore the new field.
#[must_use]
pub fn with_checksum(object: &str) -> String {
    let rest = format!("\",{}", object.strip_prefix('{').unwrap_or(object));
    format!("{CHECKED_JSON}{}{rest}", checksum(rest.as_bytes()))
}

/// Returns `false` if a result of [`with_checksum`] has changed. An object without a checksum passes.
#[must_use]
pub fn is_intact(object: &[u8]) -> bool {
    matches_checksum(object, CHECKED_JSON)
}

/// Returns `false` if a file begins with `label`, and then lacks the checksum of its rest.
pub(crate) fn matches_checksum(file: &[u8], label: &str) -> bool {
    file.strip_prefix(label.as_bytes()).is_none_or(|checked| {
        checked.split_at_checked(8).is_some_and(|(sum, rest)| sum == checksum(rest).as_bytes())
    })
}

/// Creates a file. Fails if it exists.
pub fn create(target: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let draft = Draft::beside(target, mode)?;
    draft.file().write_all(bytes)?;
    draft.file.sync_all()?;
    match files::hard_link(&draft.path, target) {
        // Some file systems have no links.
        Err(_) if files::link_metadata(target).is_err() => return draft.commit(),
        linked => linked?,
    }
    drop(draft);
    sync_folder(folder_of(target)).map_err(unsynced)
}

/// The next content of a file, with the mode, the owner, the group and the ACL of the present one. Dropping it removes it.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
    keeps_owner: bool,
}

impl Draft {
    /// Begins a draft in a folder that other processes may use, and removes the drafts that crashes have left
    /// there. `mode` is for a target that does not exist yet.
    pub fn beside(target: &Path, mode: u32) -> io::Result<Self> {
        let folder = folder_of(target);
        sweep(folder);
        loop {
            let mut random = [0; 8];
            try_fill_random(&mut random)?;
            let name = format!("{PREFIX}{:016x}", u64::from_le_bytes(random));
            let draft = Self::at(&folder.join(name), target, mode)?;
            // The lock shows that it is in use. Without locks, no process can sweep either.
            let _ = draft.file.lock();
            if files::exists(&draft.path)? {
                return Ok(draft);
            }
        }
    }

    /// Begins a draft at a path that only this process uses, instead of one that a crash has left there.
    pub fn at(path: &Path, target: &Path, mode: u32) -> io::Result<Self> {
        match files::remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let replaces = is_file(target);
        let file = File::open(path, Open::Create(if replaces { PRIVATE } else { mode }))?;
        let mut draft =
            Self { file, path: path.to_owned(), target: target.to_owned(), keeps_owner: true };
        if replaces {
            draft.keeps_owner = draft.file.copy_rights(target)?;
        }
        if let Some(warning) = draft.warning() {
            warn!(target: "mingle::durable", "{warning}");
        }
        Ok(draft)
    }

    /// Returns the file to write to.
    pub const fn file(&self) -> &File {
        &self.file
    }

    /// Returns the path of that file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a sentence if the present owner or group of the target will lose their rights.
    pub fn warning(&self) -> Option<String> {
        (!self.keeps_owner).then(|| {
            format!("{:?} loses its owner or group, or its ACL, because this user may not set them; change them back, or run as root", self.target)
        })
    }

    /// Replaces the target, and waits until that is on the disk.
    pub fn commit(self) -> io::Result<()> {
        self.file.sync_all()?;
        rename_all([(self.path.clone(), self.target.clone())])
    }

    /// Waits until the draft is on the disk, and leaves it for [`rename_all`].
    pub fn keep(mut self) -> io::Result<()> {
        self.file.sync_all().map(|()| self.path.clear())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // It is gone if it was committed.
        let _ = files::remove(&self.path);
    }
}

/// Removes the drafts whose process has ended. One that stays only takes up room, so errors do not matter.
fn sweep(folder: &Path) {
    for path in files::list(folder).unwrap_or_default() {
        if path.file_name().unwrap_or_default().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && is_file(&path)
            && let Ok(file) = File::open(&path, Open::Read)
            && file.try_lock_shared().is_ok()
        {
            let _ = files::remove(&path);
        }
    }
}

fn is_file(path: &Path) -> bool {
    files::link_metadata(path).is_ok_and(|found| found.is_file)
}

/// Renames files or folders, and waits until the new names are on the disk.
pub fn rename_all(moves: impl IntoIterator<Item = (PathBuf, PathBuf)>) -> io::Result<()> {
    let mut folders = BTreeSet::new();
    let renamed = moves.into_iter().try_for_each(|(from, to)| {
        folders.insert(folder_of(&to).to_owned());
        files::rename(&from, &to).map_err(|error| match error.kind() {
            // Writing to the file in place would work, but a crash could then leave half of it.
            kind @ io::ErrorKind::ResourceBusy => io::Error::new(
                kind,
                format!("{to:?} is a mount point, so it can't be replaced atomically; mount its directory instead"),
            ),
            _ => error,
        })
    });
    renamed.and(folders.iter().try_for_each(|folder| sync_folder(folder)).map_err(unsynced))
}

/// Returns `true` if an error came after the new content had become visible under the target's name.
pub fn is_unsynced(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Unsynced>())
}

#[derive(Debug, thiserror::Error)]
#[error(
    "a power failure may undo the write, because its directory can't be synced: {0}; check the disk"
)]
struct Unsynced(io::Error);

fn unsynced(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), Unsynced(error))
}

/// Creates a folder and its parents unless they exist, and waits until they are on the disk.
pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && files::metadata(it).is_err();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    files::create_folder(path, mode)?;
    missing.into_iter().try_for_each(|folder| sync_folder(folder_of(folder)))
}

/// Waits until the names in a folder are on the disk.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match files::sync_folder(folder) {
        // Windows, some network file systems, and a folder that may only be written to have no way to do that.
        Err(error) if [InvalidInput, PermissionDenied, Unsupported].contains(&error.kind()) => {
            Ok(())
        }
        synced => synced,
    }
}

/// Returns the path to which symbolic links lead, even if no file is there yet. Replacing that keeps the links.
pub fn behind_links(path: &Path) -> PathBuf {
    /// The limit of Linux.
    const MAX_LINKS: usize = 40;
    let next = |link: &PathBuf| Some(folder_of(link).join(files::read_link(link)?));
    std::iter::successors(Some(path.to_owned()), next).take(MAX_LINKS).last().unwrap_or_default()
}

/// Returns the folder of a path, which may be a bare name.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;

    #[test]
    fn a_link_leads_to_its_target_before_that_exists() {
        let folder = tempfile::tempdir().unwrap();
        let [link, file] = ["link", "file"].map(|name| folder.path().join(name));
        std::os::unix::fs::symlink("file", &link).unwrap();
        assert_eq!(behind_links(&link), file);
    }

    #[test]
    fn a_file_keeps_its_rights_and_only_abandoned_drafts_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let [file, other] = ["file", "other"].map(|name| folder.path().join(name));
        create(&file, b"old", PRIVATE).unwrap();
        assert_eq!(create(&file, b"", PRIVATE).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        // Only root may do this.
        let _ = std::os::unix::fs::chown(&file, Some(4242), Some(4243));
        let rights = || file.metadata().map(|it| (it.mode(), it.uid(), it.gid())).unwrap();
        let (before, in_use) = (rights(), Draft::beside(&other, PRIVATE).unwrap());
        fs::write(folder.path().join(format!("{PREFIX}crashed")), "").unwrap();
        replace(&file, b"new").unwrap();
        in_use.commit().unwrap();
        assert_eq!((fs::read(&file).unwrap(), rights()), (b"new".to_vec(), before));
        assert_eq!(folder.path().read_dir().unwrap().count(), 2);
    }
}
