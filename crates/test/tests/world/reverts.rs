//! Stores and retained messages on hosts that are reverted, or whose files are damaged.

use std::time::Duration;

use mingle::{Cluster, Item, Target};
use mingle_store::Store;
use mingle_test::{Host, World, for_seeds_exactly};

use crate::SECOND;

const HOUR: Duration = Duration::from_secs(3600);
const FILE: &str = "/state/store.test.replica";

type Member = Host<(Cluster, Store)>;

async fn members(world: &World, count: usize) -> Vec<Member> {
    let hosts = world.hosts(count, async |host| {
        let node = host.builder().state("/state").start().await?;
        anyhow::Ok((node.clone(), Store::open(&node, "test").await?))
    });
    world.sleep(5 * SECOND).await;
    hosts
}

async fn put(host: &Member, keys: &'static [&'static str], holders: usize) {
    let write = async move |(_, store): &(Cluster, Store)| {
        for key in keys {
            store.put(*key, "1").held_by(holders).await.unwrap();
        }
    };
    host.run(write).await;
}

fn keys(host: &Member) -> Vec<String> {
    host.output().1.list("").iter().map(|entry| entry.key.to_string()).collect()
}

/// Reverts the first host, and keeps it apart from the others until `after` has ended.
async fn fork(
    world: &World,
    hosts: &[Member],
    before: impl AsyncFnOnce(),
    after: impl AsyncFnOnce(),
) {
    world.sleep(10 * SECOND).await;
    let snapshot = hosts[0].snapshot().await;
    before().await;
    world.sleep(90 * SECOND).await;
    world.partition(&hosts[..1]).await;
    hosts[0].revert(snapshot).await;
    after().await;
    world.heal().await;
    world.sleep(30 * SECOND).await;
}

#[test]
fn the_writes_around_a_revert_reach_all_members_and_their_disks() {
    for_seeds_exactly(0..5, |world| async move {
        let hosts = members(&world, 3).await;
        put(&hosts[0], &["a"], 3).await;
        let before = async || put(&hosts[0], &["b", "c", "d"], 3).await;
        fork(&world, &hosts, before, async || put(&hosts[0], &["e", "f"], 1).await).await;
        assert!(hosts.iter().all(|host| keys(host) == ["a", "b", "c", "d", "e", "f"]));
        assert_eq!(hosts[0].output().1.status().minutes_since_repair, Some(0));
        for host in &hosts {
            host.power_cut().await;
        }
        hosts[0].restart().await;
        world.sleep(SECOND).await;
        assert_eq!(keys(&hosts[0]).len(), 6);
    });
}

#[test]
fn an_undecided_entry_is_kept_in_a_file() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = members(&world, 3).await;
        put(&hosts[0], &["a"], 3).await;
        let before = async || put(&hosts[0], &["a", "a", "a"], 3).await;
        fork(&world, &hosts, before, async || put(&hosts[0], &["\"b\\\n"], 1).await).await;
        assert!(hosts.iter().all(|host| keys(host) == ["a"]));
        assert_eq!(hosts[0].output().1.undecided().len(), 1);
        hosts[0].restart().await;
        world.sleep(SECOND).await;
        let file = hosts[0].output().1.status().undecided_file.unwrap();
        let line = String::from_utf8(hosts[0].disk().read(file).unwrap()).unwrap();
        assert_eq!(line.trim_end(), r#"{"key":"\"b\\\u000a","value":{"base64":"MQ=="}}"#);
    });
}

#[test]
fn the_retained_messages_around_a_revert_arrive_once() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = members(&world, 3).await;
        let publish = async |numbers: std::ops::Range<u8>| {
            let send = async |(node, _): &(Cluster, Store)| {
                for number in numbers {
                    let sending = node.raw("news").publish(Target::all(), vec![number]);
                    let _receipt = sending.keep(HOUR).within(SECOND).await.unwrap();
                }
            };
            hosts[0].run(send).await;
        };
        let mut news = hosts[1].run(async |(node, _)| node.raw("news").subscribe()).await;
        publish(0..1).await;
        fork(&world, &hosts, async || publish(1..4).await, async || publish(4..6).await).await;
        publish(6..7).await;
        let read = async move |_: &_| {
            for number in 0..7 {
                let Some(Item::Item(message)) = news.next().await else { panic!("a gap") };
                assert_eq!(message.0[..], [number]);
            }
        };
        hosts[1].run(read).await;
    });
}

#[test]
fn a_lone_member_never_takes_a_damaged_file_for_complete() {
    for_seeds_exactly(0..60, |world| async move {
        let host = members(&world, 1).await.remove(0);
        put(&host, &["a", "b", "c", "d"], 1).await;
        host.kill().await;
        let (disk, bytes) = (host.disk(), host.disk().read(FILE).unwrap());
        let place = usize::try_from(world.random(0..bytes.len() as u64)).unwrap();
        match world.seed() % 6 {
            0 => disk.remove(FILE),
            1 | 2 => disk.write(FILE, &bytes[..place]),
            // A flipped version keeps the store from opening, with an error of its own.
            _ => disk.flip_bit(FILE, 8 * place.max(16)),
        }
        for _ in 0..2 {
            host.restart().await;
            world.sleep(30 * SECOND).await;
            let status = host.output().1.status();
            assert!(status.incomplete.is_some() && !status.is_recovering, "{status:?}");
        }
    });
}
