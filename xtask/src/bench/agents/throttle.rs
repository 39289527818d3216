//! Stops and continues agents, as the kernel does with containers at their CPU limit.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::shell::output;

/// The throttled processes. Dropping it ends the thread that signals them.
pub(super) struct Throttle(Arc<Mutex<BTreeSet<u32>>>);

impl Throttle {
    /// Lets the processes run for a tenth of each period.
    pub(super) fn start(period: Duration) -> Self {
        let processes = Arc::default();
        let shared = Arc::downgrade(&processes);
        thread::spawn(move || {
            for (name, tenths) in [("STOP", 9), ("CONT", 1)].into_iter().cycle() {
                let Some(throttle) = shared.upgrade().map(Self) else { return };
                signal(name, throttle.processes().iter().copied()).expect("they are our children");
                thread::sleep(period * tenths / 10);
            }
        });
        Self(processes)
    }

    pub(super) fn add(&self, process: u32) {
        self.processes().insert(process);
    }

    /// Lets processes run freely. Call it before waiting for them, which frees their IDs for reuse.
    pub(super) fn release(&self, released: impl Iterator<Item = u32>) -> Result<()> {
        let mut processes = self.processes();
        signal("CONT", released.filter(|process| processes.remove(process)))
    }

    fn processes(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.0.lock().expect("throttling has failed")
    }
}

pub(super) fn signal(name: &str, processes: impl Iterator<Item = u32>) -> Result<()> {
    let ids = Vec::from_iter(processes.map(|id| id.to_string()));
    if !ids.is_empty() {
        output(Command::new("kill").args(["-s", name]).args(ids))?;
    }
    Ok(())
}
