use clap::value_parser;
use mingle_sim::services::{Speed, speed};

use super::Failure;

/// Measure how soon a changed status of a service reaches the members, and the traffic for that.
///
/// With 1,000 agents it takes about a minute.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: mingle-sim statuses --nodes 1000 --per-second 10")]
pub(super) struct Options {
    /// Number of agents.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u32).range(2..=10_000))]
    nodes: u32,
    /// Number of changes each second in the whole cluster.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..=1000))]
    per_second: u32,
    /// The seed.
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Print the result as a line of JSON.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(&Options { nodes, per_second, seed, json }: &Options) -> Result<(), Failure> {
    if per_second > nodes {
        let what =
            format!("an agent announces one change a second; choose --per-second up to {nodes}");
        return Err(Failure::Input(what));
    }
    let result = speed(nodes, per_second, seed);
    if json {
        println!("{}", serde_json::json!(result));
        return Ok(());
    }
    let Speed {
        median_seconds,
        most_seconds,
        busy_bytes,
        resting_bytes,
        bytes_without_services,
        ..
    } = result;
    println!("{per_second} changes a second among {nodes} agents");
    println!(
        "half have a change after {:.1} ms, and 99 % after {:.1} ms",
        median_seconds * 1e3,
        most_seconds * 1e3
    );
    println!(
        "a node sends {busy_bytes:.0} B/s meanwhile, and {resting_bytes:.1} at rest; without services it sends {bytes_without_services:.1}"
    );
    Ok(())
}
