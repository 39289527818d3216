//! Sends a ping to each `pong` once a second, and prints the answers. In two terminals:
//!
//! ```text
//! cargo run -p mingle --example pong -- --name pong --bind 127.0.0.1:7950
//! cargo run -p mingle --example ping -- --name ping --bind 127.0.0.1:7951 --join 127.0.0.1:7950
//! ```

use std::time::{Duration, Instant};

use clap::Parser;
use mingle::join::JoinAddress;
use mingle::{Cluster, Request, Target};
use serde::{Deserialize, Serialize};

#[derive(Parser)]
struct Args {
    /// Name of this member, unique in the cluster
    #[arg(long)]
    name: String,
    /// Address to listen on; port 0 chooses a free one
    #[arg(long, default_value = "127.0.0.1:0")]
    bind: String,
    /// Address of another member (repeatable)
    #[arg(long)]
    join: Vec<JoinAddress>,
}

// `pong` has the same types. Real programs share them in a crate.
#[derive(Serialize, Deserialize)]
struct Ping {
    number: u64,
}

#[derive(Serialize, Deserialize)]
struct Pong {
    number: u64,
}

impl Request for Ping {
    const NAME: &'static str = "ping";
    type Response = Pong;
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt().with_env_filter("mingle=warn").with_writer(std::io::stderr).init();
    let node = Cluster::builder(args.name).bind(args.bind).seeds(args.join).start().await?;
    println!("listening on {}; Ctrl-C leaves", node.local_addr());

    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = ping(&node) => {}
    }
    node.leave().await?;
    node.stop().await;
    Ok(())
}

async fn ping(node: &Cluster) {
    let (pongs, second) = (Target::tag("role", "pong"), Duration::from_secs(1));
    let mut ticks = tokio::time::interval(second);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for number in 1..=u64::MAX {
        ticks.tick().await;
        while node.select(&pongs).is_empty() {
            println!("waiting for a pong to join");
            ticks.tick().await;
        }
        println!("ping {number}");
        let sent = Instant::now();
        let mut answers = node.request_all(pongs.clone(), &Ping { number }).within(second);
        while let Some(answer) = answers.next().await {
            let (member, time) = (answer.member, sent.elapsed());
            match answer.result {
                Ok(Pong { number }) => println!("pong {number} from {member:?} after {time:.1?}"),
                Err(error) => println!("no pong: {error}"),
            }
        }
    }
}
