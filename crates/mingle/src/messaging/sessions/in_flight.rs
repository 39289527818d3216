//! Tracks the application's requests until their callers have the responses, for a graceful shutdown.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};

use super::served::Served;
use crate::sync::lock;

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Each request that a subscriber works on has a clone.
    handlers: Arc<()>,
    /// The open sessions of peers, with their names.
    sessions: Mutex<Vec<(Arc<str>, Arc<Served>)>>,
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

    pub(super) fn add(&self, peer: &Arc<str>, session: &Arc<Served>) {
        lock(&self.sessions).push((Arc::clone(peer), Arc::clone(session)));
    }

    pub(super) fn remove(&self, session: &Arc<Served>) {
        lock(&self.sessions).retain(|(_, other)| !Arc::ptr_eq(other, session));
    }

    /// Returns the members to which a response may still be on its way, ordered by name.
    pub(crate) fn callers(&self) -> Vec<Arc<str>> {
        let sessions = lock(&self.sessions);
        let used = sessions.iter().filter(|(_, session)| session.has_served());
        BTreeSet::from_iter(used.map(|(peer, _)| Arc::clone(peer))).into_iter().collect()
    }

    /// Ends the sessions of those members after their last responses.
    pub(crate) fn finish_sessions(&self) {
        lock(&self.sessions).iter().for_each(|(_, session)| session.finish());
    }
}
