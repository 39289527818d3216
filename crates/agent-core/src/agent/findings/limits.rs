//! Findings about limits that one member can use up for all, before they are reached.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use mingle::join::Census;
use mingle::{Config, Keyring, Member, Stats};
use mingle_services::Counters;

use super::Kind;
use super::words::{argument, names};
use crate::agent::Agent;
use crate::api::findings::Finding;
use crate::settings::size;

/// The most absent members that the library remembers.
const MAX_ABSENT: u32 = 10_000;

const fn is_near(used: u64, limit: u64) -> bool {
    used * 5 > limit * 4
}

pub(super) fn findings(agent: &Agent, stats: &Stats, census: &Census) -> Vec<Finding> {
    let (cluster, services) = (&agent.cluster, &agent.catalogue.services);
    let config = agent.timing.of(agent.profile.config());
    let mut found = of_members(&config, stats, census.absent.len(), || cluster.members());
    found.extend(of_services(services.counters(), || services.largest_member()));
    found.extend(of_keys(cluster.list_keys().len()));
    let finding = |(cause, fix)| Kind::LimitNear.about([cluster.name()], cause, fix);
    found.into_iter().map(finding).collect()
}

/// A cause and its fix.
type Warning = (String, String);

fn of_members(
    config: &Config,
    stats: &Stats,
    absent: usize,
    members: impl Fn() -> Vec<Arc<Member>>,
) -> Vec<Warning> {
    let [all, live, buried] =
        ["members", "members_live", "tombstones"].map(|name| stats.get(name).unwrap_or_default());
    let limits = [
        (all, config.max_members, "members", "new members are rejected", true),
        (all - live, config.max_gone, "dead and left members", FORGOTTEN, false),
        (absent as u64, MAX_ABSENT, "absent members", FORGOTTEN, false),
        (buried, config.max_tombstones, "tombstones", "forgotten members can reappear", false),
    ];
    let near = limits.into_iter().filter(|(used, limit, ..)| is_near(*used, (*limit).into()));
    near.map(|(_, limit, what, effect, counts_live)| {
        let counted = members().into_iter().filter(|it| counts_live || !it.state.is_live());
        let of = if counts_live { "members" } else { "dead and left members" };
        let host = busiest_host(counted).map(|(host, example)| {
            format!(" The host with the most {of} is {host}, such as {}.", names([example.name()]))
        });
        let cause = format!(
            "The cluster uses over 80 % of its limit of {limit} {what}, beyond which {effect}.{}",
            host.unwrap_or_default()
        );
        let fix = "Stop or block whatever announces new names. Start short-lived agents with \
                   --ephemeral, or let them reuse their names.";
        (cause, fix.to_owned())
    })
    .collect()
}

const FORGOTTEN: &str = "the oldest are forgotten";

/// Returns the address that the most members have, and one of those.
fn busiest_host(members: impl Iterator<Item = Arc<Member>>) -> Option<(IpAddr, Arc<Member>)> {
    let mut hosts = BTreeMap::new();
    for member in members {
        hosts.entry(member.address().ip()).or_insert((0_usize, member)).0 += 1;
    }
    let (host, (_, example)) = hosts.into_iter().max_by_key(|(_, (count, _))| *count)?;
    Some((host, example))
}

fn of_services(used: Counters, largest: impl FnOnce() -> Option<Arc<str>>) -> Option<Warning> {
    let member = is_near(used.bytes as u64, used.limit as u64).then(largest)??;
    let cause = format!(
        "Service definitions use over 80 % of their {} limit, beyond which new ones stay missing. \
         The member with the largest definitions is {}.",
        size::spell(used.limit as u64),
        names([&member])
    );
    let fix = format!(
        "Run \"mingle services own\" on {}, and remove services, tags or metadata.",
        argument(&member)
    );
    Some((cause, fix))
}

fn of_keys(count: usize) -> Option<Warning> {
    is_near(count as u64, Keyring::MAX_KEYS as u64).then(|| {
        let cause = format!(
            "The keyring holds {count} of at most {} keys. A rotation fails when it is full.",
            Keyring::MAX_KEYS
        );
        (cause, "Remove old keys with \"mingle keys remove --everywhere\".".to_owned())
    })
}

#[cfg(test)]
mod tests {
    use mingle::Cluster;

    use super::*;

    #[tokio::test]
    async fn a_member_list_near_its_limit_names_the_busiest_host() {
        let start = async |name| Cluster::builder(name).bind("127.0.0.1:0").start().await.unwrap();
        let (a, b) = (start("a").await, start("b").await);
        assert!(a.join([b.local_addr()]).await.succeeded());
        let stats = a.stats().await;
        assert_eq!(stats.get("tombstones"), Some(0));
        let warnings = |max_members, absent| {
            of_members(&Config { max_members, ..Config::lan() }, &stats, absent, || a.members())
        };
        assert_eq!(warnings(100, 8000), []);
        let [(members, _), (absent, _)] = &warnings(2, 8001)[..] else { panic!("not two") };
        assert!(members.ends_with("most members is 127.0.0.1, such as a."), "{members}");
        assert!(absent.contains("10000 absent members"), "{absent}");
    }

    #[tokio::test]
    async fn service_definitions_near_their_limit_name_the_largest_member() {
        let cluster = Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let services = mingle_services::Services::open(&cluster);
        let web = mingle_services::Service::new("web", 80);
        services.offer(web, mingle_services::Status::Passing).unwrap();
        let mut counters = services.counters();
        assert_eq!(of_services(counters, || unreachable!("it looks at all members")), None);
        counters.limit = counters.bytes;
        let (cause, _) = of_services(counters, || services.largest_member()).unwrap();
        assert!(cause.ends_with("largest definitions is a."), "{cause}");
    }

    #[test]
    fn a_keyring_is_reported_before_it_is_full() {
        assert_eq!([8, Keyring::MAX_KEYS - 1].map(|it| of_keys(it).is_some()), [false, true]);
    }
}
