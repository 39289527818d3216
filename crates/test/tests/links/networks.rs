//! All connected networks that five voters can form, with the leader in each position.

use std::collections::BTreeSet;

use mingle_test::{Cut, World, for_seeds};

use crate::fleet::{
    SECOND, await_route, bootstrap, check_everybody, check_leave, check_pair, check_write, is_held,
    leader, lock, prompt, start,
};

const HOSTS: usize = 5;

/// The pairs of hosts that have a link, each with the lower number first. Host 0 leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Network(BTreeSet<[usize; 2]>);

fn pairs() -> impl Iterator<Item = [usize; 2]> {
    (0..HOSTS).flat_map(|high| (0..high).map(move |low| [low, high]))
}

impl Network {
    /// Returns the hosts within so many links of one, including that one.
    fn within(&self, hops: usize, host: usize) -> BTreeSet<usize> {
        (0..hops).fold(BTreeSet::from([host]), |near, _| {
            let touching = self.0.iter().filter(|link| link.iter().any(|it| near.contains(it)));
            touching.flatten().copied().chain(near.iter().copied()).collect()
        })
    }

    /// Returns the same value for all networks that differ only in the numbers of hosts from `first` on.
    fn canonical(&self, first: usize) -> Self {
        let digits = |number: usize| [0, 1, 2, 3, 4].map(|place| number / HOSTS.pow(place) % HOSTS);
        let is_allowed = |order: &[usize; HOSTS]| {
            (0..HOSTS).all(|host| order.contains(&host))
                && (0..first).all(|host| order[host] == host)
        };
        let renumber = |order: [usize; HOSTS]| {
            let link = |&[a, b]: &[usize; 2]| [order[a].min(order[b]), order[a].max(order[b])];
            Self(self.0.iter().map(link).collect())
        };
        (0..HOSTS.pow(5)).map(digits).filter(is_allowed).map(renumber).min().unwrap()
    }
}

fn all_networks() -> Vec<Network> {
    let of_bits = |bits: u32| {
        Network(pairs().zip(0..).filter(|(_, bit)| bits >> bit & 1 == 1).map(|it| it.0).collect())
    };
    let connected = (0..1 << 10).map(of_bits).filter(|it| it.within(HOSTS, 0).len() == HOSTS);
    let all = BTreeSet::from_iter(connected.map(|network| network.canonical(1)));
    assert_eq!(BTreeSet::from_iter(all.iter().map(|network| network.canonical(0))).len(), 21);
    Vec::from_iter(all)
}

/// The seed is the number of the network.
#[test]
fn every_feature_works_between_members_with_a_link_or_a_common_neighbour() {
    let networks = all_networks();
    for_seeds(0..networks.len() as u64, |world| {
        let network = networks[usize::try_from(world.seed()).unwrap() % networks.len()].clone();
        check(world, network)
    });
}

async fn check(world: World, network: Network) {
    let mut hosts = start(&world, HOSTS, |it| it).await;
    bootstrap(&world, &mut hosts, HOSTS).await;
    let mut locks = Vec::new();
    for host in &hosts {
        locks.push(lock(host).await.unwrap());
    }
    let cut = |[a, b]: [usize; 2]| world.outage([&hosts[a]], [&hosts[b]], Cut::Partition);
    let _outages = Vec::from_iter(pairs().filter(|it| !network.0.contains(it)).map(cut));

    for (index, from) in hosts.iter().enumerate() {
        let near = network.within(2, index);
        for to in near.iter().filter(|&&to| to != index).map(|&to| &hosts[to]) {
            await_route(from, to).await;
            check_pair(&world, from, to).await;
        }
        check_write(from, near.len()).await;
    }

    let (boss, end) = (leader(&hosts).unwrap(), world.elapsed() + 20 * SECOND);
    while world.elapsed() < end {
        world.sleep(SECOND / 10).await;
        assert_eq!(leader(&hosts), Some(boss), "the leadership has not settled in {network:?}");
    }
    let served = network.within(2, boss);
    assert!(2 * served.len() > HOSTS);
    for (index, held) in locks.into_iter().enumerate().filter(|(index, _)| served.contains(index)) {
        drop(prompt("a lock", lock(&hosts[index])).await.unwrap());
        let has_kept_leader = network.within(2, 0).contains(&index);
        assert!(is_held(&hosts[index], held).await || !has_kept_leader, "{index} in {network:?}");
    }

    let centre = (0..HOSTS).rfind(|&host| network.within(2, host).len() == HOSTS).unwrap();
    check_everybody(&hosts, &hosts[centre], 2).await;
    check_leave(&world, &hosts, &hosts[centre]).await;
}
