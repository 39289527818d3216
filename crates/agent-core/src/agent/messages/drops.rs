//! Remembers whose notices the handlers have recently lost.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use mingle::sync::lock;
use tokio::time::Instant;

use super::notice::{Notice, Origin};
use crate::output::cell;

/// The time for which a drop is reported.
const MEMORY: Duration = Duration::from_secs(5 * 60);
/// The most descriptions to remember. A further one replaces the one with the fewest drops.
const MAX_TALLIES: usize = 64;

/// The number of drops and the time of the last one, by the description of the notices.
#[derive(Default)]
pub(crate) struct Drops(Mutex<BTreeMap<String, (u64, Instant)>>);

impl Drops {
    pub(super) fn note(&self, notice: &Notice) {
        let name = cell(notice.name().unwrap_or(notice.kind()));
        let noun = if matches!(notice, Notice::Query(_)) { "queries" } else { "events" };
        let from = match notice.origin() {
            Origin::Membership => String::new(),
            Origin::Serf => " from Serf agents".to_owned(),
            Origin::Member(member) => format!(" from {}", cell(&member)),
        };
        self.add(format!("{name} {noun}{from}"));
    }

    fn add(&self, what: String) {
        let (mut tallies, now) = (lock(&self.0), Instant::now());
        tallies.retain(|_, (_, last)| now - *last < MEMORY);
        if tallies.len() >= MAX_TALLIES
            && !tallies.contains_key(&what)
            && let Some((rarest, _)) = tallies.iter().min_by_key(|(_, tally)| **tally)
        {
            let rarest = rarest.clone();
            tallies.remove(&rarest);
        }
        let (count, last) = tallies.entry(what).or_insert((0, now));
        (*count, *last) = (*count + 1, now);
    }

    /// Describes the recently dropped notices in printable text, the most frequent first.
    pub(crate) fn recent(&self) -> Vec<String> {
        let tallies = lock(&self.0);
        let mut recent = Vec::from_iter(tallies.iter().filter(|(_, it)| it.1.elapsed() < MEMORY));
        recent.sort_by_key(|(_, (count, _))| Reverse(*count));
        recent.into_iter().map(|(what, _)| what.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use mingle::serf::UserEvent;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_largest_flood_is_named_first_for_five_minutes() {
        let drops = Drops::default();
        let note = |name: &str| drops.note(&Notice::User(UserEvent::new(name, "").into()));
        ["z\u{1b}"; 2].into_iter().for_each(note);
        (0..2 * MAX_TALLIES).for_each(|number| note(&number.to_string()));
        let recent = drops.recent();
        assert_eq!(recent[0], r#""z\u{1b}" events from Serf agents"#);
        assert_eq!(recent.len(), MAX_TALLIES);
        tokio::time::advance(MEMORY).await;
        assert!(drops.recent().is_empty());
    }
}
