//! Published messages that are kept for members that come late.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{
    CallError, Cluster, Item, NotSent, Receipt, Selection, Subscriber, Target, TypedMessage,
    Unclear,
};
use serde::{Deserialize, Serialize};

use crate::common::{cluster, eventually, loopback, memory_address, soon};

#[derive(Serialize, Deserialize)]
struct Number(u32);

impl TypedMessage for Number {
    const NAME: &'static str = "number";
}

const HOUR: Duration = Duration::from_secs(3600);

async fn keep(node: &Cluster, target: Target, number: u32) -> Receipt {
    node.publish(target, &Number(number)).keep(HOUR).await.unwrap()
}

/// Returns the next number, or the length of a gap.
async fn next(subscriber: &mut Subscriber<Number>) -> Result<u32, u64> {
    match soon(subscriber.next()).await.unwrap() {
        Item::Item(number) => Ok(number.0),
        Item::Gap { missed } => Err(missed),
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_cut_off_gets_the_message_from_others() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 12).await;
    assert!(nodes.iter().all(|node| node.replicas().is_empty()), "nothing runs before it is used");
    let mut numbers = nodes[11].subscribe();
    assert_eq!(keep(&nodes[0], Target::all(), 1).await.reached.len(), 12);
    let links = || (1..12).flat_map(|n| [[n, 12], [12, n]]).map(|link| link.map(memory_address));
    links().for_each(|[from, to]| network.cut(from, to));
    let receipt = keep(&nodes[0], Target::all(), 2).await;
    assert_eq!(
        receipt.missing,
        [CallError::Unclear { member: "node-12".into(), why: Unclear::Kept }]
    );
    nodes[0].stop().await;
    links().for_each(|[from, to]| network.mend(from, to));
    assert!(nodes[11].join([memory_address(2)]).await.succeeded());
    assert_eq!([next(&mut numbers).await, next(&mut numbers).await], [Ok(1), Ok(2)]);
}

#[tokio::test]
async fn a_late_member_gets_what_is_meant_for_it_and_a_gap_for_what_expired() {
    let a = loopback("a").start().await.unwrap();
    let selected = |name| Target::matching(Selection::new([("name", name)]).unwrap());
    drop(a.publish(Target::all(), &Number(0)).await.unwrap());
    drop(a.publish(Target::all(), &Number(0)).keep(Duration::ZERO).await.unwrap());
    drop(a.raw("other").publish(Target::all(), "x").keep(Duration::ZERO).await.unwrap());
    let targets = [
        Target::others(),
        Target::tag("role", "db"),
        Target::tag("role", "web"),
        Target::all().except(["b"]),
        selected("c.*"),
        selected("b.*"),
        "b".into(),
    ];
    for (number, target) in (1..).zip(targets) {
        drop(keep(&a, target, number).await);
    }
    let b = loopback("b").tag("role", "web").seeds([a.local_addr()]).start().await.unwrap();
    eventually("b has them before it subscribes", || b.replicas().iter().any(|it| it.items == 7))
        .await;
    for mut numbers in [b.subscribe(), b.subscribe()] {
        for expected in [Err(1), Ok(1), Ok(3), Ok(6), Ok(7)] {
            assert_eq!(next(&mut numbers).await, expected);
        }
    }
    let mut own = a.subscribe();
    assert_eq!([next(&mut own).await, next(&mut own).await], [Err(1), Ok(4)]);
    drop(keep(&a, Target::all(), 8).await);
    assert_eq!(next(&mut b.subscribe()).await, Ok(8));
    let one = a.publish(Target::all().one(), &Number(9)).keep(HOUR).await;
    assert_eq!(one, Err(CallError::NotSent { member: None, why: NotSent::KeptForOne }));
}

#[tokio::test]
async fn a_restarted_member_continues_after_its_last_message() {
    let folder = tempfile::tempdir().unwrap();
    let start = || loopback("a").state(folder.path()).start();
    let first = start().await.unwrap();
    for number in 0..3 {
        assert!(keep(&first, Target::all(), number).await.is_complete());
    }
    first.stop().await;
    for number in 0..3 {
        let node = start().await.unwrap();
        assert_eq!(next(&mut node.subscribe()).await, Ok(number));
        node.stop().await;
    }
}
