use std::io;
use std::path::{Path, PathBuf};

use tracing::warn;

use super::saved::{Saved, Unreadable, VERSION};
use super::supplement::Supplement;
use crate::disk::files::{
    FileLock, check_file, create_folder, lock_file, refused, replace, set_aside, stem,
};
use crate::error::StartError;
use crate::host::files;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::state::folder";

/// The folder for the state of one node. While this value exists, no other node can use the folder.
#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    lock: Option<FileLock>,
}

/// The extension of state files.
const SUFFIX: &str = ".state";
/// The extension of the file with the [`Supplement`].
const SUPPLEMENT_SUFFIX: &str = ".members";
/// The new state file, until it is complete and replaces the old one.
const DRAFT: &str = "draft.tmp";
/// The file whose lock protects the folder.
const LOCK: &str = "mingle.lock";
/// The most bytes to read from a file, far more than is ever written.
const MAX_BYTES: u64 = 64 << 20;

impl Folder {
    /// Locks the folder, and reads the state that the node with this name and label stored there.
    /// Without a name, it takes the state that is there. Creates the folder if it is missing.
    ///
    /// A damaged file is renamed with a warning, and the node starts without it.
    pub(crate) fn open(
        path: &Path,
        name: Option<&str>,
        label: &str,
    ) -> Result<(Self, Option<Saved>), StartError> {
        let refused = |error: io::Error| refused(path, &error);
        create_folder(path).map_err(refused)?;
        check_file(&path.join(LOCK))?;
        let folder = Self {
            lock: Some(lock_file(&path.join(LOCK)).map_err(refused)?),
            path: path.to_owned(),
        };
        let mut found: Option<Saved> = None;
        for file in folder.files().map_err(refused)? {
            check_file(&file)?;
            let Some(saved) = folder.load(&file)? else { continue };
            let given = name.or(found.as_ref().map(|found| found.name.as_str()));
            check(&file, &saved, given.unwrap_or(&saved.name), label)?;
            if found.as_ref().is_none_or(|found| found.incarnation < saved.incarnation) {
                found = Some(saved);
            }
        }
        Ok((folder, found))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the node's state file.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path.join(stem(name) + SUFFIX)
    }

    /// Returns the paths of all state files, sorted by name.
    fn files(&self) -> io::Result<Vec<PathBuf>> {
        let mut files = files::list(&self.path)?;
        files.retain(|path| path.to_string_lossy().ends_with(SUFFIX));
        files.sort();
        Ok(files)
    }

    /// Reads a state file. Returns `None` if it was damaged and renamed.
    fn load(&self, file: &Path) -> Result<Option<Saved>, StartError> {
        let bytes = files::read(file, MAX_BYTES).map_err(|error| refused(&self.path, &error))?;
        match Saved::decode(&bytes) {
            Ok(saved) => Ok(Some(saved)),
            Err(Unreadable::Newer { version }) => {
                Err(StartError::StateVersion { file: file.to_owned(), version, known: VERSION })
            }
            Err(Unreadable::Damaged) => {
                let kept_as = set_aside(file)?;
                warn!(
                    target: TARGET,
                    ?file,
                    ?kept_as,
                    "the state file is corrupt; the node starts without its last incarnation and \
                     the members it knew"
                );
                Ok(None)
            }
        }
    }

    /// Replaces the state file, and returns the size of the new one. After a crash at any moment,
    /// the old or the new file is there and complete.
    pub(crate) fn write(&self, saved: &Saved) -> io::Result<u64> {
        let bytes = saved.encode();
        let written = replace(&self.file(&saved.name), &self.path.join(DRAFT), &bytes);
        written.map(|()| u64::try_from(bytes.len()).unwrap_or(u64::MAX))
    }

    fn supplement_file(&self, name: &str) -> PathBuf {
        self.path.join(stem(name) + SUPPLEMENT_SUFFIX)
    }

    /// Reads the departed and ephemeral members. A corrupt file is ignored with a warning.
    pub(super) fn load_supplement(&self, name: &str) -> Result<Supplement, StartError> {
        let file = self.supplement_file(name);
        check_file(&file)?;
        let bytes = match files::read(&file, MAX_BYTES) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Supplement::default());
            }
            Err(error) => return Err(refused(&self.path, &error)),
        };
        Ok(Supplement::decode(&bytes).unwrap_or_else(|| {
            warn!(
                target: TARGET,
                ?file,
                "the list of departed and ephemeral members is corrupt; the node starts without it"
            );
            Supplement::default()
        }))
    }

    /// Replaces the departed and ephemeral members. Creates no file while there are no such members.
    pub(super) fn write_supplement(&self, name: &str, supplement: &Supplement) -> io::Result<()> {
        let file = self.supplement_file(name);
        if supplement.is_empty() && !files::exists(&file)? {
            return Ok(());
        }
        replace(&file, &self.path.join(DRAFT), &supplement.encode())
    }

    /// Locks the folder again, because it may have been replaced by another one.
    pub(super) fn relock(&mut self) -> io::Result<()> {
        // Unlock it first, because the old lock would exclude the new one.
        self.lock = None;
        self.lock = Some(lock_file(&self.path.join(LOCK))?);
        Ok(())
    }
}

/// Checks that the state belongs to this node and cluster.
fn check(file: &Path, saved: &Saved, name: &str, label: &str) -> Result<(), StartError> {
    if saved.name != name {
        return Err(StartError::StateOfOtherName {
            file: file.to_owned(),
            held: saved.name.clone(),
            given: name.to_owned(),
        });
    }
    if saved.label != label {
        return Err(StartError::StateOfOtherLabel {
            file: file.to_owned(),
            held: saved.label.clone(),
            given: label.to_owned(),
        });
    }
    Ok(())
}
