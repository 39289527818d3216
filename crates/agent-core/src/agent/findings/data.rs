//! Findings about stores and services.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use mingle::replication::{Fault, FirstSync, Item, Status};
use mingle_store::MAX_VALUE;

use super::usage::{Largest, is_nearly_full};
use super::words::{argument, names, names_with};
use super::{Kind, files};
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::settings::size;

pub(super) fn of_itself(agent: &Agent) -> Vec<Finding> {
    let of_replica = |status| replica(&status, &agent.usage.of(&status));
    let mut findings: Vec<_> = agent.cluster.replicas().into_iter().flat_map(of_replica).collect();
    findings.extend(agent.catalogue.findings());
    findings.extend(agent.offers.warning().map(|it| Kind::DiskFailing.advise(&it)));
    findings.extend(agent.offers.unlisted().map(|it| Kind::ServicesIncomplete.advise(&it)));
    findings
}

/// A large write over a slow link causes less lag than this.
const MAX_LAG: Duration = Duration::from_secs(60);

fn replica(status: &Status, largest: &Largest) -> Vec<Finding> {
    let store = status.name.strip_prefix("store.");
    let name = store.map_or_else(|| format!("replica {}", status.name), |it| format!("store {it}"));
    let (limit, has) = (size::spell(status.limit as u64), |fault| status.warning(fault).is_some());
    let mut findings = Vec::from_iter(nearly_full(status, store, largest));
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
        let most = largest.of_ids.as_ref().map(|it| format!(" The largest user is {it}."));
        let most = most.unwrap_or_default();
        findings.push(Kind::StoreWriters.here(
            format!("The {name} has used over half of its writer IDs. When they run out, restarted agents can't write.{most}"),
            "Move the data to a new store, or stop all agents and delete the store's files.",
        ));
    }
    findings.extend(repaired(status, &name, store));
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

fn repaired(status: &Status, name: &str, store: Option<&str>) -> Option<Finding> {
    let file = status.undecided_file.as_ref().filter(|file| file.exists());
    if file.is_none() && status.minutes_since_repair.is_none_or(|minutes| minutes >= 60) {
        return None;
    }
    let mut cause = format!(
        "The {name} differed from its peers and was repaired, as happens when a virtual machine is reverted to a snapshot."
    );
    let unknown = " The agent set entries aside, because it cannot tell whether they were deleted";
    let store = argument(store.unwrap_or_default());
    let fix = if let Some(file) = file {
        cause = format!("{cause}{unknown}. They are in {file:?}.");
        format!(
            "Review that file, restore the entries that you need with \"mingle kv import --store {store}\", and delete the file."
        )
    } else if status.file.is_none() && !status.undecided.is_empty() {
        cause = format!("{cause}{unknown}: {}.", names(status.undecided.iter().map(|it| &it.key)));
        format!(
            "Before the agent restarts, read them at /v1/kv/{store}?undecided=true, and write those that you need again."
        )
    } else {
        "If no machine was reverted, test this machine's memory.".to_owned()
    };
    Some(Kind::StoreRepaired.here(cause, fix))
}

/// With less room than this, even a short entry does not fit.
const NO_ROOM: usize = 2 * Item::OVERHEAD;

fn nearly_full(status: &Status, store: Option<&str>, largest: &Largest) -> Option<Finding> {
    if !is_nearly_full(status) {
        return None;
    }
    let limit = size::spell(status.limit as u64);
    let state = match status.limit.saturating_sub(status.bytes) {
        ..NO_ROOM => format!("has reached its {limit} limit, so writes fail already"),
        NO_ROOM..MAX_VALUE => {
            format!("uses over 90 % of its {limit} limit, so large writes fail already")
        }
        _ => format!("uses over 90 % of its {limit} limit. Writes fail when it is full"),
    };
    let (name, [group, writer], fix) = match store {
        Some(store) => (
            format!("store {store}"),
            ["prefix", "writer"],
            format!(
                "Run \"mingle kv usage --store {}\". Delete entries with \"mingle kv rm\", or \
                 raise --store-size on all agents.",
                argument(store)
            ),
        ),
        None => (
            "replica of retained messages".to_owned(),
            ["message name", "publisher"],
            "Make that publisher retain fewer messages, or for a shorter time. The space returns \
             as messages expire."
                .to_owned(),
        ),
    };
    let users = largest.group.as_ref().zip(largest.writer.as_ref()).map(|(one, other)| {
        format!(" The largest {group} is {one}, and the largest {writer} is {other}.")
    });
    let cause = format!("The {name} {state}.{}", users.unwrap_or_default());
    Some(Kind::StoreNearlyFull.here(cause, fix))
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
                "may have lost the writes near the damage, because no running member has a full copy",
                store.map_or("Check the disk, and move that file away.", |_| {
                    "Check the disk, and start any stopped members. If keys are still missing, import a backup; \
                     that also reverts later changes, so try --dry-run first. Then move that file away, so \
                     that exports and mirrors continue."
                }),
            )
        };
        let cause = format!(
            "The file of the {name} was corrupt, truncated or missing; what remained is in {file:?}. The agent {state}."
        );
        findings.push(Kind::FileDamaged.here(cause, fix));
    } else if let Some(file) = status.damaged.as_ref().filter(|file| file.exists()) {
        let cause = format!(
            "The file of the {name} was corrupt, truncated or missing; what remained is in {file:?}."
        );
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
            assert_eq!(replica(&status, &Largest::default()), []);
            status.lag = Duration::from_secs(61);
            let [found] = &replica(&status, &Largest::default())[..] else { panic!("{status:?}") };
            assert!(Kind::StoreLagging.is(found) && found.cause.contains(words), "{found:?}");
            assert_eq!(found.subject.names, ["routes"]);
        }
        status.is_behind = true;
        assert!(
            matches!(&replica(&status, &Largest::default())[..], [only] if Kind::StoreBehind.is(only))
        );
    }

    #[tokio::test]
    async fn a_repair_is_a_finding_for_an_hour_and_while_its_undecided_entries_wait() {
        let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let mut status = mingle_store::Store::open(&cluster, "routes").await.unwrap().status();
        let found = |status: &Status| replica(status, &Largest::default());
        status.minutes_since_repair = Some(59);
        assert!(matches!(&found(&status)[..], [only] if Kind::StoreRepaired.is(only)));
        status.minutes_since_repair = Some(60);
        assert_eq!(found(&status), []);
        let existing = std::env::current_exe().unwrap();
        status.undecided_file = Some(existing.clone());
        assert!(matches!(&found(&status)[..], [only] if only.fix.contains("--store routes")));
        status.undecided_file = Some(existing.with_extension("deleted"));
        assert_eq!(found(&status), []);
    }

    #[tokio::test]
    async fn a_replica_near_a_limit_names_its_largest_users_and_says_whether_writes_fail() {
        let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let mut status = mingle_store::Store::open(&cluster, "routes").await.unwrap().status();
        let [group, writer, of_ids] = ["G", "W", "I"].map(|name| Some(name.to_owned()));
        let largest = Largest { group, writer, of_ids };
        for (name, room, writers, words) in [
            (
                "store.a",
                2 << 20,
                0,
                "when it is full. The largest prefix is G, and the largest writer is W.",
            ),
            ("store.a", 1000, 0, "so large writes fail already"),
            ("kept", 0, 0, "so writes fail already. The largest message name is G,"),
            ("store.a", 32 << 20, 2_000_000, "The largest user is I."),
        ] {
            (status.name, status.bytes) = (name.to_owned(), status.limit - room);
            status.writers = writers;
            let found = replica(&status, &largest);
            assert!(matches!(&found[..], [only] if only.cause.contains(words)), "{found:?}");
        }
    }
}
