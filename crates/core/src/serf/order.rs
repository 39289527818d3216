//! Recognises events that arrive after later ones of the same sender.
//!
//! Stamps decide within one run of both nodes. After a restart of either, the sender is asked
//! once. Wall clocks decide nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::ages::{Ages, has_ended};
use super::wire::Stamp;
use crate::cluster::Cluster;
use crate::disk::batches::BatchFile;
use crate::host::runtime::sleep;
use crate::messaging::dispatch::TIME_LIMIT;

/// The time after which no member or network still tries to deliver an event.
const LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The longest pause between two attempts to save.
const PAUSE: Duration = Duration::from_millis(100);
/// The most senders to remember. The one that was silent for the longest time is forgotten.
const MAX_SENDERS: usize = 16_384;

pub(super) struct Order {
    /// The stamp of the latest batch of each sender, and the time at which it arrived.
    senders: BTreeMap<Arc<str>, (Stamp, Instant)>,
    /// The batches of earlier runs too; `None` without a state folder.
    file: Option<BatchFile>,
    /// The last batch of each sender that is admitted, and not in the file yet.
    unsaved: BTreeMap<Arc<str>, Stamp>,
    ages: Ages,
}

impl Order {
    pub(super) async fn open(cluster: &Cluster) -> Self {
        let file = match cluster.state_file() {
            Some(state) => Some(BatchFile::open(&state.path).await),
            None => None,
        };
        Self { senders: BTreeMap::new(), file, unsaved: BTreeMap::new(), ages: Ages::new(cluster) }
    }

    /// Waits until no later run of this node would admit the same batches. Call it before their events run.
    ///
    /// With a failing disk it ends early once `is_stopping`, because the events would be lost otherwise.
    pub(super) async fn save(&mut self, cluster: &Cluster, is_stopping: impl Fn() -> bool) {
        let Some(file) = &mut self.file else { return };
        let (mut unsaved, end) = (std::mem::take(&mut self.unsaved), Instant::now() + TIME_LIMIT);
        let mut pause = PAUSE / 10;
        // Events must run despite a failing disk, because one of them may repair it. A later run
        // also drops a batch that has ended before its start.
        while !unsaved.is_empty()
            && !file.save(&cluster.node.shared.traffic.tallies).await
            && Instant::now() < end
            && !is_stopping()
        {
            sleep(pause).await;
            pause = PAUSE.min(2 * pause);
            while let Some((from, stamp)) = unsaved.first_key_value()
                && has_ended(cluster, from, *stamp).await
            {
                unsaved.pop_first();
            }
        }
    }

    /// Notes a batch that has arrived at `since` or later. Returns `false` if this node may have run
    /// it, or a later one of the same sender.
    pub(super) async fn admit(
        &mut self,
        cluster: &Cluster,
        from: &Arc<str>,
        stamp: Stamp,
        since: Instant,
    ) -> bool {
        if self.file.as_ref().is_some_and(|file| file.has(stamp.run, stamp.number)) {
            return false;
        }
        let is_next = match self.senders.get(from) {
            Some((last, _)) if last.run == stamp.run => stamp.number > last.number,
            // A sender with a wrong clock and no state may begin with a low incarnation, so that
            // decides only without an answer.
            Some((last, _)) => {
                let is_current = self.ages.is_current(cluster, from, stamp, since).await;
                is_current.unwrap_or(stamp.incarnation >= last.incarnation)
            }
            None if **from == *cluster.name() || cluster.uptime() > LIFETIME => true,
            // An earlier run of this node may have had later events.
            None => self.ages.is_current(cluster, from, stamp, since).await.unwrap_or(true),
        };
        if is_next && self.senders.insert(Arc::clone(from), (stamp, Instant::now())).is_none() {
            self.forget_some(cluster);
        }
        // The batches of this node itself end with its run.
        if let Some(file) = self.file.as_mut().filter(|_| is_next && **from != *cluster.name()) {
            file.add(stamp.run, stamp.number);
            self.unsaved.insert(Arc::clone(from), stamp);
        }
        is_next
    }

    /// Returns `false` if an event without a stamp is late, because its sender has switched to
    /// batches. Agents of mingle 0.2 send nothing else.
    pub(super) fn admits_unstamped(&self, cluster: &Cluster, from: &str) -> bool {
        let has_batches = cluster.member(from).is_some_and(|it| it.versions().dialect() > Some(1));
        !(has_batches && self.senders.contains_key(from))
    }

    fn forget_some(&mut self, cluster: &Cluster) {
        self.senders
            .retain(|name, (_, at)| at.elapsed() < LIFETIME || cluster.member(name).is_some());
        if self.senders.len() > MAX_SENDERS {
            let oldest = self.senders.values().map(|(_, at)| *at).min();
            self.senders.retain(|_, (_, at)| Some(*at) != oldest);
        }
    }
}
