//! Shares the connections among clients, so that renewals and health checks always get through.
//!
//! Each connection has a slot. During a request the slot has a [`Purpose`], and each purpose may
//! fill only its share of the slots. The shares leave an eighth free. If all slots are taken, a new
//! connection replaces the one that has been idle for the longest time.
//!
//! The same rules hold within the slots of other machines, and within those of each of them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use axum::http::Extensions;
use mingle::sync::lock;
use tokio::sync::oneshot;

use crate::error::{Code, Error};

/// The most connections at the same time.
pub(crate) const MAX_SLOTS: usize = 2048;

/// The use of a connection during a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A renewal, a release or a health check.
    Vital,
    /// An attempt to acquire a lock, the answer to a query, or the state of the agent.
    Brief,
    /// A client that waits for a lock.
    LockWait,
    Read,
    Write,
    Query,
    /// A stream of events without an end.
    Watch,
    /// A blocking query of Consul's clients. Their listener has slots of its own, where it competes only
    /// with reads and writes.
    Blocking,
    /// A client of Serf's RPC that has authenticated. Its port has slots of its own.
    Session,
}

impl Purpose {
    /// Returns the share of the slots in sixteenths, and the words for those that fill it.
    const fn share(self) -> (usize, &'static str) {
        match self {
            Self::Vital => (16, "renewals and health checks are in progress"),
            Self::Brief => (1, "short requests, such as those for locks, are in progress"),
            Self::LockWait => (2, "clients are waiting for locks"),
            Self::Read => (2, "clients are reading responses"),
            Self::Write => (3, "changes are in progress"),
            Self::Query => (2, "queries are waiting for responses"),
            Self::Watch => (4, "clients are following event streams"),
            Self::Session => (16, "clients are connected"),
            Self::Blocking => (9, "blocking queries are waiting"),
        }
    }
}

/// The slots of all connections.
#[derive(Debug)]
pub(crate) struct Slots {
    size: usize,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    taken: BTreeMap<u64, Occupant>,
    last_number: u64,
}

#[derive(Debug)]
struct Occupant {
    /// `None` for this machine.
    source: Option<IpAddr>,
    /// `None` between requests, and until the head of a request is complete.
    purpose: Option<Purpose>,
    idle_since: Instant,
    /// Dropping it closes the connection.
    _open: oneshot::Sender<()>,
}

/// Completes when a connection has lost its slot, and must close.
pub(crate) type Eviction = oneshot::Receiver<()>;

impl Slots {
    pub(crate) fn new(size: usize) -> Arc<Self> {
        Arc::new(Self { size, table: Mutex::default() })
    }

    /// Returns a slot for a connection from this address, or from a Unix socket. Returns `None` if
    /// all its slots have requests in progress, which takes an eighth of them with vital ones.
    pub(crate) fn take(self: &Arc<Self>, from: Option<IpAddr>) -> Option<(Slot, Eviction)> {
        let (source, mut table) = (from.and_then(source), self.table());
        for scope in Scope::all_of(source) {
            if table.within(scope).count() >= scope.size(self.size) {
                let idle = table.within(scope).filter(|(_, taken)| taken.purpose.is_none());
                let (&oldest, _) = idle.min_by_key(|(_, taken)| taken.idle_since)?;
                table.taken.remove(&oldest);
            }
        }
        table.last_number += 1;
        let (number, (_open, eviction)) = (table.last_number, oneshot::channel());
        let taken = Occupant { source, purpose: None, idle_since: Instant::now(), _open };
        table.taken.insert(number, taken);
        Some((
            Slot { slots: Arc::clone(self), number, source, is_awaiting: Arc::default() },
            eviction,
        ))
    }

    /// Returns half of the slots that the shares leave free for one source.
    pub(crate) const fn half_reserve(&self) -> usize {
        self.size.div_ceil(4 * 8 * 2)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }
}

/// Returns the part of an address that a machine cannot choose, or `None` for this machine. An IPv6
/// machine can use any address in its /64 network.
fn source(from: IpAddr) -> Option<IpAddr> {
    match from.to_canonical() {
        from if from.is_loopback() => None,
        from @ IpAddr::V4(_) => Some(from),
        IpAddr::V6(ip) => Some(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()),
    }
}

impl Table {
    fn within(&self, scope: Scope) -> impl Iterator<Item = (&u64, &Occupant)> {
        self.taken.iter().filter(move |(_, taken)| match scope {
            Scope::Source(source) => taken.source == Some(source),
            Scope::Elsewhere => taken.source.is_some(),
            Scope::All => true,
        })
    }
}

/// Clients that have a limit together.
#[derive(Clone, Copy, Debug)]
enum Scope {
    Source(IpAddr),
    Elsewhere,
    All,
}

impl Scope {
    /// Returns the scopes of a source, the narrowest first.
    fn all_of(source: Option<IpAddr>) -> impl Iterator<Item = Self> {
        source.into_iter().flat_map(|it| [Self::Source(it), Self::Elsewhere]).chain([Self::All])
    }

    const fn size(self, all: usize) -> usize {
        match self {
            Self::Source(_) => all / 4,
            Self::Elsewhere => all / 4 * 3,
            Self::All => all,
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Source(_) => " from this address",
            Self::Elsewhere => " from other machines",
            Self::All => "",
        }
    }
}

/// The slot of one connection. It becomes free when it is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<Slots>,
    number: u64,
    source: Option<IpAddr>,
    /// `true` while the client awaits a response that may take long, so that its silence is expected.
    pub(super) is_awaiting: Arc<AtomicBool>,
}

impl Slot {
    /// Sets the purpose until [`Slot::set_idle`]. Fails and keeps the old one if its share is full.
    pub(crate) fn use_for(&self, purpose: Purpose) -> Result<(), Error> {
        let (mut table, (sixteenths, what)) = (self.slots.table(), purpose.share());
        for scope in Scope::all_of(self.source) {
            let most = scope.size(self.slots.size) * sixteenths / 16;
            let same = table.within(scope).filter(|(_, taken)| taken.purpose == Some(purpose));
            if same.count() >= most {
                let detail = format!(
                    "{most} {what}{} already; try again later, or use another agent",
                    scope.words()
                );
                return Err(Error::new(Code::TooManyRequests, detail));
            }
        }
        // An evicted connection is about to close, so do not start a request on it.
        let closing = || Error::new(Code::TooManyRequests, "too many connections");
        table.taken.get_mut(&self.number).ok_or_else(closing)?.purpose = Some(purpose);
        Ok(())
    }

    pub(crate) fn purpose(&self) -> Option<Purpose> {
        self.slots.table().taken.get(&self.number)?.purpose
    }

    /// Marks the connection as idle.
    pub(crate) fn set_idle(&self) {
        if let Some(taken) = self.slots.table().taken.get_mut(&self.number) {
            (taken.purpose, taken.idle_since) = (None, Instant::now());
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table().taken.remove(&self.number);
    }
}

/// Marks a slot as idle when it is dropped.
pub(crate) struct Busy(pub(crate) Arc<Slot>);

impl Busy {
    /// Uses the slot in the extensions of a request. Fails if the share of the purpose is full.
    pub(crate) fn begin(of: &Extensions, purpose: Purpose) -> Result<Self, Error> {
        let busy = Self(Arc::clone(of.get().expect("each connection has a slot")));
        busy.0.use_for(purpose).map(|()| busy)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.set_idle();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::Purpose::{Brief, LockWait, Query, Read, Vital, Watch, Write};
    use super::*;

    const SIZE: usize = 256;

    fn take(slots: &Arc<Slots>, from: &str) -> (Slot, Eviction) {
        slots.take(Some(from.parse().unwrap())).unwrap()
    }

    fn is_evicted(eviction: &mut Eviction) -> bool {
        eviction.try_recv() == Err(TryRecvError::Closed)
    }

    /// Fills the shares of all limited purposes.
    fn fill(slots: &Arc<Slots>, from: &str) -> Vec<(Slot, Eviction)> {
        let all = |purpose| {
            let taken = std::iter::repeat_with(|| take(slots, from));
            taken.take_while(move |(slot, _)| slot.use_for(purpose).is_ok())
        };
        [Brief, LockWait, Read, Write, Query, Watch].into_iter().flat_map(all).collect()
    }

    #[test]
    fn vital_requests_of_every_source_get_through_when_everything_else_is_full() {
        let slots = Slots::new(SIZE);
        let sources = ["10.0.0.1", "10.0.0.2", "fd00::1", "10.0.0.4", "127.0.0.1"];
        let mut busy = Vec::from(sources.map(|from| fill(&slots, from)));
        assert_eq!(Vec::from_iter(busy.iter().map(Vec::len)), [56, 56, 56, 0, 56]);
        let idle = sources.map(|from| Vec::from_iter((0..SIZE).map(|_| take(&slots, from))));
        assert_eq!(slots.table().taken.len(), SIZE);
        for from in sources.into_iter().chain(["10.0.0.5"]) {
            let (slot, _) = take(&slots, from);
            assert!(slot.use_for(Read).is_err() && slot.use_for(Vital).is_ok(), "{from}");
        }
        assert!(!busy.iter_mut().flatten().any(|(_, eviction)| is_evicted(eviction)));
        drop((busy, idle));
        assert!(slots.table().taken.is_empty());
    }

    #[test]
    fn a_source_replaces_only_its_own_connection_that_has_been_idle_longest() {
        for (one, same, other) in
            [("10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2:1", "fd00:0:0:1::1")]
        {
            let slots = Slots::new(SIZE);
            let mut all = vec![take(&slots, other)];
            all.extend((0..SIZE / 4).map(|_| take(&slots, one)));
            all[1].0.use_for(Watch).unwrap();
            all.push(take(&slots, same));
            let evicted = (0..all.len()).filter(|&place| is_evicted(&mut all[place].1));
            assert_eq!(Vec::from_iter(evicted), [2], "{same}");
            assert!(all[2].0.use_for(Vital).is_err());
        }
    }
}
