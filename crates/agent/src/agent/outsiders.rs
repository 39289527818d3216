//! Warnings about refused hosts, and about names that two nodes claim.

use std::collections::BTreeMap;

use mingle::{Cluster, Conflict};

/// The maximum number of hosts or names in a warning, because an attacker can forge any number.
const MAX_NAMED: usize = 3;

/// Returns one warning for each reason why hosts were refused in the last five minutes.
pub(crate) fn refused(cluster: &Cluster) -> Vec<String> {
    let mut hosts = BTreeMap::<_, Vec<_>>::new();
    for refused in cluster.refused() {
        hosts.entry(refused.remedy).or_default().push(refused.from.to_string());
    }
    let warning = |(remedy, hosts): (_, Vec<_>)| {
        let hosts = list(&hosts);
        format!("packets or streams from {hosts} were refused in the last 5 minutes: {remedy}")
    };
    hosts.into_iter().map(warning).collect()
}

/// Returns a warning if two nodes claimed the same name in the last five minutes. This agent's own
/// name has a separate warning.
pub(crate) fn name_conflicts(cluster: &Cluster) -> Option<String> {
    let conflicts = cluster.conflicts();
    // The conflict is over if the first node has stopped or has another name now.
    let is_current = |conflict: &&Conflict| {
        let member = cluster.member(&conflict.name);
        member.is_some_and(|member| member.address() == conflict.held && member.state.is_live())
    };
    let others = conflicts.iter().filter(|conflict| &*conflict.name != cluster.name());
    let names: Vec<_> = others
        .filter(is_current)
        .map(|conflict| format!("{:?} ({}, {})", conflict.name, conflict.held, conflict.claimed))
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "two nodes claimed the same name in the last 5 minutes: {}; give one of the two \
             another --name",
            list(&names)
        )
    })
}

fn list(all: &[String]) -> String {
    let named = all[..all.len().min(MAX_NAMED)].join(", ");
    match all.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_lists_three_hosts_and_counts_the_rest() {
        let hosts: Vec<_> = (1..=5).map(|host| format!("10.0.0.{host}")).collect();
        assert_eq!(list(&hosts[..1]), "10.0.0.1");
        assert_eq!(list(&hosts[..3]), "10.0.0.1, 10.0.0.2, 10.0.0.3");
        assert_eq!(list(&hosts), "10.0.0.1, 10.0.0.2, 10.0.0.3 and 2 more");
    }
}
