//! The folder of a mirror. It removes only files that it has written, and follows no symbolic link.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Component, Path, PathBuf};

use mingle::durable::{self, Draft};
use mingle::host::files;
use serde::{Deserialize, Serialize};

use super::names::{Limits, Names};
use crate::output::{self, escape};
use crate::settings::rights::Rights;

/// The folder inside a mirror's that marks it as such. It has the lock, the manifest, and new files until all are
/// complete.
const OWN: &str = ".mingle-mirror";
/// The longest name of a file on common file systems, in bytes.
const MAX_NAME: usize = 255;

pub(super) struct Folder {
    root: PathBuf,
    manifest: Manifest,
    rights: Rights,
    limits: Limits,
    lock: File,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Manifest {
    /// The prefix and the store.
    source: String,
    /// The files that the mirror may have written.
    files: BTreeSet<PathBuf>,
}

impl Manifest {
    fn read(root: &Path) -> io::Result<Option<Self>> {
        let bytes = match fs::read(root.join(OWN).join(MANIFEST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let is_other = |name| name != OWN && name != "lost+found";
                if root.read_dir()?.flatten().any(|it| is_other(it.file_name())) {
                    output::warn(
                        "the directory has files but no manifest, so the files of keys that were \
                         removed earlier will stay; empty the directory to start afresh",
                    );
                }
                return Ok(None);
            }
            bytes => bytes?,
        };
        // With a wrong name, the mirror would keep the file of a removed key, or remove another file.
        let manifest = serde_json::from_slice(&bytes).ok().filter(|_| durable::is_intact(&bytes));
        let corrupt = || io::Error::other("its manifest is corrupt; empty the directory");
        manifest.ok_or_else(corrupt).map(Some)
    }
}

/// Returns the path for the rest of a key, or the reason why it has none.
pub(super) fn path_of(rest: &str) -> Result<&Path, &'static str> {
    let is_name = |part: &str| {
        let is_plain = Path::new(part).components().eq([Component::Normal(part.as_ref())]);
        is_plain && part.len() <= MAX_NAME && !part.contains(char::is_control)
    };
    match rest.split('/').next() {
        Some(OWN) => Err("the mirror needs this name itself"),
        _ if rest.split('/').all(is_name) => Ok(Path::new(rest)),
        _ => Err(
            "each part of a path needs 1 to 255 bytes without control characters, and cannot be . or ..",
        ),
    }
}

impl Folder {
    /// Takes a folder that is missing, empty, or of an earlier mirror of this source.
    pub(super) fn open(root: &Path, source: String, rights: Rights) -> io::Result<Self> {
        let missing: Vec<_> =
            root.ancestors().take_while(|it| *it != Path::new("") && !it.exists()).collect();
        durable::create_folder(root, 0o777)?;
        missing.into_iter().try_for_each(|folder| rights.open_up(folder))?;
        let own = root.join(OWN);
        if !own.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            if let Some(other) =
                root.read_dir()?.flatten().find(|it| it.file_name() != "lost+found")
            {
                let name = other.file_name();
                return Err(io::Error::other(format!(
                    "it has other files, such as {name:?}; use an empty directory"
                )));
            }
            fs::create_dir(&own)?;
            durable::sync_folder(root)?;
        }
        // Windows cannot lock a file that is only open for appending.
        let lock = File::options().read(true).append(true).create(true).open(own.join("lock"))?;
        lock.try_lock().map_err(|_| io::Error::other("another mirror uses it; stop that one"))?;
        let manifest = Manifest::read(root)?;
        let manifest = match manifest.filter(|it: &Manifest| !it.files.is_empty()) {
            Some(other) if other.source != source => {
                let why = format!(
                    "it mirrors {}; use that prefix, or empty the directory",
                    escape(&other.source)
                );
                return Err(io::Error::other(why));
            }
            known => known.unwrap_or(Manifest { source, files: BTreeSet::new() }),
        };
        let limits = Limits::beside(&own.join("lock"));
        Ok(Self { root: root.to_owned(), manifest, rights, limits, lock })
    }

    /// Returns an empty set of the names that its file system can hold.
    pub(super) fn names(&self) -> Names<'static> {
        Names::new(self.limits, OWN)
    }

    /// Returns `true` if the mirror may have written this file.
    pub(super) fn has(&self, path: &str) -> bool {
        self.manifest.files.contains(Path::new(path))
    }

    /// Returns `true` if the folder was removed, replaced or emptied.
    pub(super) fn has_vanished(&self) -> bool {
        !self.is_locked()
            || self.manifest.files.first().is_some_and(|file| !self.root.join(file).exists())
    }

    /// Returns `true` while the lock in the folder is the one that this mirror holds.
    fn is_locked(&self) -> bool {
        #[cfg(unix)]
        let identity = |file: fs::Metadata| std::os::unix::fs::MetadataExt::ino(&file);
        #[cfg(not(unix))]
        let identity = |file: fs::Metadata| file.created().ok();
        self.root.join(OWN).join("lock").metadata().ok().map(identity)
            == self.lock.metadata().ok().map(identity)
    }

    /// Writes these files, and removes its others. Returns the number of changes.
    pub(super) fn update(&mut self, files: &BTreeMap<&Path, &[u8]>) -> io::Result<usize> {
        if !self.is_locked() {
            *self = Self::open(&self.root, self.manifest.source.clone(), self.rights)?;
            if self.rights.first_mode() == durable::SHARED {
                output::warn(
                    "the directory was removed, so the umask decides the mode of its files again; \
                     set one with --mode",
                );
            }
        }
        let drafts = self.root.join(OWN).join("drafts");
        let clear = || if drafts.exists() { fs::remove_dir_all(&drafts) } else { Ok(()) };
        clear()?;
        let updated = self.update_through(&drafts, files);
        clear().and(updated)
    }

    fn update_through(
        &mut self,
        drafts: &Path,
        files: &BTreeMap<&Path, &[u8]>,
    ) -> io::Result<usize> {
        let old = self.manifest.files.clone();
        let (folders, old_folders) =
            (parents(files.keys().copied()), parents(old.iter().map(|it| &**it)));
        let mut survey = Survey {
            files,
            folders,
            old: &old,
            rights: self.rights,
            old_folders,
            current: BTreeSet::new(),
            stale: Vec::new(),
        };
        survey.visit(&self.root, Path::new(""))?;
        // A full disk must fail here, before anything has changed. A new folder is moved as a whole.
        let mut moves = BTreeSet::new();
        for (&path, content) in files.iter().filter(|(path, _)| !survey.current.contains(**path)) {
            self.stage(&drafts.join(path), path, content)?;
            moves.extend(path.ancestors().take_while(|it| !survey.current.contains(*it)).last());
        }
        for folder in survey.folders.iter().filter(|folder| !survey.current.contains(**folder)) {
            let folder = drafts.join(folder);
            self.rights.open_up(&folder).and_then(|()| durable::sync_folder(&folder))?;
        }
        let new = BTreeSet::from_iter(files.keys().map(PathBuf::from));
        self.remember(&old | &new)?;
        for (path, is_folder) in &survey.stale {
            // A folder stays if it has files of others.
            if *is_folder { drop(fs::remove_dir(path)) } else { fs::remove_file(path)? }
        }
        if let Some(path) = moves
            .iter()
            .find(|path| self.root.join(path).symlink_metadata().is_ok_and(|it| it.is_dir()))
        {
            return Err(io::Error::other(format!("{path:?}: is a directory; move that away")));
        }
        durable::rename_all(moves.iter().map(|path| (drafts.join(path), self.root.join(path))))?;
        // A removed file must not return after the manifest has dropped it.
        let thinned: BTreeSet<_> =
            survey.stale.iter().map(|(path, _)| durable::folder_of(path)).collect();
        thinned.into_iter().filter(|folder| folder.is_dir()).try_for_each(durable::sync_folder)?;
        // A manifest with more files does no harm, and the next update tries again.
        let _ = self.remember(new);
        Ok(moves.len() + survey.stale.len())
    }

    fn stage(&self, at: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
        fs::create_dir_all(durable::folder_of(at))?;
        let draft = Draft::at(at, &self.root.join(path), self.rights.first_mode())?;
        draft.warning().inspect(|warning| output::warn(warning));
        if let files::File::Real(file) = draft.file() {
            self.rights.give_to(file)?;
        }
        draft.file().write_all(content)?;
        draft.keep()
    }

    fn remember(&mut self, files: BTreeSet<PathBuf>) -> io::Result<()> {
        let manifest = Manifest { source: self.manifest.source.clone(), files };
        let file = self.root.join(OWN).join(MANIFEST);
        // Even an empty one is written, so that a missing one means a loss.
        if manifest != self.manifest || !file.exists() {
            let text = durable::with_checksum(&serde_json::to_string(&manifest)?);
            durable::replace(&file, text.as_bytes())?;
            self.manifest = manifest;
        }
        Ok(())
    }
}

const MANIFEST: &str = "manifest";

fn parents<'a>(files: impl Iterator<Item = &'a Path>) -> BTreeSet<&'a Path> {
    files.flat_map(|path| path.ancestors().skip(1)).collect()
}

/// Compares a folder with the files that it should have.
struct Survey<'a> {
    files: &'a BTreeMap<&'a Path, &'a [u8]>,
    folders: BTreeSet<&'a Path>,
    old: &'a BTreeSet<PathBuf>,
    rights: Rights,
    old_folders: BTreeSet<&'a Path>,
    /// The files and folders that stay.
    current: BTreeSet<PathBuf>,
    /// Those that go, each with `true` for a folder, which comes after its content.
    stale: Vec<(PathBuf, bool)>,
}

impl Survey<'_> {
    fn visit(&mut self, root: &Path, folder: &Path) -> io::Result<()> {
        for found in root.join(folder).read_dir()? {
            let found = found?;
            let (path, kind) = (folder.join(found.file_name()), found.file_type()?);
            let is_needed = self.folders.contains(&*path);
            if kind.is_dir() {
                if is_needed || self.old_folders.contains(&*path) {
                    self.visit(root, &path)?;
                }
            } else if let Some(&content) = self.files.get(&*path) {
                let file = found.metadata()?;
                let is_alike = kind.is_file()
                    && file.len() == content.len() as u64
                    && self.rights.are_those_of(&file);
                self.current
                    .extend((is_alike && fs::read(found.path())? == content).then_some(path));
            } else if is_needed || self.old.contains(&path) {
                self.stale.push((found.path(), false));
            }
        }
        if self.folders.contains(folder) || folder == Path::new("") {
            self.current.insert(folder.to_owned());
        } else {
            self.stale.push((root.join(folder), true));
        }
        Ok(())
    }
}
