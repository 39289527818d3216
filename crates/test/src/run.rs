//! Runs one world from its beginning to the end of its test.

use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use crate::computer::Computer;
use crate::disk::Crash;
use crate::kernel::Outside;
use crate::process::{IS_EXACT, Process};
use crate::shared::{CURRENT, Shared};
use crate::timeline::Trace;
use crate::world::World;
use crate::{log, variables, watchdog};

/// A test that has failed. Its text has the seed, the command that repeats it, and a timeline.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The reason, with the name of the host.
    pub why: String,
    /// The run until then.
    pub trace: Box<Trace>,
    summary: Vec<String>,
    command: String,
}

/// Runs a test with one seed. Unlike [`for_seeds`](crate::for_seeds), it returns the result, for
/// example to check that a test finds a known bug, and `MINGLE_SEED` does not affect it.
///
/// # Errors
///
/// Fails if the test or a task on a host panics, if a program returns an error, or at the
/// [time limit](World::set_time_limit).
///
/// # Panics
///
/// Panics inside of a tokio runtime.
#[track_caller]
pub fn run<F>(seed: u64, test: impl FnOnce(World) -> F) -> Result<Trace, Failure>
where
    F: Future<Output = ()> + 'static,
{
    run_with_command(seed, command(), test)
}

/// `command` repeats the run.
#[track_caller]
pub(crate) fn run_with_command<F: Future<Output = ()> + 'static>(
    seed: u64,
    command: String,
    test: impl FnOnce(World) -> F,
) -> Result<Trace, Failure> {
    assert!(
        tokio::runtime::Handle::try_current().is_err(),
        "a world has runtimes of its own; use #[test] instead of #[tokio::test]"
    );
    let shared = Arc::new(Shared::new(seed));
    let _watchdog = watchdog::start(Arc::clone(&shared), command.clone());
    let _log = log::capture();
    let stage = Stage::new(&shared);
    let (test, has_passed) = (test(stage.world.clone()), Rc::new(Cell::new(false)));
    let passed = Rc::clone(&has_passed);
    let task = stage.test.spawn(async move {
        test.await;
        passed.set(true);
    });
    while !task.is_finished() && shared.failure().is_none() {
        stage.step();
    }
    let checksum = shared.network().checksum();
    let trace = shared.timeline().trace(shared.now(), checksum);
    // The world does not see the panic if the test has replaced the panic hook.
    let unseen = || (!has_passed.get()).then(|| "the test panicked".to_owned());
    let Some(why) = shared.failure().or_else(unseen).or_else(|| stage.describe_unstarted()) else {
        return Ok(trace);
    };
    let summary = match variables::log_level() {
        Some(_) => trace.timeline.clone(),
        None => shared.timeline().summary(),
    };
    Err(Failure { seed, why, trace: Box::new(trace), summary, command })
}

/// Returns the command that runs this test.
pub(crate) fn command() -> String {
    // Cargo's test harness gives the thread the name of the test.
    let thread = thread::current();
    let test = thread.name().filter(|name| *name != "main").map(|name| format!(" {name}"));
    let package = std::env::var("CARGO_PKG_NAME").map(|name| format!(" -p {name}"));
    format!("cargo test{}{}", package.unwrap_or_default(), test.unwrap_or_default())
}

/// A world with the process of its test. Dropping it ends all processes.
struct Stage {
    world: World,
    test: Process,
}

impl Stage {
    fn new(shared: &Arc<Shared>) -> Self {
        CURRENT.set(Some(Arc::clone(shared)));
        let test = Process::new(shared, Arc::new(Outside(Arc::clone(shared))));
        Self { world: World::new(shared), test }
    }

    /// Moves to the next moment at which something happens, and runs all processes that are due then.
    fn step(&self) {
        let (shared, computers) = (self.world.shared(), self.world.computers());
        let next =
            computers.borrow().iter().filter_map(|host| host.due()).fold(self.test.due(), u64::min);
        let next = shared.network().next_arrival().map_or(next, |arrival| arrival.min(next));
        if next > self.world.time_limit() {
            return shared.fail(self.describe_wait());
        }
        // A process that resumes is behind the world.
        shared.advance_to(next.max(shared.now()));
        // A program may add hosts, so the list is not borrowed during its step.
        for computer in (0..).map_while(|index| computers.borrow().get(index).cloned()) {
            computer.step();
        }
        if self.test.due() <= shared.now() && shared.failure().is_none() {
            let latest = shared.network().next_look(None);
            self.test.step(latest);
        }
    }

    /// A test that ends before a program has begun would pass whatever that does.
    fn describe_unstarted(&self) -> Option<String> {
        let computers = self.world.computers().borrow();
        let name = computers.iter().find(|computer| computer.due() == Some(0))?.hardware.name();
        Some(format!("the test has ended before {name} could run; wait with `World::until`"))
    }

    fn describe_wait(&self) -> String {
        let limit = Duration::from_millis(self.world.time_limit());
        let mut text = format!("the test has not ended after {limit:?} of simulated time");
        for computer in self.world.computers().borrow().iter() {
            let state = if computer.is_paused() { ", which is paused," } else { "" };
            for caller in computer.callers.borrow().iter() {
                text += &format!("; it waits for {}{state} at {caller}", computer.hardware.name());
            }
        }
        text + "; if it needs more time, call `World::set_time_limit`"
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        CURRENT.set(None);
        let computers = self.world.computers().take();
        computers.iter().for_each(|computer| computer.end(Crash::Process));
        computers.iter().map(Rc::as_ref).for_each(Computer::step);
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, why, trace, summary, command } = self;
        if let hidden @ 1.. = trace.timeline.len() - summary.len() {
            writeln!(
                f,
                "timeline in seconds, without {hidden} earlier lines (MINGLE_LOG=info shows all):"
            )?;
        } else if !summary.is_empty() {
            writeln!(f, "timeline in seconds:")?;
        }
        summary.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        write!(f, "\nseed {seed} failed at {:?}: {why}\nrepeat it with: {command}", trace.time)?;
        if !IS_EXACT {
            f.write_str("\nthat is not exact, and may need several tries, unless you set RUSTFLAGS=\"--cfg tokio_unstable\"")?;
        }
        Ok(())
    }
}

/// Shows the same text, because `unwrap` uses this one.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for Failure {}
