//! A lease that this process renews over HTTP, and times with its own clock. It therefore ends in
//! time if the agent hangs, and continues if the agent restarts or another one takes over.

use std::io::{IsTerminal, Write};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::{BUSY, LOST, UNAVAILABLE};
use crate::api::council::{HolderState, LeaseView, TurnEvent};
use crate::api::{Nothing, StreamEvent};
use crate::commands::LONG_TIMEOUT;
use crate::commands::client::{Client, encode};
use crate::error::Code;
use crate::exit::Failure;
use crate::output;
use crate::process::{Deadline, now};
use crate::settings::cli::AgentAddress;
use crate::settings::council::LeaseArgs;

pub(super) struct Lease {
    pub(super) view: LeaseView,
    ttl: Duration,
    client: Client,
    /// The time at which the lease ends, and the error of the last renewal.
    validity: watch::Receiver<(Duration, Option<String>)>,
}

/// The pause after a failed renewal, and the longest sleep, which a suspension could extend.
const TICK: Duration = Duration::from_millis(100);
/// The longest time that a waiter allows for a restart of its agent.
const RESTART: Duration = Duration::from_secs(60);
/// A timeout does not show whether the agent or the council was slow.
const LATE: &str = "the agent or the council did not respond in time; check \"mingle council status\", and use a longer --ttl on a slow link";

impl Lease {
    /// Acquires the lock at `path`, which ends where a parameter can follow.
    pub(super) fn acquire(
        agent: &AgentAddress,
        path: &str,
        args: &LeaseArgs,
    ) -> Result<Self, Failure> {
        let (ttl, client) = (args.ttl, Client::new(agent, LONG_TIMEOUT)?);
        let (view, sent) =
            request(&client, path, args).map_err(|it| not_acquired(&args.name, it))?;
        // The first renewal shows how long the council takes.
        let release = RESPONSE + 2 * now().saturating_sub(sent);
        let (sender, validity) =
            watch::channel((sent + Duration::from_millis(view.valid_ms), None));
        // A lease counts from the start of a renewal, so a slow renewal must not delay the next one.
        for (pause, renewer) in [(ttl / 5, client.clone()), (ttl * 2 / 5, client.backup())] {
            let (renewer, sender) = (renewer.within(ttl / 2), sender.clone());
            let (lock, lease) = (path.to_owned(), view.clone());
            thread::spawn(move || renew(&renewer, (&lock, &lease), pause, ttl, &sender));
        }
        Ok(Self { view, ttl, client: client.within(release), validity })
    }

    /// Returns the time that a command gets to end by itself while the lock is still held.
    pub(super) fn grace(&self) -> Duration {
        self.ttl / 5
    }

    pub(super) fn deadline(&self) -> Deadline {
        let kill = self.validity.borrow().0;
        Deadline { terminate: kill.saturating_sub(self.grace()), kill }
    }

    /// Waits for the result of the next renewal.
    pub(super) async fn next_deadline(&mut self) -> Deadline {
        if self.validity.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.deadline()
    }

    /// Returns the time until only the grace time is left of the lease.
    pub(super) fn left(&self) -> Duration {
        self.deadline().terminate.saturating_sub(now())
    }

    /// Waits until only the grace time is left of the lease.
    pub(super) async fn ending(&self) -> Failure {
        while !self.left().is_zero() {
            tokio::time::sleep(self.left().min(TICK)).await;
        }
        self.lost()
    }

    pub(super) fn lost(&self) -> Failure {
        let (_, error) = &*self.validity.borrow();
        let why = error.as_deref().unwrap_or("no renewal was confirmed in time");
        Failure::Exit(LOST, format!("the lease is lost: {why}"))
    }

    pub(super) fn release(&self) {
        let left = self.left();
        let delete = || self.client.delete::<Nothing>(&path_of(&self.view.ticket));
        if let Err(failure) = retry(left.min(50 * TICK), delete)
            && !left.is_zero()
        {
            output::warn(&format!(
                "the lease may stay for up to {:?}: {}",
                self.ttl,
                failure.sentence()
            ));
        }
    }
}

/// Repeats a call for some time while the agent or the council is unavailable.
pub(super) fn retry<T>(
    time: Duration,
    call: impl Fn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let end = now() + time;
    loop {
        match call() {
            Err(Failure::Unreachable(_) | Failure::Refused { status: 503, .. }) if now() < end => {
                thread::sleep(TICK);
            }
            result => return result,
        }
    }
}

pub(super) fn path_of(ticket: &str) -> String {
    format!("/v1/leases/{}", encode(ticket))
}

/// The time in which a working agent answers, or sends the next event of a stream.
const RESPONSE: Duration = Duration::from_secs(2);

/// The time for a lock that does not wait in line. A working agent gives up after 10 s, or after 20 s
/// if the council is far away.
const DECISION: Duration = Duration::from_secs(25);

/// Returns the lease, and the time from which it counts.
fn request(
    client: &Client,
    path: &str,
    args: &LeaseArgs,
) -> Result<(LeaseView, Duration), Failure> {
    // Even a free lock needs a moment.
    let timeout = args.timeout.or(args.no_wait.then_some(DECISION));
    let end = timeout.and_then(|timeout| Instant::now().checked_add(timeout.max(RESPONSE)));
    let began = Instant::now();
    let ticket = if args.no_wait {
        client.until(end).post::<LeaseView>(&with_parameters(path, args), Nothing {})?.ticket
    } else {
        wait(client, path, args, end)?
    };
    // A council that was slow to grant the lock is as slow to renew it.
    let renewal = began.elapsed().min(args.ttl / 2).max(RESPONSE);
    let end = end.map(|end| end.max(Instant::now() + renewal));
    let client = client.until(end);
    retry(time_until(end).min(args.ttl), || {
        let sent = now();
        Ok((client.put(&path_of(&ticket), &[])?, sent))
    })
}

/// Returns the path with the parameters that acquire its lock.
fn with_parameters(path: &str, args: &LeaseArgs) -> String {
    let value = encode(args.value.as_deref().unwrap_or_default());
    format!("{path}ttl={}ms&value={value}", args.ttl.as_millis())
}

/// Gives a refusal the exit code of `mingle lock`.
pub(super) fn not_acquired(name: &str, failure: Failure) -> Failure {
    let (exit_code, why) = match failure {
        Failure::Refused { status: 423, why, .. } => (BUSY, why),
        Failure::Refused { status: 410, why, .. } => {
            (UNAVAILABLE, format!("lost its place in the queue: {why}"))
        }
        Failure::Refused { why, .. } if !failure.is_invalid() => (UNAVAILABLE, why),
        other => return other,
    };
    Failure::Exit(exit_code, format!("can't acquire {name:?}: {why}"))
}

/// Returns the refusal for a lock that another client holds.
const fn held(why: String) -> Failure {
    Failure::Refused { status: 423, code: Some(Code::LockHeld), why }
}

/// Finds out why a wait took too long. A waiter keeps its place through a loss of the majority, so
/// that looks like a holder.
fn explain_timeout(client: &Client, path: &str, why: &str) -> Failure {
    match client.until(Some(Instant::now() + RESPONSE)).get(path) {
        Ok(HolderState { holder: Some(holder), .. }) => {
            held(format!("{why}, by {:?}", holder.member))
        }
        Err(failure @ Failure::Refused { status: 503, .. }) => failure,
        Ok(_) => held(format!("{why}, or the council is too slow to respond")),
        Err(_) => Failure::Refused {
            status: 503,
            code: Some(Code::Undecided),
            why: "the council has not responded within the timeout; run \"mingle doctor\""
                .to_owned(),
        },
    }
}

/// Returns the time for which a waiter repeats a call.
fn time_until(end: Option<Instant>) -> Duration {
    end.map_or(RESTART, |end| end.saturating_duration_since(Instant::now()).min(RESTART))
}

/// Waits for the ticket. If the agent restarts, it joins the line again, at its end.
fn wait(
    client: &Client,
    path: &str,
    args: &LeaseArgs,
    end: Option<Instant>,
) -> Result<String, Failure> {
    let (began, client) = (now(), client.until(end));
    let request = format!("{}&wait=true", with_parameters(path, args));
    loop {
        let events = client.post_for_events(&request, Nothing {})?;
        match await_turn(&client, events, began, args) {
            Err(Failure::Unreachable(_)) if !time_until(end).is_zero() => {}
            Err(Failure::Refused { code: Some(Code::Stopping), .. }) => {}
            // An agent that sends no codes shows that it stops by not being ready.
            Err(Failure::Refused { status: 503, code: None, .. })
                if client.check("/readyz").is_err() => {}
            Err(Failure::Refused { status: 423, why, .. }) => {
                return Err(explain_timeout(&client, path, &why));
            }
            result => return result,
        }
        thread::sleep(TICK);
        retry(time_until(end), || client.get::<HolderState>("/v1/council/locks/-"))?;
    }
}

fn await_turn(
    client: &Client,
    events: impl Iterator<Item = Result<StreamEvent, Failure>>,
    began: Duration,
    args: &LeaseArgs,
) -> Result<String, Failure> {
    let mut last_event = now();
    for (seconds, event) in events.enumerate() {
        if let Ok(StreamEvent::Turn(turn)) = event {
            let TurnEvent { ticket, problem } = *turn;
            return ticket.ok_or_else(|| problem.map_or_else(|| client.not_an_agent(), Into::into));
        }
        // The client ends the stream at the timeout, which is no fault of an agent that responds.
        let responds = event.is_ok() || now() - last_event < RESPONSE;
        if let Some(timeout) = args.timeout.filter(|&it| responds && now() - began + TICK >= it) {
            return Err(held(format!("it is still held after {timeout:?}")));
        }
        event?;
        last_event = now();
        if seconds == 0 && std::io::stderr().is_terminal() {
            let hint = "\"mingle council status\" shows its holder";
            let _ = writeln!(std::io::stderr(), "waiting for {:?}; {hint}", args.name);
        }
    }
    Err(client.lost())
}

/// Renews the lease of the lock at a path, until it has ended. `pause` counts from the start of the
/// last successful renewal, which another thread may have made.
fn renew(
    client: &Client,
    (lock, lease): (&str, &LeaseView),
    pause: Duration,
    ttl: Duration,
    validity: &watch::Sender<(Duration, Option<String>)>,
) {
    while now() < validity.borrow().0 {
        let end = validity.borrow().0;
        let due = (end + pause).saturating_sub(Duration::from_millis(lease.valid_ms));
        thread::sleep(due.saturating_sub(now()).max(TICK));
        if validity.borrow().0 != end {
            continue;
        }
        let sent = now();
        let result = client.put::<LeaseView>(&path_of(&lease.ticket), &[]);
        let is_late = now().saturating_sub(sent) >= ttl / 2
            && !matches!(result, Err(Failure::Refused { .. }));
        let is_refused = matches!(result, Err(Failure::Refused { status: 410, .. }));
        // A lease that an operator has revoked holds the lock until it expires, so the command gets its grace time.
        let is_holder = |it: HolderState| it.holder.is_some_and(|it| it.fence == lease.fence);
        let within = 5 * TICK + 2 * now().saturating_sub(sent);
        let is_revoked = is_refused
            && client.until(Some(Instant::now() + within)).get(lock).is_ok_and(is_holder);
        validity.send_modify(|(end, error)| {
            *error = result
                .as_ref()
                .err()
                .map(|failure| if is_late { LATE } else { failure.sentence() }.to_owned());
            match result {
                // A late response must not revive a lease that has ended.
                Ok(_) if now() >= *end => {}
                Ok(lease) => *end = (sent + Duration::from_millis(lease.valid_ms)).max(*end),
                Err(_) if is_revoked => *end = (now() + ttl / 5).min(*end),
                Err(_) if is_refused => *end = Duration::ZERO,
                Err(_) => {}
            }
        });
        if is_refused {
            return;
        }
    }
}
