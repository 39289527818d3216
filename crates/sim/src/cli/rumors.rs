use std::time::Duration;

use clap::value_parser;
use indicatif::ProgressBar;
use mingle_sim::replication::{Setup, costs};

use super::{Failure, duration, share};

/// Measure how soon kept messages reach all peers, and what a store sends after a partition.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: mingle-sim rumors --peers 1000 --loss 20%")]
pub(super) struct Options {
    /// Number of peers.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u16).range(2..=10_000))]
    peers: u16,
    /// Share of packets that get lost.
    #[arg(long, value_name = "SHARE", default_value = "20%", value_parser = share)]
    loss: f64,
    /// Median round trip time.
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = duration)]
    rtt: Duration,
    /// Number of messages. The slowest one counts.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=100_000))]
    messages: u32,
    /// Push along a tree, as the stores and kept messages of a cluster do.
    #[arg(long)]
    tree: bool,
    /// The seed.
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Print the result as a line of JSON.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Result<(), Failure> {
    let &Options { peers, loss, rtt, messages, tree, seed, json } = options;
    if rtt.is_zero() || rtt > Duration::from_secs(10) {
        return Err(Failure::Input(format!("--rtt {rtt:?}: choose a time above 0, up to 10s")));
    }
    let (mut setup, bar) = (Setup::default(), ProgressBar::new(messages.into()));
    (setup.peers, setup.loss, setup.rtt, setup.messages) = (peers.into(), loss, rtt, messages);
    setup.has_tree = tree;
    let costs = costs(setup, seed, || bar.inc(1));
    bar.finish_and_clear();
    if json {
        println!("{}", serde_json::to_string(&costs).expect("results are plain data"));
        return Ok(());
    }
    let (sent, difference) = (costs.healing_bytes, costs.healing_difference);
    println!("{peers} peers, {} % loss, the slowest of {messages} messages", loss * 100.0);
    println!("99 % have it after     {:.1} round trips of {rtt:?}", costs.round_trips_99);
    println!("all have it after      {:.2} s", costs.seconds_all);
    println!("payload received       {:.2} times by each peer", costs.payloads);
    println!("a message costs        {:.0} bytes from each peer", costs.bytes_per_message);
    println!("idle                   {:.0} bytes/s from each peer", costs.idle_bytes_per_second);
    println!("pulls after an hour    {} for 10,000 missed messages", costs.catch_up_pulls);
    println!("healing a store        {sent} bytes for a difference of {difference}");
    Ok(())
}
