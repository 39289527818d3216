//! Finds members that hold the writes which must outlive this node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::Machine;

use super::core::{FIRST_RETRY, LONGEST_RETRY};
use super::{Core, Id};
use crate::history::member::Member;
use crate::host::runtime::timeout;
use crate::sync::lock;

pub(crate) struct LastWrites {
    core: Arc<Core>,
    /// The last write of each writer.
    ids: Vec<Id>,
    /// `true` if this node has made any of the writes, in this run or in one that left them in the file.
    pub(crate) has_own: bool,
    pause: Duration,
    rounds: usize,
}

/// Selects the members that can take the writes over.
type Filter<'a> = &'a (dyn Fn(&Member) -> bool + Sync);

/// The most members that are asked in one round, and the most writes for each.
const MAX_ASKED: usize = 4;
const MAX_IDS: usize = 64;

impl LastWrites {
    /// Returns the writes so far of this node and of `others`; `None` without any, or if the replica is closed.
    pub(crate) fn of(core: &Arc<Core>, own: &str, others: &BTreeSet<Arc<str>>) -> Option<Self> {
        let state = core.lock_open()?;
        let replica = state.machine.replica();
        let all = || replica.seen().since(0).map(|(_, id)| id);
        let author = |id: &Id| replica.origin(id.writer).map(|origin| &*origin.node);
        let mut ids = BTreeSet::from_iter(replica.last_writes());
        if core.file.is_some() {
            ids.extend(all().filter(|id| author(id) == Some(own)));
        }
        let has_own = !ids.is_empty();
        ids.extend(all().filter(|id| author(id).is_some_and(|name| others.contains(name))));
        let (core, ids) = (Arc::clone(core), Vec::from_iter(ids));
        (!ids.is_empty()).then_some(Self { core, ids, has_own, pause: FIRST_RETRY, rounds: 0 })
    }

    pub(crate) fn has_file(&self) -> bool {
        self.core.file.is_some()
    }

    /// Waits until this node's writes are in its file, if it has one. Returns `false` if the disk fails.
    pub(crate) async fn stored(&self) -> bool {
        // The writes of other members are saved lazily, and at the latest when the node stops.
        let own = Vec::from_iter(self.core.lock().machine.replica().last_writes());
        for id in own {
            if self.core.stored(id).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Returns the time within which a member that has the replica would respond.
    pub(crate) fn search_time(&self) -> Duration {
        self.core.handover_time()
    }

    /// Returns `true` if a selected member has the replica open, and responds.
    pub(crate) fn has_taker(&self, filter: Filter<'_>) -> bool {
        !self.select(self.core.lock().machine.contacts(), filter).is_empty()
    }

    /// Asks for confirmations once. Returns the selected members that have all the writes. The list is
    /// empty if it is time to ask again. Returns `None` if the replica is closed.
    pub(crate) async fn request_holders(&mut self, filter: Filter<'_>) -> Option<Vec<Arc<Member>>> {
        let round_trip = self.ask(filter);
        let found = self.core.until(|state| {
            let mut peers = Vec::from_iter(state.machine.holders(self.ids[0]));
            peers.retain(|&peer| self.unconfirmed(&state.machine, peer).next().is_none());
            Some(self.select(peers.into_iter(), filter)).filter(|holders| !holders.is_empty())
        });
        let holders = timeout(self.pause.max(round_trip), found).await;
        (self.pause, self.rounds) = (LONGEST_RETRY.min(2 * self.pause), self.rounds + 1);
        holders.unwrap_or(Some(Vec::new()))
    }

    /// Returns the round trip to the nearest peer.
    fn ask(&self, filter: Filter<'_>) -> Duration {
        let machine = &mut self.core.lock().machine;
        let mut members = self.select(machine.contacts(), filter);
        if members.is_empty() {
            // All recent contacts may be leaving too, so the other members take turns.
            members.extend(lock(&self.core.listed).values().filter(|it| filter(it)).cloned());
            let start = (self.rounds * MAX_ASKED).checked_rem(members.len()).unwrap_or(0);
            members.rotate_left(start);
        }
        for peer in members.iter().take(MAX_ASKED).map(|member| member.address()) {
            for id in Vec::from_iter(self.unconfirmed(machine, peer).take(MAX_IDS)) {
                machine.announce_to(peer);
                machine.request_confirmation(peer, id);
            }
        }
        self.core.outputs.notify_one();
        machine.round_trip()
    }

    fn unconfirmed(&self, machine: &Machine, peer: SocketAddr) -> impl Iterator<Item = Id> {
        self.ids.iter().copied().filter(move |&id| !machine.holders(id).any(|it| it == peer))
    }

    fn select(
        &self,
        peers: impl Iterator<Item = SocketAddr>,
        filter: Filter<'_>,
    ) -> Vec<Arc<Member>> {
        let listed = lock(&self.core.listed);
        peers.filter_map(|peer| listed.get(&peer)).filter(|it| filter(it)).cloned().collect()
    }
}
