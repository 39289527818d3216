//! The audit log: one line for each change that a client requests, and for each rejection.
//!
//! The lines go to the agent's log, whose queue never blocks and counts what it drops.

use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::sync::lock;
use mingle_council::Ticket;
use tracing::info;

use crate::error::{Code, Error};

/// The target of the lines. They are logged at every log level.
pub const TARGET: &str = "mingle::audit";
/// The most lines about rejections in a second.
const MAX_REJECTIONS: u32 = 10;
/// The longest resource in a line, in bytes. The longest key and its store fit.
const MAX_RESOURCE: usize = 1100;
const MAX_LEASES: usize = 1024;

#[derive(Default)]
pub struct Audit {
    is_on: bool,
    /// The number of rejected requests, even without the log.
    pub rejected: AtomicU64,
    /// The number of rejections that the rate limit has kept out of the log.
    pub unlogged: AtomicU64,
    /// For unknown and for known tokens, so that a stranger's flood cannot hide what a token tries.
    rates: Mutex<[Rate; 2]>,
    /// The names of the last leases. A release names only its ticket, which is a secret.
    leases: Mutex<VecDeque<(Ticket, String)>>,
}

#[derive(Default)]
struct Rate {
    /// The start of the present second, and its lines so far.
    window: Option<(Instant, u32)>,
    skipped: u64,
}

impl Rate {
    /// Returns the number of lines that were skipped since the last one, or `None` to skip this one.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        self.window.take_if(|(start, _)| now.duration_since(*start) >= Duration::from_secs(1));
        let (_, lines) = self.window.get_or_insert((now, 0));
        if *lines == MAX_REJECTIONS {
            self.skipped += 1;
            return None;
        }
        *lines += 1;
        Some(std::mem::take(&mut self.skipped))
    }
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Peer {
    Tcp(SocketAddr),
    /// A process on a Unix socket, with its user ID.
    Unix(Option<u32>),
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(Some(user)) => write!(f, "uid:{user}"),
            Self::Unix(None) => f.write_str("unix"),
        }
    }
}

impl Audit {
    pub fn new(is_on: bool) -> Arc<Self> {
        Arc::new(Self { is_on, ..Self::default() })
    }

    pub const fn is_on(&self) -> bool {
        self.is_on
    }

    /// Begins the record of a request to one of the APIs. `operation` has no text of the client.
    pub fn begin(self: &Arc<Self>, api: &'static str, peer: Peer, operation: String) -> Record {
        Record { audit: Arc::clone(self), api, peer, operation, facts: Mutex::default() }
    }
}

/// The line about one request. It is written when the record is dropped, because a change takes
/// effect even if its client disconnects before the response.
pub struct Record {
    audit: Arc<Audit>,
    api: &'static str,
    peer: Peer,
    operation: String,
    facts: Mutex<Facts>,
}

#[derive(Default)]
struct Facts {
    /// `None` until the token is known.
    token: Option<String>,
    resource: String,
    is_change: bool,
    /// `true` if the result follows the start of the response.
    is_deferred: bool,
    result: Option<Result<(), Code>>,
}

impl Record {
    pub fn set_token(&self, name: &str) {
        lock(&self.facts).token = Some(if self.audit.is_on { name } else { "" }.to_owned());
    }

    pub fn set_change(&self, is_change: bool) {
        lock(&self.facts).is_change = is_change;
    }

    pub fn set_resource(&self, resource: impl fmt::Display) {
        if self.audit.is_on {
            let mut text = resource.to_string();
            text.truncate(text.floor_char_boundary(MAX_RESOURCE));
            lock(&self.facts).resource = text;
        }
    }

    /// Remembers the resource as the name of a lease.
    pub fn name_lease(&self, ticket: Ticket) {
        if self.audit.is_on {
            let (name, mut leases) = (lock(&self.facts).resource.clone(), lock(&self.audit.leases));
            leases.truncate(MAX_LEASES - 1);
            leases.push_front((ticket, name));
        }
    }

    /// Takes the resource from a lease, if this agent has granted that recently.
    pub fn set_lease(&self, ticket: Ticket) {
        let found = lock(&self.audit.leases).iter().find(|it| it.0 == ticket).cloned();
        lock(&self.facts).resource = found.map(|(_, name)| name).unwrap_or_default();
    }

    /// Leaves the result to [`Record::finish`], for a response that succeeds before its operation.
    pub fn defer(&self) {
        lock(&self.facts).is_deferred = true;
    }

    /// Takes the result from the response.
    pub fn respond(&self, error: Option<Code>) {
        let mut facts = lock(&self.facts);
        if error.is_some() || !facts.is_deferred {
            facts.result = Some(error.map_or(Ok(()), Err));
        }
    }

    /// Notes a failure that the response reports with a successful status.
    pub fn fail(&self, code: Code) {
        self.defer();
        self.respond(Some(code));
    }

    pub fn finish<T>(&self, result: &Result<T, Error>) {
        lock(&self.facts).result = Some(result.as_ref().map(drop).map_err(|error| error.code));
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let Facts { token, resource, is_change, result, .. } = &*lock(&self.facts);
        let audit = &self.audit;
        let is_rejected = match result {
            Some(Err(Code::Unauthorized | Code::MissingScope | Code::ForeignSite)) => true,
            Some(Err(_)) => token.is_none(),
            Some(Ok(())) | None => false,
        };
        audit.rejected.fetch_add(is_rejected.into(), Ordering::Relaxed);
        if !(audit.is_on && (is_rejected || *is_change)) {
            return;
        }
        let admit = || lock(&audit.rates)[usize::from(token.is_some())].admit(Instant::now());
        let Some(skipped) = (if is_rejected { admit() } else { Some(0) }) else {
            audit.unlogged.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let result = match result {
            Some(Ok(())) => "ok",
            Some(Err(code)) => code.as_str(),
            None => "interrupted",
        };
        info!(
            target: TARGET,
            token = token.as_deref().unwrap_or("-"),
            peer = %self.peer,
            api = self.api,
            operation = self.operation.as_str(),
            resource = resource.as_str(),
            result,
            skipped = (skipped > 0).then_some(skipped),
            "{}",
            if is_rejected { "rejection" } else { "change" }
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_the_next_second_counts_the_skipped_rejections() {
        let (mut rate, start) = (Rate::default(), Instant::now());
        let logged = (0..25).filter_map(|_| rate.admit(start + Duration::from_millis(1))).count();
        assert_eq!((logged, rate.admit(start + Duration::from_secs(1))), (10, None));
        let later = start + Duration::from_millis(1001);
        assert_eq!([rate.admit(later), rate.admit(later)], [Some(16), Some(0)]);
    }
}
