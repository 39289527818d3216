//! Findings about stores and services.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use mingle::replication::{Fault, FirstSync, Status};

use super::words::{argument, names, names_with};
use super::{Kind, files};
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::settings::size;

pub(super) fn of_itself(agent: &Agent) -> Vec<Finding> {
    let mut findings: Vec<_> = agent.cluster.replicas().iter().flat_map(replica).collect();
    findings.extend(agent.catalogue.findings());
    findings.extend(agent.offers.warning().map(|text| Kind::DiskFailing.of_message(&text)));
    findings.extend(agent.offers.unlisted().map(|text| Kind::ServicesIncomplete.of_message(&text)));
    findings
}

/// A large write over a slow link causes less lag than this.
const MAX_LAG: Duration = Duration::from_secs(60);

fn replica(status: &Status) -> Vec<Finding> {
    let store = status.name.strip_prefix("store.");
    let name = store.map_or_else(|| format!("replica {}", status.name), |it| format!("store {it}"));
    let (limit, has) = (size::spell(status.limit as u64), |fault| status.warning(fault).is_some());
    let mut findings = Vec::new();
    if status.bytes > status.limit / 10 * 9 {
        findings.push(Kind::StoreNearlyFull.here(
            format!("The {name} uses over 90 % of its {limit} limit. Writes fail when it is full."),
            "Delete entries with \"mingle kv rm\", or raise --store-size on all agents.",
        ));
    }
    if has(Fault::Behind) {
        findings.push(Kind::StoreBehind.here(
            format!("The {name} is behind and serves old data, because a peer holds far more than the agent's {limit} limit."),
            "Use the same --store-size on all agents, or delete entries.",
        ));
    } else if status.lag > MAX_LAG {
        let state = match status.first_sync {
            FirstSync::Receiving => "has not finished its first sync after a minute",
            _ => "is over a minute behind its peers",
        };
        findings.push(Kind::StoreLagging.here(
format!("The {name} {state}, so entries may be missing or stale."),
"Watch the progress in \"mingle info\". If there is none, allow TCP on the gossip port. \
             Otherwise wait, write less, or add bandwidth.",
));
    }
    if has(Fault::Writers) {
        findings.push(Kind::StoreWriters.here(
            format!("The {name} has used over half of its writer IDs. When they run out, restarted agents can't write."),
            "Move the data to a new store, or stop all agents and delete the store's files.",
        ));
    }
    if let Some(store) = store {
        findings = findings.into_iter().map(|it| it.concerning("store", [store])).collect();
    }
    if has(Fault::Clock) {
        let minutes = (status.clock_error_ms.abs() + 30_000) / 60_000;
        let side = if status.clock_error_ms > 0 { "ahead of" } else { "behind" };
        let cause = format!(
            "The clock is {minutes} min {side} the agent's peers, so writes use the peers' time."
        );
        findings.push(Kind::ClocksApart.here(cause, "Synchronise the clock with NTP."));
    }
    findings.extend(of_file(status, &name, store));
    findings
}

fn of_file(status: &Status, name: &str, store: Option<&str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some((file, error)) = status.file.as_ref().zip(status.disk_error) {
        let effect = "the agent confirms no writes and delivers no retained messages";
        let mut finding = files::failed_write(file, error, effect);
        if error == ErrorKind::StorageFull && store.is_some() {
            let fix = "Free disk space or inodes, or delete entries. The disk needs room for a second copy of the store.";
            finding = Kind::DiskFailing.here(finding.cause, fix);
        }
        findings.push(finding);
    }
    if let Some(file) = &status.incomplete {
        let (state, fix) = if status.is_recovering {
            (
                "waits for all members before it uses the intact entries",
                "Keep that file. Start the missing members, or run \"mingle force-leave\".",
            )
        } else {
            (
                "has lost the writes near the damage, because no member has a copy",
                store.map_or("Check the disk, and move that file away.", |_| {
                    "Check the disk, and import a backup. Then move that file away, so that exports and mirrors continue."
                }),
            )
        };
        let cause = format!(
            "The file of the {name} was corrupt, and was moved to {file:?}. The agent {state}."
        );
        findings.push(Kind::FileDamaged.here(cause, fix));
    } else if let Some(file) = status.damaged.as_ref().filter(|file| file.exists()) {
        let cause = format!("The file of the {name} was corrupt, and was moved to {file:?}.");
        findings.push(Kind::FileDamaged.here(cause, "Check the disk, and delete that file."));
    }
    findings
}

pub(super) fn services(agent: &Agent) -> impl Iterator<Item = Finding> {
    let mut down = agent.catalogue.services.all();
    down.retain(|_, instances| instances.healthy().next().is_none());
    let down = down.keys().next().map(|first| {
        Kind::ServiceDown
            .about(
                down.values().flat_map(|all| all.iter().map(|instance| &instance.member)),
                format!("No instance of {} is healthy.", names(down.keys())),
                format!("Run \"mingle why {}\" to see the reasons.", argument(first)),
            )
            .concerning("service", down.keys())
    });
    let mut critical = agent.offers.views();
    critical.retain(|offer| offer.status == mingle_services::Status::Critical.as_str());
    let critical = (!critical.is_empty()).then(|| {
        let ids: Vec<_> = critical.iter().map(|offer| &offer.id).collect();
        let verbs = ["fails a health check and receives", "fail health checks and receive"];
        Kind::ServiceCritical
            .here(
                format!("{} no traffic.", names_with(&ids, verbs)),
                "Run \"mingle services own\" to see the check output.",
            )
            .concerning("service", critical.iter().map(|offer| &offer.service))
    });
    down.into_iter().chain(critical)
}

/// Finds critical node checks. No instance reveals those of a member without services.
pub(super) fn node_checks(agent: &Agent) -> Option<Finding> {
    let (mut members, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for member in agent.cluster.members().iter().filter(|member| member.state.is_live()) {
        let Some(checks) = agent.catalogue.services.checks(member.name()) else { continue };
        for (check, status) in checks.of(None) {
            if status == mingle_services::Status::Critical {
                members.insert(member.name().to_owned());
                ids.insert(check.id.clone());
            }
        }
    }
    (!members.is_empty()).then(|| {
        Kind::NodeCheckCritical.on(
            &members,
            format!("A node check is critical on {}: {}.", names(&members), names(ids)),
            "See the check output in the agent's log.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_lasting_lag_without_another_cause_is_a_finding() {
        let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let mut status = mingle_store::Store::open(&cluster, "routes").await.unwrap().status();
        for (first_sync, words) in
            [(FirstSync::Receiving, "first sync"), (FirstSync::Complete, "behind")]
        {
            (status.first_sync, status.lag) = (first_sync, Duration::from_secs(30));
            assert_eq!(replica(&status), []);
            status.lag = Duration::from_secs(61);
            let [found] = &replica(&status)[..] else { panic!("{status:?}") };
            assert!(Kind::StoreLagging.is(found) && found.cause.contains(words), "{found:?}");
            assert_eq!(found.subject.names, ["routes"]);
        }
        status.is_behind = true;
        assert!(matches!(&replica(&status)[..], [only] if Kind::StoreBehind.is(only)));
    }
}
