//! Decides when the first sync is complete, and tracks the writes that this node knows it lacks.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::Digest;

use super::parent::{BURST, CHECK_PAUSE};
use super::{Machine, SEARCH_PAUSE};
use crate::directory::{Peer, Role, UNREACHABLE, Version};
use crate::links::Sender;

/// The state of a replica's first sync since it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FirstSync {
    /// No peer is known to have more data, but not all have responded. A node without peers stays in
    /// this state.
    Searching,
    /// A peer has data that this node has not received yet.
    Receiving,
    /// The node has pulled from a peer that had synced, or from every reachable peer with the replica.
    Complete,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Syncing {
    is_complete: bool,
    /// `true` if the survey has ended, but a dead peer may still return with the backlog.
    is_stranded: bool,
    has_dead_peers: bool,
    /// The start of the survey of all peers, and the time of its next step.
    survey: Option<(Instant, Instant)>,
    backlog: Option<Backlog>,
}

/// The oldest digest that this node is behind.
#[derive(Clone, Debug)]
struct Backlog {
    digest: Digest,
    /// `None` once that run of the peer is gone.
    holder: Option<Sender>,
    since: Instant,
    /// The time at which the writes count as lost, unless a peer shows them again.
    until: Instant,
}

/// The shortest survey. Newcomers can meet each other before a distant seed responds.
const SHORTEST_SURVEY: Duration = Duration::from_secs(1);
/// The number of checks for a live member that must answer, with or without the replica.
const MAX_CHECKS: u8 = 60;
/// The outage that a first sync outlasts without asking the remaining peers.
const FIRST_MEMORY: Duration = Duration::from_secs(60);
const MEMORY: Duration = Duration::from_secs(30);

impl Machine {
    /// Returns the state of the first sync. It needs [`Machine::enable_transfers`].
    #[must_use]
    pub const fn first_sync(&self) -> FirstSync {
        match (self.syncing.is_complete, &self.syncing.backlog) {
            (true, _) => FirstSync::Complete,
            (false, Some(_)) => FirstSync::Receiving,
            (false, None) => FirstSync::Searching,
        }
    }

    /// Returns the time since which this node has known of writes that it still lacks.
    #[must_use]
    pub fn behind_since(&self) -> Option<Instant> {
        let moving = self.transfers.iter().filter(|it| !it.is_stalled(self.now()));
        moving.map(|it| it.began).chain(self.syncing.backlog.as_ref().map(|it| it.since)).min()
    }

    /// Returns `true` if the first sync has pulled from every reachable peer, and still lacks writes
    /// that it has seen on a peer which is now dead.
    #[must_use]
    pub const fn is_stranded(&self) -> bool {
        self.syncing.is_stranded && matches!(self.first_sync(), FirstSync::Receiving)
    }

    /// Returns a digest that the first sync has not reached yet.
    #[must_use]
    pub fn expected(&self) -> Option<&Digest> {
        self.syncing.backlog.as_ref().filter(|_| !self.is_synced()).map(|backlog| &backlog.digest)
    }

    /// Makes a new machine wait for the result of [`Machine::expected`] from an earlier run.
    pub fn expect(&mut self, digest: Digest) {
        if self.replica.seen().is_behind(&digest) {
            let (since, until) = (self.now(), self.now() + FIRST_MEMORY);
            self.syncing.backlog = Some(Backlog { digest, holder: None, since, until });
        }
    }

    /// Declares whether removed peers may return. An interrupted first sync stays unfinished meanwhile.
    pub fn set_dead_peers(&mut self, exist: bool) {
        if std::mem::replace(&mut self.syncing.has_dead_peers, exist) && !exist && !self.is_synced()
        {
            self.confirm_backlog();
        }
    }

    pub(super) const fn is_synced(&self) -> bool {
        self.syncing.is_complete
    }

    /// Notes a digest that this node is behind.
    pub(super) fn note_backlog(&mut self, sender: Sender, digest: &Digest) {
        if self.replica.seen().count() == 0 {
            // The members with the data may have started last.
            self.syncing.is_complete = false;
            self.directory.entry(sender.0).and_modify(|peer| peer.is_pulled = false);
        }
        let now = self.now();
        let new =
            || Backlog { digest: digest.clone(), holder: Some(sender), since: now, until: now };
        let backlog = self.syncing.backlog.get_or_insert_with(new);
        // Own writes can overtake a mere count.
        if backlog.digest.writers() == 0 {
            (backlog.digest, backlog.holder) = (digest.clone(), Some(sender));
        }
        self.confirm_backlog();
    }

    /// Notes the token of a peer's present run; `None` if the peer is gone.
    pub(super) fn note_run(&mut self, peer: SocketAddr, token: Option<u64>) {
        if let Some(backlog) = &mut self.syncing.backlog {
            backlog.holder.take_if(|holder| holder.0 == peer && Some(holder.1) != token);
        }
    }

    pub(super) fn confirm_backlog(&mut self) {
        let until = self.now() + if self.is_synced() { MEMORY } else { FIRST_MEMORY };
        if let Some(backlog) = &mut self.syncing.backlog {
            (backlog.until, self.syncing.is_stranded) = (until, false);
        }
    }

    /// Returns `true` if the first sync needs a pull from a peer, even if its digest shows nothing new.
    pub(super) fn must_pull(&self, peer: SocketAddr, is_synced: bool) -> bool {
        let is_pulled = self.directory.get(&peer).is_some_and(|peer| peer.is_pulled);
        self.has_transfers && !self.is_synced() && (is_synced || !is_pulled)
    }

    /// Notes that this node has all writes that a peer had at this count.
    pub(super) fn note_pulled(&mut self, peer: SocketAddr, count: u64, is_synced: bool) {
        self.directory.entry(peer).and_modify(|peer| peer.is_pulled = true);
        // Writes that were lost with their only holder must not count as lag for ever.
        let is_lost =
            |it: &mut Backlog| it.holder.is_none() && it.digest.count() <= count && is_synced;
        self.syncing.backlog.take_if(is_lost);
        if is_synced && (count > 0 || self.syncing.backlog.is_none()) {
            self.complete_first_sync();
        }
    }

    fn complete_first_sync(&mut self) {
        if !std::mem::replace(&mut self.syncing.is_complete, true) {
            self.pulls.release(|peer| !self.links.contains(peer));
            self.to_inform.extend(self.links.peers().filter(|_| self.has_chosen_tree));
        }
    }

    /// Asks every peer in turn, until one has synced or none is left.
    pub(super) fn survey(&mut self) {
        let (now, seen) = (self.now(), self.replica.seen());
        let may_return = self.syncing.has_dead_peers && !self.is_synced();
        self.syncing
            .backlog
            .take_if(|it| (now >= it.until && !may_return) || !seen.is_behind(&it.digest));
        if self.survey_deadline().is_none_or(|at| now < at) {
            return;
        }
        // After a full restart, the root's survey spares most of the others theirs.
        let is_root = self.has_chosen_tree && self.parent.is_none();
        let pause = if is_root { 2 * SEARCH_PAUSE } else { CHECK_PAUSE };
        let Some((began, _)) = self.syncing.survey else {
            // The search usually finds a peer that has synced.
            self.syncing.survey = Some((now, now + CHECK_PAUSE));
            return;
        };
        self.syncing.survey = Some((began, now + pause));
        let open = self.listed().filter(|(_, peer)| is_open(peer));
        let mut open = Vec::from_iter(open.map(|(it, peer)| (peer.check_at, self.token(it), it)));
        if open.is_empty() && now.since(began) >= SHORTEST_SURVEY {
            // A node that reaches nobody has pulled nothing, so its survey continues.
            let has_responded = |peer: &Peer| peer.is_pulled || peer.role == Role::Absent;
            let has_company = self.listed().any(|(_, peer)| has_responded(peer));
            self.syncing.is_stranded = self.syncing.backlog.is_some() && has_company;
            if self.syncing.backlog.is_none() {
                self.complete_first_sync();
            }
        }
        open.sort_unstable();
        for (.., peer) in open.into_iter().take_while(|(at, ..)| *at <= Some(now)).take(BURST) {
            self.check(peer);
        }
    }

    fn survey_deadline(&self) -> Option<Instant> {
        let next = self.syncing.survey.map_or(Instant::ORIGIN, |(_, next)| next);
        match &self.syncing.backlog {
            _ if !self.has_transfers || self.is_synced() || self.is_stranded() => None,
            Some(backlog) => Some(next.max(backlog.until)),
            None => (!self.directory.is_empty()).then_some(next),
        }
    }

    pub(super) fn sync_deadline(&self) -> Option<Instant> {
        let expiry = self.syncing.backlog.as_ref().map(|backlog| backlog.until);
        expiry.filter(|&at| at > self.now()).or(self.survey_deadline())
    }
}

/// Returns `true` if the survey still waits for a peer. Older ones are silent without the replica.
fn is_open(peer: &Peer) -> bool {
    let checks = if peer.version == Version::Reporting { MAX_CHECKS } else { UNREACHABLE };
    !peer.is_pulled && peer.role != Role::Absent && peer.unanswered < checks
}
