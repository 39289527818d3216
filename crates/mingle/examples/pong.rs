//! Answers each `ping`, and prints both. In two terminals:
//!
//! ```text
//! cargo run -p mingle --example pong -- --name pong --bind 127.0.0.1:7950
//! cargo run -p mingle --example ping -- --name ping --bind 127.0.0.1:7951 --join 127.0.0.1:7950
//! ```

use clap::Parser;
use mingle::join::JoinAddress;
use mingle::{Cluster, Request};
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

// `ping` has the same types. Real programs share them in a crate.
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
    let node = Cluster::builder(args.name).bind(args.bind).seeds(args.join);
    let node = node.tag("role", "pong").start().await?;
    println!("listening on {}; Ctrl-C leaves", node.local_addr());

    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = pong(&node) => {}
    }
    node.leave().await?;
    node.stop().await;
    Ok(())
}

async fn pong(node: &Cluster) {
    let mut pings = node.requests::<Ping>();
    while let Some(ping) = pings.next().await {
        let number = ping.number;
        println!("ping {number} from {:?}", ping.from());
        match ping.respond(&Pong { number }) {
            Ok(()) => println!("pong {number}"),
            Err(error) => println!("no pong: {error}"),
        }
    }
}
