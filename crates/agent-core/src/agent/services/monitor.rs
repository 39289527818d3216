//! Runs one check again and again, and derives its status from the results.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use mingle::sync::lock;
use mingle_services::{Endpoint, Status};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use super::TARGET;
use super::attempts::{self, MAX_OUTPUT, Outcome};
use super::damping::Damping;
use super::results::LastResult;
use crate::api::services::{CheckView, Form};
use crate::output;
use crate::settings::services::check::{Check, Kind};
use crate::task::spawn;

/// A running check. Dropping it ends the check.
pub(super) struct Monitor {
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    check: Check,
    /// The address of the service.
    address: Endpoint,
    health: Mutex<Health>,
    /// Wakes the owner after a change of the status.
    changed: Arc<Notify>,
    /// Wakes the check after its service has registered again.
    registered: Notify,
    /// Wakes all who wait for the first result.
    recorded: Notify,
}

#[derive(Clone)]
struct Health {
    status: Status,
    /// The status that the results alone give. It differs while `damping` delays a recovery.
    measured: Status,
    damping: Damping,
    since: (Instant, SystemTime),
    output: String,
    /// The time of the last result, or of the start.
    heard: (Instant, SystemTime),
    has_result: bool,
    /// The number of results in a row that were better than `measured`, or else worse.
    streak: (bool, u8),
    /// The time since which the status and all results have been critical.
    failing_since: Option<Instant>,
}

/// The time for which a check that the agent runs keeps its status across a restart, until its first result.
const RESTART: Duration = Duration::from_secs(30);
/// The shortest pause between two checks of a service that is starting.
const EAGER: Duration = Duration::from_millis(500);

impl Monitor {
    /// Starts a check. Until its first result it has the status from before a restart, or else `first`.
    pub(super) fn start(
        check: Check,
        address: Endpoint,
        first: Status,
        last: Option<LastResult>,
        changed: &Arc<Notify>,
    ) -> Self {
        let mut health = Health::new(first);
        if let Some(last) = last.filter(|last| last.subject == subject(&check.kind, &address)) {
            health.restore(last, &check.kind);
        }
        // Consul waits for the end of the first time to live.
        if matches!(
            (&check.kind, check.form, health.status),
            (Kind::Ttl(_), Form::Native, Status::Critical)
        ) {
            health.failing_since = Some(Instant::now());
        }
        Self::spawn(check, address, health, changed)
    }

    /// Starts the same check again. It is critical until it has a new result, which the run in
    /// progress cannot supply.
    pub(super) fn restarted(&self) -> Self {
        let Shared { check, address, changed, .. } = &*self.shared;
        let mut health = self.shared.health().clone();
        health.discard_successes(&check.kind);
        Self::spawn(check.clone(), address.clone(), health, changed)
    }

    fn spawn(check: Check, address: Endpoint, health: Health, changed: &Arc<Notify>) -> Self {
        let shared = Arc::new(Shared {
            check,
            address,
            health: health.into(),
            changed: Arc::clone(changed),
            registered: Notify::new(),
            recorded: Notify::new(),
        });
        Self { task: spawn(Arc::clone(&shared).run()).abort_handle(), shared }
    }

    /// Returns `true` while the first run of the check is in progress.
    pub(super) fn is_pending(&self) -> bool {
        !self.check().takes_reports() && !self.shared.health().has_result
    }

    /// Waits while [`Monitor::is_pending`].
    pub(super) async fn first_result(&self) {
        let recorded = self.shared.recorded.notified();
        if self.is_pending() {
            recorded.await;
        }
    }

    pub(super) fn last_result(&self) -> LastResult {
        let Health { status, output, heard, .. } = &*self.shared.health();
        let at = if self.check().takes_reports() { heard.1 } else { SystemTime::now() };
        LastResult {
            subject: subject(&self.check().kind, &self.shared.address),
            status: *status,
            output: output.clone(),
            at,
        }
    }

    /// Gives a service that has registered again its whole time before a removal, and checks it soon.
    pub(super) fn begin_again(&self) {
        if let Some(since) = &mut self.shared.health().failing_since {
            *since = Instant::now();
            self.shared.registered.notify_one();
        }
    }

    /// Begins its time to live again, with the present status.
    pub(super) fn renew(&self) {
        self.shared.health().heard = (Instant::now(), SystemTime::now());
    }

    pub(super) fn check(&self) -> &Check {
        &self.shared.check
    }

    /// Returns `true` if it runs this check already, so that its status can stay.
    pub(super) fn runs(&self, check: &Check, address: &Endpoint) -> bool {
        self.shared.address == *address
            && *self.check() == Check { first: self.check().first, ..check.clone() }
    }

    pub(super) fn status(&self) -> Status {
        self.shared.health().status
    }

    pub(super) fn stop(&self) {
        self.task.abort();
    }

    pub(super) fn output(&self) -> String {
        self.shared.health().output.clone()
    }

    /// Takes the report of an application, which counts at once.
    pub(super) fn report(&self, status: Status, output: &str) {
        let output = crate::text::truncated(output, MAX_OUTPUT);
        self.shared.record((status, output.to_owned()), (1, 1), false);
    }

    /// Returns the time at which its service is to be removed, unless it recovers.
    pub(super) fn removal(&self) -> Option<Instant> {
        Some(self.shared.health().failing_since? + self.check().remove_after?)
    }

    pub(super) fn view(&self, of_node: bool) -> CheckView {
        let Health { status, since, output, .. } = &*self.shared.health();
        CheckView {
            id: self.check().id.clone(),
            kind: self.check().kind.as_str().to_owned(),
            of_node,
            status: status.to_string(),
            since: output::timestamp(since.1),
            output: output.clone(),
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.stop();
    }
}

fn subject(kind: &Kind, address: &Endpoint) -> String {
    if matches!(kind, Kind::Ttl(_)) {
        return kind.as_str().to_owned();
    }
    let digest = Sha256::digest(format!("{kind:?} {address}"));
    format!("{:x}", u64::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes")))
}

impl Shared {
    async fn run(self: Arc<Self>) {
        let Check { kind, interval, timeout, successes, failures, form, .. } = &self.check;
        let (mut starting_since, own) = (Some(Instant::now()), self.address.to_string());
        loop {
            let began = Instant::now();
            let outcome = match kind {
                Kind::Http(http) => attempts::http(http, &own, *timeout).await,
                Kind::Tcp(to) => attempts::tcp(to.as_ref().unwrap_or(&own), *timeout).await,
                Kind::Grpc(grpc) => attempts::grpc(grpc, &own, *timeout).await,
                Kind::Command(command) => attempts::command(command, &self.address, *timeout).await,
                Kind::Ttl(ttl) => return self.expire_reports(*ttl).await,
            };
            // Consul counts a warning as a success, so it changes between that and passing at once.
            let is_mild =
                *form == Form::Consul && outcome.0.max(self.health().measured) < Status::Critical;
            let needed = if is_mild { (1, 1) } else { (*successes, *failures) };
            self.record(outcome, needed, began.elapsed() >= *timeout);
            starting_since.take_if(|_| self.health().status != Status::Critical);
            let pause = starting_since
                .map_or(*interval, |since| (since.elapsed() / 4).max(EAGER).min(*interval));
            tokio::select! {
                () = sleep_until(began + pause) => {}
                () = self.registered.notified() => starting_since = Some(Instant::now()),
            }
        }
    }

    async fn expire_reports(&self, ttl: Duration) {
        loop {
            let heard = self.health().heard;
            sleep_until(heard.0 + ttl).await;
            if self.health().heard == heard {
                self.record(expired(ttl), (1, 1), false);
            }
        }
    }

    fn record(&self, outcome: Outcome, needed: (u8, u8), has_timed_out: bool) {
        let (mut health, check) = (self.health(), &self.check.id);
        let (is_first, was_failing) = (!health.has_result, health.failing_since);
        self.recorded.notify_waiters();
        if !health.add(outcome, needed, has_timed_out) && !is_first {
            if health.failing_since != was_failing {
                self.changed.notify_one();
            }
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
        lock(&self.health)
    }
}

fn expired(ttl: Duration) -> Outcome {
    (Status::Critical, format!("no report within {ttl:?}"))
}

impl Health {
    fn new(status: Status) -> Self {
        let (since, output) = ((Instant::now(), SystemTime::now()), "no result yet".to_owned());
        Self {
            status,
            measured: status,
            damping: Damping::new(fastrand::f64()),
            since,
            output,
            heard: since,
            has_result: false,
            streak: (false, 0),
            failing_since: None,
        }
    }

    /// Continues from the result before a restart. Its age is unknown if the clock has gone back.
    fn restore(&mut self, LastResult { status, output, at, .. }: LastResult, kind: &Kind) {
        let lasts = if let Kind::Ttl(ttl) = kind { *ttl } else { RESTART };
        let age = at.elapsed().ok().filter(|&age| age < lasts);
        match age.and_then(|age| Instant::now().checked_sub(age)) {
            Some(then) => (self.status, self.output, self.heard) = (status, output, (then, at)),
            None if matches!(kind, Kind::Ttl(_)) => (self.status, self.output) = expired(lasts),
            None => {}
        }
        self.measured = self.status;
    }

    /// Makes the check critical. One that was critical already still needs its `successes`, and
    /// stays damped.
    fn discard_successes(&mut self, kind: &Kind) {
        if self.status != Status::Critical {
            let awaited = if matches!(kind, Kind::Ttl(_)) { "report" } else { "result" };
            self.output = format!("no {awaited} since the drain ended");
            self.since = (Instant::now(), SystemTime::now());
            self.has_result = false;
        }
        (self.status, self.measured) = (Status::Critical, Status::Critical);
        self.streak = (false, 0);
        // The time for which a drained service was stopped must not count towards its removal.
        self.failing_since = self.failing_since.map(|_| Instant::now());
    }

    /// Adds a result, and returns whether the status has changed. The first result counts at once.
    fn add(
        &mut self,
        (status, output): Outcome,
        (successes, failures): (u8, u8),
        has_timed_out: bool,
    ) -> bool {
        let is_first = !std::mem::replace(&mut self.has_result, true);
        self.heard = (Instant::now(), SystemTime::now());
        let is_better = status < self.measured;
        let before = if self.streak.0 == is_better { self.streak.1 } else { 0 };
        let count = if status == self.measured { 0 } else { before.saturating_add(1) };
        (self.streak, self.output) = ((is_better, count), output);
        if count > 0 && (is_first || count >= if is_better { successes } else { failures }) {
            (self.measured, self.streak.1) = (status, 0);
        }
        let is_failing = status.min(self.measured) == Status::Critical;
        self.failing_since = is_failing.then(|| self.failing_since.unwrap_or(self.heard.0));
        if is_failing {
            self.damping.fail(has_timed_out);
        } else if self.measured != Status::Critical {
            let delay = self.damping.pass();
            if !delay.is_zero() {
                let seconds = delay.as_secs() + 1;
                self.output = format!(
                    "flap damping after repeated timeouts ends in {seconds}s; {}",
                    self.output
                );
                return false;
            }
        }
        let is_new = self.status != self.measured;
        if is_new {
            (self.status, self.since) = (self.measured, self.heard);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(2);

    fn passing(random: f64) -> Health {
        Health { has_result: true, damping: Damping::new(random), ..Health::new(Status::Passing) }
    }

    /// Repeats a result until it is the status, and returns the seconds that this takes.
    async fn seconds_until(health: &mut Health, status: Status, has_timed_out: bool) -> u64 {
        let began = Instant::now();
        while health.status != status {
            tokio::time::advance(INTERVAL).await;
            health.add((status, String::new()), (2, 2), has_timed_out);
            assert!(status == Status::Critical || health.failing_since.is_none());
        }
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_timeouts_delay_recoveries_but_never_failures() {
        let mut health = passing(1.0);
        let mut recovery = async |has_timed_out| {
            assert_eq!(seconds_until(&mut health, Status::Critical, has_timed_out).await, 4);
            seconds_until(&mut health, Status::Passing, false).await
        };
        for expected in [4, 20, 34, 64, 64] {
            assert_eq!(recovery(true).await, expected);
        }
        tokio::time::advance(30 * INTERVAL).await;
        for (has_timed_out, expected) in [(true, 4), (true, 20), (false, 4), (false, 4)] {
            assert_eq!(recovery(has_timed_out).await, expected);
        }
    }

    /// Runs 300 checks on a machine that can spread ten status changes per second, and is busy for the
    /// first ten seconds. While it is behind, half of the checks fail. Returns whether it settles.
    async fn settles(seed: u64, is_damped: bool) -> bool {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut checks = Vec::from_iter((0..300).map(|_| passing(random.f64())));
        let mut backlog = 100_usize;
        for _ in 0..300 {
            tokio::time::advance(INTERVAL).await;
            let is_behind = backlog > 0;
            for health in &mut checks {
                let fails = is_behind && random.bool();
                let status = if fails { Status::Critical } else { Status::Passing };
                backlog +=
                    usize::from(health.add((status, String::new()), (2, 2), fails && is_damped));
            }
            // A member's new status replaces its old one in the gossip queues.
            backlog = backlog.min(checks.len()).saturating_sub(20);
        }
        backlog == 0 && checks.iter().all(|health| health.status == Status::Passing)
    }

    #[tokio::test(start_paused = true)]
    async fn status_changes_do_not_sustain_the_overload_that_causes_them() {
        for seed in 0..5 {
            assert!(!settles(seed, false).await, "the model has no feedback with seed {seed}");
            assert!(settles(seed, true).await, "seed {seed}");
        }
    }

    #[test]
    fn a_service_is_not_removed_before_its_first_result_or_while_it_recovers() {
        let mut health = Health::new(Status::Critical);
        assert_eq!(health.failing_since, None);
        for (result, is_failing) in [(Status::Critical, true), (Status::Passing, false)] {
            health.add((result, String::new()), (2, 2), false);
            assert_eq!(
                (health.status, health.failing_since.is_some()),
                (Status::Critical, is_failing)
            );
        }
    }

    #[test]
    fn the_end_of_a_drain_does_not_shorten_the_recovery_of_a_failed_check() {
        use Status::{Critical, Passing};
        for (before, needed) in [(&[Passing][..], 1), (&[Critical], 2), (&[Critical, Passing], 2)] {
            let mut health = Health::new(Critical);
            for &result in before {
                health.add((result, String::new()), (2, 2), false);
            }
            health.discard_successes(&Kind::Tcp(None));
            let recovers = |_: &u8| health.add((Passing, String::new()), (2, 2), false);
            assert_eq!((1..9).find(recovers), Some(needed), "{before:?}");
        }
    }

    #[test]
    fn a_saved_report_counts_only_within_its_time() {
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
        for (at, expected) in [
            (now - hour, Status::Warning),
            (now - 3 * hour, Status::Critical),
            (now + hour, Status::Critical),
        ] {
            let (mut health, subject, output) =
                (Health::new(Status::Passing), String::new(), String::new());
            health.restore(
                LastResult { subject, status: Status::Warning, output, at },
                &Kind::Ttl(2 * hour),
            );
            assert_eq!(health.status, expected);
        }
    }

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
                health.add((status, String::new()), (2, 2), false);
                letter(health.status)
            });
            assert_eq!(statuses.collect::<String>(), expected, "{results}");
        }
    }
}
