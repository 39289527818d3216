//! Copies of a disk or of a whole machine, and the return to them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use mingle::replication::copy_memory;
use mingle::sync::lock;

use crate::disk::Crash;
use crate::host::settle;
use crate::kernel::Memory;
use crate::{Disk, Host};

/// The files of a disk at one moment: [`Disk::image`].
#[derive(Clone, Debug)]
pub struct Image(Vec<(PathBuf, Vec<u8>)>);

/// A running host at one moment: [`Host::snapshot`].
pub struct Snapshot {
    image: Image,
    memory: Memory,
    wall_clock: SystemTime,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Snapshot").field(&self.wall_clock).finish()
    }
}

impl Disk {
    /// Copies all files, like a backup of the whole disk.
    #[must_use]
    pub fn image(&self) -> Image {
        let read = |file: PathBuf| self.read(&file).ok().map(|bytes| (file, bytes));
        Image(self.files().into_iter().filter_map(read).collect())
    }

    /// Replaces all files with those of an image. Stop the host first.
    pub fn restore(&self, Image(files): &Image) {
        self.0.note_fault("older disk", "gets an older copy of its disk");
        let mut drive = self.0.hardware.drive();
        drive.files().iter().for_each(|file| drive.erase(file));
        files.iter().for_each(|(file, bytes)| drive.set_content(file, bytes.clone()));
    }

    /// Inverts one bit of a file. Positions beyond its end wrap around, so any number works.
    ///
    /// # Panics
    ///
    /// Panics if the file is missing or empty.
    #[track_caller]
    pub fn flip_bit(&self, file: impl AsRef<Path>, position: usize) {
        let file = file.as_ref();
        let mut bytes = self.read(file).unwrap_or_default();
        assert!(!bytes.is_empty(), "{file:?} is missing or empty");
        let position = position % (8 * bytes.len());
        bytes[position / 8] ^= 1 << (position % 8);
        self.0.note_fault("flipped bit", &format!("has bit {position} of {file:?} flipped"));
        self.0.hardware.drive().set_content(file, bytes);
    }
}

impl<T> Host<T> {
    /// Copies the disk, the clocks, and the memory of all stores, retained messages and `Rumors`, like
    /// a hypervisor. It waits for a moment in which none of these writes its file.
    ///
    /// ```
    /// mingle_test::for_seeds(0..1, |world| async move {
    ///     let hosts = world.hosts(2, |host| host.builder().start());
    ///     let snapshot = hosts[0].snapshot().await;
    ///     hosts[0].revert(snapshot).await;
    /// });
    /// ```
    pub async fn snapshot(&self) -> Snapshot {
        let hardware = &self.computer.hardware;
        loop {
            let copies: Option<Vec<_>> = (lock(&hardware.shown).iter())
                .map(|(name, shown)| Some(copy_memory(&**shown).ok()?.map(|it| (name.clone(), it))))
                .collect();
            if let Some(copies) = copies {
                self.computer.note_action("has a snapshot taken");
                let (image, memory) = (self.disk().image(), copies.into_iter().flatten().collect());
                return Snapshot { image, memory, wall_clock: hardware.wall_clock() };
            }
            settle().await;
        }
    }

    /// Returns to a snapshot. The replicas continue with its memory and its clocks, and know nothing
    /// of the time since. Tasks cannot be copied, so the rest of the program starts again.
    pub async fn revert(&self, Snapshot { image, memory, wall_clock }: Snapshot) {
        let computer = &self.computer;
        computer.note_fault("revert", "is reverted to a snapshot");
        computer.hardware.world.network().power_off(computer.hardware.ip());
        computer.end(Crash::Power);
        self.disk().restore(&image);
        computer.hardware.set_wall_clock(wall_clock);
        *lock(&computer.hardware.resumed) = memory;
        computer.boot();
        settle().await;
    }
}
