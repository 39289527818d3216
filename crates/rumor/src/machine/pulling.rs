//! Starts pulls, and lets one node download for all that share its link.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::Digest;

use super::{Machine, Output, writers_in};
use crate::directory::{Distances, Role, Version};
use crate::message::Kind;
use crate::pulls::{Source, Via};
use crate::transfers::{Progress, STALL, Terms, Transfer};

/// The download of a peer on this node's side of a slow link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Nearby {
    peer: SocketAddr,
    progress: Progress,
    until: Instant,
}

/// The pause between two looks at running and blocked transfers.
const TICK: Duration = Duration::from_millis(250);
/// The longest pause between two reports of a download.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The time without such a report after which others take over.
const TAKEOVER: Duration = Duration::from_secs(3);
/// The time that a new node gives its own zone to offer the data.
const HEAD_START: Duration = Duration::from_millis(250);

impl Machine {
    /// Reports how much of the response to an [`Output::Request`] or [`Output::Transfer`] has arrived.
    pub fn handle_progress(&mut self, from: SocketAddr, received: u64, total: Option<u64>) {
        self.transfers.advance(from, Progress { received, total }, self.now());
    }

    /// Returns the progress of this node's largest download, or of the nearby one that it waits for.
    #[must_use]
    pub fn progress(&self) -> Option<Progress> {
        let own = self.transfers.iter().filter(|it| it.answered.is_some()).map(|it| it.progress);
        let nearby = self.nearby().filter(|_| self.behind_since().is_some());
        own.max_by_key(|it| it.received).or(nearby.map(|it| it.progress))
    }

    /// Returns the round-trip time to the nearest peer that has the replica; zero if none is known.
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        self.contacts().map(|peer| self.distances().round_trip(peer)).min().unwrap_or_default()
    }

    pub(super) const fn distances(&self) -> Distances<'_> {
        Distances { directory: &self.directory, own: self.zone, usual: self.rtt }
    }

    fn nearby(&self) -> Option<Nearby> {
        self.nearby.filter(|nearby| self.now() < nearby.until)
    }

    /// Queues a pull after a message of this kind. It waits while the tree should bring the writes.
    pub(super) fn offer(&mut self, mut source: Source, kind: Kind<'_>) {
        let (now, peer) = (self.now(), source.peer);
        if self.has_chosen_tree {
            let is_from_tree = kind == Kind::Offer && self.links.contains(peer);
            if self.is_synced() && matches!(kind, Kind::Probe(_) | Kind::Reply(_)) {
                source.ready = now + 4 * self.distances().round_trip(peer);
            }
            source.stream_ready = source.ready;
            if self.distances().is_in_other_zone(peer) {
                source.is_branch = is_from_tree && self.is_synced();
                if !self.is_synced() && self.remoteness.is_some() {
                    source.stream_ready = now + HEAD_START;
                } else if !is_from_tree {
                    source.stream_ready = self.takeover_time(peer);
                }
            }
        }
        self.pulls.offer(source, now);
    }

    /// Returns the time at which this node bypasses the tree. It differs between the nodes of a zone.
    fn takeover_time(&self, source: SocketAddr) -> Instant {
        let jitter = Duration::from_millis(self.secret % 2000);
        self.now() + TAKEOVER + jitter + 8 * self.distances().round_trip(source)
    }

    pub(super) fn pull(&mut self) {
        let now = self.now();
        self.transfers.judge(now);
        self.transfers.drop_obsolete(self.replica.seen(), now);
        if !self.has_transfers {
            // This driver reports no progress. A late response still counts.
            self.transfers.cancel(|it| now.since(it.began) >= STALL);
            self.transfers.cancelled.clear();
        }
        self.send_cancellations();
        self.pulls.update(&self.replica, writers_in(self.room));
        if let Some((peer, terms)) = self.next_pull()
            && let Some(source) = self.pulls.take(peer)
        {
            self.start_pull(source, terms);
        }
        self.report_progress();
        let next =
            self.pulls.waiting().map(Source::due).map(|at| if at > now { at } else { now + TICK });
        self.due.pull = next.chain((!self.transfers.is_empty()).then(|| now + TICK)).min();
    }

    pub(super) fn send_cancellations(&mut self) {
        self.outputs.extend(self.transfers.cancelled.drain(..).map(|to| Output::Cancel { to }));
    }

    /// Returns the nearest peer that may be asked now. Waiting makes up for distance, so a peer whose
    /// digests lie cannot starve the others.
    fn next_pull(&self) -> Option<(SocketAddr, Terms)> {
        let distances = self.distances();
        let turn = |source: &Source| {
            let zone = HEAD_START * u32::from(distances.is_in_other_zone(source.peer));
            source.since + zone + 4 * distances.round_trip(source.peer)
        };
        let allowed = self.pulls.waiting().filter_map(|it| Some((it, self.terms_for(it)?)));
        allowed.min_by_key(|(source, _)| turn(source)).map(|(source, terms)| (source.peer, terms))
    }

    fn terms_for(&self, source: &Source) -> Option<Terms> {
        let (now, peer, distances) = (self.now(), source.peer, self.distances());
        if now < source.due() || self.transfers.get(peer).is_some() || self.pauses.is_in_doubt() {
            return None;
        }
        if source.via == Via::Packet {
            // A transfer that has just begun is probably short, and brings the same writes.
            let is_free = self.pulls.deadline().is_none()
                && self.transfers.iter().all(|it| now.since(it.began) >= TICK);
            return is_free.then(Terms::default);
        }
        if self.nearby().is_some_and(|nearby| distances.is_closer(nearby.peer, peer)) {
            return None;
        }
        let surplus = source.size.unwrap_or(0).saturating_sub(self.replica.stored_bytes() as u64);
        // Older peers do not understand a limit.
        let size = if self.is_reporting(peer) { surplus.max(source.exceeds) } else { u64::MAX };
        self.transfers.admit(source, size, distances, now)
    }

    pub(super) fn start_pull(&mut self, mut source: Source, terms: Terms) {
        let (seen, now, to) = (self.replica.seen(), self.now(), source.peer);
        let digest = match source.must_list {
            _ if source.is_audit && self.pauses.is_in_doubt() => self.replica.trusted_digest(),
            _ if source.is_audit => Digest::default(),
            None => seen.digest_for(&source.digest, writers_in(self.room)),
            Some(most) if most < seen.writers() => seen.full_digest_for(&source.digest, most),
            Some(_) => seen.whole_digest(),
        };
        self.counters.pulls += 1;
        let kind = terms.limit.map_or(Kind::Pull, Kind::PullUpTo);
        let bytes = self.encode((to, source.token), digest, kind);
        if source.via == Via::Packet {
            self.outputs.push_back(Output::Packet { to, bytes });
            let timeout = self.distances().timeout(to);
            return self.pulls.start(source, now, timeout);
        }
        self.outputs.push_back(match self.is_reporting(to) {
            true => Output::Transfer { to, bytes },
            false => Output::Request { to, bytes },
        });
        self.measure(to);
        source.tries += 1;
        self.transfers.start(source, terms, self.distances().round_trip(to), now);
    }

    /// Probes a peer whose distance is unknown.
    pub(super) fn measure(&mut self, peer: SocketAddr) {
        if self.has_transfers && self.distances().measured(peer).is_none() {
            self.send_probe(peer);
        }
    }

    /// Asks nearby peers to wait for this node's download, as long as that moves.
    fn report_progress(&mut self) {
        let (now, distances) = (self.now(), self.distances());
        let is_worth_waiting_for = |it: &&Transfer| {
            let crosses_zones = distances.is_in_other_zone(it.source.peer);
            (it.progress.received > 0 && now.since(it.began) >= TICK && !it.is_stalled(now))
                && (crosses_zones || it.is_shared || it.is_lengthy(now))
        };
        let found = self.transfers.iter().find(is_worth_waiting_for).map(|it| it.source.peer);
        let Some(source) = found.filter(|_| now >= self.due.progress) else { return };
        let Some(transfer) = self.transfers.get_mut(source) else { return };
        transfer.is_shared = true;
        self.due.progress = now + (now.since(transfer.began) / 2).min(HEARTBEAT);
        let progress = transfer.progress;
        self.confirm_backlog();
        self.ask_to_wait(source, Kind::Fetching(progress));
        if !self.distances().is_in_other_zone(source) {
            // Only round trips show who shares the link, and a full queue drops probes.
            Vec::from_iter(self.contacts().chain([source]))
                .into_iter()
                .for_each(|it| self.measure(it));
        }
    }

    /// Sends a message to the peers that would otherwise pull across the link to `source` too.
    fn ask_to_wait(&mut self, source: SocketAddr, kind: Kind<'_>) {
        for peer in self.closer_than(source) {
            self.send((peer, 0), 0, kind);
        }
        let children = self.children().filter(|&it| self.distances().is_in_other_zone(it));
        for child in Vec::from_iter(children.filter(|&child| child != source)) {
            self.send((child, 0), 0, Kind::Coming);
        }
    }

    fn closer_than(&self, source: SocketAddr) -> Vec<SocketAddr> {
        let all = self.directory.iter();
        let takers =
            all.filter(|(_, it)| it.version == Version::Reporting && it.role != Role::Absent);
        takers.map(|(&peer, _)| peer).filter(|&it| self.distances().is_closer(it, source)).collect()
    }

    pub(super) fn on_fetching(&mut self, peer: SocketAddr, progress: Progress) {
        self.nearby = Some(Nearby { peer, progress, until: self.now() + TAKEOVER });
        self.confirm_backlog();
        self.postpone_takeover();
        self.measure(peer);
        // Progress only grows, so two nodes cannot both find that the other one is ahead.
        let distances = Distances { directory: &self.directory, own: self.zone, usual: self.rtt };
        self.transfers.cancel(|own| {
            let totals = own.progress.total.zip(progress.total);
            distances.is_closer(peer, own.source.peer)
                && own.progress.received < progress.received
                && totals.is_none_or(|(own, other)| own / 2 <= other)
        });
    }

    /// Handles the news that a zone above this one is still downloading.
    pub(super) fn on_coming(&mut self, peer: SocketAddr) {
        self.postpone_takeover();
        let is_from_above = self.parent == Some(peer) && self.distances().is_in_other_zone(peer);
        if is_from_above && self.now() >= self.due.relay {
            self.due.relay = self.now() + TICK;
            self.ask_to_wait(peer, Kind::Coming);
        }
    }

    fn postpone_takeover(&mut self) {
        let peers = self.pulls.waiting().map(|source| source.peer);
        let detours = peers.filter(|&it| self.distances().is_in_other_zone(it));
        for peer in Vec::from_iter(detours) {
            let may_wait = |source: &Source| !source.is_needed || !self.links.contains(peer);
            if self.pulls.waiting().any(|source| source.peer == peer && may_wait(source)) {
                self.pulls.postpone(peer, self.takeover_time(peer));
            }
        }
    }

    /// Handles a transfer whose delta has been merged.
    pub(super) fn on_transferred(&mut self, transfer: &Transfer) {
        let awaited = self.transfers.iter().chain([transfer]).filter(|it| it.is_shared);
        let awaited = Vec::from_iter(awaited.map(|it| it.source.peer));
        self.transfers.supersede(transfer, self.replica.seen(), self.now());
        // Nearby peers may wait for a transfer that this one has replaced.
        for source in awaited {
            let tree_informs = self.has_chosen_tree && self.distances().is_in_other_zone(source);
            if self.transfers.get(source).is_none() && !tree_informs {
                self.to_inform.extend(self.closer_than(source));
            }
        }
    }
}
