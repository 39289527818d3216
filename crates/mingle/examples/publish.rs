//! One node sends messages to all others, and learns who has them.
//!
//! `cargo run -p mingle --example publish`

use mingle::messaging::Subscriber;
use mingle::{Cluster, Item, Target, TypedMessage};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Prices {
    list: Vec<(String, u64)>,
}

impl TypedMessage for Prices {
    const NAME: &'static str = "prices";
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let head = Cluster::builder("head-office").bind("127.0.0.1:0").start().await?;
    let mut shops = Vec::new();
    let mut readers = Vec::new();
    for name in ["north", "south", "west"] {
        let shop = Cluster::builder(name).bind("127.0.0.1:0").tag("kind", "shop").start().await?;
        let report = shop.join([head.local_addr()]).await;
        anyhow::ensure!(report.succeeded(), "can't join: {report}");
        // Subscribe first, because messages without a subscriber are dropped.
        readers.push(tokio::spawn(read(name, shop.subscribe())));
        shops.push(shop);
    }

    let short = Prices { list: vec![("apple".to_owned(), 30)] };
    println!("{}", head.publish(Target::others(), &short).await?);
    // The members pass a long message on to each other while it arrives.
    let long = Prices { list: (0..100_000).map(|n| (format!("item {n}"), n)).collect() };
    println!("{}", head.publish(Target::tag("kind", "shop").except(["west"]), &long).await?);

    for shop in shops {
        shop.stop().await;
    }
    for reader in readers {
        reader.await?;
    }
    Ok(())
}

async fn read(name: &str, mut messages: Subscriber<Prices>) {
    while let Some(item) = messages.next().await {
        match item {
            Item::Item(prices) => println!("{name} has {} prices", prices.list.len()),
            Item::Gap { missed } => println!("{name} was too slow and missed {missed} messages"),
        }
    }
}
