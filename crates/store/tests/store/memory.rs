//! Measures the memory of a full store, in a process of its own: this test program with `PEER` set.

use std::env;
use std::process::Command;

use mingle_store::{MAX_VALUE, Store};

use crate::{DEADLINE, node, open, soon};

const TEST: &str = "memory::a_store_that_is_pulled_saved_and_opened_takes_at_most_twice_its_size";
const KEYS: usize = 32;
const LIMIT: usize = KEYS * (MAX_VALUE + 1024);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_store_that_is_pulled_saved_and_opened_takes_at_most_twice_its_size() {
    if let Ok(peer) = env::var("PEER") {
        return measure(&peer).await;
    }
    let (peer, store) = open(node("peer")).await;
    for key in 0..KEYS {
        store.put(key.to_string(), vec![1; MAX_VALUE]).await.unwrap();
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args([TEST, "--exact"]).env("PEER", peer.local_addr().to_string());
    // Otherwise glibc keeps the memory that one thread frees from being used by another one.
    command.env("MALLOC_ARENA_MAX", "1");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    assert_eq!(store.get("0").unwrap().value[0], 2, "the other process has run");
}

async fn measure(peer: &str) {
    let folder = tempfile::tempdir().unwrap();
    let node = node("measured").state(folder.path()).seeds([peer]).start().await.unwrap();
    let before = peak();
    let check = |step| {
        let used = peak() - before;
        assert!(used <= 2 * LIMIT, "{used} bytes after {step}");
    };
    let store = Store::open_with_limit(&node, "test", LIMIT).await.unwrap();
    assert!(soon(store.caught_up()).await);
    store.put("pulled", "").held_by(1).within(DEADLINE).await.unwrap();
    check("a pull");
    for key in 0..KEYS {
        store.put(key.to_string(), vec![2; MAX_VALUE]).held_by(2).within(DEADLINE).await.unwrap();
    }
    store.close().await;
    check("writes");
    drop(store);
    let store = Store::open_with_limit(&node, "test", LIMIT).await.unwrap();
    assert_eq!(store.status().items, KEYS + 1);
    check("opening");
}

/// Returns the most bytes that this process has had in memory.
fn peak() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() << 10
}
