//! Reading a store in pieces.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle_store::{Change, Store, Watch};

use crate::{node, open};

/// Returns the next steps of a watch, as text.
async fn steps(watch: &mut Watch, count: usize) -> Vec<String> {
    let mut steps = Vec::new();
    for _ in 0..count {
        steps.push(match watch.next().await.unwrap() {
            Change::Put(it) => format!("{}={}", it.key, it.value.len()),
            Change::Removed(it) => format!("-{}", it.key),
            other => format!("{other:?}"),
        });
    }
    steps
}

#[tokio::test]
async fn pages_are_bounded_in_bytes_and_add_up_to_the_list() {
    let (_node, store) = open(node("a")).await;
    for (key, length) in [("a", 1), ("b", 1), ("b1", 1), ("b2", 5000), ("b3", 1), ("c", 1)] {
        store.put(key, vec![0; length]).await.unwrap();
    }
    let table: [(&str, &[&str]); 6] = [
        ("", &["b", "b1"]),
        ("a", &["b", "b1"]),
        ("b", &["b1"]),
        ("b1", &["b2"]),
        ("b2", &["b3"]),
        ("b3", &[]),
    ];
    for (after, expected) in table {
        let page = store.list_after("b", after, 1000);
        assert_eq!(Vec::from_iter(page.iter().map(|it| &*it.key)), expected, "after {after:?}");
    }
}

#[tokio::test]
async fn a_listing_that_meets_changes_ends_with_the_present_entries() {
    let (_node, store) = open(node("a")).await;
    for key in ["a", "b", "c", "d"] {
        store.put(key, "").await.unwrap();
    }
    let mut watch = store.follow("");
    assert_eq!(steps(&mut watch, 2).await, ["a=0", "b=0"]);
    for (key, value) in [("b", "1"), ("c", "1"), ("c", "22")] {
        store.put(key, value).await.unwrap();
    }
    store.remove("a").await.unwrap();
    store.remove("d").await.unwrap();
    assert_eq!(steps(&mut watch, 4).await, ["b=1", "-a", "c=2", "Ready"]);
    store.put("z", "").await.unwrap();
    assert_eq!(steps(&mut watch, 1).await, ["z=0"]);
}

#[tokio::test(start_paused = true)]
async fn a_burst_reaches_a_quick_reader_and_is_not_kept_for_a_slow_one() {
    let transport = MemoryNetwork::new().transport(([10, 0, 0, 1], 1).into()).unwrap();
    let store = Store::open(&node("a").start_on(transport).unwrap(), "s").await.unwrap();
    let (mut quick, mut slow) = (store.follow(""), store.follow(""));
    assert_eq!([steps(&mut quick, 1).await, steps(&mut slow, 1).await], [["Ready"]; 2]);
    for length in [600_000, 700_000] {
        store.put("a", vec![0; length]).await.unwrap();
    }
    assert_eq!(steps(&mut quick, 2).await, ["a=600000", "a=700000"]);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(steps(&mut slow, 3).await, ["Gap", "a=700000", "Ready"]);
}
