//! Puts the log lines and the panics of all hosts into their world.

use std::fmt::{Debug, Write as _};
use std::panic::{self, PanicHookInfo};
use std::sync::LazyLock;

use tracing::dispatcher::{self, DefaultGuard};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::shared::Shared;
use crate::variables;

/// Collects the log lines of this thread until the guard is dropped, and notices panics from now on.
pub(crate) fn capture() -> DefaultGuard {
    // With a single subscriber, tracing lets the first thread that reaches a log line decide for
    // all threads. One without a world would switch that line off.
    static SUBSCRIBERS: LazyLock<[Dispatch; 2]> = LazyLock::new(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            note_panic(panic);
            usual(panic);
        }));
        let level = variables::log_level().unwrap_or(Level::INFO);
        [level; 2].map(|level| Dispatch::new(Collector(level)))
    });
    dispatcher::set_default(&SUBSCRIBERS[0])
}

/// Fails the world, because tokio would only end the task.
fn note_panic(panic: &PanicHookInfo<'_>) {
    let Some((world, actor)) = Shared::current() else { return };
    let payload = panic.payload();
    let message = payload.downcast_ref::<String>().map(String::as_str);
    let message = message.or_else(|| payload.downcast_ref().copied()).unwrap_or("no message");
    let place = panic.location().map(|place| format!(" at {place}")).unwrap_or_default();
    world.fail(if message.contains("IO is disabled") {
        format!(
            "{actor} has used a real socket{place}; start the node with `host.builder().start()`, \
             and replace other connections by channels"
        )
    } else {
        format!("{actor} panicked{place}: {message}")
    });
}

struct Collector(Level);

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // openraft logs hundreds of lines for each election, with times of the real clock.
        let is_noise = metadata.target().starts_with("openraft") && self.0 != Level::TRACE;
        metadata.is_event() && *metadata.level() <= self.0 && !is_noise
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.into())
    }

    fn event(&self, event: &Event<'_>) {
        let Some((world, actor)) = Shared::current() else { return };
        let mut text = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        world.timeline().add_log(world.now(), &actor, text);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
