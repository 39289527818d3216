//! Shows progress on a terminal, and ends quietly in a pipeline.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::run::repeat::Progress;

/// Interval between progress lines when standard error is not a terminal.
pub const BETWEEN_LINES: Duration = Duration::from_secs(20);

/// Interval at which the progress bar is redrawn.
pub const REDRAW: Duration = Duration::from_millis(200);

/// Runs `work`, which takes `worlds` runs, and shows its progress on standard error: as a bar on a
/// terminal, and otherwise as lines.
pub fn watched<R>(name: &str, worlds: usize, progress: &Progress, work: impl FnOnce() -> R) -> R {
    let mut result = None;
    show_during(name, worlds, progress, Box::new(|| result = Some(work())));
    result.expect("the work has ended")
}

/// Takes a trait object, so that the code for the thread is not compiled again for each caller.
fn show_during(name: &str, worlds: usize, progress: &Progress, work: Box<dyn FnOnce() + '_>) {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let shown = scope.spawn(|| show(name, worlds as u64, progress, &over));
        work();
        over.store(true, Ordering::Relaxed);
        shown.thread().unpark();
    });
}

fn show(name: &str, all: u64, progress: &Progress, over: &AtomicBool) {
    let bar = ProgressBar::with_draw_target(Some(all), ProgressDrawTarget::stderr());
    let template = "{prefix} {bar:30} {pos}/{len} worlds, {elapsed}, {eta} to go";
    bar.set_style(ProgressStyle::with_template(template).expect("the template is well formed"));
    bar.set_prefix(name.to_owned());
    let (began, mut lines) = (Instant::now(), 1);
    while !over.load(Ordering::Relaxed) {
        let done = progress.done();
        if bar.is_hidden() && began.elapsed() >= BETWEEN_LINES * lines {
            lines += 1;
            eprintln!("{name}: {done}/{all} worlds, {} s", began.elapsed().as_secs());
        }
        bar.set_position(done);
        std::thread::park_timeout(REDRAW);
    }
    bar.finish_and_clear();
}

/// Makes a closed output pipe end the process quietly, as it ends `cat` in `cat FILE | head`.
///
/// Without this, `println!` panics when the reader is gone. Call it only in programs that write to
/// no other pipe.
pub fn exit_on_closed_pipe() {
    #[cfg(unix)]
    {
        use std::sync::Arc;
        use std::sync::atomic::AtomicBool;
        let always = Arc::new(AtomicBool::new(true));
        let signal = signal_hook::consts::SIGPIPE;
        // Every Unix has SIGPIPE. If registration fails, a closed pipe still panics.
        let _ = signal_hook::flag::register_conditional_default(signal, always);
    }
}
