//! The sessions to all members that this node calls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_messaging::Outgoing;
use mingle_proto::Instant;

use super::calling::{self, CallFailure, Cut, Priority, Response, Session};
use crate::driver::{Command, Handle};
use crate::history::member::Member;
use crate::host::Clock;
use crate::messaging::error::NotSent;
use crate::messaging::failover::{Progress, Withdraw};
use crate::sync::lock;

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// The sessions by the name of the member. The last one of each priority takes new calls, and those
    /// before it have stalled.
    open: Mutex<BTreeMap<Arc<str>, Vec<Arc<Session>>>>,
    /// The time of the last request to very many members.
    last_wide_request: Mutex<Option<Instant>>,
}

/// The chance that a member is called again soon. It decides whether a new session outlasts its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    Likely,
    Unlikely,
}

/// How a call uses sessions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) reuse: Reuse,
    pub(crate) priority: Priority,
    /// The time that the call gets after any progress; `None` if its deadline is final.
    pub(crate) stall: Option<Duration>,
}

/// The most sessions of one priority to a member, so that one which is only slow does not get ever more.
const MAX_SESSIONS: usize = 3;

impl Sessions {
    /// Notes a request to very many members. Only a series of them is worth a connection to each.
    pub(crate) fn note_wide_request(&self, now: Instant) -> Reuse {
        match lock(&self.last_wide_request).replace(now) {
            Some(last) if now.since(last) < calling::IDLE => Reuse::Likely,
            Some(_) | None => Reuse::Unlikely,
        }
    }

    /// Returns the session to a member, and whether it is new.
    fn get_or_add(&self, member: &Member, priority: Priority) -> (Arc<Session>, bool) {
        let mut sessions = lock(&self.open);
        let all =
            sessions.get(member.name()).into_iter().flatten().filter(|it| it.priority == priority);
        if let Some(session) = all.clone().next_back() {
            let has_room = || all.filter(|it| it.is_open()).count() < MAX_SESSIONS;
            if session.is_open()
                && session.address == member.address()
                && !session.is_rerouted()
                && !(session.is_stalled() && has_room())
            {
                return (Arc::clone(session), false);
            }
            session.retire();
        }
        sessions.retain(|_, all| {
            all.retain(|session| session.is_open());
            !all.is_empty()
        });
        let session = Arc::new(Session::new(member.address(), priority));
        sessions.entry(member.name().into()).or_default().push(Arc::clone(&session));
        (session, true)
    }

    /// Returns the number of calls to a member without an answer.
    pub(crate) fn open_calls(&self, name: &str) -> usize {
        lock(&self.open).get(name).into_iter().flatten().map(|session| session.open_calls()).sum()
    }

    /// Returns `true` if a member does not respond on its newest session.
    pub(crate) fn is_silent(&self, name: &str) -> bool {
        lock(&self.open).get(name).and_then(|all| all.last()).is_some_and(|it| it.is_silent())
    }

    /// Returns `true` if a call that may be the application's waits for this member.
    pub(crate) fn awaits(&self, name: &str) -> bool {
        let is_waiting = |it: &Arc<Session>| it.priority == Priority::Normal && it.open_calls() > 0;
        lock(&self.open).get(name).into_iter().flatten().any(is_waiting)
    }

    pub(crate) fn is_open(&self, name: &str) -> bool {
        lock(&self.open).get(name).into_iter().flatten().any(|session| session.is_open())
    }

    /// Moves new calls to a member onto the way that works: through this relay, or directly.
    pub(crate) fn reroute(
        &self,
        name: &str,
        relay: Option<&Arc<str>>,
        now: Instant,
        grace: Duration,
    ) {
        let sessions = lock(&self.open).get(name).cloned().unwrap_or_default();
        sessions.iter().for_each(|session| session.reroute(relay, now, grace));
    }

    /// Ends the sessions to a member that is gone.
    pub(crate) fn member_gone(&self, name: &str) {
        let sessions = lock(&self.open).remove(name);
        for session in sessions.into_iter().flatten() {
            session.close(Cut::MemberGone);
        }
    }

    /// Ends all sessions, because the node has stopped.
    pub(crate) fn close(&self) {
        for session in std::mem::take(&mut *lock(&self.open)).values().flatten() {
            session.close(Cut::Stopped);
        }
    }
}

/// Follows a call from session to session, so that it can be withdrawn.
pub(crate) struct Tracker<'t> {
    clock: &'t Clock,
    /// How long a stall must last. On a slow link, a long call delays the watchdog's ping.
    grace: Duration,
    call: Mutex<Option<(Arc<Session>, u32)>>,
}

impl<'t> Tracker<'t> {
    pub(crate) const fn new(clock: &'t Clock, grace: Duration) -> Self {
        Self { clock, grace, call: Mutex::new(None) }
    }
}

impl Withdraw for Tracker<'_> {
    fn progress(&self) -> Progress {
        // A call to this node itself has no session.
        let Some((session, id)) = &*lock(&self.call) else { return Progress::Sent };
        session.progress(*id, self.clock.now(), self.grace)
    }

    fn withdraw(&self) -> bool {
        let Some((session, id)) = &*lock(&self.call) else { return false };
        session.withdraw(*id, self.clock.now(), self.grace)
    }
}

/// Closes a new session if its first call is cancelled before the driver has the session's task.
/// Without a task, later calls would neither be sent nor time out.
struct Unstarted<'s>(Option<&'s Session>);

impl Drop for Unstarted<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.0 {
            session.close(Cut::Disconnected);
        }
    }
}

/// Returns `true` if a member responds. The session stays open for the call that follows.
pub(crate) async fn ping(
    sessions: &Sessions,
    node: &Handle,
    member: &Arc<Member>,
    within: Duration,
) -> bool {
    let options = Options { reuse: Reuse::Likely, priority: Priority::Normal, stall: None };
    let deadline = node.shared.clock.now() + within;
    call(sessions, node, member, calling::ping(), deadline, options, None).await.is_ok()
}

/// The most sessions that a call tries. An idle session may end just before the call.
const MAX_TRIES: usize = 3;

/// Calls a member that supports typed messages, and waits for the answer.
pub(crate) async fn call(
    sessions: &Sessions,
    node: &Handle,
    member: &Arc<Member>,
    message: Outgoing,
    deadline: Instant,
    Options { reuse, priority, stall }: Options,
    tracker: Option<&Tracker<'_>>,
) -> Result<Response, CallFailure> {
    for tries in 1.. {
        let (session, is_new) = sessions.get_or_add(member, priority);
        let pending = session.call(message.clone(), deadline, stall, &node.shared.clock);
        if let (Some(tracker), Some(pending)) = (tracker, &pending) {
            *lock(&tracker.call) = Some((Arc::clone(&session), pending.id));
        }
        if is_new {
            if reuse == Reuse::Unlikely {
                session.retire();
            }
            let run =
                calling::run(Arc::clone(&node.shared), Arc::clone(&session), Arc::clone(member));
            let mut unstarted = Unstarted(Some(&session));
            if node.command(Command::Run(Box::pin(run))).await.is_err() {
                session.close(Cut::Stopped);
            }
            unstarted.0.take();
        }
        let Some(pending) = pending else { continue };
        match pending.wait().await {
            Err(CallFailure::NotSent(NotSent::Disconnected)) if !is_new && tries < MAX_TRIES => {}
            result => return result,
        }
    }
    Err(CallFailure::NotSent(NotSent::Disconnected))
}
