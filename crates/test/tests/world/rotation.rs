//! The connections of a key rotation, and those that it must not break.

use std::time::Duration;

use mingle::serf::{KeyReport, Serf};
use mingle::{Cluster, Item, Key, Keyring, State};
use mingle_test::{Machine, for_seeds};

use crate::SECOND;

const HOSTS: usize = 120;

fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

async fn program(host: Machine, disk: Duration) -> anyhow::Result<Cluster> {
    let builder = host.adapt(Cluster::builder(host.name())).seeds(["host-0"]);
    let node = builder.keyring(Keyring::new(vec![key(1)])).start().await?;
    let (mut queries, output) = (Serf::open(&node).key_queries(), node.clone());
    tokio::spawn(async move {
        while let Some(Item::Item(query)) = queries.next().await {
            tokio::time::sleep(disk).await;
            let mut ring = Keyring::new(node.list_keys());
            query.request().apply(&mut ring).unwrap();
            node.set_keyring(ring).unwrap();
            query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
        }
    });
    Ok(output)
}

#[test]
fn a_rotation_connects_to_96_members_at_a_time() {
    for_seeds(0..1, |world| async move {
        // A slow disk must not widen the window.
        let hosts = world.hosts(HOSTS, |host| program(host, SECOND * 6 / 10));
        let knows_all = |node: &Cluster| node.members().len() == HOSTS;
        world.until("all know all", || hosts.iter().all(|host| host.is(knows_all))).await;
        world.sleep(5 * SECOND).await;
        // A member serves each connection with a task.
        let idle = Vec::from_iter(hosts.iter().map(|host| host.tasks()));
        let connected =
            || hosts.iter().zip(&idle).skip(1).filter(|(host, idle)| host.tasks() > **idle).count();
        let rotation = hosts[0].run(async |node| {
            let mut rotation = Serf::open(node).rotate(key(2));
            while rotation.next().await.unwrap().is_some() {}
        });
        // A close takes a moment to arrive, and other streams have tasks too. So only a count that lasts matters.
        let (mut peak, mut before) = (0, 0);
        let count = async {
            loop {
                world.sleep(SECOND / 20).await;
                let now = connected();
                peak = peak.max(now.min(std::mem::replace(&mut before, now)));
            }
        };
        tokio::select! {
            biased;
            () = rotation => {}
            () = count => {}
        }
        assert!(hosts.iter().all(|host| host.output().list_keys() == [key(2)]));
        // The census before the rotation keeps its 16 sessions.
        assert!((90..=96 + 16).contains(&peak), "{peak} connections at once");
        world.sleep(SECOND).await;
        assert!(connected() <= 20, "{} connections remain", connected());
    });
}

#[test]
fn messages_in_transit_outlast_rotations_on_a_lan() {
    for_seeds(0..2, |world| async move {
        let hosts = world.hosts(3, |host| program(host, Duration::ZERO));
        let knows_all = |node: &Cluster| node.members().len() == 3;
        world.until("all know all", || hosts.iter().all(|host| host.is(knows_all))).await;
        // A lost segment takes longer than the last steps of a rotation.
        world.set_loss(0.002);
        let publish = hosts[1].run(async |node| {
            loop {
                let receipt = node.raw("test").publish("host-0", vec![1; 3000]).await.unwrap();
                assert!(receipt.is_complete(), "{receipt}");
            }
        });
        let rotate = hosts[2].run(async |node| {
            let serf = Serf::open(node);
            for number in 2..150 {
                let mut rotation = serf.rotate(key(number));
                while rotation.next().await.unwrap().is_some() {}
            }
        });
        tokio::select! {
            biased;
            () = rotate => {}
            () = publish => {}
        }
    });
}

#[test]
fn a_removed_key_is_reported_only_for_a_member_that_keeps_using_it() {
    for_seeds(0..2, |world| async move {
        let hosts = world.hosts(2, |host| program(host, Duration::ZERO));
        world
            .until("both know", || hosts.iter().all(|it| it.is(|it| it.members().len() == 2)))
            .await;
        let use_key = |byte| move |node: &Cluster| node.set_keyring(Keyring::new(vec![key(byte)]));
        for host in &hosts {
            use_key(2)(&host.output()).unwrap();
        }
        // The receiver can't tell this packet from one that has waited for a broken link.
        hosts[1]
            .run(async move |node| {
                use_key(1)(node).unwrap();
                node.send("host-0", "late").await.unwrap();
                use_key(2)(node).unwrap();
            })
            .await;
        world.sleep(SECOND).await;
        assert_eq!(hosts[0].run(async |node| node.refused()).await, []);

        use_key(1)(&hosts[1].output()).unwrap();
        let has_failed = |node: &Cluster| node.member("host-1").unwrap().state != State::Alive;
        world.until("it fails", || hosts[0].is(has_failed)).await;
        let refused = hosts[0].run(async |node| node.refused()).await;
        assert!(matches!(&refused[..], [only] if only.is_key_mismatch()), "{refused:?}");
    });
}
