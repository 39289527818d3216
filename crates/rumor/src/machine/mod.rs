//! The state machine, and the messages that it sends by itself.

mod comparing;
mod parent;
mod pauses;
mod pulling;
mod pushing;
mod receiving;
mod storing;
mod syncing;
#[cfg(test)]
mod tests;
mod times;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::{Digest, Id, MAX_WRITERS, Replica, Salvage, Writer, mix};

use self::comparing::Comparison;
use self::pauses::Pauses;
use self::pulling::Nearby;
pub use self::syncing::FirstSync;
use self::syncing::Syncing;
use self::times::Inquiry;
use crate::delivery::Filter;
use crate::directory::{Directory, Rtt, Version, Zone};
use crate::feed::MAX_DELTA;
use crate::journal::Journal;
use crate::links::{Links, PREFIX, Sender};
use crate::message::{Extension, HEAD, Kind, Message, PUSH_HEAD, Report};
use crate::peers::Peers;
use crate::pulls::{Pulls, Via};
use crate::transfers::Transfers;

/// The longest request on a stream, in bytes.
pub const MAX_REQUEST: usize = HEAD + MAX_WRITERS * Digest::BYTES_PER_WRITER;
/// The longest message of an [`Output::Feed`], in bytes.
pub const MAX_PUSH: usize = PUSH_HEAD + PREFIX + MAX_DELTA;

/// A replica, and the protocol that keeps it equal to those of its peers.
///
/// Before each input, set the time with [`Replica::advance`]. After each input or write, and at
/// [`Machine::poll_timeout`], call [`Machine::poll_output`] until it returns `None`.
#[derive(Clone, Debug)]
pub struct Machine {
    replica: Replica,
    filter: Filter,
    journal: Option<Journal>,
    salvage: Salvage,
    /// The outline of the last corrupt file whose writes no peer had.
    loss: Option<Salvage>,
    peers: Peers,
    directory: Directory,
    zone: Zone,
    /// The round trip over all peers.
    rtt: Option<Rtt>,
    pulls: Pulls,
    /// `true` if the driver has called [`Machine::enable_transfers`].
    has_transfers: bool,
    transfers: Transfers,
    nearby: Option<Nearby>,
    syncing: Syncing,
    /// The address of this node, while it pushes along a tree.
    own: Option<SocketAddr>,
    links: Links,
    /// `true` if all peers run mingle 0.5, so that each chooses its parent.
    has_chosen_tree: bool,
    parent: Option<SocketAddr>,
    /// Set while this node is the gateway of its zone.
    remoteness: Option<u16>,
    /// The peers that need a probe to choose their parent.
    to_greet: Vec<SocketAddr>,
    /// The other gateways, and the peers that were bypassed for that role.
    to_revisit: [Vec<SocketAddr>; 2],
    /// `true` if the neighbours in the tree may have changed.
    has_new_tree: bool,
    /// The count up to which writes must be announced despite the tree.
    alarm: Option<u64>,
    /// The number of unsaved writes that were pushed, and the time until which they may wait.
    deferred: Option<(u64, Instant)>,
    inquiry: Inquiry,
    pauses: Pauses,
    comparison: Comparison,
    /// The peers that were left to pull from others, each with the time of its first attempt.
    put_off: BTreeMap<SocketAddr, Instant>,
    /// The key for tokens.
    secret: u64,
    /// The longest packet, in bytes.
    room: usize,
    /// The count of seen writes at the last announcement.
    announced: u64,
    is_listed_by_peers: bool,
    /// `true` from the first packet of a peer.
    has_packets: bool,
    probe_interval: Duration,
    due: Due,
    /// Requests for confirmation that wait for their write to be stored.
    owed: VecDeque<(Sender, Id)>,
    /// The last number of each writer that a peer has confirmed.
    confirmed: BTreeMap<Writer, BTreeMap<SocketAddr, u64>>,
    /// The requests for confirmation that are not sent yet.
    to_ask: BTreeMap<(SocketAddr, Writer), Id>,
    /// The peers that get an announcement at once.
    to_inform: BTreeSet<SocketAddr>,
    outputs: VecDeque<Output>,
    counters: Counters,
}

/// The earliest time for each periodic message.
#[derive(Clone, Debug)]
struct Due {
    announcement: Instant,
    search: Instant,
    probe: Instant,
    stream_probe: Instant,
    greeting: Instant,
    progress: Instant,
    relay: Instant,
    pull: Option<Instant>,
    /// A contact that has not answered its probe, and the time to repeat that.
    retry: Option<(SocketAddr, Instant)>,
}

/// A message that the driver must send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output {
    /// A packet for [`Machine::handle_packet`] of a peer. It may get lost.
    Packet {
        /// The peer.
        to: SocketAddr,
        /// The content.
        bytes: Vec<u8>,
    },
    /// A request on a stream for [`Machine::handle_request`] of a peer. Pass its result to
    /// [`Machine::handle_response`].
    Request {
        /// The peer.
        to: SocketAddr,
        /// The content.
        bytes: Vec<u8>,
    },
    /// An [`Output::Request`] to a peer that can resume its response after an interruption.
    Transfer {
        /// The peer.
        to: SocketAddr,
        /// The content.
        bytes: Vec<u8>,
    },
    /// Ends the request to a peer without a result.
    Cancel {
        /// The peer.
        to: SocketAddr,
    },
    /// A message for [`Machine::handle_packet`] of a peer, on a stream that later ones share. It may
    /// get lost.
    Feed {
        /// The peer.
        to: SocketAddr,
        /// The content.
        bytes: Vec<u8>,
    },
    /// Closes the stream of [`Output::Feed`], because it is stuck.
    EndFeed {
        /// The peer.
        to: SocketAddr,
    },
}

/// Counts what a machine has done since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Bytes sent, without encryption and headers.
    pub bytes_sent: u64,
    /// Requests for missing writes.
    pub pulls: u64,
    /// Deltas received that were not empty.
    pub deltas: u64,
    /// Deltas refused because they exceed the limit by far.
    pub too_large: u64,
    /// Messages refused because they are invalid, or answer nothing that this run has sent.
    pub invalid: u64,
    /// Requests on streams that got no response.
    pub streams_failed: u64,
    /// Requests for confirmation dropped because too many were waiting.
    pub confirmations_dropped: u64,
    /// Entries or messages that were repaired, because a peer had other writes under the same numbers.
    pub repairs: u64,
}

/// The number of writers that an announcement lists.
const LISTED: usize = 4;
/// The pause after an announcement. Writes in that time are announced together.
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_millis(10);
/// The shortest pause between the steps of the search among new peers.
const SEARCH_PAUSE: Duration = Duration::from_millis(20);
/// The probe interval after a change. It doubles up to [`IDLE`].
const BUSY: Duration = Duration::from_millis(100);
const IDLE: Duration = Duration::from_secs(2);
/// The pause before a probe without an answer is repeated, besides the round trip.
const RETRY: Duration = Duration::from_millis(300);
/// The time without any packet after which a probe uses a stream, in case packets are blocked.
const SILENCE: Duration = Duration::from_secs(10);

/// Returns the number of writers that a message of this many bytes can list.
const fn writers_in(room: usize) -> usize {
    (room - HEAD) / Digest::BYTES_PER_WRITER
}

impl Machine {
    /// Creates a machine without peers and without a file. `secret` must be random, new in each run,
    /// and unrelated to the replica's seed. Packets have at most `room` bytes, or 128 if that is more.
    #[must_use]
    pub fn new(replica: Replica, secret: u64, room: usize) -> Self {
        let now = replica.now().instant;
        Self {
            replica,
            filter: Filter::default(),
            journal: None,
            salvage: Salvage::default(),
            loss: None,
            peers: Peers::new(mix(secret)),
            directory: Directory::new(),
            zone: Zone::default(),
            rtt: None,
            pulls: Pulls::default(),
            has_transfers: false,
            transfers: Transfers::default(),
            nearby: None,
            syncing: Syncing::default(),
            own: None,
            links: Links::default(),
            has_chosen_tree: false,
            parent: None,
            remoteness: None,
            to_greet: Vec::new(),
            to_revisit: Default::default(),
            has_new_tree: false,
            alarm: None,
            deferred: None,
            inquiry: Inquiry::default(),
            pauses: Pauses::default(),
            comparison: Comparison::default(),
            put_off: BTreeMap::new(),
            secret,
            room: room.max(128),
            announced: 0,
            is_listed_by_peers: false,
            has_packets: false,
            probe_interval: BUSY,
            due: Due {
                announcement: now,
                search: now,
                probe: now,
                stream_probe: now + SILENCE,
                greeting: now,
                progress: now,
                relay: now,
                pull: None,
                retry: None,
            },
            owed: VecDeque::new(),
            confirmed: BTreeMap::new(),
            to_ask: BTreeMap::new(),
            to_inform: BTreeSet::new(),
            outputs: VecDeque::new(),
            counters: Counters::default(),
        }
    }

    /// Returns the replica.
    #[must_use]
    pub const fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Returns the replica, to write to it or to set its time.
    pub const fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    /// Returns the counters.
    #[must_use]
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    /// Declares that all peers list this node too, as members of a cluster do. The machine then
    /// sends no periodic probes before the first write.
    pub const fn assume_listed(&mut self) {
        self.is_listed_by_peers = true;
    }

    /// Enables the protocol of mingle 0.5. The driver must then carry out all kinds of [`Output`], and
    /// call [`Machine::handle_progress`]. A request replaces the running one to the same peer.
    pub const fn enable_transfers(&mut self) {
        self.has_transfers = true;
    }

    /// Lists a peer that may have the same replica.
    pub fn add_peer(&mut self, peer: SocketAddr) {
        self.list(peer, Version::Extended, Zone::default());
    }

    /// Lists a peer that is known to run mingle 0.2, so that it receives nothing new.
    pub fn add_old_peer(&mut self, peer: SocketAddr) {
        self.list(peer, Version::Plain, Zone::default());
    }

    /// Lists a peer that is known to [enable transfers](Machine::enable_transfers), or changes its zone.
    pub fn add_peer_in_zone(&mut self, peer: SocketAddr, zone: Option<&str>) {
        self.list(peer, Version::Reporting, Zone::named(zone));
    }

    /// Declares whether a listed peer compares content, which came with mingle 0.6.
    pub fn set_comparing(&mut self, peer: SocketAddr, compares: bool) {
        self.directory.entry(peer).and_modify(|peer| peer.compares = compares);
    }

    fn list(&mut self, address: SocketAddr, version: Version, zone: Zone) {
        let peer = self.directory.entry(address).or_default();
        self.has_new_tree |=
            self.peers.add(address) || (peer.version, peer.zone) != (version, zone);
        (peer.version, peer.zone) = (version, zone);
        self.transfers.get_mut(address).into_iter().for_each(|it| it.is_orphaned = false);
    }

    fn version(&self, peer: SocketAddr) -> Version {
        self.directory.get(&peer).map(|peer| peer.version).unwrap_or_default()
    }

    fn is_reporting(&self, peer: SocketAddr) -> bool {
        self.has_transfers && self.version(peer) == Version::Reporting
    }

    /// Removes a peer from the list. It is still answered if it sends something.
    pub fn remove_peer(&mut self, peer: SocketAddr) {
        self.peers.remove(peer);
        self.has_new_tree = true;
        self.directory.remove(&peer);
        self.pulls.take(peer);
        self.transfers.get_mut(peer).into_iter().for_each(|it| it.is_orphaned = true);
        self.note_run(peer, None);
        for holders in self.confirmed.values_mut() {
            holders.remove(&peer);
        }
    }

    /// Returns up to 64 peers that take part and answer, the latest sender first.
    pub fn contacts(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers.answering()
    }

    /// Returns `true` if a peer answers, none has more writes, and no pull is running or waiting.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.peers.most_writes().is_some_and(|most| most <= self.replica.seen().count())
            && !self.is_pulling()
            && !self.is_behind_for_size()
    }

    fn is_pulling(&self) -> bool {
        !self.pulls.is_idle() || !self.transfers.is_empty()
    }

    /// Returns `true` while a peer that answers has writes which were refused as too large.
    #[must_use]
    pub fn is_behind_for_size(&self) -> bool {
        self.pulls.refused_writes().is_some_and(|writes| self.peers.most_writes() >= Some(writes))
    }

    /// Returns the next message to send.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            self.pauses.note_running(self.now(), self.must_probe());
            self.start_audit();
            self.end_doubts();
            self.push();
            self.tend_tree();
            self.survey();
            self.ask();
            self.pull();
            self.announce();
            self.search();
            self.probe();
            self.retry();
        }
        self.outputs.pop_front()
    }

    /// Returns the time at which there may be new outputs, saves or expired items.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let waiting = self.outputs.len() + self.to_ask.len() + self.to_inform.len();
        let deadlines = [
            (waiting > 0 || (self.has_new_tree && self.own.is_some())).then_some(Instant::ORIGIN),
            self.links.deadline(self.replica.seen().count()),
            self.deferred.map(|(_, until)| until).filter(|&until| until > self.now()),
            self.has_news().then_some(self.due.announcement),
            self.peers.has_new().then_some(self.due.search),
            self.must_probe().then_some(self.due.probe),
            self.due.retry.map(|(_, at)| at),
            self.pulls.deadline(),
            self.due.pull,
            self.tree_deadline(),
            self.sync_deadline(),
            self.pauses.deadline().filter(|&at| at > self.now()),
            self.replica.next_expiry(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns `true` if there is something to announce.
    fn has_news(&self) -> bool {
        let count = self.replica.seen().count();
        // An alarm of a peer waits for the pull that it has caused.
        let is_due = |alarm| alarm <= count || !self.is_pulling();
        self.announced < count && (self.own.is_none() || self.alarm.is_some_and(is_due))
    }

    /// Returns `false` if the replica is unused, and peers can announce the first write to it. It
    /// then causes no traffic.
    const fn must_probe(&self) -> bool {
        self.replica.seen().count() > 0
            || !self.is_listed_by_peers
            || !self.has_packets
            || matches!(self.first_sync(), FirstSync::Receiving)
    }

    const fn now(&self) -> Instant {
        self.replica.now().instant
    }

    fn announce(&mut self) {
        let now = self.now();
        if !self.has_news() || now < self.due.announcement {
            return;
        }
        self.announced = self.replica.seen().count();
        self.due.announcement = now + ANNOUNCEMENT_PAUSE;
        (self.probe_interval, self.due.probe) = (BUSY, self.due.probe.min(now + BUSY));
        // An alarm keeps the count of its origin, so that later writes do not keep it alive.
        let alarm = self.alarm.take().filter(|_| self.own.is_some());
        let kind = alarm.map_or(Kind::News, |count| Kind::Alarm(count.min(self.announced)));
        for peer in self.peers.audience() {
            self.send((peer, 0), LISTED, kind);
        }
    }

    fn search(&mut self) {
        if self.peers.has_new() && self.now() >= self.due.search {
            // Without this wait for the answers, the search would probe all members if they are slow.
            self.due.search =
                self.now() + SEARCH_PAUSE.max(self.rtt.map_or(Duration::ZERO, |it| it.mean * 2));
            for peer in self.peers.take_new() {
                self.send_probe(peer);
            }
        }
    }

    fn probe(&mut self) {
        let now = self.now();
        if !self.must_probe() || now < self.due.probe {
            return;
        }
        self.inquiry.begin(&self.replica);
        // Contacts certainly take part, but only the list leads to the other side of a partition.
        let targets = if self.probe_interval < IDLE {
            [self.peers.any_listed(), self.peers.contact_to_probe()]
        } else if self.peers.below(2) == 0 {
            [self.peers.any_listed(), None]
        } else {
            [self.peers.contact_to_probe().or_else(|| self.peers.any_listed()), None]
        };
        for peer in targets.into_iter().flatten() {
            self.send_probe(peer);
            if self.expect_answer(peer) {
                self.peers.note_probe();
            }
        }
        if self.remoteness.is_some() {
            self.revisit();
        }
        self.probe_interval = (self.probe_interval * 2).min(IDLE);
        self.due.probe = now + self.probe_interval;
        if let Some(to) =
            targets[0].filter(|_| now >= self.due.stream_probe && self.transfers.is_empty())
        {
            self.due.stream_probe = now + SILENCE;
            let bytes = self.encode_probe(to, Via::Stream);
            self.outputs.push_back(Output::Request { to, bytes });
        }
    }

    /// Returns `true` if the probe is repeated unless it gets an answer.
    fn expect_answer(&mut self, peer: SocketAddr) -> bool {
        let is_expected = self.due.retry.is_none() && self.peers.may_retry(peer);
        if is_expected {
            self.due.retry = Some((peer, self.now() + RETRY + self.distances().timeout(peer)));
        }
        is_expected
    }

    /// Repeats a probe, so that the writes of a short outage spread as soon as it ends.
    fn retry(&mut self) {
        let now = self.now();
        if let Some((peer, _)) = self.due.retry.take_if(|(_, at)| *at <= now)
            && self.peers.may_retry(peer)
        {
            self.peers.note_retry(peer);
            self.send_probe(peer);
            self.expect_answer(peer);
        }
    }

    const fn new_probe(&self) -> Kind<'static> {
        Kind::Probe(self.now().as_nanos() / 1000)
    }

    /// Sends a packet whose digest lists this many writers.
    fn send(&mut self, to: Sender, listed: usize, kind: Kind<'_>) {
        let bytes = self.encode(to, self.replica.seen().digest(listed), kind);
        self.outputs.push_back(Output::Packet { to: to.0, bytes });
    }

    fn encode(&mut self, to: Sender, digest: Digest, kind: Kind<'_>) -> Vec<u8> {
        let message = self.message(to, digest, kind);
        self.count_sent(message.encode(0))
    }

    fn message<'a>(&self, (peer, echo): Sender, digest: Digest, kind: Kind<'a>) -> Message<'a> {
        let (wall, token) = (self.replica.now().wall, self.token(peer));
        let is_extended = !matches!(kind, Kind::Delta(_)) && self.version(peer) != Version::Plain;
        // Outside a cluster, only the report itself shows a peer's version.
        let reports = self.is_reporting(peer) || (self.has_transfers && !self.is_listed_by_peers);
        let report = reports.then(|| Report {
            is_synced: self.is_synced(),
            is_child: self.parent == Some(peer),
            remoteness: self.remoteness.filter(|_| matches!(kind, Kind::Probe(_) | Kind::Reply(_))),
            acknowledged: (kind == Kind::Offer && self.has_chosen_tree)
                .then(|| self.links.acknowledged(peer).unwrap_or(0)),
            content: None,
        });
        let extension = Extension { size: self.replica.stored_bytes() as u64, times: &[], report };
        Message { wall, token, echo, digest, kind, extension: is_extended.then_some(extension) }
    }

    const fn count_sent(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        self.counters.bytes_sent += bytes.len() as u64;
        bytes
    }

    /// Returns a number that only the receiver of this run's packets to that address knows.
    fn token(&self, peer: SocketAddr) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.secret, peer).hash(&mut hasher);
        hasher.finish()
    }
}
