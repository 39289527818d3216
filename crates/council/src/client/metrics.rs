use mingle::monitoring::{Kind, Stats};

use crate::status::LocalStatus;

/// Adds the metrics of this node's part in the council.
pub(super) fn report(status: &LocalStatus, stats: &mut Stats) {
    let gauges = [
        ("council_voters", "Voters of the council; 0 if there is none.", status.voters.len()),
        ("council_voting", "1 if this member votes.", status.votes.into()),
        (
            "council_failing",
            "1 if this member should vote in the council, but can't.",
            status.problem.is_some().into(),
        ),
        (
            "council_leading",
            "1 if this member leads the council and has quorum.",
            status.leads.into(),
        ),
        ("council_holders", "Locks and elections with a holder; only on voters.", status.holders),
        ("council_waiters", "Clients that wait for one of them; only on voters.", status.waiters),
        (
            "council_disk_slow",
            "1 while this voter's disk is too slow for the council.",
            status.slow_disk.is_some().into(),
        ),
        (
            "council_disk_write_microseconds",
            "Duration of this voter's last write, with its two syncs.",
            status.last_write.as_micros().try_into().unwrap_or(usize::MAX),
        ),
    ];
    for (name, help, value) in gauges {
        stats.report(Kind::Gauge, name, help, value as u64);
    }
}
