//! Sends each line that you type to all other members. In two terminals:
//!
//! ```text
//! cargo run -p mingle --example chat -- --name ann --bind 127.0.0.1:7950
//! cargo run -p mingle --example chat -- --name bob --bind 127.0.0.1:7951 --join 127.0.0.1:7950
//! ```

use std::io;

use clap::Parser;
use mingle::join::JoinAddress;
use mingle::{Cluster, EventKind, Item, Target, TypedMessage};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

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

#[derive(Serialize, Deserialize)]
struct Line {
    text: String,
}

impl TypedMessage for Line {
    const NAME: &'static str = "chat";
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt().with_env_filter("mingle=warn").with_writer(io::stderr).init();
    let node = Cluster::builder(args.name).bind(args.bind).seeds(args.join).start().await?;
    println!("listening on {}; type a line, or leave with Ctrl-C", node.local_addr());

    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = send(&node) => {}
        () = print_lines(&node) => {}
        () = print_members(&node) => {}
    }
    node.leave().await?;
    node.stop().await;
    Ok(())
}

/// Publishes what the user types, until the input ends.
async fn send(node: &Cluster) {
    let mut lines = typed_lines();
    while let Some(text) = lines.recv().await {
        match node.publish(Target::others(), &Line { text }).await {
            Ok(receipt) if !receipt.is_complete() => eprintln!("{receipt}"),
            Ok(receipt) if receipt.reached.is_empty() => eprintln!("no other member is here"),
            Ok(_) => {}
            Err(error) => eprintln!("{error}"),
        }
    }
}

async fn print_lines(node: &Cluster) {
    let mut lines = node.subscribe::<Line>();
    while let Some(item) = lines.next().await {
        match item {
            // Peers choose the text, so escape it before it reaches the terminal.
            Item::Item(line) => println!("{:?} says {:?}", line.from, line.text),
            Item::Gap { missed } => println!("missed {missed} lines"),
        }
    }
}

async fn print_members(node: &Cluster) {
    let mut events = node.events();
    while let Some(event) = events.next().await {
        match &event.kind {
            EventKind::Snapshot(members) => {
                members.iter().for_each(|it| println!("{:?} is {}", it.name(), it.state));
            }
            EventKind::Member(_) => println!("{event}"),
            _ => {}
        }
    }
}

/// Reads standard input on a thread, because a read can't be cancelled and would delay the exit.
fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let report = |error: &io::Error| eprintln!("can't read the input: {error}");
        let mut typed = io::stdin().lines().map_while(|line| line.inspect_err(report).ok());
        typed.try_for_each(|line| sender.blocking_send(line))
    });
    lines
}
