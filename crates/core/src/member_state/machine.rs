//! The protocol, without I/O.
//!
//! An owner notifies each reader until that reader has noted the current version. From then on, the
//! reader is responsible: if the notification lacked the changes, the reader fetches them. A reader
//! always fetches its first copy, so it can discard a state without telling the owner.
//!
//! A departing owner cannot leave a fetch to the reader, so it notifies until the reader has the version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::entries::Changes;
use super::messages::{Delta, Note, Request, SMALL, Stamp, decode_size, encode, encode_size};
use super::table::Table;
use super::versions::Versions;
use super::{Departure, Error, MAX_STATE, MAX_TOTAL, Value};

/// The first pause before a retry, on a LAN. It doubles up to [`LONGEST_RETRY`].
const RETRY: Duration = Duration::from_millis(100);
const LONGEST_RETRY: Duration = Duration::from_secs(5);
/// The pause after a state that did not fit.
const FULL_RETRY: Duration = Duration::from_secs(30);
/// The time for which failed fetches of a first copy are worth waiting for.
const FIRST_COPY: Duration = Duration::from_secs(10);
/// The number of lost notes after which requests accompany them.
const NOTES: u32 = 3;
/// The least time between two notes to a reader, which merges the writes of a busy owner.
const SPACING: Duration = Duration::from_millis(20);
/// The most concurrent fetches. A fetch counts only for [`FETCH_SLOT`] and a few round trips, because its
/// owner may be unreachable.
const FETCHES: usize = 16;
const FETCH_SLOT: Duration = Duration::from_millis(500);
/// The most bytes in concurrent fetches from distant owners, unless there is only one. Many long streams
/// on a slow link starve each other, and a fetch that times out starts again.
const DISTANT_BYTES: usize = 64 << 10;
/// Owners that write concurrently can exceed the total together, so readers accept more.
const HARD_TOTAL: usize = 2 * MAX_TOTAL;
/// A whole state with its lengths is shorter, and replaces any longer delta.
const MAX_DELTA: usize = 4 * MAX_STATE;

pub(super) struct Machine {
    name: Arc<str>,
    run: u64,
    pub(super) table: Table,
    versions: Versions,
    peers: BTreeMap<Arc<str>, Peer>,
    /// The peers that may need a notification or a fetch.
    busy: BTreeSet<Arc<str>>,
    /// The number of peers that were ever added.
    added: u64,
    /// `true` once this node departs.
    is_delivering: bool,
}

/// Another live member that has opened its state.
#[derive(Default)]
struct Peer {
    /// It differs when the same run returns, so that an old response cannot become the first copy.
    id: u64,
    run: u64,
    /// The peer's newest version that this node has heard of.
    wanted: u64,
    fetch: Attempts,
    /// The start of the first fetch, and whether one has failed [`FIRST_COPY`] after that.
    first_fetch: Option<Duration>,
    is_overdue: bool,
    /// The size of the next delta, if the peer has reported it as large; otherwise 0.
    size: usize,
    /// This node's newest version that the peer has noted.
    noted: u64,
    /// The same for the versions that it has fetched too; `None` if it is too old to report them.
    held: Option<u64>,
    /// `true` if it has responded to a notification since the departure began.
    is_responding: bool,
    notification: Attempts,
    last_note: Duration,
}

impl Peer {
    /// Returns the version up to which the peer needs no notification.
    fn confirmed(&self, is_delivering: bool) -> u64 {
        self.held.filter(|_| is_delivering).unwrap_or(self.noted)
    }
}

#[derive(Default)]
struct Attempts {
    count: u32,
    due: Duration,
    /// The start of a request that has not ended.
    running: Option<Duration>,
}

impl Attempts {
    fn back_off(&mut self, from: Duration) {
        self.due = from + (RETRY * (1 << self.count.min(8))).min(LONGEST_RETRY);
        self.count = self.count.saturating_add(1);
    }
}

/// A request, whose end goes to [`Machine::handle_response`].
pub(super) struct Call {
    pub(super) to: Arc<str>,
    pub(super) request: Request,
    peer: u64,
}

#[derive(Default)]
pub(super) struct Output {
    pub(super) notes: Vec<(Arc<str>, Note)>,
    pub(super) calls: Vec<Call>,
    /// The time of the next poll, unless an input comes first.
    pub(super) due: Option<Duration>,
}

impl Output {
    fn wake_at(&mut self, time: Duration) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }
}

impl Machine {
    pub(super) fn new(name: &str, run: u64) -> Self {
        let (mut table, versions) = (Table::default(), Versions::default());
        let stamp = Stamp { run, version: versions.current() };
        table.apply(name, stamp, &Changes::new(), 0).expect("an empty state fits");
        let (peers, busy) = Default::default();
        Self {
            name: name.into(),
            run,
            table,
            versions,
            peers,
            busy,
            added: 0,
            is_delivering: false,
        }
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Arc<str>> {
        self.peers.keys()
    }

    /// Returns the members with changes that this node knows of, but lacks.
    pub(super) fn behind(&self) -> impl Iterator<Item = &Arc<str>> {
        self.busy.iter().filter(|&name| self.peers[name].wanted > self.table.version(name))
    }

    /// Returns `true` if this node waits for the first copy of a member's state.
    pub(super) fn lacks(&self, member: &str) -> bool {
        self.peers.get(member).is_some_and(|peer| !peer.is_overdue)
            && self.table.version(member) == 0
    }

    /// Returns this node's keys with a prefix, as changes that remove them.
    pub(super) fn removals(&self, prefix: &str) -> Changes {
        let own = self.table.entries(&self.name).map(|own| own.list(prefix)).unwrap_or_default();
        own.into_keys().map(|key| (key, None)).collect()
    }

    /// Makes sure from now on that readers have the state. `reports` tells whether one can confirm that.
    pub(super) fn begin_delivery(&mut self, reports: impl Fn(&str) -> bool) {
        self.is_delivering = true;
        for (name, peer) in &mut self.peers {
            peer.held = peer.held.or(reports(name).then_some(0));
            peer.is_responding = false;
            (peer.notification.count, peer.notification.due) = (0, peer.last_note + SPACING);
        }
        self.busy = self.peers.keys().cloned().collect();
    }

    /// Returns the readers that may lack a write, each with `true` if it responds.
    pub(super) fn undelivered(&self) -> impl Iterator<Item = (&Arc<str>, bool)> {
        let (current, has_writes) = (self.versions.current(), self.versions.current() > 1);
        let lacking = self.peers.iter().filter(move |(_, it)| it.confirmed(true) < current);
        lacking.filter(move |_| has_writes).map(|(name, peer)| (name, peer.is_responding))
    }

    pub(super) fn commit(&mut self, mut changes: Changes) -> Result<(), Error> {
        let own = self.table.entries(&self.name).ok_or(Error::Stopped)?;
        changes.retain(|key, value| own.get(key) != value.as_ref());
        if changes.is_empty() {
            return Ok(());
        }
        let stamp = Stamp { run: self.run, version: self.versions.current() + 1 };
        self.table.apply(&self.name, stamp, &changes, MAX_TOTAL)?;
        let own = self.table.entries(&self.name).ok_or(Error::Stopped)?;
        self.versions.commit(changes.into_keys().map(Arc::from), own);
        if self.busy.len() < self.peers.len() {
            self.busy = self.peers.keys().cloned().collect();
        }
        Ok(())
    }

    /// Handles the run of another member, or the reason why it has none.
    pub(super) fn handle_member(&mut self, name: &str, run: Result<u64, Departure>) {
        if name == &*self.name || self.peers.get(name).map(|peer| peer.run) == run.ok() {
            return;
        }
        self.peers.remove(name);
        self.busy.remove(name);
        self.table.remove(name, run.err().unwrap_or(Departure::Restarted));
        if let Ok(run) = run {
            self.added += 1;
            self.peers
                .insert(name.into(), Peer { id: self.added, run, wanted: 1, ..Peer::default() });
            self.busy.insert(name.into());
        }
    }

    /// Returns the note to send back.
    pub(super) fn handle_note(&mut self, from: &str, note: Note) -> Option<Note> {
        match note {
            Note::Changed(stamp, delta) => {
                self.on_changed(from, stamp, &delta);
                let is_held = self.version_of(from, stamp.run) >= stamp.version;
                Some(if is_held { Note::Holds(stamp) } else { Note::Noted(stamp) })
            }
            Note::Noted(stamp) | Note::Holds(stamp) => {
                self.on_noted(from, stamp, matches!(note, Note::Holds(_)));
                None
            }
        }
    }

    pub(super) fn handle_request(&mut self, from: &str, request: Request) -> Option<Bytes> {
        match request {
            Request::Changed(stamp) => {
                self.on_changed(from, stamp, &[]);
                Some(encode(&self.version_of(from, stamp.run)).into())
            }
            Request::FetchIfSmall(stamp) => {
                let delta = self.handle_request(from, Request::Fetch(stamp))?;
                Some(if delta.len() <= SMALL { delta } else { encode_size(delta.len()).into() })
            }
            Request::Fetch(stamp) => {
                let own = self.table.entries(&self.name).filter(|_| stamp.run == self.run)?;
                let delta = self.versions.delta(own, stamp.version, MAX_DELTA);
                delta.or_else(|| self.versions.delta(own, 0, MAX_DELTA))
            }
        }
    }

    /// Handles the end of a call. Fails if the response exceeds a limit.
    pub(super) fn handle_response(
        &mut self,
        now: Duration,
        call: &Call,
        response: Option<&[u8]>,
    ) -> Result<(), Error> {
        let Some(peer) = self.peers.get_mut(&call.to).filter(|peer| peer.id == call.peer) else {
            return Ok(());
        };
        match call.request {
            Request::Changed(stamp) => {
                peer.notification.running = None;
                if let Some(response) = response {
                    let held = postcard::from_bytes::<u64>(response).unwrap_or(0);
                    self.on_noted(&call.to, stamp, held >= stamp.version);
                }
                Ok(())
            }
            Request::Fetch(stamp) | Request::FetchIfSmall(stamp) => {
                let size = response.and_then(decode_size).filter(|_| peer.size == 0);
                peer.size = size.unwrap_or(0).min(MAX_DELTA);
                let merged =
                    merge(&mut self.table, &call.to, stamp.run, response.unwrap_or_default());
                peer.fetch.running = None;
                if self.table.version(&call.to) > stamp.version {
                    peer.fetch = Attempts { due: now, ..Attempts::default() };
                } else if peer.size == 0 {
                    peer.is_overdue = peer.first_fetch.is_some_and(|at| now >= at + FIRST_COPY);
                    peer.fetch.back_off(if merged.is_ok() { now } else { now + FULL_RETRY });
                }
                merged
            }
        }
    }

    fn on_changed(&mut self, from: &str, stamp: Stamp, delta: &[u8]) {
        let Some(peer) = self.peers.get_mut(from).filter(|peer| peer.run == stamp.run) else {
            return;
        };
        peer.wanted = peer.wanted.max(stamp.version);
        if self.table.version(from) > 0 {
            // The fetch that follows a failure reports it.
            let _ = merge(&mut self.table, from, stamp.run, delta);
        }
        if self.table.version(from) < peer.wanted {
            self.busy.insert(from.into());
        }
    }

    /// Returns the version of the copy of this run, or 0.
    fn version_of(&self, member: &str, run: u64) -> u64 {
        let is_known = self.peers.get(member).is_some_and(|peer| peer.run == run);
        if is_known { self.table.version(member) } else { 0 }
    }

    fn on_noted(&mut self, by: &str, stamp: Stamp, is_held: bool) {
        let is_own = stamp.run == self.run && stamp.version <= self.versions.current();
        let Some(peer) = self.peers.get_mut(by).filter(|_| is_own) else { return };
        peer.is_responding = true;
        peer.held = peer.held.max(is_held.then_some(stamp.version));
        if stamp.version > peer.noted {
            peer.noted = stamp.version;
            (peer.notification.count, peer.notification.due) = (0, peer.last_note + SPACING);
        }
    }

    /// Returns what is due. A note has `room` bytes.
    pub(super) fn poll(
        &mut self,
        now: Duration,
        room: usize,
        round_trip: impl Fn(&str) -> Duration,
    ) -> Output {
        self.busy.retain(|name| {
            let peer = &self.peers[name];
            peer.confirmed(self.is_delivering) < self.versions.current()
                || self.table.version(name) < peer.wanted
        });
        let mut output = Output::default();
        self.notify(now, room.saturating_sub(Note::OVERHEAD), &round_trip, &mut output);
        self.fetch(now, &round_trip, &mut output);
        output
    }

    /// Only one note to each reader is in flight, so a slow link slows the notes down.
    fn notify(
        &mut self,
        now: Duration,
        room: usize,
        round_trip: impl Fn(&str) -> Duration,
        output: &mut Output,
    ) {
        let stamp = Stamp { run: self.run, version: self.versions.current() };
        for name in &self.busy {
            let is_behind = |peer: &&mut Peer| peer.confirmed(self.is_delivering) < stamp.version;
            let Some(peer) = self.peers.get_mut(name).filter(is_behind) else { continue };
            let attempts = &mut peer.notification;
            if attempts.due <= now {
                let own = self.table.entries(&self.name).filter(|_| peer.noted > 0);
                let delta = own.and_then(|own| self.versions.delta(own, peer.noted, room));
                output.notes.push((
                    Arc::clone(name),
                    Note::Changed(stamp, delta.unwrap_or_default().into()),
                ));
                if attempts.count >= NOTES && attempts.running.is_none() {
                    attempts.running = Some(now);
                    output.calls.push(Call {
                        to: Arc::clone(name),
                        request: Request::Changed(stamp),
                        peer: peer.id,
                    });
                }
                attempts.back_off(now + round_trip(name) * 3 / 2);
                peer.last_note = now;
            }
            output.wake_at(attempts.due);
        }
    }

    fn fetch(&mut self, now: Duration, round_trip: impl Fn(&str) -> Duration, output: &mut Output) {
        let slot = |name: &str| FETCH_SLOT + 4 * round_trip(name);
        let (mut running, mut bytes, mut due) = (0, 0, Vec::new());
        for name in self.behind() {
            let Peer { fetch, size, run, .. } = &self.peers[name];
            let size = if *size > 0 && !round_trip(name).is_zero() { *size } else { 0 };
            match fetch.running.map(|start| start + slot(name)) {
                Some(end) if now < end => {
                    (running, bytes) = (running + 1, bytes + size);
                    output.wake_at(end);
                }
                Some(_) => bytes += size,
                None if now < fetch.due => output.wake_at(fetch.due),
                None => due.push((fetch.due, run ^ self.run, size, Arc::clone(name))),
            }
        }
        // The longest wait goes first. Each reader breaks ties differently, which spreads the load.
        due.sort_unstable();
        // A fetch that must wait counts too, so that shorter ones cannot overtake it for ever.
        due.retain(|&(_, _, size, _)| {
            bytes = size.saturating_add(bytes);
            size == 0 || bytes <= DISTANT_BYTES.max(size)
        });
        for (.., name) in due.into_iter().take(FETCHES.saturating_sub(running)) {
            let Some(peer) = self.peers.get_mut(&name) else { continue };
            peer.fetch.running = Some(now);
            peer.first_fetch.get_or_insert(now);
            let stamp = Stamp { run: peer.run, version: self.table.version(&name) };
            let is_ready = peer.size > 0 || round_trip(&name).is_zero();
            let request =
                if is_ready { Request::Fetch(stamp) } else { Request::FetchIfSmall(stamp) };
            output.wake_at(now + slot(&name));
            output.calls.push(Call { to: name, request, peer: peer.id });
        }
    }
}

/// Applies an encoded delta, unless it is malformed or does not continue the copy.
fn merge(table: &mut Table, member: &str, run: u64, bytes: &[u8]) -> Result<(), Error> {
    if bytes.len() > MAX_DELTA {
        return Err(Error::StateFull(bytes.len()));
    }
    let Ok(Delta { base, version, changes }) = postcard::from_bytes(bytes) else { return Ok(()) };
    if !(base..version).contains(&table.version(member)) {
        return Ok(());
    }
    let mut all = Changes::new();
    if let Some(replaced) = table.entries(member).filter(|_| base == 0) {
        all.extend(replaced.keys().map(|key| (key.to_owned(), None)));
    }
    all.extend(changes.into_iter().map(|(key, value)| (key.to_owned(), value.map(Value::from))));
    table.apply(member, Stamp { run, version }, &all, HARD_TOTAL)
}

#[cfg(test)]
mod tests;
