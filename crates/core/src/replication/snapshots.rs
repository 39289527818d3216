//! Lets a simulated machine be reverted to a snapshot of its running replicas.

use std::any::Any;
use std::io;
use std::sync::{Arc, Weak};

use mingle_rumor::Machine;

use super::Core;
use crate::host::{Clock, simulation};

/// Shows a running replica to the simulation, if there is one.
pub(super) fn register(core: &Arc<Core>) {
    if let Some(simulation) = simulation() {
        simulation.show_memory(&core.name, Box::new(Arc::downgrade(core)));
    }
}

/// Copies the state behind an argument of `Simulation::show_memory`; `None` if it has ended.
///
/// # Errors
///
/// Fails while the replica writes its file.
#[inline] // so that only simulations compile the code that copies a machine
pub fn copy_memory(shown: &dyn Any) -> io::Result<Option<Box<dyn Any + Send>>> {
    let core = shown.downcast_ref::<Weak<Core>>().and_then(Weak::upgrade);
    let Some(state) = core.as_ref().and_then(|core| core.lock_open()) else { return Ok(None) };
    if state.saving_since.is_some() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(Some(Box::new(state.machine.clone())))
}

/// Returns such a copy if the simulation continues with it, and a clock that has stood still since.
pub(super) fn resume(name: &str) -> Option<(Machine, Clock)> {
    let machine = *simulation()?.take_memory(name)?.downcast::<Machine>().ok()?;
    let clock = Clock::start_at(machine.replica().now().instant);
    Some((machine, clock))
}
