//! Many real nodes that exchange requests, messages and streams, while some of them are killed and
//! return.
//!
//! The test needs the process for itself. `MINGLE_TESTS=long cargo test -p mingle --test busy` runs
//! 100 nodes for a minute.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::{
    CallError, Change, Cluster, Config, EventKind, Item, Receipt, Request, Target, TypedMessage,
};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

#[derive(Serialize, Deserialize)]
struct Work {
    number: u64,
    text: String,
}

impl Request for Work {
    const NAME: &'static str = "work";
    type Response = u64;
}

#[derive(Serialize, Deserialize)]
struct News {
    number: u64,
    text: String,
}

impl TypedMessage for News {
    const NAME: &'static str = "news";
}

/// What really happened, to compare it with what callers are told.
#[derive(Default)]
struct Truth {
    /// The number of times that each request was carried out.
    worked: Mutex<BTreeMap<u64, u32>>,
    /// The messages that each node has received.
    received: Mutex<BTreeMap<String, BTreeSet<u64>>>,
    /// Nodes that were killed at least once.
    killed: Mutex<BTreeSet<String>>,
    /// Nodes that are down now, or came back a moment ago.
    down: Mutex<BTreeMap<String, Instant>>,
    /// Nodes that were declared dead while they ran.
    wronged: Mutex<Vec<String>>,
    /// The number of messages with a receipt.
    published: AtomicU64,
    last: AtomicU64,
    is_over: AtomicBool,
}

/// The time in which other nodes may still declare a node dead that has come back.
const LATE: Duration = Duration::from_secs(20);

/// A message that was sent.
struct Published {
    number: u64,
    receipt: Receipt,
    /// A publisher that is killed during the call cannot reach everybody.
    has_survived: bool,
}

struct Party {
    nodes: Mutex<Vec<Cluster>>,
    truth: Truth,
}

impl Party {
    fn any(&self) -> Cluster {
        let nodes = self.nodes.lock().unwrap();
        let place = usize::try_from(self.next() * 7919).unwrap_or(0) % nodes.len();
        nodes[place].clone()
    }

    fn next(&self) -> u64 {
        self.truth.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn is_over(&self) -> bool {
        self.truth.is_over.load(Ordering::Relaxed)
    }

    async fn start(self: &Arc<Self>, name: String, first: Option<SocketAddr>) -> Cluster {
        let builder = Cluster::builder(&name).bind("127.0.0.1:0").config(Config::lan());
        let node = builder.start().await.unwrap();
        let (mut requests, mut news) = (node.requests::<Work>(), node.subscribe::<News>());
        let (mut streams, mut events) = (node.streams("echo"), node.events());
        let party = Arc::clone(self);
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                *party.truth.worked.lock().unwrap().entry(request.number).or_default() += 1;
                let _ = request.respond(&(request.number + request.text.len() as u64));
            }
        });
        let party = Arc::clone(self);
        tokio::spawn(async move {
            while let Some(item) = news.next().await {
                let Item::Item(news) = item else { panic!("{name} missed a message") };
                let mut received = party.truth.received.lock().unwrap();
                received.entry(name.clone()).or_default().insert(news.number);
            }
        });
        tokio::spawn(async move {
            while let Some(mut stream) = streams.next().await {
                tokio::spawn(async move {
                    let mut all = Vec::new();
                    if stream.read_to_end(&mut all).await.is_ok() {
                        let _ = stream.write_all(&all).await;
                        let _ = stream.shutdown().await;
                    }
                });
            }
        });
        let party = Arc::clone(self);
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                if let EventKind::Member(change) = &event.kind
                    && change.change == Change::Failed
                {
                    let name = change.member.name();
                    let down = party.truth.down.lock().unwrap();
                    if down.get(name).is_none_or(|since| since.elapsed() > LATE) {
                        party.truth.wronged.lock().unwrap().push(event.to_string());
                    }
                }
            }
        });
        if let Some(first) = first {
            let report = node.join([first]).await;
            assert!(report.succeeded(), "{report}");
        }
        node
    }

    /// Sends requests one after another, and compares each result with the truth.
    async fn request(self: Arc<Self>) {
        while !self.is_over() {
            let (from, number) = (self.any(), self.next());
            let to = self.any().name().to_owned();
            let text = "x".repeat(usize::try_from(number % 7 * number % 30_000).unwrap());
            let length = text.len() as u64;
            let asking = from.request(to, &Work { number, text });
            let result = asking.within(Duration::from_secs(5)).await;
            let worked = || self.truth.worked.lock().unwrap().get(&number).copied().unwrap_or(0);
            match result {
                Ok(answer) => assert_eq!((answer, worked()), (number + length, 1)),
                Err(error @ CallError::NotSent { .. }) => assert_eq!(worked(), 0, "{error}"),
                Err(_) => assert!(worked() <= 1),
            }
        }
    }

    /// Sends echoes over streams of their own.
    async fn stream(self: Arc<Self>) {
        while !self.is_over() {
            let (from, to) = (self.any(), self.any().name().to_owned());
            let Ok(mut stream) = from.open(to, "echo").await else { continue };
            let sent: Vec<u8> = (0..=250).cycle().take(200_000).collect();
            let mut back = Vec::new();
            let result = async {
                stream.write_all(&sent).await?;
                stream.shutdown().await?;
                stream.read_to_end(&mut back).await
            };
            if result.await.is_ok() {
                assert!(back == sent, "a stream lost bytes");
            }
        }
    }

    /// Publishes messages, and returns their receipts.
    async fn publish(self: Arc<Self>) -> Vec<Published> {
        let mut told = Vec::new();
        while !self.is_over() {
            let (from, number) = (self.any(), self.next());
            let length = if told.len() % 5 == 0 { 200_000 } else { 100 };
            let news = News { number, text: "y".repeat(length) };
            if let Ok(receipt) = from.publish(Target::all(), &news).await {
                let is_publisher = |node: &Cluster| node.local_addr() == from.local_addr();
                let has_survived = self.nodes.lock().unwrap().iter().any(is_publisher);
                told.push(Published { number, receipt, has_survived });
                self.truth.published.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        told
    }

    /// Kills one node after another. Each returns after some seconds.
    async fn kill(self: Arc<Self>) {
        while !self.is_over() {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let node = {
                let mut nodes = self.nodes.lock().unwrap();
                let place = 1 + usize::try_from(self.next()).unwrap() % (nodes.len() - 1);
                nodes.swap_remove(place)
            };
            let name = node.name().to_owned();
            self.truth.killed.lock().unwrap().insert(name.clone());
            // Until it is back, others may declare it dead.
            let far = Instant::now() + Duration::from_secs(3600);
            self.truth.down.lock().unwrap().insert(name.clone(), far);
            node.stop().await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            let first = self.nodes.lock().unwrap()[0].local_addr();
            let node = self.start(name.clone(), Some(first)).await;
            self.truth.down.lock().unwrap().insert(name, Instant::now());
            self.nodes.lock().unwrap().push(node);
        }
    }
}

/// Waits for a condition. The limit only keeps a broken test from hanging.
async fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < Duration::from_secs(120), "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn run(size: usize, time: Duration) {
    let party = Arc::new(Party { nodes: Mutex::default(), truth: Truth::default() });
    let mut first = None;
    for n in 0..size {
        let node = party.start(format!("node-{n}"), first).await;
        first.get_or_insert(node.local_addr());
        party.nodes.lock().unwrap().push(node);
    }
    let see_all = || party.nodes.lock().unwrap().iter().all(|node| node.members().len() == size);
    wait_until("the nodes see each other", see_all).await;

    let mut work = JoinSet::new();
    for _ in 0..8 {
        work.spawn(Arc::clone(&party).request());
    }
    for _ in 0..2 {
        work.spawn(Arc::clone(&party).stream());
    }
    work.spawn(Arc::clone(&party).kill());
    let publishing = tokio::spawn(Arc::clone(&party).publish());
    tokio::time::sleep(time).await;
    let truth = &party.truth;
    // A slow machine needs more time for the least work that makes the checks meaningful.
    let is_enough = || {
        truth.worked.lock().unwrap().len() > 100
            && truth.published.load(Ordering::Relaxed) > 5
            && !truth.killed.lock().unwrap().is_empty()
    };
    wait_until("there are enough requests, messages and kills", is_enough).await;
    truth.is_over.store(true, Ordering::Relaxed);
    let told = publishing.await.unwrap();
    while let Some(done) = work.join_next().await {
        done.unwrap();
    }

    let killed = truth.killed.lock().unwrap().clone();
    for Published { number, receipt, has_survived } in &told {
        for name in (0..size).map(|n| format!("node-{n}")).filter(|name| !killed.contains(name)) {
            if receipt.reached.iter().any(|it| **it == name) {
                // The subscriber may still have to read it.
                let has = || {
                    let received = truth.received.lock().unwrap();
                    received.get(&name).is_some_and(|numbers| numbers.contains(number))
                };
                wait_until(&format!("{name} has message {number}, as its receipt says"), has).await;
            } else {
                assert!(!has_survived, "message {number} is missing at {name}: {receipt}");
                let is_named = receipt.missing.iter().any(|it| it.member() == Some(&name));
                assert!(is_named, "message {number} was lost in silence at {name}: {receipt}");
            }
        }
    }
    let worked = truth.worked.lock().unwrap();
    println!("{} requests, {} messages, {} killed", worked.len(), told.len(), killed.len());
    assert!(worked.values().all(|&times| times == 1), "a request was carried out twice");
    assert_eq!(*truth.wronged.lock().unwrap(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_in_silence_while_nodes_are_killed() {
    let is_long = std::env::var_os("MINGLE_TESTS").is_some_and(|value| value == "long");
    let (nodes, seconds) = if is_long { (100, 60) } else { (20, 8) };
    run(nodes, Duration::from_secs(seconds)).await;
}
