//! Clusters with the same key and label stay apart when addresses are reused, and members still
//! find their own cluster without seeds.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Cluster, Config, State, Target};
use mingle_test::{Host, World, for_seeds};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::common::stat;

const SECOND: Duration = Duration::from_secs(1);

/// The node that a host runs after its next start.
#[derive(Clone, Default)]
struct Role {
    name: String,
    seeds: Vec<String>,
    has_state: bool,
}

/// Hosts whose nodes can be replaced by others.
struct Fleet {
    hosts: Vec<Host<Cluster>>,
    roles: Rc<RefCell<Vec<Role>>>,
}

fn role(name: &str, seed: Option<usize>) -> Role {
    let seeds = seed.map(|index| format!("host-{index}")).into_iter().collect();
    Role { name: name.to_owned(), seeds, has_state: false }
}

fn with_state(name: &str, seed: Option<usize>) -> Role {
    Role { has_state: true, ..role(name, seed) }
}

impl Fleet {
    fn start(world: &World, config: Config, roles: Vec<Role>) -> Self {
        let (count, roles) = (roles.len(), Rc::new(RefCell::new(roles)));
        let shared = Rc::clone(&roles);
        let hosts = world.hosts(count, move |host| {
            let Role { name, seeds, has_state } = shared.borrow()[host.index()].clone();
            let builder = host.adapt(Cluster::builder(name)).config(config.clone()).seeds(seeds);
            if has_state { builder.state("/state") } else { builder }.start()
        });
        Self { hosts, roles }
    }

    async fn replace(&self, index: usize, role: Role) {
        self.roles.borrow_mut()[index] = role;
        self.hosts[index].restart().await;
    }

    /// Returns the names that a node knows in any state.
    fn known(&self, index: usize) -> BTreeSet<String> {
        self.hosts[index].output().members().iter().map(|it| it.name().to_owned()).collect()
    }

    fn sees(&self, index: usize, name: &str, state: State) -> bool {
        self.hosts[index].is(|node| node.member(name).is_some_and(|it| it.state == state))
    }

    /// Returns `true` if the nodes on these hosts consider each other alive at their addresses.
    fn have_met(&self, indices: &[usize]) -> bool {
        let sees = |viewer: usize, other: usize| {
            let (name, address) = (&self.roles.borrow()[other].name, self.hosts[other].address());
            self.sees(viewer, name, State::Alive)
                && self.hosts[viewer].output().member(name).unwrap().address() == address
        };
        indices.iter().all(|&viewer| indices.iter().all(|&other| sees(viewer, other)))
    }

    fn assert_apart(&self) {
        for (index, role) in self.roles.borrow().iter().enumerate() {
            let cluster = role.name.split('-').next().unwrap();
            let known = self.known(index);
            assert!(known.iter().all(|name| name.starts_with(cluster)), "{}: {known:?}", role.name);
        }
    }
}

fn two_clusters(role: fn(&str, Option<usize>) -> Role) -> Vec<Role> {
    let blue = (0..4).map(|index| role(&format!("blue-{index}"), Some(0)));
    blue.chain((4..7).map(|index| role(&format!("green-{index}"), Some(4)))).collect()
}

/// Keeps gossip and broadcasts in flight.
async fn keep_busy(host: &Host<Cluster>) {
    let work = async |node: &Cluster| {
        let node = node.clone();
        spawn_local(async move {
            for round in 0..40 {
                node.set_tags([("round", round.to_string())]).await.unwrap();
                drop(node.raw("news").publish(Target::others(), node.name().to_owned()).await);
                sleep(SECOND / 5).await;
            }
        });
    };
    host.run(work).await;
}

#[test]
fn clusters_stay_apart_however_soon_an_address_is_reused() {
    for_seeds(0..16, |world| async move {
        world.set_delay(SECOND / 100..=SECOND / 5);
        let fleet = Fleet::start(&world, Config::lan(), two_clusters(role));
        world.until("both have formed", || fleet.have_met(&[0, 1, 2, 3])).await;
        for host in &fleet.hosts {
            keep_busy(host).await;
        }
        world.sleep(Duration::from_millis(world.random(500..3000))).await;
        fleet.hosts[3].kill().await;
        let pause = [0, 0, 1, 60][usize::try_from(world.seed() % 4).unwrap()];
        world.sleep(pause * SECOND).await;
        fleet.replace(3, role("green-new", Some(4))).await;
        // Addresses can also move in both directions.
        if world.seed() % 2 == 0 {
            fleet.replace(6, role("blue-new", Some(0))).await;
        }
        world.until("it has started", || fleet.hosts[3].is(|_| true)).await;
        let mut news = fleet.hosts[3].run(async |node| node.raw("news").subscribe()).await;
        world.sleep(90 * SECOND).await;
        fleet.assert_apart();
        assert!(fleet.have_met(&[3, 4, 5]), "the new node has not joined its own cluster");
        let read = async move |_: &Cluster| {
            while let Ok(Some(mingle::Item::Item(news))) =
                tokio::time::timeout(SECOND, news.next()).await
            {
                assert!(news.from.starts_with("green"), "a message of {} has arrived", news.from);
            }
        };
        fleet.hosts[3].run(read).await;
    });
}

#[test]
fn an_address_from_a_state_file_does_not_merge_clusters() {
    for_seeds(0..4, |world| async move {
        let fleet = Fleet::start(&world, Config::lan(), two_clusters(with_state));
        world.until("blue has formed", || fleet.have_met(&[0, 1, 2, 3])).await;
        world.sleep(10 * SECOND).await;
        for host in &fleet.hosts[..4] {
            host.kill().await;
        }
        fleet.replace(0, role("green-0", Some(4))).await;
        fleet.replace(1, role("green-1", Some(4))).await;
        fleet.replace(2, with_state("blue-2", None)).await;
        world.sleep(60 * SECOND).await;
        let history = fleet.hosts[2].output().history().events;
        let reports = Vec::from_iter(history.iter().map(ToString::to_string));
        let is_reported = |text: &String| text.contains("another cluster") && !text.contains("key");
        assert!(reports.iter().any(is_reported), "{reports:?}");
        fleet.replace(3, with_state("blue-3", None)).await;
        world.until("blue has formed again", || fleet.have_met(&[2, 3])).await;
        world.sleep(30 * SECOND).await;
        fleet.assert_apart();
    });
}

#[test]
fn a_name_that_has_moved_to_another_cluster_does_not_connect_them() {
    for_seeds(0..2, |world| async move {
        let mut roles = two_clusters(role);
        roles[2] = role("web", Some(0));
        let fleet = Fleet::start(&world, Config::lan(), roles);
        world.until("blue has formed", || fleet.have_met(&[0, 1, 2, 3])).await;
        fleet.hosts[2].run(async |node| node.leave().await).await.unwrap();
        fleet.hosts[2].kill().await;
        fleet.replace(6, role("web", Some(4))).await;
        world.sleep(60 * SECOND).await;
        fleet.replace(3, role("green-new", Some(4))).await;
        world.sleep(90 * SECOND).await;
        assert!(fleet.known(0).iter().all(|name| !name.starts_with("green")));
    });
}

#[test]
fn a_partition_heals_without_seeds_after_members_have_swapped_addresses() {
    for_seeds(0..4, |world| async move {
        let roles = ["a", "b", "c", "d"].map(|name| role(name, None));
        let fleet = Fleet::start(&world, Config::lan(), roles.into());
        world.sleep(SECOND).await;
        for host in &fleet.hosts[1..] {
            assert!(host.run(async |node| node.join(["host-0"]).await.succeeded()).await);
        }
        world.until("all have met", || fleet.have_met(&[0, 1, 2, 3])).await;
        world.partition(&fleet.hosts[2..]).await;
        world.sleep(120 * SECOND).await;
        // Without state, they know nothing of the other side.
        fleet.replace(2, role("d", Some(3))).await;
        fleet.replace(3, role("c", Some(2))).await;
        world.sleep(10 * SECOND).await;
        world.heal().await;
        world.sleep(30 * SECOND).await;
        assert!(fleet.have_met(&[0, 1, 2, 3]));
    });
}

#[test]
fn the_address_of_a_failed_member_is_not_dialled_while_another_member_has_it() {
    for_seeds(0..1, |world| async move {
        let fleet = Fleet::start(&world, Config::lan(), vec![role("a", None), role("b", Some(0))]);
        world.until("both have met", || fleet.have_met(&[0, 1])).await;
        fleet.replace(1, role("new", Some(0))).await;
        world.until("b is dead", || fleet.sees(0, "b", State::Dead)).await;
        world.sleep(60 * SECOND).await;
        assert_eq!(stat(&fleet.hosts[0], "reconnects").await, 0);
    });
}

#[test]
fn a_new_member_of_the_same_cluster_leads_a_restarted_node_back() {
    for_seeds(0..2, |world| async move {
        let roles = ["a", "b", "c"].map(|name| with_state(name, Some(0)));
        let fleet = Fleet::start(&world, Config::lan(), roles.into());
        world.until("all have met", || fleet.have_met(&[0, 1, 2])).await;
        world.sleep(10 * SECOND).await;
        fleet.hosts[2].run(async |node| node.leave().await).await.unwrap();
        fleet.hosts[2].run(async |node| node.stop().await).await;
        // The addresses that c remembers now belong to a new name, and to b.
        fleet.replace(0, role("new", Some(1))).await;
        world.until("the new one has joined", || fleet.have_met(&[0, 1])).await;
        world.cut(&fleet.hosts[2], &fleet.hosts[1]).await;
        fleet.replace(2, with_state("c", None)).await;
        world.until("c is back", || fleet.have_met(&[0, 2])).await;
    });
}

#[test]
fn a_restarted_node_finds_the_last_of_200_remembered_members_within_five_seconds() {
    for_seeds(0..2, |world| async move {
        let config = if world.seed() % 2 == 0 { Config::lan() } else { Config::wan() };
        let name = |index| format!("node-{index:03}");
        let roles = (0..=201).map(|index| role(&name(index), None));
        let mut roles = Vec::from_iter(roles);
        roles[0] = with_state("restarted", None);
        let fleet = Fleet::start(&world, config, roles);
        // Only the first node needs to know the others, so each of them stops after its join.
        world.sleep(SECOND).await;
        for host in &fleet.hosts[1..] {
            assert!(host.run(async |node| node.join(["host-0"]).await.succeeded()).await);
            if host.name() != "host-201" {
                host.power_cut().await;
            }
        }
        fleet.hosts[0].run(async |node| node.stop().await).await;
        // The survivor has restarted too, so it cannot look for the first node.
        fleet.replace(201, role(&name(201), None)).await;
        fleet.replace(0, with_state("restarted", None)).await;
        world.sleep(5 * SECOND).await;
        assert!(fleet.have_met(&[0, 201]));
    });
}

#[test]
fn a_new_seed_is_contacted_immediately() {
    for_seeds(0..3, |world| async move {
        let roles = (0..12).map(|index| role(&format!("node-{index}"), Some(0)));
        let others = ["lone", "off-1", "off-2", "off-3"].map(|name| role(name, None));
        let fleet = Fleet::start(&world, Config::lan(), roles.chain(others).collect());
        world.sleep(20 * SECOND).await;
        let seeds = Vec::from_iter(fleet.hosts[12..].iter().map(Host::address));
        for host in &fleet.hosts[13..] {
            host.power_cut().await;
        }
        fleet.hosts[1].run(async move |node| node.set_seeds(seeds)).await.unwrap();
        world.sleep(SECOND).await;
        assert!(fleet.sees(1, "lone", State::Alive));
    });
}
