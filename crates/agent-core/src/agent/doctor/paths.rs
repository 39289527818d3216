//! Chooses the paths that an agent tests, and finds the members that failed tests have in common.

use std::collections::{BTreeMap, BTreeSet};

use mingle::Cluster;
use mingle::monitoring::Path;

use crate::agent::findings::{Kind, names};
use crate::api::findings::Finding;
use crate::output::cell;

/// The members that each agent tests, besides as many whose link is degraded. Up to nine test all pairs.
const PEERS: usize = 8;

/// Returns the members to test. All agents take the same steps in the list, so each is tested equally often.
pub(super) fn peers(cluster: &Cluster, seed: u64) -> BTreeSet<String> {
    let mut members = cluster.members();
    members.retain(|it| it.state.is_live() && it.versions().dialect() >= Some(3));
    members.sort_by(|one, other| one.name().cmp(other.name()));
    let own = members.partition_point(|member| member.name() < cluster.name());
    let steps = fastrand::Rng::with_seed(seed).choose_multiple(1..members.len().max(1), PEERS);
    let chosen = steps.into_iter().map(|step| &members[(own + step) % members.len()]);
    let degraded = members.iter().filter(|member| member.degraded().is_some()).take(PEERS);
    chosen.chain(degraded).map(|member| member.name().to_owned()).collect()
}

/// Each result that is a fault, with the traffic that fails and the remedy.
const FAULTS: [(Path, Kind, &str, &str); 5] = [
    (
        Path::StreamsBlocked,
        Kind::TcpBlocked,
        "No TCP connection gets",
        "Allow TCP on the gossip port, which locks, stores and queries need. If the port is open, check \
         whether the receiving agent has run out of file descriptors.",
    ),
    (
        Path::PacketsLost,
        Kind::UdpBlocked,
        "No UDP packet gets",
        "Allow UDP on the gossip port. After a container's restart, a stale connection tracking entry can \
         block it too: run \"conntrack -D -p udp --dport PORT\" on the container's host.",
    ),
    (
        Path::LongPacketsLost,
        Kind::SmallMtu,
        "Only short packets get",
        "Use the same MTU at both ends of each link, and allow IP fragments and ICMP.",
    ),
    (
        Path::Silent,
        Kind::MemberUnreachable,
        "Neither TCP nor UDP gets a response on the path",
        "Check that the agent is running and not paused. Then check firewalls and routes in both directions. \
         A relay needs mingle 0.6 on three members, without --relay=false or --tls-names.",
    ),
    (
        Path::Congested,
        Kind::PathCongested,
        "Too much traffic is lost or delayed to test the path",
        "Check the load on the link, and run \"mingle doctor\" again when it is idle. If this persists, \
         check the link's packet loss, firewalls and MTU.",
    ),
];

/// Corrects the result of a test whose packets traveled in a connection, where one that is stuck holds up
/// all others. Nearby, that is a long packet. Far away, ordinary retransmissions can outlast the test.
pub(super) const fn in_connection(path: Path, is_distant: bool) -> Path {
    match path {
        Path::PacketsLost | Path::LongPacketsLost | Path::Silent if is_distant => Path::Congested,
        Path::PacketsLost => Path::LongPacketsLost,
        _ => path,
    }
}

/// The results of one agent's tests, by the member at their end.
pub(super) type Tests = BTreeMap<String, Path>;

pub(super) fn findings(testers: &[(&str, &Tests)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (fault, kind, what, remedy) in FAULTS {
        let failed = testers.iter().flat_map(|&(from, tests)| {
            let failed = tests.iter().filter(move |(_, path)| **path == fault);
            failed.map(move |(to, _)| [from, to.as_str()])
        });
        let finding = |(members, way)| kind.about(members, format!("{what} {way}."), remedy);
        findings.extend(explain(failed.collect()).into_iter().map(finding));
    }
    findings
}

/// Adds to a finding about failed connections that no relay carries them, unless one of its members has a relay.
pub(super) fn note_missing_relay(mut finding: Finding, relayed: &BTreeSet<&String>) -> Finding {
    if (Kind::TcpBlocked.is(&finding) || Kind::MemberUnreachable.is(&finding))
        && !finding.members.iter().any(|name| relayed.contains(name))
    {
        finding.cause += " No relay is in use.";
    }
    finding
}

/// Covers the failed paths with few members. Returns each of these, and its paths in words.
fn explain(mut failed: Vec<[&str; 2]>) -> Vec<(Vec<&str>, String)> {
    let mut explained = Vec::new();
    while let Some((end, member)) = commonest_end(&failed) {
        let (own, others): (Vec<_>, _) = failed.into_iter().partition(|path| path[end] == member);
        let peers = names(own.iter().map(|path| path[1 - end]));
        let [from, to] = if end == 0 { [cell(member), peers] } else { [peers, cell(member)] };
        // Either end of a single path may have the fault.
        let members = if let [path] = own[..] { path.to_vec() } else { vec![member] };
        explained.push((members, format!("from {from} to {to}")));
        failed = others;
    }
    explained
}

fn commonest_end<'a>(paths: &[[&'a str; 2]]) -> Option<(usize, &'a str)> {
    let mut counts = BTreeMap::<_, usize>::new();
    for end in paths.iter().flat_map(|path| path.iter().copied().enumerate()) {
        *counts.entry(end).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(end, _)| end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_connection_is_blamed_on_the_mtu_only_nearby() {
        for (is_distant, kind) in [(false, Kind::SmallMtu), (true, Kind::PathCongested)] {
            let tests =
                Tests::from([("b".to_owned(), in_connection(Path::PacketsLost, is_distant))]);
            let found = findings(&[("a", &tests)]);
            assert!(matches!(&found[..], [only] if kind.is(only)), "{found:?}");
        }
    }

    #[test]
    fn the_member_that_failed_paths_have_in_common_is_named() {
        let failed = vec![["a", "c"], ["b", "c"], ["d", "c"], ["c", "a"], ["c", "b"], ["d", "e"]];
        let expected = [
            (vec!["c"], "from a, b, d to c"),
            (vec!["c"], "from c to a, b"),
            (vec!["d", "e"], "from d to e"),
        ];
        assert_eq!(explain(failed), expected.map(|(members, way)| (members, way.to_owned())));
    }
}
