//! Kills a process again and again while it writes entries and receives kept messages.
//!
//! The variable `KILLS` sets how often. The process is this test program, with the variable `VICTIM`.

use std::env;
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};
use std::time::Duration;

use mingle::{Cluster, Item, Target};
use mingle_store::Store;

use crate::{DEADLINE, node, open};

const TEST: &str = "kills::a_killed_node_repeats_no_message_and_loses_no_confirmed_write";

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_killed_node_repeats_no_message_and_loses_no_confirmed_write() {
    if let Ok(addresses) = env::var("VICTIM") {
        // The timeout ends a victim whose test has failed.
        return tokio::time::timeout(DEADLINE, victim(&addresses)).await.unwrap();
    }
    let kills = env::var("KILLS").map_or(25, |kills| kills.parse().unwrap());
    let (folder, (witness, shared)) = (tempfile::tempdir().unwrap(), open(node("witness")).await);
    let mut command = Command::new(env::current_exe().unwrap());
    command.args([TEST, "--exact", "--nocapture"]).current_dir(&folder);
    command.env("VICTIM", format!("{} {}", unused_address(), witness.local_addr()));
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let (mut seen, mut published) = (Seen::default(), 0);
    for kill in 0..=kills {
        // There are always messages left, so that kills hit deliveries.
        while kill < kills && published < seen.next + 100 {
            let message = witness.raw("n").publish(Target::others(), published.to_string());
            drop(message.keep(100 * DEADLINE).within(Duration::ZERO).await.unwrap());
            published += 1;
        }
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        let random = RandomState::new().hash_one(kill);
        lines.by_ref().take((random % 60) as usize).for_each(|line| seen.note(&line));
        while kill == kills && (seen.next + seen.gap < published || seen.shared == 0) {
            seen.note(&lines.next().expect("the victim receives all messages"));
        }
        std::thread::sleep(Duration::from_micros(random % 10_000));
        child.kill().unwrap();
        child.wait().unwrap();
        lines.for_each(|line| seen.note(&line));
        seen.kills += 1;
        assert!(counter(&shared) >= seen.shared, "{seen:?}");
    }
    assert!(seen.alone > 0 && seen.next > 0, "{seen:?}");
    println!("{seen:?}");
}

fn unused_address() -> SocketAddr {
    let ip = if cfg!(target_os = "linux") { "127.0.0.78" } else { "127.0.0.1" };
    TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap()
}

/// The reports of the victim in all its runs.
#[derive(Debug, Default)]
struct Seen {
    kills: u64,
    /// The last confirmed counter in the store that only the victim has.
    alone: u64,
    /// The last confirmed counter in the store that both have.
    shared: u64,
    /// The number after the last delivered message.
    next: u64,
    /// The length of all gaps since that message.
    gap: u64,
    /// The number of messages that were reported as gaps instead of being delivered.
    skipped: u64,
}

impl Seen {
    fn note(&mut self, line: &str) {
        let report = line.split_once(' ').and_then(|(what, n)| Some((what, n.parse().ok()?)));
        match report {
            Some(("restored", number)) => assert!(number >= self.alone, "{line}: {self:?}"),
            Some(("alone", number)) => self.alone = number,
            Some(("shared", number)) => self.shared = number,
            Some(("gap", missed)) => self.gap += missed,
            Some(("message", number)) => {
                assert!((self.next..=self.next + self.gap).contains(&number), "{line}: {self:?}");
                self.skipped += number - self.next;
                assert!(self.skipped <= self.kills, "{self:?}");
                (self.next, self.gap) = (number + 1, 0);
            }
            _ => panic!("the victim failed: {line}"),
        }
    }
}

/// Writes a line at once, so that a kill cannot cut it.
fn report(what: &str, number: impl std::fmt::Display) {
    let line = format!("{what} {number}\n");
    eprint!("{line}");
}

async fn victim(addresses: &str) {
    let (own, witness) = addresses.split_once(' ').unwrap();
    let (node, shared) = open(node("victim").bind(own).seeds([witness]).state("state")).await;
    let alone = Store::open(&node, "alone").await.unwrap();
    report("restored", counter(&alone));
    tokio::join!(count(&alone, "alone", 1), count(&shared, "shared", 2), receive(&node));
}

/// Returns the highest key. All keys below the one before it were removed, and must not return.
fn counter(store: &Store) -> u64 {
    let keys: Vec<u64> = store.list("").iter().map(|entry| entry.key.parse().unwrap()).collect();
    let highest = keys.iter().max().copied().unwrap_or(0);
    assert!(keys.iter().all(|key| key + 1 >= highest), "{keys:?}");
    highest
}

async fn count(store: &Store, name: &str, holders: usize) {
    if holders > 1 {
        store.caught_up().await;
    }
    for number in counter(store) + 1..=u64::MAX {
        store.remove(number.saturating_sub(2).to_string()).await.unwrap();
        // Long values make the file need a new snapshot often.
        let put = store.put(number.to_string(), vec![0; 20_000]);
        put.held_by(holders).within(DEADLINE).await.unwrap();
        report(name, number);
    }
}

async fn receive(node: &Cluster) {
    let mut messages = node.raw("n").subscribe();
    while let Some(item) = messages.next().await {
        match item {
            Item::Item(number) => report("message", number.0.escape_ascii()),
            Item::Gap { missed } => report("gap", missed),
        }
    }
}
