//! The system calls for files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use mingle::host::files::{Metadata, Open};
use mingle::host::{SimulatedDisk, SimulatedFile};
use mingle::sync::lock;

use super::content::Edit;
use super::{Condition, Drive, Entry, File, absolute};
use crate::kernel::Kernel;

/// The unit in which files take up room.
const BLOCK: usize = 4096;

impl Kernel {
    fn drive(&self) -> io::Result<MutexGuard<'_, Drive>> {
        self.check_alive()?;
        let mut drive = self.hardware.drive();
        // Even a read waits for the calls before it.
        drive.spend(0);
        Ok(drive)
    }
}

impl Drive {
    fn set_names(&mut self, change: Vec<(PathBuf, Option<Entry>)>) -> io::Result<()> {
        for (path, _) in &change {
            self.check_folder(path.parent().ok_or(io::ErrorKind::IsADirectory)?)?;
        }
        let made = self.begin_change()?;
        self.names.change(change, self.now, made);
        Ok(())
    }

    fn create(&mut self, path: &Path) -> io::Result<File> {
        let file = self.new_file();
        self.set_names(vec![(absolute(path), Some(Entry::File(File::clone(&file))))])?;
        Ok(file)
    }

    /// Returns the greatest length that a file can reach now.
    fn room(&self, file: &File) -> usize {
        match self.condition {
            Condition::Full => lock(file).content.present.len().next_multiple_of(BLOCK),
            Condition::Healthy | Condition::Failing | Condition::Slow(_) => usize::MAX,
        }
    }
}

impl SimulatedDisk for Kernel {
    fn schedule(&self, work: &mut dyn FnMut()) -> Duration {
        let now = self.hardware.world.now();
        self.hardware.drive().work_ends = Some(now);
        work();
        let ends = self.hardware.drive().work_ends.take();
        Duration::from_millis(ends.unwrap_or(now) - now)
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn SimulatedFile>> {
        let mut drive = self.drive()?;
        let file = match (how, drive.entry(path)) {
            (Open::Create(_), Ok(_)) => Err(io::ErrorKind::AlreadyExists.into()),
            (Open::Create(_) | Open::Update, Err(_)) => drive.create(path),
            (Open::Read | Open::Append | Open::Update, _) => drive.file(path),
        }?;
        let position = if how == Open::Append { lock(&file).content.present.len() } else { 0 };
        let (position, has_lock) = (AtomicUsize::new(position), AtomicBool::new(false));
        Ok(Box::new(OpenFile { kernel: self.clone(), file, position, has_lock }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let Entry::File(file) = self.drive()?.entry(path)? else {
            return Ok(Metadata { is_file: false, bytes: 0, modified: None });
        };
        let inode = lock(&file);
        let bytes = inode.content.present.len() as u64;
        Ok(Metadata { is_file: true, bytes, modified: Some(inode.modified) })
    }

    fn identity(&self, file: &Path) -> Option<String> {
        let drive = self.drive().ok()?;
        let version = lock(&*drive.file(file).ok()?).version;
        Some(format!("{} {} {version}\n", self.hardware.name(), drive.boots))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<PathBuf>> {
        let (drive, parent) = (self.drive()?, absolute(folder));
        drive.check_folder(folder)?;
        let paths = drive.names.present.keys().filter(|path| path.parent() == Some(&parent));
        Ok(paths.filter_map(|path| Some(folder.join(path.file_name()?))).collect())
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        let (mut drive, folder) = (self.drive()?, absolute(folder));
        let missing: Vec<_> =
            folder.ancestors().take_while(|it| drive.entry(it).is_err()).collect();
        for path in missing.into_iter().rev() {
            drive.set_names(vec![(path.to_owned(), Some(Entry::Folder))])?;
        }
        drive.check_folder(&folder)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        let (mut drive, folder) = (self.drive()?, absolute(folder));
        drive.check_folder(&folder)?;
        let ends = drive.begin_sync()?;
        drive
            .names
            .sync(ends, |change| change.iter().any(|(path, _)| path.parent() == Some(&folder)));
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut drive = self.drive()?;
        let file = drive.file(from)?;
        if drive.check_folder(to).is_ok() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        drive.set_names(vec![(absolute(from), None), (absolute(to), Some(Entry::File(file)))])
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        let mut drive = self.drive()?;
        drive.file(file)?;
        drive.set_names(vec![(absolute(file), None)])
    }
}

#[derive(Debug)]
struct OpenFile {
    kernel: Kernel,
    file: File,
    position: AtomicUsize,
    has_lock: AtomicBool,
}

impl SimulatedFile for OpenFile {
    fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let (_drive, inode) = (self.kernel.drive()?, lock(&self.file));
        let rest = inode.content.present.get(self.position.load(Ordering::Relaxed)..);
        let length = io::Read::read(&mut rest.unwrap_or_default(), buffer)?;
        self.position.fetch_add(length, Ordering::Relaxed);
        Ok(length)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let (mut drive, offset) = (self.kernel.drive()?, self.position.load(Ordering::Relaxed));
        let made = drive.begin_change()?;
        // A full disk still takes the part that fits into the last block.
        let length = bytes.len().min(drive.room(&self.file).saturating_sub(offset));
        if length == 0 && !bytes.is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        drive.edit(&self.file, Edit::Write { offset, bytes: bytes[..length].to_vec() }, made);
        self.position.fetch_add(length, Ordering::Relaxed);
        Ok(length)
    }

    fn seek(&self, offset: u64) {
        self.position.store(usize::try_from(offset).unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    fn size(&self) -> io::Result<u64> {
        self.kernel.check_alive()?;
        Ok(lock(&self.file).content.present.len() as u64)
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        let mut drive = self.kernel.drive()?;
        let made = drive.begin_change()?;
        let length = usize::try_from(bytes).ok().filter(|length| *length <= drive.room(&self.file));
        drive.edit(&self.file, Edit::Resize(length.ok_or(io::ErrorKind::StorageFull)?), made);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let ends = self.kernel.drive()?.begin_sync()?;
        lock(&self.file).content.sync(ends, |_| true);
        Ok(())
    }

    fn try_lock(&self) -> io::Result<()> {
        self.kernel.check_alive()?;
        if std::mem::replace(&mut lock(&self.file).is_locked, true) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.has_lock.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        // The lock of a dead process has ended already, and the next process may have it now.
        if *self.has_lock.get_mut() && self.kernel.check_alive().is_ok() {
            lock(&self.file).is_locked = false;
        }
    }
}
