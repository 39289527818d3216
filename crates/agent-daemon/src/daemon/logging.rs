//! Writes log lines to stderr on a separate thread, so that a slow reader blocks nothing else.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;

use tracing::level_filters::LevelFilter;
use tracing::{Metadata, error, field, warn};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{FilterFn, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::agent::audit;
use crate::agent::logs::{Logs, SetLevel, filter};
use crate::daemon::logfmt::Logfmt;
use crate::daemon::otel::Export;
use crate::settings::choices::{LogFormat, LogLevel};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::logging";

/// The maximum number of queued lines. Further lines are dropped and counted.
const MAX_QUEUED: usize = 8 * 1024;

/// Starts the log of this process. Dropping the guard writes the queued lines, for at most a
/// second.
pub(crate) fn start(
    level: LogLevel,
    format: LogFormat,
    export: Option<&Export>,
    logs: &Arc<Logs>,
) -> (SetLevel, WorkerGuard) {
    let stderr = Stderr { logs: Arc::clone(logs), reported: 0 };
    let queue = NonBlockingBuilder::default().buffered_lines_limit(MAX_QUEUED);
    let (writer, guard) = queue.thread_name("mingle log").finish(stderr);
    logs.count_dropped(writer.error_counter());
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_ansi(io::stderr().is_terminal())
        .log_internal_errors(false);
    let (filter, handle) = tracing_subscriber::reload::Layer::new(events_up_to(level));
    // An absent layer without a filter would ask for every span.
    let exported = if export.is_some() { LevelFilter::INFO } else { LevelFilter::OFF };
    let export = export.map(Export::layer).with_filter(exported);
    let registry = tracing_subscriber::registry().with(export).with(logs.layer());
    match format {
        LogFormat::Text => registry.with(lines.fmt_fields(Logfmt).with_filter(filter)).init(),
        LogFormat::Json => registry.with(lines.json().with_filter(filter)).init(),
    }
    // The default hook writes to stderr directly, so a slow reader would block the panicking
    // thread.
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = Backtrace::capture();
        let is_captured = backtrace.status() == BacktraceStatus::Captured;
        let backtrace = is_captured.then(|| field::display(backtrace));
        error!(target: TARGET, %panic, backtrace, "the agent panicked; please report this bug");
    }));
    // Reloading cannot fail, because the subscriber exists as long as the process.
    (Box::new(move |level| drop(handle.reload(events_up_to(level)))), guard)
}

/// Selects the events up to a level. It rejects spans, so that none are created unless they are
/// exported.
fn events_up_to(level: LogLevel) -> FilterFn<impl Fn(&Metadata<'_>) -> bool> {
    let level = filter(level);
    // openraft logs an error for each message to a voter that is down. The council has its own lines.
    // h2 logs each frame of each check.
    let is_wanted = move |target: &str| {
        level == LevelFilter::TRACE || !["openraft", "h2::"].iter().any(|it| target.starts_with(it))
    };
    let is_logged = move |it: &Metadata<'_>| {
        it.target() == audit::TARGET || *it.level() <= level && is_wanted(it.target())
    };
    filter_fn(move |it| it.is_event() && is_logged(it))
        .with_max_level_hint(level.max(LevelFilter::INFO))
}

/// The process's stderr. Reports dropped lines when the queue is empty again.
struct Stderr {
    logs: Arc<Logs>,
    /// The number of dropped lines that the log has reported.
    reported: u64,
}

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stderr().write(bytes)
    }

    /// Runs whenever the queue is empty.
    fn flush(&mut self) -> io::Result<()> {
        let dropped = self.logs.dropped();
        if dropped > self.reported {
            // This line goes through the queue as well. If the queue is full again by now, the next
            // flush reports the dropped lines.
            let lines = dropped - self.reported;
            warn!(
                target: TARGET,
                lines, "log lines were dropped because stderr was not read in time"
            );
            if self.logs.dropped() == dropped {
                self.reported = dropped;
            }
        }
        io::stderr().flush()
    }
}
