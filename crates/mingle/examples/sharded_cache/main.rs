//! A cache with two copies of each key, in different zones. In two terminals:
//!
//! ```text
//! cargo run -p mingle --example sharded_cache -- --name a --zone east --bind 127.0.0.1:7950
//! cargo run -p mingle --example sharded_cache -- --name b --zone west --join 127.0.0.1:7950
//! ```
//!
//! Then type `set KEY VALUE` or `get KEY`. Ctrl-C hands the keys over, and leaves.

mod cache;

use clap::Parser;
use mingle::Cluster;
use mingle::join::JoinAddress;
use tokio::sync::mpsc;

use self::cache::Cache;

#[derive(Parser)]
struct Args {
    /// Name of this member, unique in the cluster
    #[arg(long)]
    name: String,
    /// Zone of this member
    #[arg(long, default_value = "")]
    zone: String,
    /// Address to listen on; port 0 chooses a free one
    #[arg(long, default_value = "127.0.0.1:0")]
    bind: String,
    /// Address of another member (repeatable)
    #[arg(long)]
    join: Vec<JoinAddress>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let node = Cluster::builder(args.name).bind(args.bind).seeds(args.join);
    let node = node.tag("zone", args.zone).start().await?;
    let cache = Cache::start(&node);
    println!("listening on {}; Ctrl-C leaves", node.local_addr());

    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = commands(&cache) => {}
    }
    if !cache.leave().await? {
        println!("no other member has taken the keys, so they are lost");
    }
    Ok(())
}

async fn commands(cache: &Cache) {
    // A thread of its own, because a blocked read would keep the runtime from ending.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|it| sender.blocking_send(it))
    });
    while let Some(line) = lines.recv().await {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["set", key, value] => match cache.set(key, value).await {
                Ok(owners) => println!("{key} is on {}", owners.join(" and ")),
                Err(error) => println!("{error}"),
            },
            ["get", key] => match cache.get(key).await {
                Some(value) => println!("{key} = {}", value.escape_debug()),
                None => println!("{key} is not in the cache"),
            },
            _ => println!("type: set KEY VALUE, or get KEY"),
        }
    }
}
