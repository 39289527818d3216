//! One node answers the requests of another one. Shows what the errors mean.
//!
//! `cargo run -p mingle --example request`

use std::time::Duration;

use mingle::messaging::Requests;
use mingle::{CallError, Cluster, Request};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct PriceOf {
    item: String,
}

impl Request for PriceOf {
    const NAME: &'static str = "price";
    /// `None` if there is no such item.
    type Response = Option<u64>;
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let shop = Cluster::builder("shop").bind("127.0.0.1:0").start().await?;
    let client = Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    let report = client.join([shop.local_addr()]).await;
    anyhow::ensure!(report.succeeded(), "can't join: {report}");

    // Nobody answers yet.
    ask(&client, "apple").await;
    let answering = tokio::spawn(answer(shop.requests()));
    ask(&client, "apple").await;
    ask(&client, "moon").await;

    client.stop().await;
    shop.stop().await;
    answering.await?;
    Ok(())
}

async fn ask(client: &Cluster, item: &str) {
    let question = PriceOf { item: item.to_owned() };
    match client.request("shop", &question).within(Duration::from_secs(2)).await {
        Ok(Some(price)) => println!("{item}: {price} cents"),
        Ok(None) => println!("{item}: not for sale"),
        Err(error @ CallError::NotSent { .. }) => println!("{item}: try again: {error}"),
        Err(error) => println!("{item}: perhaps it was carried out: {error}"),
    }
}

/// Answers all requests until the node stops.
async fn answer(mut requests: Requests<PriceOf>) {
    while let Some(request) = requests.next().await {
        let price = (request.item == "apple").then_some(30);
        if let Err(error) = request.respond(&price) {
            println!("no answer for {:?}: {error}", request.from());
        }
    }
}
