//! Ends the process if a task never waits, because nothing else can interrupt that task.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{process, thread};

use crate::shared::Shared;
use crate::variables;

/// The exit code of a Rust program whose test has failed.
const TEST_FAILED: i32 = 101;

/// Watches a world until the result is dropped. `command` repeats the run.
pub(crate) fn start(world: Arc<Shared>, command: String) -> Sender<()> {
    let (guard, ended) = mpsc::channel();
    let patience = variables::watchdog_seconds();
    let watch = move || {
        // It counts its own ticks instead of reading a clock, so a stopped process is no hang.
        let (mut last, mut ticks) = (world.now(), 0);
        while ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
            ticks = if world.now() == last { ticks + 1 } else { 0 };
            last = world.now();
            if ticks == patience {
                give_up(&world, patience, &command);
            }
        }
    };
    if patience > 0 {
        thread::spawn(watch);
    }
    guard
}

fn give_up(world: &Shared, seconds: u64, command: &str) -> ! {
    let actor = world.actor().unwrap_or_else(|| "a destructor".into());
    let (seed, time) = (world.seed, Duration::from_millis(world.now()));
    // The test harness would capture `eprintln!`, and never get to show it.
    let _ = writeln!(
        io::stderr(),
        "\nseed {seed} hangs at {time:?}: {actor} has not waited for {seconds} s of real time. A task \
         blocks, or loops without a sleep, so simulated time cannot pass.\nrepeat it with: {command}"
    );
    process::exit(TEST_FAILED)
}
