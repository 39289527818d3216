//! Elects one leader. Press Ctrl-C in its terminal, and another member takes over:
//!
//! ```text
//! cargo run -p mingle-council --example leader -- --name a --bind 127.0.0.1:7950
//! cargo run -p mingle-council --example leader -- --name b --bind 127.0.0.1:7951 --join 127.0.0.1:7950
//! ```
//!
//! The member without `--join` founds the council, so start only one like that. The others become
//! voters too. With three of them, the election also survives a `kill -9`.

use std::time::Duration;

use clap::Parser;
use mingle::Cluster;
use mingle::join::JoinAddress;
use mingle_council::{Council, Election, Error};
use tokio::time::sleep;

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

const RETRY: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt().with_env_filter("mingle=warn").with_writer(std::io::stderr).init();
    // A real voter keeps its folder across restarts, and an operator founds the council once.
    let folder = tempfile::tempdir()?;
    let node = Cluster::builder(args.name).bind(args.bind).seeds(&args.join);
    let node = node.state(folder.path()).start().await?;
    let council = Council::join(&node).await?;
    if args.join.is_empty() {
        council.create([node.name()]).await?;
    }
    println!("listening on {}; Ctrl-C leaves", node.local_addr());

    let election = council.election("example");
    let take_part = async {
        become_voter(&council, &node).await;
        tokio::join!(campaign(&election), print_leaders(&election));
    };
    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = take_part => {}
    }
    // Without this, the others would still need this voter for their majority.
    let local = council.local();
    if local.votes
        && local.voters.len() > 1
        && let Err(error) = council.remove_voter(node.name()).await
    {
        eprintln!("still a voter: {error}");
    }
    council.close().await;
    node.leave().await?;
    node.stop().await;
    Ok(())
}

async fn become_voter(council: &Council, node: &Cluster) {
    while !council.local().votes {
        match council.add_voter(node.name()).await {
            Ok(()) => break,
            // The list of voters arrives a moment after the join.
            Err(Error::NoCouncil) => println!("waiting for the council"),
            Err(error) => eprintln!("not a voter yet: {error}"),
        }
        sleep(RETRY).await;
    }
}

async fn campaign(election: &Election) {
    loop {
        match election.campaign().ttl(Duration::from_secs(3)).await {
            Ok(lead) => {
                println!("this member leads in term {}", lead.fence());
                // A real leader does its work here, and stops when `lost` returns.
                println!("this member no longer leads: {}", lead.lost().await);
            }
            Err(error) => eprintln!("can't campaign: {error}"),
        }
        sleep(RETRY).await;
    }
}

async fn print_leaders(election: &Election) {
    let mut leaders = election.watch();
    while let Some(state) = leaders.next().await {
        match state {
            Ok(Some(leader)) => println!("the leader is {:?}", leader.member),
            Ok(None) => println!("there is no leader"),
            Err(error) => eprintln!("the leader is unknown: {error}"),
        }
    }
}
