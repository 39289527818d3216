//! A folder whose files are those of a mirror, and no others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Component, Path, PathBuf};

/// The folder inside a mirror's that marks it as such. It has the lock, and new files until all are complete.
const OWN: &str = ".mingle-mirror";
/// The longest name of a file on common file systems, in bytes.
const MAX_NAME: usize = 255;

pub(super) struct Folder {
    root: PathBuf,
    _lock: File,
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
    /// Takes a folder that is missing, empty or of an earlier mirror.
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        let own = root.join(OWN);
        if !own.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            if root.read_dir()?.next().is_some() {
                return Err(io::Error::other(
                    "it has other files, which a mirror would remove; use an empty folder",
                ));
            }
            fs::create_dir(&own)?;
        }
        let lock = File::options().append(true).create(true).open(own.join("lock"))?;
        lock.try_lock().map_err(|_| io::Error::other("another mirror uses it; stop that one"))?;
        Ok(Self { root: root.to_owned(), _lock: lock })
    }

    /// Makes the folder have exactly these files. Returns the number that it has written or removed.
    pub(super) fn update(&self, files: &BTreeMap<&Path, &[u8]>) -> io::Result<usize> {
        let drafts = self.root.join(OWN).join("drafts");
        let clear = || if drafts.exists() { fs::remove_dir_all(&drafts) } else { Ok(()) };
        clear()?;
        let updated = self.update_through(&drafts, files);
        clear().and(updated)
    }

    fn update_through(&self, drafts: &Path, files: &BTreeMap<&Path, &[u8]>) -> io::Result<usize> {
        let folders = BTreeSet::from_iter(files.keys().flat_map(|path| path.ancestors().skip(1)));
        let mut survey = Survey { files, folders, current: BTreeSet::new(), stale: Vec::new() };
        survey.visit(&self.root, Path::new(""))?;
        // A full disk must fail here, before anything has changed. A new folder is moved as a whole.
        let mut moves = BTreeSet::new();
        for (&path, content) in files.iter().filter(|(path, _)| !survey.current.contains(**path)) {
            let draft = drafts.join(path);
            fs::create_dir_all(draft.parent().unwrap_or(drafts))?;
            let mut file = File::create_new(draft)?;
            file.write_all(content).and_then(|()| file.sync_all())?;
            moves.extend(path.ancestors().take_while(|it| !survey.current.contains(*it)).last());
        }
        for (path, is_folder) in &survey.stale {
            if *is_folder { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        }
        moves.iter().try_for_each(|path| fs::rename(drafts.join(path), self.root.join(path)))?;
        Ok(moves.len() + survey.stale.len())
    }
}

/// Compares a folder with the files that it should have. It follows no symbolic link.
struct Survey<'a> {
    files: &'a BTreeMap<&'a Path, &'a [u8]>,
    folders: BTreeSet<&'a Path>,
    /// The files and folders that stay.
    current: BTreeSet<PathBuf>,
    /// Those that go, each with `true` for a folder.
    stale: Vec<(PathBuf, bool)>,
}

impl Survey<'_> {
    fn visit(&mut self, root: &Path, folder: &Path) -> io::Result<()> {
        self.current.insert(folder.to_owned());
        for found in root.join(folder).read_dir()? {
            let found = found?;
            let (path, kind) = (folder.join(found.file_name()), found.file_type()?);
            match self.files.get(&*path) {
                _ if path == Path::new(OWN) => {}
                None if kind.is_dir() && self.folders.contains(&*path) => {
                    self.visit(root, &path)?;
                }
                Some(content) if kind.is_file() => {
                    if found.metadata()?.len() == content.len() as u64
                        && fs::read(found.path())? == *content
                    {
                        self.current.insert(path);
                    }
                }
                Some(_) | None => self.stale.push((found.path(), kind.is_dir())),
            }
        }
        Ok(())
    }
}
