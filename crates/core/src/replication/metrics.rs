use super::{FirstSync, Status};
use crate::stats::{Kind, Stat, Stats};

type Read = fn(&Status) -> u64;

/// Adds the metrics of stores and retained messages.
pub(crate) fn report(all: &[Status], stats: &mut Stats) {
    let gauge = |name, help, read: Read| (Kind::Gauge, name, help, read);
    let counter = |name, help, read: Read| (Kind::Counter, name, help, read);
    let metrics = [
        gauge("replica_items", "Keys of a store, or retained messages.", |it| it.items as u64),
        gauge("replica_bytes", "Size of the items.", |it| it.bytes as u64),
        gauge("replica_limit_bytes", "Size at which writes fail.", |it| it.limit as u64),
        gauge("replica_version", "Writes by all members; equal on members that agree.", |it| {
            it.writes
        }),
        gauge("replica_writers", "Ids under which members have written.", |it| it.writers as u64),
        gauge("replica_contacts", "Other replicas that respond, up to 64.", |it| {
            it.contacts as u64
        }),
        gauge("replica_behind", "1 while the writes of others exceed the limit by far.", |it| {
            it.is_behind.into()
        }),
        gauge("replica_syncing", "1 during a known, unfinished first sync.", |it| {
            (it.first_sync == FirstSync::Receiving).into()
        }),
        gauge("replica_lag_seconds", "Time for which known writes have been missing.", |it| {
            it.lag.as_secs()
        }),
        gauge("replica_transfer_received_bytes", "Progress of the current download.", |it| {
            it.transfer.map_or(0, |transfer| transfer.received)
        }),
        gauge("replica_transfer_size_bytes", "Size of the current download; 0 if unknown.", |it| {
            it.transfer.and_then(|transfer| transfer.total).unwrap_or(0)
        }),
        gauge("replica_file_failing", "1 while the file cannot be written.", |it| {
            it.disk_error.is_some().into()
        }),
        counter("replica_file_errors", "Writes to the file that failed.", |it| it.disk_errors),
        counter("replica_writes_lost", "Own writes that lost to concurrent ones.", |it| it.lost),
        counter("replica_repairs", "Items that differed from a peer, and were repaired.", |it| {
            it.counters.repairs
        }),
        counter("replica_stamps_refused", "Writes received from the future.", |it| {
            it.stamps_refused
        }),
        counter("replica_sent_bytes", "Bytes sent, without headers.", |it| it.counters.bytes_sent),
        counter("replica_streams_failed", "Pulls on streams that failed.", |it| {
            it.counters.streams_failed
        }),
        counter("replica_messages_refused", "Messages that were invalid or above a limit.", |it| {
            let counters = it.counters;
            it.refused + counters.invalid + counters.too_large + counters.confirmations_dropped
        }),
    ];
    for (kind, name, help, read) in metrics {
        for status in all {
            let stat = Stat { name, reason: None, help, kind, value: read(status) };
            stats.add_replica(&status.name, stat);
        }
    }
}
