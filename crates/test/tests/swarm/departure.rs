//! A member leaves gracefully, and its report is true. With enough time, the report is complete.

use std::time::Duration;

use mingle::shutdown::{Report, Unfinished};
use tokio::time::sleep;

use crate::SECOND;
use crate::conditions::COUNCIL;
use crate::member::Member;
use crate::promises::Promise;
use crate::site::Stop;
use crate::workloads::{Feature, large};

/// The limit in the manual's example.
const ENOUGH: Duration = Duration::from_secs(20);

/// Departs with `shutdown`, or with `leave` and `stop`.
pub(crate) async fn leave(member: &Member, how: Stop) {
    let fleet = &member.fleet;
    let enough = ENOUGH + 2 * fleet.network_time();
    match how {
        Stop::Shutdown(writes) => shut_down(member, enough, writes).await,
        _ if fleet.chance(40) => leave_in_steps(member).await,
        _ if fleet.chance(25) => shut_down(member, fleet.spread_time(1, 4000), 0).await,
        _ => shut_down(member, enough, 0).await,
    }
    if fleet.uses(Feature::needs_serf) {
        member.serf().flush().await;
    }
    member.node.stop().await;
}

async fn shut_down(member: &Member, limit: Duration, large_writes: usize) {
    let (fleet, run) = (&member.fleet, &member.run);
    for workload in &fleet.workloads {
        workload.before_shutdown(member).await;
    }
    large::write(member, large_writes).await;
    run.is_leaving.set(true);
    let (began, mut shutdown) = (fleet.now(), member.node.shutdown(limit));
    if fleet.chance(30) {
        shutdown = shutdown.finish(sleep(fleet.time(0..=2000)));
    }
    let report = shutdown.await;
    fleet.world.note(&format!("{}: {report}", member.name()));
    // The last write to the state directory comes after the limit.
    if !fleet.bad_disks.has(&run.host, began.saturating_sub(3 * SECOND)) {
        member.check_time_limit(began, limit + SECOND / 4);
    }
    let has_left = !report.unfinished.iter().any(|it| matches!(it, Unfinished::Leave(_)));
    if limit >= ENOUGH {
        assert!(has_left || fleet.witnesses(began).is_empty(), "on a healthy network, {report}");
        check_completeness(member, began, &report);
    }
    for name in &report.confirmed {
        fleet.confirmer(name, began, "a shutdown");
    }
    run.has_left.set(has_left && !report.confirmed.is_empty());
    run.has_shut_down.set(report.is_complete());
    if report.is_complete() && run.has_left.get() {
        fleet.workloads.iter().for_each(|workload| workload.after_shutdown(member, began));
    }
}

/// Only the steps that concern a failed member may be unfinished.
fn check_completeness(member: &Member, began: Duration, report: &Report) {
    let fleet = &member.fleet;
    if fleet.is_stormy_since(began) {
        return;
    }
    let mut failed = fleet.victims.since(began);
    failed.retain(|name| name != member.name() && !fleet.runs_of(name).is_empty());
    for step in &report.unfinished {
        let is_excused = match step {
            Unfinished::Draining { members }
            | Unfinished::Responses { members }
            | Unfinished::MemberState { members } => {
                members.iter().all(|name| failed.iter().any(|other| **name == **other))
            }
            Unfinished::Locks => !failed.is_empty() && fleet.victims.has(COUNCIL, began),
            _ => false,
        };
        assert!(is_excused, "{} had enough time, but {report}", member.name());
    }
    fleet.checked(if failed.is_empty() {
        Promise::ShutdownIsComplete
    } else {
        Promise::ShutdownOutlastsFailedMember
    });
}

async fn leave_in_steps(member: &Member) {
    let (fleet, began) = (&member.fleet, member.fleet.now());
    member.run.is_leaving.set(true);
    if fleet.chance(50) {
        member.node.announce_leaving().await.unwrap();
        sleep(fleet.time(0..=2000)).await;
    }
    if fleet.uses(Feature::needs_council) && fleet.chance(50) {
        member.council().close().await;
    }
    let called = fleet.now();
    match member.node.leave().await {
        Ok(receipt) => {
            for name in &receipt.confirmed {
                fleet.confirmer(name, began, "a leave");
            }
            member.run.has_left.set(!receipt.confirmed.is_empty());
        }
        Err(error) => assert!(
            fleet.witnesses(began).is_empty(),
            "a leave has failed on a healthy network: {error}"
        ),
    }
    member.check_time_limit(called, 6 * SECOND);
}
