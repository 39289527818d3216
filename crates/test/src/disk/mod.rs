//! A disk that keeps only the promises of POSIX: a power cut can undo or tear any write and any
//! change of a name that was not synced.

mod calls;
mod content;
mod journal;

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use mingle::sync::lock;

use self::content::{Edit, Inode};
use self::journal::{Journal, State};
use crate::shared::{Millis, millis};

#[derive(Debug)]
pub(crate) struct Drive {
    pub(crate) condition: Condition,
    names: Journal<Names>,
    inodes: Vec<Weak<Mutex<Inode>>>,
    random: Rng,
    now: Millis,
    wall_clock: SystemTime,
    /// The end of the last call of blocking work. The disk carries out one call at a time.
    busy_until: Millis,
    /// `Some` during blocking work, with the end of its last call. Other calls take no time, because
    /// their thread would stand still meanwhile.
    work_ends: Option<Millis>,
    boots: u64,
    pub(crate) changes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Healthy,
    Full,
    Failing,
    /// The time of each sync.
    Slow(Duration),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Crash {
    Process,
    Power,
}

type File = Arc<Mutex<Inode>>;

#[derive(Clone, Debug)]
enum Entry {
    Folder,
    File(File),
}

/// Everything on the disk by its absolute path, except for the root.
type Names = BTreeMap<PathBuf, Entry>;

impl State for Names {
    /// The new entries at some paths, which change together.
    type Change = Vec<(PathBuf, Option<Entry>)>;

    fn apply(&mut self, change: &Self::Change) {
        for (path, entry) in change {
            match entry {
                Some(entry) => self.insert(path.clone(), entry.clone()),
                None => self.remove(path),
            };
        }
    }
}

/// Returns the absolute form of a path. The working directory is the root.
fn absolute(path: &Path) -> PathBuf {
    let mut absolute = PathBuf::from("/");
    for component in path.components() {
        match component {
            Component::Normal(name) => absolute.push(name),
            Component::ParentDir => _ = absolute.pop(),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    absolute
}

impl Drive {
    pub(crate) fn new(random: Rng) -> Self {
        Self {
            condition: Condition::Healthy,
            names: Journal::new(),
            inodes: Vec::new(),
            random,
            now: 0,
            wall_clock: SystemTime::UNIX_EPOCH,
            busy_until: 0,
            work_ends: None,
            boots: 0,
            changes: 0,
        }
    }

    pub(crate) const fn set_time(&mut self, now: Millis, wall_clock: SystemTime) {
        (self.now, self.wall_clock) = (now, wall_clock);
    }

    pub(crate) const fn backlog(&self) -> Duration {
        Duration::from_millis(self.busy_until.saturating_sub(self.now))
    }

    pub(crate) fn crash(&mut self, crash: Crash) {
        let now = self.now;
        self.busy_until = now;
        let files: Vec<_> = self.inodes.iter().filter_map(Weak::upgrade).collect();
        files.iter().for_each(|file| lock(file).is_locked = false);
        match crash {
            Crash::Process => {
                self.names.interrupt(now);
                files.iter().for_each(|file| lock(file).content.interrupt(now));
            }
            Crash::Power => self.lose_power(&files),
        }
    }

    fn lose_power(&mut self, files: &[File]) {
        self.boots += 1;
        let Self { names, random, now, .. } = self;
        // Losing everything or nothing would hardly ever happen with a fixed share.
        let percent = [0, 50, 90, 100][random.usize(..4)];
        let mut survives = || random.u8(..100) < percent;
        names.lose_power(*now, |names, change| {
            if survives() {
                names.apply(change);
            }
        });
        for file in files {
            lock(file)
                .content
                .lose_power(*now, |bytes, edit| content::tear(bytes, edit, &mut survives));
        }
        let has_no_folder =
            |path: &&PathBuf| path.parent().is_some_and(|it| self.entry(it).is_err());
        let orphans: Vec<_> = self.names.present.keys().filter(has_no_folder).cloned().collect();
        orphans.iter().for_each(|path| self.erase(path));
    }

    /// Returns the time at which a call of this length ends.
    fn spend(&mut self, time: Millis) -> Millis {
        let Some(ends) = &mut self.work_ends else { return self.now };
        self.busy_until = self.busy_until.max(self.now) + time;
        *ends = self.busy_until;
        self.busy_until
    }

    /// Begins a call that changes something, and returns its end.
    fn begin_change(&mut self) -> io::Result<Millis> {
        // Some calls take a moment, so that a kill can fall between any two of them.
        let time = Millis::from(self.random.u8(..8) == 0);
        self.check_working().map(|()| self.spend(time))
    }

    /// Begins a sync, and returns its end.
    fn begin_sync(&mut self) -> io::Result<Millis> {
        let time = match self.condition {
            Condition::Slow(time) => millis(time),
            Condition::Healthy | Condition::Full | Condition::Failing => self.random.u64(1..=5),
        };
        let ends = self.spend(time);
        self.check_working().map(|()| ends)
    }

    fn check_working(&self) -> io::Result<()> {
        if self.condition == Condition::Failing {
            return Err(io::Error::other("input/output error of the simulated disk"));
        }
        Ok(())
    }

    fn entry(&self, path: &Path) -> io::Result<Entry> {
        let path = absolute(path);
        let root = path.parent().is_none().then_some(Entry::Folder);
        root.or_else(|| self.names.present.get(&path).cloned())
            .ok_or(io::ErrorKind::NotFound.into())
    }

    fn file(&self, path: &Path) -> io::Result<File> {
        match self.entry(path)? {
            Entry::File(file) => Ok(file),
            Entry::Folder => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn check_folder(&self, path: &Path) -> io::Result<()> {
        match self.entry(path)? {
            Entry::Folder => Ok(()),
            Entry::File(_) => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    fn new_file(&mut self) -> File {
        self.changes += 1;
        let (modified, version) = (self.wall_clock, self.changes);
        let inode = Inode { content: Journal::new(), modified, version, is_locked: false };
        let file = Arc::new(Mutex::new(inode));
        self.inodes.retain(|inode| inode.strong_count() > 0);
        self.inodes.push(Arc::downgrade(&file));
        file
    }

    fn edit(&mut self, file: &File, edit: Edit, made: Millis) {
        self.changes += 1;
        let mut inode = lock(file);
        (inode.modified, inode.version) = (self.wall_clock, self.changes);
        inode.content.change(edit, self.now, made);
    }
}

/// The access of the test, which no fault affects.
impl Drive {
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let files = self.names.present.iter().filter(|(_, entry)| matches!(entry, Entry::File(_)));
        files.map(|(path, _)| path.clone()).collect()
    }

    pub(crate) fn content(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(lock(&*self.file(path)?).content.present.clone())
    }

    pub(crate) fn set_content(&mut self, path: &Path, bytes: Vec<u8>) {
        let (path, now) = (absolute(path), self.now);
        let file = self.file(&path).unwrap_or_else(|_| self.new_file());
        self.edit(&file, Edit::Resize(0), now);
        self.edit(&file, Edit::Write { offset: 0, bytes }, now);
        lock(&file).content.sync(now, |_| true);
        let folders = path.ancestors().skip(1).filter(|folder| folder.parent().is_some());
        let mut change: Vec<_> = folders.map(|it| (it.to_owned(), Some(Entry::Folder))).collect();
        change.push((path, Some(Entry::File(file))));
        self.change_durably(change);
    }

    pub(crate) fn erase(&mut self, path: &Path) {
        let path = absolute(path);
        let within = self.names.present.keys().filter(|other| other.starts_with(&path));
        self.change_durably(within.map(|path| (path.clone(), None)).collect());
    }

    fn change_durably(&mut self, change: <Names as State>::Change) {
        self.names.change(change, self.now, self.now);
        self.names.sync(self.now, |_| true);
    }
}
