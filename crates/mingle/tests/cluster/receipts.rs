//! A receipt names exactly the members that have confirmed, also while members join and addresses
//! are reused.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mingle::replication::{HoldError, Replicator};
use mingle::serf::Serf;
use mingle::{CallError, Cluster, Item, StartError, Target};
use mingle_test::{Host, Machine, World, for_seeds};
use tokio::task::spawn_local;

use crate::common::{patient, simulated};

const SECOND: Duration = Duration::from_secs(1);

/// Starts two hosts, and a third one whose node `old` has just been replaced by `new`.
async fn with_replaced_member<T: 'static>(
    world: &World,
    open: impl AsyncFn(Cluster) -> T + Clone + 'static,
) -> Vec<Host<T>> {
    let names = RefCell::new(vec!["new", "old"]);
    let hosts = world.hosts(3, move |host| {
        let reused = (host.index() == 2).then(|| names.borrow_mut().pop().unwrap());
        let name = reused.map_or_else(|| host.name(), str::to_owned);
        let open = open.clone();
        async move {
            let node = host.adapt(Cluster::builder(name)).seeds(["host-0"]).start().await?;
            Ok::<_, StartError>(open(node).await)
        }
    });
    world.sleep(5 * SECOND).await;
    hosts[2].restart().await;
    world.sleep(Duration::from_millis(world.seed() % 4 * 40)).await;
    hosts
}

fn assert_not_named(names: &[std::sync::Arc<str>]) {
    assert!(names.iter().any(|name| &**name == "host-0"), "{names:?}");
    assert!(names.iter().all(|name| &**name != "old"), "{names:?}");
}

#[test]
fn the_new_owner_of_an_address_does_not_confirm_a_message_for_the_old_one() {
    for_seeds(0..4, |world| async move {
        let hosts = with_replaced_member(&world, async |node| node).await;
        let publish = async |node: &Cluster| node.raw("news").publish(Target::others(), "x").await;
        assert_not_named(&hosts[1].run(publish).await.unwrap().reached);
    });
}

#[test]
fn the_new_owner_of_an_address_does_not_confirm_a_retained_message_for_the_old_one() {
    for_seeds(0..4, |world| async move {
        let hosts = with_replaced_member(&world, async |node| node).await;
        let publish = async |node: &Cluster| {
            node.raw("news").publish(Target::others(), "x").keep(60 * SECOND).await
        };
        assert_not_named(&hosts[1].run(publish).await.unwrap().reached);
    });
}

#[test]
fn the_new_owner_of_an_address_does_not_confirm_an_event_for_the_old_one() {
    for_seeds(0..4, |world| async move {
        let hosts = with_replaced_member(&world, async |node| Serf::open(&node)).await;
        let send = async |serf: &Serf| serf.event("deploy", "").await;
        assert_not_named(&hosts[1].run(send).await.unwrap().reached);
    });
}

#[test]
fn a_confirmation_does_not_pass_to_the_new_owner_of_an_address() {
    for_seeds(0..4, |world| async move {
        let names = RefCell::new(vec!["new", "old"]);
        let hosts = world.hosts(2, move |host| {
            let name = if host.index() == 0 { "a" } else { names.borrow_mut().pop().unwrap() };
            async move {
                let node = host.adapt(Cluster::builder(name)).seeds(["host-0"]).start().await?;
                let replica = if name == "new" { "other" } else { "prices" };
                let replica = Replicator::open(&node, "test", replica, 1 << 20).await;
                Ok::<_, StartError>(replica.unwrap())
            }
        });
        world.sleep(5 * SECOND).await;
        let write = async |replica: &Replicator| {
            let id = replica.lock().put("pears", "40".into(), None).unwrap();
            (id, replica.held_by(id, 2, 10 * SECOND).await.unwrap())
        };
        let (id, holders) = hosts[0].run(write).await;
        assert_eq!(holders, ["a".into(), "old".into()]);
        hosts[1].restart().await;
        world.sleep(SECOND / 10).await;
        let holders = hosts[0].run(async move |replica| replica.held_by(id, 2, SECOND).await).await;
        let (Ok(holders) | Err(HoldError::TooFew { holders, .. })) = holders else {
            panic!("{holders:?}");
        };
        assert!(!holders.contains(&"new".into()), "it has never opened the replica");
    });
}

#[test]
fn a_publisher_that_stops_does_not_report_a_delivered_message_as_not_sent() {
    for_seeds(0..1, |world| async move {
        let hosts = simulated(&world, 3, patient()).await;
        let mut news = hosts[1].run(async |node| node.raw("news").subscribe()).await;
        hosts[2].power_cut().await;
        let publish = async |node: &Cluster| {
            let stop = async {
                tokio::time::sleep(SECOND / 20).await;
                node.stop().await;
            };
            tokio::join!(node.raw("news").publish(Target::others(), "x").into_future(), stop).0
        };
        let receipt = hosts[0].run(publish).await.unwrap();
        assert!(matches!(
            hosts[1].run(async move |_| news.next().await).await,
            Some(Item::Item(_))
        ));
        let is_unclear = |error: &CallError| matches!(error, CallError::Unclear { .. });
        assert_eq!(receipt.missing.iter().filter(|error| is_unclear(error)).count(), 2);
    });
}

/// A relay may know a member that the publisher does not know, and lack one that it knows. The
/// number of receivers is then right, although a member has received nothing.
#[test]
fn a_receipt_is_exact_while_members_join() {
    for_seeds(0..24, |world| async move {
        let received = Rc::new(RefCell::new(BTreeSet::new()));
        let shared = Rc::clone(&received);
        let program = move |host: Machine| {
            let received = Rc::clone(&shared);
            async move {
                let seed = format!("host-{}", host.index().saturating_sub(12));
                let node = host.adapt(Cluster::builder(host.name())).seeds([seed]).start().await?;
                let mut news = node.raw("news").subscribe();
                spawn_local(async move {
                    while let Some(Item::Item(news)) = news.next().await {
                        received.borrow_mut().insert((host.name(), news.message.0[0]));
                    }
                });
                Ok::<_, StartError>(node)
            }
        };
        let hosts = world.hosts(12, program.clone());
        world.sleep(5 * SECOND).await;
        world.hosts(12, program);
        let mut receipts = Vec::new();
        for number in 0..30 {
            let publish = async move |node: &Cluster| {
                node.raw("news").publish(Target::others(), vec![number]).await.unwrap()
            };
            receipts.push((number, hosts[usize::from(number % 12)].run(publish).await));
        }
        world.sleep(SECOND).await;
        for (number, receipt) in receipts {
            assert!(receipt.is_complete(), "{receipt}");
            for name in &receipt.reached {
                let has_it = received.borrow().contains(&(name.to_string(), number));
                assert!(has_it, "{receipt}, but {name} has not received message {number}");
            }
        }
    });
}
