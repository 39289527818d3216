//! Streams the agent's log to clients. Lines are formatted only while a client follows them.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use mingle::sync::lock;
use serde_json::{Map, Value};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{Receiver, Sender, channel};
use tokio::time::sleep;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::ErrorCounter;
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{filter, reload};

use crate::api::{GapEvent, LogLine, StreamEvent};
use crate::error::{Code, Error};
use crate::output;
use crate::settings::choices::LogLevel;

/// Changes the log level.
pub type SetLevel = Box<dyn Fn(LogLevel) + Send>;

/// Distributes log lines to the followers.
pub struct Logs {
    lines: Sender<Message>,
    /// The level that each follower requested.
    levels: Mutex<Vec<LevelFilter>>,
    /// Sets the level up to which lines are formatted.
    set_level: OnceLock<Box<dyn Fn(LevelFilter) + Send + Sync>>,
    /// Counts the lines that were dropped because stderr was not read in time.
    dropped: OnceLock<ErrorCounter>,
}

#[derive(Clone, Debug)]
enum Message {
    Line(Level, Arc<LogLine>),
    End,
}

/// The maximum number of followers. The log stream is for people, so a few are enough.
const MAX_FOLLOWERS: usize = 16;
/// The maximum number of lines that wait for a slow follower.
const MAX_LINES: usize = 1024;
/// The time without a line after which a keep-alive is sent, to detect clients that have gone.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

impl Default for Logs {
    fn default() -> Self {
        let (lines, _) = channel(MAX_LINES);
        Self {
            lines,
            levels: Mutex::default(),
            set_level: OnceLock::new(),
            dropped: OnceLock::new(),
        }
    }
}

impl Logs {
    /// Returns the layer that receives the log lines.
    pub fn layer<S>(self: &Arc<Self>) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let (filter, handle) = reload::Layer::new(own_lines(LevelFilter::OFF));
        let set_level = move |level| drop(handle.reload(own_lines(level)));
        // A process has only one layer, so ignore further ones.
        let _ = self.set_level.set(Box::new(set_level));
        LogLayer(Arc::clone(self)).with_filter(filter)
    }

    /// Sets the counter of lines that were dropped on their way to stderr.
    pub fn count_dropped(&self, counter: ErrorCounter) {
        // A process has only one counter, so ignore further ones.
        let _ = self.dropped.set(counter);
    }

    /// Returns the number of lines that were dropped on their way to stderr.
    pub fn dropped(&self) -> u64 {
        let dropped = self.dropped.get().map_or(0, ErrorCounter::dropped_lines);
        u64::try_from(dropped).unwrap_or(u64::MAX)
    }

    /// Subscribes to all lines from now on, up to this level. Fails if there are
    /// [`MAX_FOLLOWERS`] already.
    pub fn follow(self: &Arc<Self>, level: LevelFilter) -> Result<Follower, Error> {
        let lines = self.lines.subscribe();
        self.change(|levels| {
            let has_room = levels.len() < MAX_FOLLOWERS;
            if has_room {
                levels.push(level);
            }
            has_room
        })
        .then(|| Follower { logs: Arc::clone(self), level, lines: Some(lines) })
        .ok_or_else(|| {
            let detail =
                format!("{MAX_FOLLOWERS} clients are already following the log; close one of them");
            Error::new(Code::TooManyRequests, detail)
        })
    }

    /// Ends the streams of all followers.
    pub fn end(&self) {
        // Sending fails if there are no followers.
        let _ = self.lines.send(Message::End);
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<LevelFilter>) -> T) -> T {
        let mut levels = lock(&self.levels);
        let before = levels.iter().max().copied();
        let result = change(&mut levels);
        let now = levels.iter().max().copied();
        if before != now
            && let Some(set_level) = self.set_level.get()
        {
            set_level(now.unwrap_or(LevelFilter::OFF));
        }
        result
    }
}

pub const fn filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

/// Selects mingle's own events. Sending a line would cause events of the HTTP crates, and so
/// further lines.
fn own_lines(level: LevelFilter) -> filter::FilterFn<impl Fn(&tracing::Metadata<'_>) -> bool> {
    let is_ours = move |it: &tracing::Metadata<'_>| {
        it.is_event() && *it.level() <= level && it.target().starts_with("mingle")
    };
    filter::filter_fn(is_ours).with_max_level_hint(level)
}

struct LogLayer(Arc<Logs>);

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        let line = LogLine {
            at: output::timestamp_millis(SystemTime::now()),
            level: metadata.level().as_str().to_lowercase(),
            target: metadata.target().to_owned(),
            message: fields.message,
            fields: fields.others,
        };
        // The last follower may have gone in the meantime.
        let _ = self.0.lines.send(Message::Line(*metadata.level(), Arc::new(line)));
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Map<String, Value>,
}

impl Fields {
    fn put(&mut self, field: &Field, value: impl Into<Value>) {
        self.others.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" { self.message = text } else { self.put(field, text) }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value);
    }
}

/// A client that follows the log.
pub struct Follower {
    logs: Arc<Logs>,
    level: LevelFilter,
    /// `None` after the end of the stream.
    lines: Option<Receiver<Message>>,
}

impl Follower {
    /// Waits for the next event of the stream. Returns `None` after the end.
    pub async fn next(&mut self) -> Option<StreamEvent> {
        // Start the timer only once, so that lines for other followers do not delay the keep-alive.
        let mut keep_alive = std::pin::pin!(sleep(KEEP_ALIVE));
        loop {
            let message = tokio::select! {
                message = self.lines.as_mut()?.recv() => message,
                () = &mut keep_alive => return Some(StreamEvent::Still),
            };
            match message {
                Ok(Message::Line(level, line)) if level <= self.level => {
                    return Some(StreamEvent::Log(Box::new(Arc::unwrap_or_clone(line))));
                }
                Ok(Message::Line(..)) => {}
                Ok(Message::End) | Err(RecvError::Closed) => {
                    self.lines = None;
                    return Some(StreamEvent::End);
                }
                Err(RecvError::Lagged(missed)) => {
                    return Some(StreamEvent::Gap(GapEvent { missed }));
                }
            }
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.logs.change(|levels| {
            if let Some(index) = levels.iter().position(|level| *level == self.level) {
                levels.swap_remove(index);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    async fn text(follower: &mut Follower) -> String {
        follower.next().await.expect("the agent has not ended").as_server_sent()
    }

    #[tokio::test]
    async fn each_follower_gets_its_level_and_other_lines_are_not_formatted() {
        let logs = Arc::<Logs>::default();
        let subscriber = tracing_subscriber::registry().with(logs.layer());
        let _here = tracing::subscriber::set_default(subscriber);
        let mut spy = logs.lines.subscribe();
        let mut is_formatted = |log: fn()| {
            log();
            spy.try_recv().is_ok()
        };
        let one: fn() = || tracing::debug!(target: "mingle", count = 7, "one");
        let two: fn() = || tracing::warn!(target: "mingle", name = "a\n", "two");
        assert!(!is_formatted(one) && !is_formatted(two));
        let mut warnings = logs.follow(LevelFilter::WARN).unwrap();
        assert!(!is_formatted(one));
        let mut all = logs.follow(LevelFilter::DEBUG).unwrap();
        assert!(!is_formatted(|| tracing::debug!(target: "hyper", "sent a line")));
        assert!(is_formatted(one) && is_formatted(two));
        let first = text(&mut all).await;
        assert!(
            first.contains(
                r#""level":"debug","target":"mingle","message":"one","fields":{"count":7}"#
            ),
            "{first}"
        );
        let second = text(&mut all).await;
        assert!(second.contains(r#""fields":{"name":"a\n"}"#), "{second}");
        assert_eq!(text(&mut warnings).await, second);
        drop(all);
        assert!(!is_formatted(one));
        logs.end();
        assert_eq!(text(&mut warnings).await, "event: end\ndata: {}\n\n");
        assert!(warnings.next().await.is_none());
    }

    #[tokio::test]
    async fn slow_followers_get_a_gap_and_their_number_is_limited() {
        let logs = Arc::<Logs>::default();
        let mut followers: Vec<_> =
            (0..MAX_FOLLOWERS).filter_map(|_| logs.follow(LevelFilter::INFO).ok()).collect();
        assert!(followers.len() == MAX_FOLLOWERS && logs.follow(LevelFilter::INFO).is_err());
        for _ in 0..MAX_LINES + 3 {
            let (at, level, target, fields) = Default::default();
            let line = LogLine { at, level, target, message: "line".to_owned(), fields };
            let _ = logs.lines.send(Message::Line(Level::INFO, Arc::new(line)));
        }
        let mut slow = followers.pop().unwrap();
        assert_eq!(text(&mut slow).await, "event: gap\ndata: {\"missed\":3}\n\n");
        assert!(text(&mut slow).await.contains("\"line\""));
    }
}
