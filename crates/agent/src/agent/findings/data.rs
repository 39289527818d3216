//! Findings about stores and services.

use mingle::replication::{Fault, Status};

use super::Kind;
use super::words::{argument, names};
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::settings::size;

pub(super) fn of_itself(agent: &Agent) -> Vec<Finding> {
    let mut findings: Vec<_> = agent.cluster.replicas().iter().flat_map(replica).collect();
    findings.extend(agent.catalogue.findings());
    findings.extend(agent.offers.warning().map(|text| Kind::DiskFailing.here(text)));
    findings.extend(agent.offers.unlisted().map(|text| Kind::ServicesIncomplete.here(text)));
    findings
}

fn replica(status: &Status) -> Vec<Finding> {
    let kinds = [
        (Fault::Clock, Kind::ClocksApart),
        (Fault::Unwritable, Kind::DiskFailing),
        (Fault::Damaged, Kind::FileDamaged),
        (Fault::Behind, Kind::StoreBehind),
        (Fault::Writers, Kind::StoreWriters),
    ];
    let nearly_full = (status.bytes > status.limit / 10 * 9).then(|| {
        Kind::StoreNearlyFull.here(format!(
            "{} has used over 90 % of its {}, after which writes fail: remove entries with \"mingle \
             kv rm\", or raise --store-size on all agents",
            status.name,
            size::spell(status.limit as u64)
        ))
    });
    let is_deleted = status.damaged.as_ref().is_some_and(|file| !file.exists());
    let kinds = kinds.into_iter().filter(|(fault, _)| !(is_deleted && *fault == Fault::Damaged));
    let finding = |(fault, kind): (_, Kind)| Some(kind.here(status.warning(fault)?));
    kinds.filter_map(finding).chain(nearly_full).collect()
}

pub(super) fn services(agent: &Agent) -> impl Iterator<Item = Finding> {
    let mut down = agent.catalogue.services.all();
    down.retain(|_, instances| instances.healthy().next().is_none());
    let down = down.keys().next().map(|first| {
        Kind::ServiceDown.about(
            down.values().flat_map(|all| all.iter().map(|instance| &instance.member)),
            format!(
                "no instance of {} is healthy: \"mingle why {}\" has the reasons",
                names(down.keys()),
                argument(first)
            ),
        )
    });
    let mut critical = agent.offers.views();
    critical.retain(|offer| offer.status == mingle_services::Status::Critical.as_str());
    let critical = (!critical.is_empty()).then(|| {
        Kind::ServiceCritical.here(format!(
            "the checks of {} do not pass, so no traffic goes there: \"mingle services own\" \
             on this machine shows their output",
            names(critical.iter().map(|offer| &offer.id))
        ))
    });
    down.into_iter().chain(critical)
}
