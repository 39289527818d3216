//! Findings about broken links, which say whether the traffic takes another way.

use std::collections::BTreeSet;

use mingle::Cluster;
use mingle::join::Census;
use mingle::monitoring::Connections;

use super::Kind;
use super::words::names;
use crate::api::findings::Finding;

pub(super) fn findings(cluster: &Cluster, census: &Census) -> Vec<Finding> {
    let own = cluster.name();
    let degraded = census.live.iter().filter(|member| member.degraded().is_some());
    let mut degraded = BTreeSet::from_iter(degraded.map(|member| member.name()));
    let (links, mut relays) = (cluster.broken_links(), BTreeSet::new());
    let [mut relayed, mut blocked, mut silent] = [(); 3].map(|()| BTreeSet::new());
    for link in &links {
        let member = &*link.member;
        match &link.connections {
            Connections::Relayed(relay) => {
                relays.insert(relay);
                relayed.insert(member);
                degraded.remove(member);
            }
            Connections::Blocked if !link.loses_packets => _ = blocked.insert(member),
            // Without a response to an indirect probe, the member may only have failed.
            Connections::Blocked => silent.extend(degraded.take(member)),
            _ => {}
        }
    }
    let finding = |kind: Kind, members: BTreeSet<&str>, cause: &dyn Fn(String) -> String, fix| {
        let all = members.iter().copied().chain([own]);
        (!members.is_empty()).then(|| kind.about(all, cause(names(&members)), fix))
    };
    let (own, relays) = (names([own]), names(relays));
    let check = "Check firewalls, routes and the MTU in both directions.";
    let all = [
        finding(
            Kind::LinkRelayed,
            relayed,
            &|to| {
                format!(
                    "The link from {own} to {to} is broken, so its traffic is relayed through {relays}."
                )
            },
            check,
        ),
        finding(
            Kind::TcpBlocked,
            blocked,
            &|to| format!("No connection gets from {own} to {to}, and none is relayed."),
            "Allow incoming connections on the gossip port.",
        ),
        finding(
            Kind::MemberUnreachable,
            silent,
            &|to| format!("Nothing gets from {own} to {to}, and no traffic is relayed."),
            check,
        ),
        finding(
            Kind::UdpBlocked,
            degraded,
            &|to| format!("UDP packets between {own} and {to} are lost."),
            "Allow UDP on the gossip port in both directions. After a container's restart, also delete \
             stale connection tracking entries on its host.",
        ),
    ];
    all.into_iter().flatten().collect()
}
