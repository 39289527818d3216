//! Counts how often each guarantee was really checked, because a check that never applies cannot fail.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::promises::Promise;
use crate::workloads::{self, Feature};

/// The checks of one seed, or the sum of several.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    seeds: u64,
    checks: BTreeMap<Check, Tally>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    Promise(Promise),
    /// An operation has succeeded while nothing was disturbed.
    InCalm(&'static str),
    /// An operation has succeeded while another member was disrupted.
    InDisruption(&'static str),
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    seeds: u64,
    times: u64,
    /// The largest share of a deadline that was used.
    percent: Option<u128>,
}

/// Fewer seeds can miss a situation by chance.
const LONG_RUN: u64 = 250;
/// A guarantee is rare if a smaller percentage of the seeds checks it.
const RARE: u64 = 2;

impl Coverage {
    pub(crate) fn count(&mut self, check: Check) {
        let tally = self.checks.entry(check).or_default();
        (self.seeds, tally.seeds, tally.times) = (1, 1, tally.times + 1);
    }

    pub(crate) fn count_time(&mut self, promise: Promise, time: Duration, limit: Duration) {
        self.count(Check::Promise(promise));
        let tally = self.checks.entry(Check::Promise(promise)).or_default();
        tally.percent = tally.percent.max(Some(100 * time.as_millis() / limit.as_millis()));
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.seeds += other.seeds;
        for (check, more) in &other.checks {
            let tally = self.checks.entry(*check).or_default();
            tally.seeds += more.seeds;
            tally.times += more.times;
            tally.percent = tally.percent.max(more.percent);
        }
    }

    /// Fails a long run in which a guarantee was rarely checked.
    pub(crate) fn check(&self) {
        let rare: Vec<_> =
            self.rows().filter(|(_, it)| 100 * it.seeds < RARE * self.seeds).collect();
        assert!(
            self.seeds < LONG_RUN || rare.is_empty(),
            "under {RARE} % of {} seeds have checked {rare:?}; make plans reach these situations",
            self.seeds
        );
    }

    /// Includes the checks that never ran.
    fn rows(&self) -> impl Iterator<Item = (Check, Tally)> {
        let workloads = workloads::create(&Feature::ALL);
        let operations: Vec<_> = workloads.iter().flat_map(|it| it.successes()).collect();
        let operations =
            operations.into_iter().flat_map(|it| [Check::InCalm(it), Check::InDisruption(it)]);
        let all = Promise::ALL.iter().copied().map(Check::Promise).chain(operations);
        all.map(|check| (check, self.checks.get(&check).copied().unwrap_or_default()))
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<48} {:>6} {:>9}  of deadline", "checked", "seeds", "times")?;
        for (check, Tally { seeds, times, percent }) in self.rows() {
            let name = match check {
                Check::Promise(promise) => format!("{promise:?}"),
                Check::InCalm(operation) => format!("{operation}, in the calm"),
                Check::InDisruption(operation) => format!("{operation}, during a disruption"),
            };
            let percent = percent.map(|percent| format!("{percent:>11} %")).unwrap_or_default();
            writeln!(f, "{name:<48} {seeds:>6} {times:>9}{percent}")?;
        }
        Ok(())
    }
}
