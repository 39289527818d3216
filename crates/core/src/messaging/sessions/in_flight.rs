//! Tracks the application's requests until their callers have the responses, for a graceful shutdown.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};

use tokio::time::Instant;

use super::served::Served;
use crate::shared::Published;
use crate::sync::lock;

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Each request that a subscriber works on has a clone.
    handlers: Arc<()>,
    /// The open sessions of peers.
    sessions: Mutex<Vec<(Caller, Arc<Served>)>>,
}

#[derive(Debug)]
pub(super) struct Caller {
    pub(super) name: Arc<str>,
    /// The source of the session, if the member advertised this address at the time.
    pub(super) home: Option<IpAddr>,
}

/// Returns `false` for the requests of mingle's own protocols. Those are repeated after a failure, and a
/// node that shuts down needs them until it has released its locks.
pub(crate) fn is_for_application(name: &str) -> bool {
    name == "mingle/query" || !(name.starts_with("mingle/") || name.starts_with("mingle."))
}

impl InFlight {
    /// Returns the source of the tokens for requests with this name.
    pub(crate) fn tokens(&self, name: &str) -> Weak<()> {
        if is_for_application(name) { Arc::downgrade(&self.handlers) } else { Weak::new() }
    }

    /// Returns the number of requests that subscribers work on.
    pub(crate) fn handlers(&self) -> usize {
        Arc::strong_count(&self.handlers) - 1
    }

    pub(super) fn add(&self, caller: Caller, session: &Arc<Served>) {
        lock(&self.sessions).push((caller, Arc::clone(session)));
    }

    pub(super) fn remove(&self, session: &Arc<Served>) {
        lock(&self.sessions).retain(|(_, other)| !Arc::ptr_eq(other, session));
    }

    /// Returns the members to which a response may still be on its way, ordered by name.
    ///
    /// A member that has moved has a new process, and nobody may ever close its old session.
    pub(crate) fn callers(&self, view: &Published) -> Vec<Arc<str>> {
        let sessions = lock(&self.sessions);
        let has_moved = |Caller { name, home }: &Caller| {
            home.zip(view.live_member(name)).is_some_and(|(home, it)| it.address().ip() != home)
        };
        let used = sessions.iter().filter(|(peer, it)| it.has_served() && !has_moved(peer));
        BTreeSet::from_iter(used.map(|(peer, _)| Arc::clone(&peer.name))).into_iter().collect()
    }

    /// Stops waiting for those sessions of a member whose last response is older than this.
    pub(crate) fn forget_before(&self, caller: &str, time: Instant) {
        let sessions = lock(&self.sessions);
        let of_caller = sessions.iter().filter(|(peer, _)| *peer.name == *caller);
        of_caller.for_each(|(_, session)| session.forget_before(time));
    }

    /// Ends the sessions of those members after their last responses.
    pub(crate) fn finish_sessions(&self) {
        lock(&self.sessions).iter().for_each(|(_, session)| session.finish());
    }
}
