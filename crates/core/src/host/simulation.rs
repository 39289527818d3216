//! The interface of a simulated machine.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::files::{Metadata, Open};

/// A machine that stands in for the real one. Its tasks run on one thread, with a paused tokio clock.
pub trait Simulation: Debug + Send + Sync {
    /// Returns the name of the machine.
    fn name(&self) -> String;

    /// Returns the time of a clock that never jumps.
    fn uptime(&self) -> Duration;

    /// Returns the time of day.
    fn wall_clock(&self) -> SystemTime;

    /// Fills a buffer from a seeded generator.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Returns the disk.
    fn disk(&self) -> &dyn SimulatedDisk;

    /// Receives a handle of a replica that starts, for `mingle::replication::copy_memory`.
    fn show_memory(&self, _replica: &str, _handle: Box<dyn Any + Send>) {}

    /// Returns a result of that function, with which a replica continues instead of reading its file.
    fn take_memory(&self, _replica: &str) -> Option<Box<dyn Any + Send>> {
        None
    }
}

/// The files of a [`Simulation`]. Each method fails as the system call does.
pub trait SimulatedDisk {
    /// Runs `work` at once, and returns the time until the disk has carried out its calls.
    fn schedule(&self, work: &mut dyn FnMut()) -> Duration;

    /// Opens a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn SimulatedFile>>;

    /// Describes a file or a folder.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// Returns a line that differs for a copy of the file, and after a reboot.
    fn identity(&self, file: &Path) -> Option<String>;

    /// Returns the paths in a folder.
    fn list(&self, folder: &Path) -> io::Result<Vec<PathBuf>>;

    /// Creates a folder and its parents, unless they exist.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;

    /// Makes the names in a folder survive a power cut.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;

    /// Renames a file, and replaces one that has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, file: &Path) -> io::Result<()>;
}

/// An open file of a [`SimulatedDisk`]. It has no rights, so it can always be read and written.
pub trait SimulatedFile: Debug + Send + Sync {
    /// Reads at the position, and advances that.
    fn read(&self, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes at the position, and advances that.
    fn write(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Sets the position.
    fn seek(&self, offset: u64);

    /// Returns the length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Cuts the file off, or extends it with zeros.
    fn set_size(&self, bytes: u64) -> io::Result<()>;

    /// Makes the content survive a power cut.
    fn sync(&self) -> io::Result<()>;

    /// Locks the file until it is closed. Fails with `WouldBlock` if it is locked already.
    fn try_lock(&self) -> io::Result<()>;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Simulation>>> = const { RefCell::new(None) };
}

/// Makes this thread use a simulated machine until the guard is dropped.
///
/// **Its nonces are predictable.** Only this call selects it, so that no combination of Cargo
/// features can do that by accident.
pub fn enter(simulation: Arc<dyn Simulation>) -> Entered {
    Entered { outer: CURRENT.replace(Some(simulation)), on_one_thread: PhantomData }
}

/// The guard of [`enter`].
#[derive(Debug)]
#[must_use = "the thread uses the simulation only until this is dropped"]
pub struct Entered {
    outer: Option<Arc<dyn Simulation>>,
    on_one_thread: PhantomData<*const ()>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}

/// Returns the simulation that this thread has entered.
pub(crate) fn simulation() -> Option<Arc<dyn Simulation>> {
    // A destructor can get here while its thread ends.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}
