//! The dialer's side of a session: one stream with all calls to a member.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use mingle_messaging::{Caller, End, Outgoing};
use mingle_proto::Instant;
use mingle_wire::messaging::{Body, Frame, Opening, Outcome, Purpose, frames};
use tokio::sync::oneshot;
use tokio::time::Sleep;
use tracing::debug;

use super::PING;
use super::frames::{Ended, FrameStream};
use super::watchdog::{Alarm, Watchdog};
use crate::history::member::Member;
use crate::host::Clock;
use crate::host::runtime::sleep_until;
use crate::messaging::error::{NotSent, Unclear};
use crate::messaging::failover::Progress;
use crate::messaging::payload::Payload;
use crate::messaging::record_streams::dialing;
use crate::shared::Shared;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::session";

/// Each priority has its own sessions, because nothing overtakes the bytes in the buffers of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    /// Short calls that must not wait for long ones. Number 0 also measures the round trip.
    /// Each number has its own stream, which a loss on the others does not block.
    Urgent(u8),
}

/// A session as callers see it.
#[derive(Debug)]
pub(crate) struct Session {
    pub(super) address: SocketAddr,
    pub(super) priority: Priority,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    caller: Caller<Waiter>,
    /// The task of the session while it sleeps.
    task: Option<Waker>,
    /// Set when the session ends.
    cut: Option<Cut>,
    link: Link,
    /// `true` once another session takes the new calls.
    is_replaced: bool,
    /// The member that relays the open stream.
    relay: Option<Arc<str>>,
    /// `true` if new connections to the member take another way.
    is_rerouted: bool,
    /// The time from which a silence makes the next call wait for a ping; `None` if it never does.
    stale_from: Option<Instant>,
    /// Set while calls wait for that ping, and contains its frame until that is written.
    check: Option<Vec<u8>>,
    /// The number of the watchdog's call, until anything arrives.
    ping: Option<u32>,
    /// The earliest time for the next [`Waiter::Sample`].
    next_sample: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Link {
    #[default]
    Connecting,
    /// Still connecting, and a call has moved to another member because of that.
    Overdue,
    Open,
    /// Since this time, the member has not even answered a ping.
    Stalled(Instant),
}

impl State {
    fn send_ping(&mut self, waiter: Waiter, deadline: Instant) -> u32 {
        self.caller.call(ping(), deadline, waiter)
    }

    /// Holds back further calls until a session that has been silent responds. The link may have broken
    /// meanwhile, and only a call that is unsent can take another way.
    fn check_if_stale(&mut self, clock: &Clock) {
        // The watchdog covers a busy session, which spares each of its calls a reading of the clock.
        if matches!(self.link, Link::Open) && self.caller.open_calls() > 0 {
            return;
        }
        let Some(stale_from) = self.stale_from.filter(|_| self.ping.is_none()) else { return };
        let (now, mut frame) = (clock.now(), Vec::new());
        if now >= stale_from {
            self.ping = Some(self.send_ping(Waiter::Watchdog, now + IDLE));
            self.caller.write(now, &mut frame);
            (self.stale_from, self.check) = (None, Some(frame).filter(|it| !it.is_empty()));
        }
    }

    fn progress(&self, id: u32, now: Instant, grace: Duration) -> Progress {
        match self.link {
            // An unsent call is about to be repeated on a new session.
            _ if self.cut.is_some() => Progress::Sending,
            _ if !self.caller.is_unsent(id) => Progress::Sent,
            Link::Connecting | Link::Overdue => Progress::Stuck,
            Link::Stalled(since) if now.since(since) >= grace => Progress::Stuck,
            Link::Stalled(_) | Link::Open => Progress::Sending,
        }
    }
}

pub(super) fn ping() -> Outgoing {
    let (name, purpose, payload) = (PING.into(), Purpose::Request, Bytes::new());
    Outgoing { name, purpose, codec: 0, plain: 0, payload }
}

/// The receiver of a call's result. All but the first stand for pings.
#[derive(Debug)]
enum Waiter {
    Caller(oneshot::Sender<Result<Response, CallFailure>>),
    Watchdog,
    /// Measures the round trip since this time.
    Sample(Instant),
    /// Confirms a part of the call with this number. A write proves nothing, because buffers can take
    /// longer to drain than a call waits.
    Part(u32),
}

/// The pause between two measurements of the round trip.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time for which a part can be in the buffers of a working stream.
const BUFFERED: Duration = Duration::from_secs(120);

/// Returns the earliest long call that a record continues.
fn continued_call(record: &[u8]) -> Option<u32> {
    let id = |frame| if let Frame::Part { id, .. } = frame { Some(id) } else { None };
    frames(record).map_while(Result::ok).filter_map(id).min()
}

/// The member's answer to a call.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) outcome: Outcome,
    pub(crate) payload: Payload,
}

/// The reason why a call has no answer.
#[derive(Debug)]
pub(crate) enum CallFailure {
    NotSent(NotSent),
    Unclear(Unclear),
}

/// The reason why a session ended.
#[derive(Clone, Debug)]
pub(crate) enum Cut {
    /// It was not needed for a while.
    Idle,
    /// It could not be opened.
    Refused(NotSent),
    Disconnected,
    MemberGone,
    Stopped,
}

impl Cut {
    fn failure(&self, sent: bool) -> CallFailure {
        match (self, sent) {
            (Self::Refused(why), _) => CallFailure::NotSent(why.clone()),
            (Self::Idle | Self::Disconnected, false) => CallFailure::NotSent(NotSent::Disconnected),
            (Self::Idle | Self::Disconnected, true) => CallFailure::Unclear(Unclear::Disconnected),
            (Self::MemberGone, false) => CallFailure::NotSent(NotSent::MemberGone),
            (Self::MemberGone, true) => CallFailure::Unclear(Unclear::MemberGone),
            (Self::Stopped, false) => CallFailure::NotSent(NotSent::Stopped),
            (Self::Stopped, true) => CallFailure::Unclear(Unclear::Stopped),
        }
    }
}

/// A call in progress. Dropping it tells the member that nobody waits any longer.
#[derive(Debug)]
pub(crate) struct Pending<'s> {
    session: &'s Session,
    pub(super) id: u32,
    answer: oneshot::Receiver<Result<Response, CallFailure>>,
    is_done: bool,
}

impl Pending<'_> {
    pub(crate) async fn wait(mut self) -> Result<Response, CallFailure> {
        let answer = (&mut self.answer).await;
        self.is_done = true;
        answer.unwrap_or_else(|_| Err(CallFailure::Unclear(Unclear::Stopped)))
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if !self.is_done {
            self.session.change(|state| state.caller.abandon(self.id));
        }
    }
}

impl Session {
    pub(super) fn new(address: SocketAddr, priority: Priority) -> Self {
        Self { address, priority, state: Mutex::default() }
    }

    /// Begins a call, which gets the time `stall` again after any progress. Returns `None` if the session has ended.
    pub(crate) fn call(
        &self,
        message: Outgoing,
        deadline: Instant,
        stall: Option<Duration>,
        clock: &Clock,
    ) -> Option<Pending<'_>> {
        let (waiter, answer) = oneshot::channel();
        let id = self.change(|state| {
            state.cut.is_none().then(|| {
                state.check_if_stale(clock);
                let id = state.caller.call(message, deadline, Waiter::Caller(waiter));
                if let Some(stall) = stall {
                    state.caller.follow_progress(id, stall);
                }
                id
            })
        })?;
        Some(Pending { session: self, id, answer, is_done: false })
    }

    pub(super) fn is_open(&self) -> bool {
        lock(&self.state).cut.is_none()
    }

    pub(super) fn is_stalled(&self) -> bool {
        matches!(lock(&self.state).link, Link::Stalled(_))
    }

    pub(super) fn is_silent(&self) -> bool {
        let state = lock(&self.state);
        state.cut.is_none() && matches!(state.link, Link::Overdue | Link::Stalled(_))
    }

    /// Returns how far a call has come. A stall counts only after `grace`.
    pub(super) fn progress(&self, id: u32, now: Instant, grace: Duration) -> Progress {
        lock(&self.state).progress(id, now, grace)
    }

    /// Ends a call if it is stuck. One lock covers both steps, so the call cannot be sent between them.
    pub(super) fn withdraw(&self, id: u32, now: Instant, grace: Duration) -> bool {
        self.change(|state| {
            let is_stuck = state.progress(id, now, grace) == Progress::Stuck;
            if is_stuck {
                state.caller.abandon(id);
                if matches!(state.link, Link::Connecting) {
                    state.link = Link::Overdue;
                }
            }
            is_stuck
        })
    }

    pub(super) fn is_rerouted(&self) -> bool {
        lock(&self.state).is_rerouted
    }

    /// Notes the way that works. A session on another way takes no more calls, and ends if it has been
    /// stalled for `grace`, so that its callers need not wait for their time limits.
    pub(super) fn reroute(&self, relay: Option<&Arc<str>>, now: Instant, grace: Duration) {
        let mut state = lock(&self.state);
        if matches!(state.link, Link::Connecting | Link::Overdue) || state.relay.as_ref() == relay {
            return;
        }
        state.is_rerouted = true;
        let is_lost = matches!(state.link, Link::Stalled(since) if now.since(since) >= grace);
        drop(state);
        if is_lost { self.close(Cut::Disconnected) } else { self.retire() }
    }

    fn on_open(&self, now: Instant, relay: Option<Arc<str>>) {
        let mut state = lock(&self.state);
        (state.link, state.relay) = (Link::Open, relay);
        // The handshakes can take most of the time of the calls that wait for them.
        state.caller.note_progress(0, now);
    }

    /// Ends the session after its last call. Those cannot move, because the member may have them already.
    pub(super) fn retire(&self) {
        self.change(|state| state.is_replaced = true);
    }

    /// Returns the number of calls without an answer.
    pub(super) fn open_calls(&self) -> usize {
        let state = lock(&self.state);
        state.caller.open_calls().saturating_sub(state.ping.is_some().into())
    }

    fn on_alarm(&self, alarm: Alarm, now: Instant) {
        let state = &mut *lock(&self.state);
        match alarm {
            Alarm::Ping if state.ping.is_some() => {}
            Alarm::Ping => state.ping = Some(state.send_ping(Waiter::Watchdog, now + IDLE)),
            Alarm::Stall => {
                state.link = Link::Stalled(now);
                state.ping.take().into_iter().for_each(|id| state.caller.abandon(id));
            }
        }
    }

    /// Ends the session, and all its calls. The first reason counts.
    pub(super) fn close(&self, cut: Cut) {
        let calls = self.change(|state| {
            state.cut.get_or_insert(cut);
            state.caller.close()
        });
        let state = lock(&self.state);
        let Some(cut) = state.cut.clone() else { return };
        drop(state);
        for (waiter, end) in calls {
            answer(waiter, end, &cut);
        }
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
        result
    }
}

/// Sends the result to the caller, which may be gone. `cut` is the reason if the session ended.
fn answer(waiter: Waiter, end: End, cut: &Cut) {
    let Waiter::Caller(waiter) = waiter else { return };
    let result = match end {
        End::Answered { outcome, body: Body { plain, codec, .. }, payload } => {
            let payload = Payload { codec, plain, bytes: Bytes::from(payload) };
            Ok(Response { outcome, payload })
        }
        End::TimedOut { sent: false } => Err(CallFailure::NotSent(NotSent::TimedOut)),
        End::TimedOut { sent: true } => Err(CallFailure::Unclear(Unclear::TimedOut)),
        End::Closed { sent } => Err(cut.failure(sent)),
    };
    let _ = waiter.send(result);
}

/// The work of a session's task at one moment.
#[derive(Default)]
struct Work {
    /// `true` if the session has been closed.
    is_closed: bool,
    /// The next deadline of a call.
    due: Option<Instant>,
}

impl Session {
    /// Registers the task for the next call, ends calls that are over, and writes frames to `body` if
    /// there is one.
    fn take_work(&self, task: &Waker, now: Instant, body: Option<&mut Vec<u8>>) -> Work {
        let mut expired = Vec::new();
        let mut state = lock(&self.state);
        if state.is_replaced && state.caller.open_calls() == 0 {
            state.cut.get_or_insert(Cut::Idle);
        }
        if state.cut.is_some() {
            return Work { is_closed: true, due: None };
        }
        if !state.task.as_ref().is_some_and(|current| current.will_wake(task)) {
            state.task = Some(task.clone());
        }
        while let Some(ended) = state.caller.poll_expired(now) {
            expired.push(ended);
        }
        if let Some(frame) = &mut state.check {
            body.into_iter().for_each(|body| body.append(frame));
        } else if let Some(body) = body {
            if self.priority == Priority::Urgent(0)
                && state.caller.open_calls() > 0
                && state.next_sample <= Some(now)
            {
                // One at a time, so that an outage yields only one long sample.
                state.next_sample = Some(now + IDLE);
                state.send_ping(Waiter::Sample(now), now + IDLE);
            }
            state.caller.write(now, body);
            if let Some(id) = continued_call(body) {
                state.send_ping(Waiter::Part(id), now + BUFFERED);
                task.wake_by_ref();
            }
        }
        let due = state.caller.poll_timeout();
        drop(state);
        for (waiter, end) in expired {
            answer(waiter, end, &Cut::Disconnected);
        }
        Work { is_closed: false, due }
    }

    /// Processes the frames of a record. Returns `false` if the member broke the protocol.
    fn take_frames(
        &self,
        record: &[u8],
        (now, stale_from): (Instant, Option<Instant>),
        sample: &mut Option<Duration>,
    ) -> bool {
        let mut ended = Vec::new();
        let mut state = lock(&self.state);
        (state.link, state.ping, state.stale_from) = (Link::Open, None, stale_from);
        state.check.take_if(|frame| frame.is_empty());
        let is_valid = frames(record).all(|frame| {
            let result = frame.map_err(Into::into).and_then(|frame| state.caller.handle(frame));
            result.is_ok_and(|end| {
                ended.extend(end);
                true
            })
        });
        if let Some(id) = continued_call(record) {
            state.caller.note_progress(id, now);
        }
        for (waiter, _) in &ended {
            match *waiter {
                Waiter::Part(id) => state.caller.note_progress(id, now),
                Waiter::Sample(sent) => {
                    (*sample, state.next_sample) =
                        (Some(now.since(sent)), Some(now + SAMPLE_INTERVAL));
                }
                Waiter::Caller(_) | Waiter::Watchdog => {}
            }
        }
        drop(state);
        for (waiter, end) in ended {
            answer(waiter, end, &Cut::Disconnected);
        }
        is_valid
    }

    /// Closes the session unless a call is open.
    fn close_if_unused(&self) -> bool {
        let mut state = lock(&self.state);
        if state.caller.open_calls() == 0 {
            state.cut.get_or_insert(Cut::Idle);
        }
        state.cut.is_some()
    }
}

/// The time after which an unused session ends. The listener waits longer.
pub(super) const IDLE: Duration = Duration::from_secs(30);
/// The silence after which a call waits for a ping.
const STALE: Duration = Duration::from_secs(3);
/// The most records to write and to read before other tasks have their turn.
const ROUNDS: usize = 32;

/// Opens a session, and serves it until it ends.
pub(super) async fn run(shared: Arc<Shared>, session: Arc<Session>, member: Arc<Member>) {
    let mut opening = Box::pin(dialing::open(&shared, &member, Opening::Session));
    let (mut timer, began) = (Timer::default(), shared.clock.now());
    // Calls can run out of time before the member has answered.
    let opened = poll_fn(|context| {
        let opened = opening.as_mut().poll(context);
        if opened.is_pending() {
            loop {
                let work = session.take_work(context.waker(), shared.clock.now(), None);
                if work.is_closed {
                    return Poll::Ready(Err(NotSent::Disconnected));
                }
                if timer.poll_until(context, &shared, work.due).is_pending() {
                    break;
                }
            }
        }
        opened
    });
    let cut = match opened.await {
        Ok(records) => {
            let relay = records.relay.clone();
            let frames = FrameStream::new(records, Arc::clone(&shared));
            let (used, shared, session) = (shared.clock.now(), &shared, &*session);
            session.on_open(used, relay);
            let (mut watchdog, name) = (Watchdog::new(used.since(began)), member.name());
            watchdog.set_round_trip(member.round_trips.typical());
            // At a distance, the ping would double the time of a call. Urgent calls repeat themselves.
            let known = shared.published.live_member(name);
            let is_checked = session.priority == Priority::Normal
                && known.is_some_and(|it| it.round_trips.typical().is_zero());
            let mut running =
                Running { name, frames, shared, session, timer, watchdog, used, is_checked };
            poll_fn(|context| running.poll(context)).await
        }
        Err(why) => {
            debug!(target: TARGET, member = member.name(), %why, "can't open a session with a member");
            Cut::Refused(why)
        }
    };
    session.close(cut);
}

/// An open session.
struct Running<'s> {
    name: &'s str,
    frames: FrameStream,
    shared: &'s Arc<Shared>,
    session: &'s Session,
    timer: Timer,
    watchdog: Watchdog,
    /// The time of the last call.
    used: Instant,
    /// `true` if a call after a long silence waits for a ping.
    is_checked: bool,
}

impl Running<'_> {
    /// Sends and receives as much as is possible now. Ready when the session has ended.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Cut> {
        for _ in 0..ROUNDS {
            let now = self.shared.clock.now();
            let session = self.session;
            let (mut work, waker) = (Work::default(), context.waker().clone());
            let sent =
                self.frames.send(context, |body| work = session.take_work(&waker, now, body));
            let Ok(sent) = sent else { return Poll::Ready(Cut::Disconnected) };
            if work.is_closed {
                return Poll::Ready(Cut::Disconnected);
            }
            if !sent.is_empty() {
                self.used = now;
                self.watchdog.sent(now);
            }
            let (mut sample, times) = (None, (now, self.is_checked.then(|| now + STALE)));
            let received = self
                .frames
                .poll_receive(context, |record| session.take_frames(record, times, &mut sample));
            if let Some(time) = sample
                && let Some(member) = self.shared.published.live_member(self.name)
            {
                member.round_trips.add(time);
                self.watchdog.set_round_trip(member.round_trips.typical());
            }
            match received {
                Poll::Ready(Ok(())) => self.watchdog.received(),
                Poll::Ready(Err(Ended)) => return Poll::Ready(Cut::Disconnected),
                Poll::Pending if sent.is_full() => {}
                Poll::Pending => {
                    // Urgent calls have short time limits of their own.
                    let has_calls = work.due.is_some() && session.priority == Priority::Normal;
                    self.watchdog.expect(has_calls, now);
                    let due = work.due.unwrap_or(self.used + IDLE);
                    let due = self.watchdog.due().map_or(due, |alarm| alarm.min(due));
                    ready!(self.timer.poll_until(context, self.shared, Some(due)));
                    if let Some(alarm) = self.watchdog.poll(now) {
                        session.on_alarm(alarm, now);
                        if alarm == Alarm::Stall
                            && let Some(member) = self.shared.published.live_member(self.name)
                        {
                            self.shared.traffic.routes.doubt(&member);
                        }
                    } else if now >= self.used + IDLE && session.close_if_unused() {
                        return Poll::Ready(Cut::Idle);
                    }
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Wakes a task at a time that changes often.
#[derive(Default)]
struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    due: Option<Instant>,
}

impl Timer {
    /// Ready when the time has come. A later time than before does not move the alarm, which then
    /// only wakes the task too early.
    fn poll_until(
        &mut self,
        context: &mut Context<'_>,
        shared: &Shared,
        due: Option<Instant>,
    ) -> Poll<()> {
        let Some(due) = due else { return Poll::Pending };
        loop {
            let rest = shared.clock.until(due);
            if rest.is_zero() {
                return Poll::Ready(());
            }
            let at = tokio::time::Instant::now() + rest;
            let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(at)));
            if self.due.is_none_or(|armed| due < armed) {
                sleep.as_mut().reset(at);
                self.due = Some(due);
            }
            ready!(sleep.as_mut().poll(context));
            self.due = None;
        }
    }
}
