//! The only way to the machine on which a node runs: its clocks, entropy, tasks, threads and files.
//!
//! The crate `mingle-test` replaces that machine with a [`Simulation`]. The other crates of mingle
//! use this module too. It may change with any version.

#[cfg(target_os = "linux")]
mod acl;
mod clock;
pub mod files;
pub mod runtime;
mod simulation;
pub(crate) mod sockets;
mod threads;

use std::io;
use std::num::NonZero;
use std::time::SystemTime;

pub(crate) use clock::Clock;
pub(crate) use simulation::simulation;
pub use simulation::{Entered, SimulatedDisk, SimulatedFile, Simulation, enter};
pub use threads::blocking;
pub(crate) use threads::{blocking_here, spawn_thread};

/// Returns the time of day, which can be wrong and can jump.
#[must_use]
pub fn wall_clock() -> SystemTime {
    simulation().map_or_else(SystemTime::now, |simulation| simulation.wall_clock())
}

/// Fills a buffer with bytes that nobody can guess.
pub(crate) fn try_fill_random(bytes: &mut [u8]) -> io::Result<()> {
    let Some(simulation) = simulation() else {
        return getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()));
    };
    simulation.fill_random(bytes);
    Ok(())
}

/// Does the same as [`try_fill_random`], for a node that has started.
pub(crate) fn fill_random(bytes: &mut [u8]) {
    try_fill_random(bytes).expect("the system provided entropy at the start, so it still does");
}

/// Returns a number that nobody can guess, for a node that has started.
#[must_use]
pub fn random() -> u64 {
    let mut bytes = [0; 8];
    fill_random(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// Returns the name of the machine, which can be empty.
pub(crate) fn name() -> String {
    #[cfg(unix)]
    let real = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(unix))]
    let real = || std::env::var("COMPUTERNAME").unwrap_or_default();
    simulation().map_or_else(real, |simulation| simulation.name())
}

/// Returns the number of threads that can run at the same time.
pub(crate) fn cores() -> usize {
    if simulation().is_some() {
        return 1;
    }
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Returns the size of the main memory, if it is known.
#[cfg(target_os = "linux")]
pub(crate) fn memory_bytes() -> Option<u64> {
    let info = simulation().is_none().then(rustix::system::sysinfo)?;
    Some(info.totalram as u64 * u64::from(info.mem_unit))
}

#[cfg(not(target_os = "linux"))]
pub(crate) const fn memory_bytes() -> Option<u64> {
    None
}
