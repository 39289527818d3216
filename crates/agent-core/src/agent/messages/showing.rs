//! Limits the entries of the journal that watchers get, because each one costs all of them time.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::serf::Budget;
use mingle::sync::lock;
use tokio::time::{Instant, sleep};

use crate::agent::feed::Feed;
use crate::api::{DecisionView, Details, GapEvent};
use crate::task::spawn;

/// The most entries of one kind in a second. So a flood of events does not hide a failed handler.
const MAX_SHOWN: usize = 50;
/// The time in which the entries of a kind that are left out add up to one report.
const REPORT_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Showing {
    kinds: Mutex<BTreeMap<&'static str, Kind>>,
    feed: Arc<Feed>,
}

#[derive(Default)]
struct Kind {
    budget: Budget<Instant, MAX_SHOWN>,
    left_out: u64,
}

impl Showing {
    pub(super) fn new(feed: Arc<Feed>) -> Arc<Self> {
        Arc::new(Self { kinds: Mutex::default(), feed })
    }

    /// Shows an entry, or counts it for a later report.
    pub(super) fn show(self: &Arc<Self>, name: &'static str, entry: DecisionView) {
        let mut kinds = lock(&self.kinds);
        let kind = kinds.entry(name).or_default();
        if kind.budget.spend(Instant::now(), 1) {
            return self.feed.show(entry);
        }
        kind.left_out += 1;
        if kind.left_out == 1 {
            let showing = Arc::clone(self);
            spawn(async move {
                sleep(REPORT_AFTER).await;
                showing.report();
            });
        }
    }

    /// Tells the watchers how many entries were left out since the last report.
    pub(super) fn report(&self) {
        for (name, kind) in lock(&self.kinds).iter_mut().filter(|(_, kind)| kind.left_out > 0) {
            let missed = mem::take(&mut kind.left_out);
            let text = format!(
                "{missed} more of the kind {name} are not shown here, because over {MAX_SHOWN} came in a second"
            );
            let details = Details::NotShown(GapEvent { missed });
            self.feed.show(DecisionView::now("not_shown", text, Some(details)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_hides_no_other_kind_and_watchers_learn_its_size() {
        let feed = Feed::new(UNIX_EPOCH);
        let mut watcher = feed.watch(None).await.unwrap();
        let showing = Showing::new(Arc::clone(&feed));
        for flood in [80, 57] {
            sleep(2 * REPORT_AFTER).await;
            for kind in vec!["user_event"; flood].into_iter().chain(["handler_failed"]) {
                showing.show(kind, DecisionView::now(kind, String::new(), None));
            }
        }
        showing.report();
        feed.end();
        let mut stream = String::new();
        while let Some(bytes) = watcher.next().await {
            stream += str::from_utf8(&bytes).unwrap();
        }
        let count = |text| stream.matches(text).count();
        assert_eq!([r#""user_event""#, r#""handler_failed""#].map(count), [100, 2]);
        assert_eq!(["missed", r#""missed":30"#, r#""missed":7"#].map(count), [2, 1, 1]);
    }
}
