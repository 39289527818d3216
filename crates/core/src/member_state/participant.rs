//! Reports the metrics of per-member state, and delivers its last changes in a shutdown.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::task::Shared;
use crate::cluster::features::{Delivery, Participant};
use crate::cluster::shutdown::report::Unfinished;
use crate::host::runtime::timeout_at;
use crate::stats::{Kind, Stats};

/// The wait for a reader on a LAN that does not respond at all. It includes the fallback to a stream.
const SILENCE: Duration = Duration::from_secs(2);

impl Participant for Shared {
    fn report(&self, stats: &mut Stats) {
        let (behind, machine) = (self.behind().len(), self.lock());
        let (table, name) = (&machine.table, self.cluster.name());
        let mut gauge = |name, help, it: usize| stats.report(Kind::Gauge, name, help, it as u64);
        let help = "Members whose state is visible, including this one.";
        gauge("member_state_members", help, table.members().count());
        let help = "Live members whose state is missing or stale.";
        gauge("member_state_behind", help, behind);
        let help = "Size of the states of all members, as it counts against their limit.";
        gauge("member_state_bytes", help, table.weight());
        let help = "The share of this member's state in that size.";
        gauge("member_state_own_bytes", help, table.entries(name).map_or(0, |it| it.weight()));
    }

    fn deliver(self: Arc<Self>, end: Instant) -> Option<Delivery> {
        if self.has_stopped() {
            return None;
        }
        self.refresh_all();
        self.lock().begin_delivery(|reader| self.knows_holds(reader));
        self.wake.notify_one();
        Some(Box::pin(async move {
            let mut turns = self.turns.subscribe();
            let readers = self.lacking(|_| true);
            let patience = end.min(Instant::now() + SILENCE + self.cluster.allowance(&readers));
            let all = turns.wait_for(|()| self.lacking(|_| true).is_empty());
            drop(timeout_at(patience, all).await);
            let responding = turns.wait_for(|()| self.lacking(|responds| responds).is_empty());
            drop(timeout_at(end, responding).await);
            let members = self.lacking(|_| true);
            (!members.is_empty()).then_some(Unfinished::MemberState { members })
        }))
    }
}

impl Shared {
    /// Returns the readers that stay and may lack a write. `is_meant` learns whether each one responds.
    fn lacking(&self, is_meant: fn(bool) -> bool) -> Vec<Arc<str>> {
        let stays = |name: &str| self.cluster.member(name).is_some_and(|it| !it.is_leaving());
        let machine = self.lock();
        let readers = machine.undelivered().filter(|&(name, it)| is_meant(it) && stays(name));
        readers.map(|(name, _)| Arc::clone(name)).filter(|_| !self.has_stopped()).collect()
    }
}
