//! Runs one check again and again, and derives its status from the results.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use mingle_services::Status;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use tracing::{info, warn};

use super::TARGET;
use super::attempts::{self, MAX_OUTPUT, Outcome};
use crate::api::services::CheckView;
use crate::output;
use crate::settings::services::check::{Check, Kind};

/// A running check. Dropping it ends the check.
pub(super) struct Monitor {
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    check: Check,
    /// The address of the service.
    address: SocketAddr,
    health: Mutex<Health>,
    /// Wakes the owner after a change of the status.
    changed: Arc<Notify>,
}

struct Health {
    status: Status,
    since: (Instant, SystemTime),
    output: String,
    /// The time of the last result; `None` before the first.
    heard: Option<Instant>,
    /// The number of results in a row that were better than the status, or else worse.
    streak: (bool, u8),
}

impl Monitor {
    /// Starts a check, which has the status `first` until its first result.
    pub(super) fn start(
        check: Check,
        address: SocketAddr,
        first: Status,
        changed: &Arc<Notify>,
    ) -> Self {
        let health = Mutex::new(Health::new(first));
        let shared = Arc::new(Shared { check, address, health, changed: Arc::clone(changed) });
        Self { task: tokio::spawn(Arc::clone(&shared).run()).abort_handle(), shared }
    }

    pub(super) fn check(&self) -> &Check {
        &self.shared.check
    }

    /// Returns `true` if it runs this check already, so that its status can stay.
    pub(super) fn runs(&self, check: &Check, address: SocketAddr) -> bool {
        (self.check(), self.shared.address) == (check, address)
    }

    pub(super) fn status(&self) -> Status {
        self.shared.health().status
    }

    /// Takes the report of an application, which counts at once.
    pub(super) fn report(&self, status: Status, output: &str) {
        let output = &output[..output.floor_char_boundary(MAX_OUTPUT)];
        self.shared.record((status, output.to_owned()), (1, 1));
    }

    /// Returns the time at which its service is to be removed, unless it recovers.
    pub(super) fn removal(&self) -> Option<Instant> {
        let health = self.shared.health();
        let after = self.check().remove_after.filter(|_| health.status == Status::Critical)?;
        Some(health.since.0 + after)
    }

    pub(super) fn view(&self) -> CheckView {
        let Health { status, since, output, .. } = &*self.shared.health();
        CheckView {
            id: self.check().id.clone(),
            kind: self.check().kind.as_str().to_owned(),
            status: status.to_string(),
            since: output::timestamp(since.1),
            output: output.clone(),
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        let Check { kind, timeout, successes, failures, .. } = &self.check;
        let (started, own) = (Instant::now(), self.address.to_string());
        let mut turns = interval(self.check.interval);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            turns.tick().await;
            let outcome = match kind {
                Kind::Http(http) => attempts::http(http, self.address, *timeout).await,
                Kind::Tcp(to) => attempts::tcp(to.as_ref().unwrap_or(&own), *timeout).await,
                Kind::Command(command) => attempts::command(command, self.address, *timeout).await,
                Kind::Ttl(ttl) => loop {
                    let heard = self.health().heard;
                    sleep_until(heard.unwrap_or(started) + *ttl).await;
                    if self.health().heard == heard {
                        self.record(
                            (Status::Critical, format!("no report within {ttl:?}")),
                            (1, 1),
                        );
                    }
                },
            };
            self.record(outcome, (*successes, *failures));
        }
    }

    fn record(&self, outcome: Outcome, needed: (u8, u8)) {
        let (mut health, check) = (self.health(), &self.check.id);
        let is_first = health.heard.is_none();
        if !health.add(outcome, needed) && !is_first {
            return;
        }
        let (status, output) = (health.status.as_str(), output::without_end(&health.output, 300));
        if health.status == Status::Passing {
            info!(target: TARGET, check, "a check passes");
        } else {
            warn!(target: TARGET, check, status, output, "a check has failed");
        }
        self.changed.notify_one();
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Health {
    fn new(status: Status) -> Self {
        let (since, output) = ((Instant::now(), SystemTime::now()), "no result yet".to_owned());
        Self { status, since, output, heard: None, streak: (false, 0) }
    }

    /// Adds a result, and returns whether the status has changed. The first result counts at once.
    fn add(&mut self, (status, output): Outcome, (successes, failures): (u8, u8)) -> bool {
        let is_first = self.heard.replace(Instant::now()).is_none();
        let is_better = status < self.status;
        let before = if self.streak.0 == is_better { self.streak.1 } else { 0 };
        let count = if status == self.status { 0 } else { before.saturating_add(1) };
        (self.streak, self.output) = ((is_better, count), output);
        let is_new =
            count > 0 && (is_first || count >= if is_better { successes } else { failures });
        if is_new {
            (self.status, self.since) = (status, (Instant::now(), SystemTime::now()));
            self.streak.1 = 0;
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_result_and_two_in_a_row_change_the_status() {
        let letter = |status: Status| &status.as_str()[..1];
        for (results, expected) in [
            ("pcpcpcpc", "pppppppp"),
            ("pccpcpp", "ppccccp"),
            ("cpcpp", "ccccp"),
            ("pwcwpcww", "ppccppww"),
        ] {
            let mut health = Health::new(Status::Critical);
            let statuses = results.split_inclusive(|_| true).map(|result| {
                let status = Status::ALL.into_iter().find(|&it| letter(it) == result).unwrap();
                health.add((status, String::new()), (2, 2));
                letter(health.status)
            });
            assert_eq!(statuses.collect::<String>(), expected, "{results}");
        }
    }
}
