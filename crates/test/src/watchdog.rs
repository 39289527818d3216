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
        let (mut last, mut ticks, mut total) = (world.now(), 0, 0);
        while ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
            ticks = if world.now() == last { ticks + 1 } else { 0 };
            (last, total) = (world.now(), total + 1);
            if ticks == patience {
                give_up(&world, patience, &command);
            } else if total % patience == 0 && ticks == 0 {
                let (seed, time) = (world.seed, Duration::from_millis(last));
                say(&format!(
                    "seed {seed} is slow: it is at {time:?} after {total} s of real time"
                ));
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
    say(&format!(
        "seed {seed} hangs at {time:?}: {actor} has not waited for {seconds} s of real time. A task \
         blocks, loops without a sleep, or is in `spawn_blocking`, so simulated time cannot \
         pass.\nrepeat it with: {command}"
    ));
    process::exit(TEST_FAILED)
}

/// The test harness would capture `eprintln!`, and show it too late or never.
fn say(text: &str) {
    let _ = writeln!(io::stderr(), "\n{text}");
}
