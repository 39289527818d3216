//! Finds the largest users of the replicas that are near a limit.
//!
//! That takes a look at every item, so a result is reused, and a scan holds the replica's lock for only
//! one page at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use mingle::Cluster;
use mingle::replication::{Fault, Id, Status};
use mingle::sync::lock;
use tokio::task::spawn_blocking;

use crate::api::prefix_of;
use crate::output::{cell, without_end};

/// The number of items or writers that a scan reads at once.
const PAGE: usize = 2048;
/// A result is reused for this many times the duration of its scan, which limits the CPU time to 1 %.
const REUSE: u32 = 100;
/// The longest name in a finding, whose text is limited.
const MAX_COLUMNS: usize = 80;

/// The last scan of each replica that is near a limit.
#[derive(Default)]
pub struct Usage {
    scans: Arc<Mutex<BTreeMap<String, Scan>>>,
    scanning: Arc<tokio::sync::Mutex<()>>,
}

struct Scan {
    largest: Largest,
    /// The writes and the bytes of the replica before the scan.
    version: (u64, usize),
    fresh_until: Instant,
}

/// Each user is printable text with its share, such as `web/ (97 %)`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Largest {
    /// The prefix of keys, or the name of messages, with the most bytes.
    pub(super) group: Option<String>,
    /// The member that has written the most bytes.
    pub(super) writer: Option<String>,
    /// The member that has used the most writer IDs.
    pub(super) of_ids: Option<String>,
}

pub(super) const fn is_nearly_full(status: &Status) -> bool {
    status.bytes > status.limit / 10 * 9
}

impl Usage {
    pub(super) fn of(&self, status: &Status) -> Largest {
        lock(&self.scans).get(&status.name).map(|scan| scan.largest.clone()).unwrap_or_default()
    }

    /// Scans the replicas that need it.
    pub(super) async fn refresh(&self, cluster: &Cluster) {
        let turn = Arc::clone(&self.scanning).lock_owned().await;
        let mut due = cluster.replicas();
        due.retain(|status| is_nearly_full(status) || status.warning(Fault::Writers).is_some());
        lock(&self.scans).retain(|name, _| due.iter().any(|status| status.name == *name));
        due.retain(|status| {
            lock(&self.scans).get(&status.name).is_none_or(|scan| {
                scan.version != (status.writes, status.bytes) && scan.fresh_until <= Instant::now()
            })
        });
        if due.is_empty() {
            return;
        }
        let (cluster, scans) = (cluster.clone(), Arc::clone(&self.scans));
        // The thread has the turn and stores the results, because the caller may stop waiting.
        let scanning = spawn_blocking(move || {
            for Status { name, writes, bytes, .. } in due {
                let began = Instant::now();
                let largest = scan(&cluster, &name).unwrap_or_default();
                let fresh_until = began + REUSE * began.elapsed();
                lock(&scans).insert(name, Scan { largest, version: (writes, bytes), fresh_until });
            }
            drop(turn);
        });
        // This fails only while the process ends.
        let _ = scanning.await;
    }
}

#[derive(Default)]
struct Tally(BTreeMap<String, u64>);

impl Tally {
    fn add(&mut self, name: &str, amount: usize) {
        match self.0.get_mut(name) {
            Some(sum) => *sum += amount as u64,
            None => drop(self.0.insert(name.to_owned(), amount as u64)),
        }
    }

    fn largest(&self) -> Option<String> {
        let total: u64 = self.0.values().sum();
        let (name, most) = self.0.iter().max_by_key(|(_, amount)| **amount)?;
        let percent = (100 * most + total / 2) / total;
        Some(format!("{} ({percent} %)", without_end(&cell(name), MAX_COLUMNS)))
    }
}

/// Returns `None` if the replica is closed meanwhile.
fn scan(cluster: &Cluster, name: &str) -> Option<Largest> {
    let (mut groups, mut writers, mut ids) = <(Tally, Tally, Tally)>::default();
    let mut open = unread(cluster, name)?;
    while !open.is_empty() {
        cluster.read_replica(name, |replica| {
            for _ in 0..PAGE {
                let Some((read, last)) = open.pop() else { return };
                if let Some(item) = replica.after(read).next().filter(|item| item.id <= last) {
                    let is_message = item.key.is_empty();
                    let group =
                        if is_message { &item.origin.topic } else { prefix_of(&item.key, "") };
                    groups.add(group, item.size());
                    writers.add(&item.origin.node, item.size());
                    open.push((item.id, last));
                } else if let Some(origin) = replica.origin(last.writer) {
                    ids.add(&origin.node, 1);
                }
            }
        })?;
    }
    Some(Largest { group: groups.largest(), writer: writers.largest(), of_ids: ids.largest() })
}

/// Returns the range of writes of each writer.
fn unread(cluster: &Cluster, name: &str) -> Option<Vec<(Id, Id)>> {
    // A writer that writes during the scan appears again.
    let (mut ranges, mut position) = (BTreeMap::new(), 0);
    loop {
        let page = cluster
            .read_replica(name, |it| Vec::from_iter(it.seen().since(position).take(PAGE)))?;
        ranges.extend(page.iter().map(|&(_, last)| (last.writer.at(0), last)));
        match page.get(PAGE - 1) {
            Some(&(count, _)) => position = count,
            None => return Some(ranges.into_iter().collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mingle::replication::Replicator;

    use super::*;

    #[tokio::test]
    async fn a_scan_covers_all_pages_of_writers_and_messages() {
        let cluster = Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let replica = Replicator::open(&cluster, "test", "news", 1 << 30).await.unwrap();
        // Each name of a message has its own writer.
        let names = (0..PAGE).map(|number| number.to_string());
        for name in names.chain(std::iter::repeat_n("last\n".to_owned(), 3 * PAGE)) {
            replica.lock().publish(&name, "".into(), Duration::from_secs(3600)).unwrap();
        }
        let [group, writer, of_ids] =
            [r#""last\n" (75 %)"#, "a (100 %)", "a (100 %)"].map(|it| Some(it.to_owned()));
        assert_eq!(scan(&cluster, "test.news"), Some(Largest { group, writer, of_ids }));
    }

    #[tokio::test]
    async fn only_a_nearly_full_replica_that_has_changed_is_scanned() {
        let cluster = Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let store = mingle_store::Store::open_with_limit(&cluster, "small", 1000).await.unwrap();
        let usage = Usage::default();
        let scanned = async || {
            usage.refresh(&cluster).await;
            lock(&usage.scans).get_mut("store.small").map(|scan| {
                scan.fresh_until = Instant::now();
                scan.largest.group.take()
            })
        };
        store.put("web/1", "").await.unwrap();
        assert_eq!(scanned().await, None);
        store.put("db/1", vec![0; 450]).await.unwrap();
        assert_eq!(scanned().await, Some(Some("db/ (73 %)".to_owned())));
        assert_eq!(scanned().await, Some(None));
    }
}
