//! Runs the command of one handler for each event or query in its queue.

use std::ffi::OsString;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::serf::is_agent;
use mingle::sync::lock;
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::input::{Occasion, describe};
use super::{Handlers, TARGET};
use crate::advice::Advice;
use crate::agent::messages::notice::Notice;
use crate::agent::messages::{Delivery, QueueReceiver};
use crate::api::MAX_PAYLOAD;
use crate::process::{Captured, End, Output, Spec, Status, capture, script, unit};
use crate::settings::handlers::Handler;

pub(super) struct Runner {
    pub(super) handler: Handler,
    pub(super) time_limit: Duration,
    pub(super) handlers: Arc<Handlers>,
    /// The number of runs that have failed since the last success, and the last reason.
    pub(super) failures: Mutex<(u32, String)>,
}

/// The number of failures in a row that is no longer chance.
const OFTEN: u32 = 3;

impl Runner {
    /// Returns a warning if the handler keeps failing.
    pub(super) fn warning(&self) -> Option<Advice> {
        let (count, how) = &*lock(&self.failures);
        (*count >= OFTEN).then(|| {
            Advice::new(
                format!("the handler for {} keeps failing, and its last run {how}", self.handler),
                "fix the errors shown in the agent's log, and run \"mingle reload\"",
            )
        })
    }

    /// Handles a queue until it is closed and empty, or until the agent cuts it off.
    pub(super) async fn serve(self: Arc<Self>, mut waiting: QueueReceiver, at_once: usize) {
        let mut runs = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                () = self.handlers.cut_off() => break,
                Some(_) = runs.join_next() => {}
                delivery = waiting.next(), if runs.len() < at_once => match delivery {
                    Some(Delivery::Notice(notice)) => {
                        runs.spawn(Arc::clone(&self).handle(notice));
                    }
                    Some(Delivery::Missed(events)) => self.missed(events),
                    None => break,
                },
            }
        }
        self.drop_rest(waiting).await;
        while runs.join_next().await.is_some() {}
    }

    fn missed(&self, events: u64) {
        self.handlers.counters.missed.fetch_add(events, Ordering::Relaxed);
        warn!(
            target: TARGET,
            handler = %self.handler, events, "events were dropped because the handler is too slow"
        );
        let why = format!("the handler for {} is too slow", self.handler);
        self.handlers.messages.journal.missed(events, &why);
    }

    /// Empties a closed queue, and logs what it had.
    async fn drop_rest(&self, mut waiting: QueueReceiver) {
        let (mut events, mut first) = (0, Vec::new());
        while let Some(delivery) = waiting.next().await {
            match delivery {
                Delivery::Missed(events) => self.missed(events),
                Delivery::Notice(notice) => {
                    events += 1;
                    if first.len() < MAX_NAMED {
                        first.push(describe(&notice));
                    }
                    if let Notice::Query(query) = notice {
                        query.fail("its agent has stopped".to_owned());
                    }
                }
            }
        }
        if events > 0 {
            self.handlers.counters.missed.fetch_add(events, Ordering::Relaxed);
            warn!(
                target: TARGET,
                handler = %self.handler, events, first = first.join(", "),
                "events were dropped because the agent stops before the handler is done"
            );
            let why = format!("the agent stops before the handler for {} is done", self.handler);
            self.handlers.messages.journal.missed(events, &why);
        }
    }

    async fn handle(self: Arc<Self>, notice: Notice) {
        let occasion = Occasion::of(&notice, &self.handlers.cluster.local());
        let Notice::Query(query) = &notice else {
            self.run(&occasion, self.time_limit).await;
            return;
        };
        if query.is_over() {
            return;
        }
        let limit = self.time_limit.min(query.call.time_left());
        let (Output { bytes, dropped }, failure) = self.run(&occasion, limit).await;
        let asker = || self.handlers.cluster.member(query.call.from());
        match failure {
            None if bytes.is_empty() && !query.note_silence() => {}
            // Serf's users expect no answer from a handler without output.
            None if bytes.is_empty() && asker().is_some_and(|it| is_agent(it.versions())) => {}
            // It fails if another listener was faster.
            None => drop(query.answer(bytes, dropped)),
            Some(reason) => query.fail_with(reason, bytes, dropped),
        }
    }

    /// Runs the command. Returns its output, and the reason if it has failed. The output then ends
    /// with its error messages.
    pub(super) async fn run(
        &self,
        occasion: &Occasion<'_>,
        limit: Duration,
    ) -> (Output, Option<String>) {
        let (handler, counters, started) = (&self.handler, &self.handlers.counters, Instant::now());
        let (spec, input) = (self.spec(occasion, limit).await, &occasion.stdin);
        let Captured { end, warnings, mut output, errors } =
            capture(spec, input, MAX_PAYLOAD, self.handlers.cut_off()).await;
        let (took, last_errors, event) =
            (started.elapsed(), tail(&errors.bytes), &occasion.description);
        for what in warnings {
            warn!(target: TARGET, %handler, event, what, "handler processes did not exit");
        }
        let bytes = output.dropped + errors.dropped;
        if bytes > 0 {
            counters.output_dropped.fetch_add(bytes, Ordering::Relaxed);
            warn!(target: TARGET, %handler, bytes, "truncated the handler's output");
        }
        let (counter, how) = match end {
            End::Exited(Status::Code(0)) => {
                counters.succeeded.fetch_add(1, Ordering::Relaxed);
                *lock(&self.failures) = Default::default();
                debug!(target: TARGET, %handler, ?took, errors = last_errors, "the handler has finished");
                return (output, None);
            }
            End::Exited(status) => {
                let hints = self.hint(status) + unit::hint(&errors.bytes);
                (&counters.failed, format!("failed: {status}{hints}"))
            }
            End::NotStarted { why, .. } => (&counters.failed, format!("can't be started: {why}")),
            End::Late if took < limit && self.handlers.is_cut_off() => {
                (&counters.killed, "was killed because the agent is stopping".to_owned())
            }
            End::Late => (&counters.killed, format!("was killed after {limit:.1?}")),
            End::Unsupervised => (
                &counters.killed,
                "was terminated because its supervisor process was killed".to_owned(),
            ),
        };
        counter.fetch_add(1, Ordering::Relaxed);
        let reason = format!("its handler {how}");
        // The sender of a query may allow too little time.
        if took < limit || limit == self.time_limit {
            self.note_failure(how);
        }
        warn!(target: TARGET, %handler, event, ?took, reason, errors = last_errors, "the handler has failed");
        self.handlers.messages.journal.handler_failed(
            &handler.to_string(),
            (occasion.kind, occasion.name),
            &reason,
        );
        output.push(&errors.bytes, MAX_PAYLOAD);
        output.dropped += errors.dropped;
        (output, Some(reason))
    }

    fn note_failure(&self, how: String) {
        let mut failures = lock(&self.failures);
        *failures = (failures.0.saturating_add(1), how);
    }

    /// Returns the command for an event. Text from members is only in variables and in the input.
    async fn spec(&self, occasion: &Occasion<'_>, limit: Duration) -> Spec {
        let mut variables = self.handlers.contact().await;
        for (name, value) in &occasion.variables {
            let value = Some(OsString::from(value));
            variables.extend(["SERF", "MINGLE"].map(|of| (format!("{of}_{name}"), value.clone())));
        }
        Spec::shell(&self.handler.command, variables, limit)
    }

    /// Returns an addition to the reason, if the command begins with a script that cannot run.
    fn hint(&self, status: Status) -> String {
        let first = self.handler.command.split_whitespace().next().unwrap_or_default();
        let hint = script::hint(first.trim_matches(['"', '\'']).as_ref(), status.code());
        hint.map(|hint| format!("; {hint}")).unwrap_or_default()
    }
}

/// The most dropped events that the log names.
const MAX_NAMED: usize = 10;

/// The most bytes of error messages in the log.
const MAX_LOGGED: usize = 1000;

/// Returns the end of a command's error messages.
fn tail(errors: &[u8]) -> String {
    let end = &errors[errors.len().saturating_sub(MAX_LOGGED)..];
    String::from_utf8_lossy(end).trim().to_owned()
}
