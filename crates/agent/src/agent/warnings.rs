//! The problems that an operator should fix.

use std::collections::BTreeMap;
use std::time::SystemTime;

use mingle::{Cluster, Conflict, StateFile};

use super::{Agent, Security, moved};

impl Agent {
    /// Warns if other hosts can read and change the membership.
    fn open_gossip(&self) -> Option<String> {
        (self.security == Security::Open).then(|| {
            format!(
                "gossip on {} is not encrypted, so other hosts can read and change the \
                 membership: give all agents the same key with --encrypt or --keyring-file",
                self.cluster.local_addr()
            )
        })
    }

    /// Warns while the agent stays out of the cluster.
    pub(super) fn resting(&self) -> Option<String> {
        self.cluster.resting().map(|rest| {
            format!(
                "this agent rests, so other members see it as dead: {rest}; check the network and \
                 the load of this machine, or end the rest with \"mingle join ADDRESS\""
            )
        })
    }

    /// Returns the problems that an operator should fix.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<_> = self.resting().into_iter().chain(self.open_gossip()).collect();
        warnings.extend(self.own_warnings());
        warnings.extend(self.cluster.behind_nat().iter().map(ToString::to_string));
        warnings.extend(self.cluster.replicas().iter().flat_map(mingle_store::Status::warnings));
        warnings.extend(self.catalogue.warnings().chain(self.offers.warning()));
        warnings.extend(self.council.local().warnings);
        warnings.extend(refused(&self.cluster));
        warnings.extend(name_conflicts(&self.cluster));
        warnings
    }

    /// Returns the problems that the library does not log.
    pub(crate) fn own_warnings(&self) -> Vec<String> {
        let unwritten = self.cluster.state_file().and_then(|file| {
            let StateFile { path, error, .. } = file;
            error.map(|kind| {
                format!(
                    "the state file {path:?} can't be written ({kind}), so a restart may lose \
                     recent changes: free disk space, and make sure that the agent may write there"
                )
            })
        });
        let moved = self.own_ip.filter(|&ip| moved::is_gone(ip)).map(moved::warning);
        let now = SystemTime::now();
        let certificates = self.access.warning(now).into_iter().chain(self.transport.warning(now));
        let conflict = self.cluster.conflicting_node().map(|at| {
            format!(
                "the node at {at} has the name of this agent, so other members see only one of the \
                 two: give one of them another --name"
            )
        });
        conflict.into_iter().chain(unwritten).chain(moved).chain(certificates).collect()
    }
}

/// The maximum number of hosts or names in a warning, because an attacker can forge any number.
const MAX_NAMED: usize = 3;

/// Returns one warning for each reason why hosts were refused in the last five minutes.
fn refused(cluster: &Cluster) -> Vec<String> {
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
fn name_conflicts(cluster: &Cluster) -> Option<String> {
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
