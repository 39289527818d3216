//! A service with a node inside: encryption, state that survives a restart, events, requests, and a
//! clean shutdown. `docs/guides/library/embedding.md` explains it part by part.
//!
//! `cargo run -p mingle --example embedding`

use std::path::Path;
use std::time::Duration;

use mingle::messaging::{Requests, Subscriber};
use mingle::{
    Change, Cluster, Config, EventKind, Events, Item, Key, Keyring, Request, StartError, Target,
    TypedMessage,
};
use serde::{Deserialize, Serialize};

/// Asks a node to accept no new connections. The answer is the number of those that are still open.
#[derive(Debug, Serialize, Deserialize)]
struct Drain {
    seconds: u32,
}

impl Request for Drain {
    const NAME: &'static str = "drain";
    type Response = u32;
}

/// Tells all nodes to read the price list again.
#[derive(Debug, Serialize, Deserialize)]
struct NewPrices {
    version: u32,
}

impl TypedMessage for NewPrices {
    const NAME: &'static str = "new-prices";
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // A real service has a permanent folder, and all its nodes read the same key from a secret.
    let folder = tempfile::tempdir()?;
    let mut secret = [0; 32];
    getrandom::fill(&mut secret)?;
    let key = Key::from_bytes(&secret)?;
    let (first_state, second_state) = (folder.path().join("web-1"), folder.path().join("web-2"));

    let first = start("web-1", &key, &first_state).await?;
    let printer = tokio::spawn(print_events(first.events()));
    let second = start("web-2", &key, &second_state).await?;
    let report = second.join([first.local_addr()]).await;
    anyhow::ensure!(report.succeeded(), "web-2 could not join: {report}");

    tokio::spawn(answer(second.requests()));
    let open = first.request("web-2", &Drain { seconds: 30 }).await?;
    println!("web-2 has {open} open connections");
    let mut answers = first.request_all(Target::tag("role", "web"), &Drain { seconds: 30 });
    while let Some(answer) = answers.next().await {
        match answer.result {
            Ok(open) => println!("{}: {open}", answer.member),
            Err(error) => println!("{}: {error}", answer.member),
        }
    }

    tokio::spawn(read(second.subscribe()));
    let receipt = first.publish(Target::others(), &NewPrices { version: 8 }).await?;
    println!("{receipt}");

    second.set_tags([("role", "web"), ("version", "2")]).await?;
    let stats = first.stats().await;
    println!("health score of web-1: {}", stats.get("health_score").unwrap_or_default());
    start_twice(&key, &first_state).await;

    let receipt = second.leave().await?;
    println!("web-2 has left; {} confirmed it", receipt.confirmed.join(", "));
    second.stop().await;
    explain(&first, "web-2");

    // No address to join: the node finds the members that are in its state folder.
    let second = start("web-2", &key, &second_state).await?;
    anyhow::ensure!(second.joined().await, "web-2 stopped before it could join");

    let report = second.shutdown(Duration::from_secs(20)).await;
    anyhow::ensure!(report.is_complete(), "{report}");
    first.stop().await;
    printer.await?;
    Ok(())
}

async fn start(name: &str, key: &Key, state: &Path) -> Result<Cluster, StartError> {
    Cluster::builder(name)
        .bind("127.0.0.1:0")
        .config(Config::local())
        .label("example")
        .keyring(Keyring::new(vec![key.clone()]))
        .state(state)
        .tag("role", "web")
        .start()
        .await
}

/// Prints what happens in the cluster until the node stops.
async fn print_events(mut events: Events) {
    while let Some(event) = events.next().await {
        match &event.kind {
            EventKind::Snapshot(members) => println!("members: {}", members.len()),
            EventKind::Member(change) if change.change == Change::Failed => {
                println!("{event}; stop sending requests to {}", change.member.address());
            }
            _ => println!("{event}"),
        }
    }
}

/// Answers requests until the node leaves.
async fn answer(mut requests: Requests<Drain>) {
    while let Some(request) = requests.next().await {
        println!("{} wants to drain this node for {} s", request.from(), request.seconds);
        if let Err(error) = request.respond(&7) {
            println!("no answer: {error}");
        }
    }
}

/// Reads messages until the node stops.
async fn read(mut messages: Subscriber<NewPrices>) {
    while let Some(item) = messages.next().await {
        match item {
            Item::Item(prices) => println!("{} has prices {}", prices.from, prices.version),
            Item::Gap { missed } => println!("{missed} messages came too fast"),
        }
    }
}

/// Prints how a member came into its present state.
fn explain(node: &Cluster, name: &str) {
    let Some(why) = node.why(name) else {
        println!("{name:?} is unknown");
        return;
    };
    for event in &why.events {
        println!("  {event}");
    }
}

/// Tries to start a second node with the state of a running one.
async fn start_twice(key: &Key, state: &Path) {
    match start("web-1", key, state).await {
        Err(error @ StartError::StateInUse { .. }) => println!("refused, as expected: {error}"),
        Err(error) => println!("refused for another reason: {error}"),
        Ok(_) => println!("two nodes share one folder"),
    }
}
