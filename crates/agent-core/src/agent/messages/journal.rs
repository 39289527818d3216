//! Records events, queries and their failures in the log and the history, and shows them to those
//! who watch the agent.

use std::sync::{Arc, Mutex};

use mingle::ring::{Kept, Ring};
use mingle::serf::{MAX_NAME, Query, UserEvent};
use mingle::sync::lock;
use tracing::{debug, info, warn};

use super::notice::sender;
use super::showing::Showing;
use crate::agent::feed::Feed;
use crate::api::{DecisionView, Details, DroppedView, GapEvent, HandlerFailedView, ReceivedView};
use crate::settings::handlers::USER;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messages";

/// The history of user events, queries and failed handlers.
pub struct Journal {
    entries: Mutex<Entries>,
    showing: Arc<Showing>,
}

impl Journal {
    pub(super) fn new(feed: Arc<Feed>) -> Self {
        Self { entries: Mutex::default(), showing: Showing::new(feed) }
    }

    /// Returns the recent entries, the oldest first, and those that are no longer stored.
    pub fn history(&self) -> (Vec<DecisionView>, Option<DroppedView>) {
        lock(&self.entries).read()
    }

    /// Tells the watchers at once how many entries they have not got, before their streams end.
    pub fn flush(&self) {
        self.showing.report();
    }

    /// Records that a handler has failed, was killed, or could not be started. The caller logs it.
    pub(crate) fn handler_failed(
        &self,
        handler: &str,
        (kind, name): (&str, Option<&str>),
        reason: &str,
    ) {
        let (event, name) = (kind.to_owned(), name.map(str::to_owned));
        let named = name.as_ref().map(|name| format!(" {name:?}")).unwrap_or_default();
        let noun = if kind == USER { "event" } else { &event };
        let text = format!("could not handle the {noun}{named}: {reason}");
        let (handler, reason) = (handler.to_owned(), reason.to_owned());
        let details = Details::HandlerFailed(HandlerFailedView { handler, event, name, reason });
        self.add("handler_failed", text, details);
    }

    pub(super) fn event(&self, event: &UserEvent) {
        let (UserEvent { name, time: ltime, payload, .. }, from) = (event, sender(event));
        info!(target: TARGET, name, from, ltime, bytes = payload.len(), "received an event");
        let text = format!("{} the event {name:?}{}", verb(from), preview(payload));
        self.add("user_event", text, Details::UserEvent(received(name, from, *ltime)));
    }

    pub(super) fn query(&self, query: &Query) {
        let (name, ltime, payload, from) =
            (query.name(), query.time(), query.payload(), query.from());
        debug!(target: TARGET, name, from, ltime, bytes = payload.len(), "received a query");
        let text = format!("sent the query {name:?}{}", preview(payload));
        self.add("query", text, Details::Query(received(name, from, ltime)));
    }

    /// Records an event that no listener gets.
    pub(super) fn dropped(&self, event: &UserEvent, why: &str) {
        let (name, from, ltime) = (beginning(&event.name), sender(event), event.time);
        warn!(target: TARGET, name, from, ltime, why, "dropped an event");
        let text = format!("{} the event {name:?}, which was dropped: {why}", verb(from));
        self.add("event_dropped", text, Details::EventDropped(received(name, from, ltime)));
    }

    /// Records that events were lost before the agent or a handler read them. The caller logs it.
    pub fn missed(&self, missed: u64, why: &str) {
        let events = if missed == 1 { "event was" } else { "events were" };
        let text = format!("at least {missed} {events} dropped because {why}");
        self.add("events_missed", text, Details::EventsMissed(GapEvent { missed }));
    }

    /// Records events that were lost on their way to the agent.
    pub(super) fn not_received(&self, missed: u64) {
        let why = "they arrived too fast, or while this agent was away";
        warn!(target: TARGET, missed, "events were dropped because {why}");
        self.missed(missed, why);
    }

    fn add(&self, kind: &'static str, text: String, details: Details) {
        let entry = DecisionView::now(kind, text, Some(details));
        let mut entries = lock(&self.entries);
        entries.push(Entry(kind, entry.clone()));
        self.showing.show(kind, entry);
    }
}

/// Begins the text about an event. It follows the name of the sender, which Serf's events lack.
const fn verb(from: &str) -> &'static str {
    if from.is_empty() { "received from Serf" } else { "sent" }
}

fn received(name: &str, from: &str, ltime: u64) -> ReceivedView {
    ReceivedView { name: name.to_owned(), from: from.to_owned(), ltime }
}

/// Cuts a name that may be invalid to the length of valid ones.
fn beginning(name: &str) -> &str {
    crate::text::truncated(name, MAX_NAME)
}

/// The most characters of a payload in a description.
const MAX_PREVIEW: usize = 80;

/// Returns the beginning of a payload for the end of a sentence.
fn preview(payload: &[u8]) -> String {
    if payload.is_empty() {
        return String::new();
    }
    // No character is longer than four bytes.
    let text = String::from_utf8_lossy(&payload[..payload.len().min(4 * MAX_PREVIEW + 4)]);
    let begin: String = text.chars().take(MAX_PREVIEW).collect();
    let rest = if begin.len() < payload.len() { "…" } else { "" };
    format!(" with {begin:?}{rest}")
}

/// The recent entries, the oldest first.
#[derive(Default)]
struct Entries {
    recent: Ring<Entry>,
    dropped: Option<DroppedView>,
}

impl Entries {
    fn push(&mut self, entry: Entry) {
        self.recent.push(entry, |Entry(_, oldest)| {
            let one = DroppedView { count: 1, until: oldest.at };
            self.dropped = DroppedView::sum(self.dropped.take(), Some(one));
        });
    }

    fn read(&self) -> (Vec<DecisionView>, Option<DroppedView>) {
        (self.recent.items().iter().map(|entry| entry.1.clone()).collect(), self.dropped.clone())
    }
}

/// An entry and its kind.
struct Entry(&'static str, DecisionView);

impl Kept for Entry {
    /// Room for 32 of each kind.
    const MAX_ITEMS: usize = 5 * 32;

    fn kind(&self) -> &'static str {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_events_do_not_push_out_a_failure() {
        let mut entries = Entries::default();
        let kinds = ["handler_failed"].into_iter().chain(["user_event"; 200]);
        for (at, kind) in kinds.enumerate() {
            let view = DecisionView { at: format!("{at:03}"), ..DecisionView::default() };
            entries.push(Entry(kind, view));
        }
        let (recent, dropped) = entries.read();
        assert_eq!((recent.len(), &*recent[0].at, &*recent[1].at), (160, "000", "042"));
        assert_eq!(dropped, Some(DroppedView { count: 41, until: "041".to_owned() }));
    }
}
