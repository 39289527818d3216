//! A map that all members share. Type `set colour blue` in one of two terminals:
//!
//! ```text
//! cargo run -p mingle-store --example kv -- --name a --bind 127.0.0.1:7950
//! cargo run -p mingle-store --example kv -- --name b --bind 127.0.0.1:7951 --join 127.0.0.1:7950
//! ```

use std::io;

use anyhow::{Context as _, bail};
use clap::Parser;
use mingle::Cluster;
use mingle::join::JoinAddress;
use mingle_store::{Change, Entry, Store};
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

const USAGE: &str = "type set KEY VALUE, get KEY, del KEY or list, or leave with Ctrl-C";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt().with_env_filter("mingle=warn").with_writer(io::stderr).init();
    let node = Cluster::builder(args.name).bind(args.bind).seeds(args.join).start().await?;
    let store = Store::open(&node, "kv").await?;
    println!("listening on {}; {USAGE}", node.local_addr());

    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt?,
        () = run_commands(&store) => {}
        () = print_changes(&store) => {}
    }
    node.leave().await?;
    node.stop().await;
    Ok(())
}

/// Runs what the user types, until the input ends.
async fn run_commands(store: &Store) {
    let mut lines = typed_lines();
    while let Some(line) = lines.recv().await {
        if let Err(error) = run(store, &line).await {
            eprintln!("{error}");
        }
    }
}

async fn run(store: &Store, line: &str) -> anyhow::Result<()> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["set", key, ref words @ ..] => _ = store.put(key, words.join(" ")).await?,
        ["get", key] => print(&store.get(key).with_context(|| format!("{key:?} is not set"))?),
        ["del", key] => _ = store.remove(key).await?,
        ["list"] => store.list("").iter().for_each(print),
        [] => {}
        _ => bail!("unknown command; {USAGE}"),
    }
    Ok(())
}

async fn print_changes(store: &Store) {
    let mut changes = store.watch("");
    while let Some(change) = changes.next().await {
        match change {
            Change::Snapshot(entries) => entries.iter().for_each(print),
            Change::Put(entry) => print(&entry),
            Change::Removed(entry) => println!("{:?} is deleted", entry.key),
            Change::Lost { ours, .. } => println!("a later write has replaced {:?}", ours.key),
            _ => {}
        }
    }
}

/// Prints an entry. Peers choose its text, so escape it before it reaches the terminal.
fn print(entry: &Entry) {
    let value = String::from_utf8_lossy(&entry.value);
    println!("{:?} = {value:?}, set by {:?}", entry.key, entry.writer);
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
