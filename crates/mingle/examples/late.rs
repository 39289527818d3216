//! A member that joins late receives the kept messages, but not the commands of the moment.
//!
//! `cargo run -p mingle --example late`

use std::time::Duration;

use mingle::rumors::Rumors;
use mingle::{Cluster, Item, Key, Target, TypedMessage};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Note(String);

impl TypedMessage for Note {
    const NAME: &'static str = "note";
}

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    in_a_cluster().await?;
    without_a_cluster().await
}

async fn in_a_cluster() -> anyhow::Result<()> {
    let office = Cluster::builder("office").bind("127.0.0.1:0").start().await?;
    let (command, news) = (Note("close now".to_owned()), Note("apples cost 30".to_owned()));
    println!("{}", office.publish(Target::all(), &command).await?);
    let receipt = office.publish(Target::all(), &news).keep(HOUR).await?;
    println!("{receipt}");

    let shop = Cluster::builder("shop").bind("127.0.0.1:0").seeds([office.local_addr()]);
    let shop = shop.start().await?;
    match shop.subscribe::<Note>().next().await {
        Some(Item::Item(note)) => println!("{} wrote: {}", note.from, note.0),
        Some(Item::Gap { missed }) => println!("{missed} notes have expired"),
        None => println!("the node has stopped"),
    }
    Ok(())
}

async fn without_a_cluster() -> anyhow::Result<()> {
    // A real program reads a random key from a file.
    let key = Key::from_bytes(&[7; 32])?;
    let peer = Rumors::builder("prices").bind("127.0.0.1:0").key(key).keep(HOUR);
    let early = peer.clone().start().await?;
    early.publish("pears cost 40").await?;

    let late = peer.peers([early.local_addr()]).start().await?;
    if let Some(Item::Item(rumor)) = late.subscribe().next().await {
        println!("a peer wrote: {}", String::from_utf8_lossy(&rumor));
    }
    late.stop().await;
    early.stop().await;
    Ok(())
}
