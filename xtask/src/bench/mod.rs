//! `cargo xtask bench`: benchmarks of the library and the agent.

#[cfg(unix)]
mod agents;
mod builds;
mod crowd;
mod gauge;
pub(crate) mod guard;
mod peers;
mod pressure;
mod table;
mod trial;

use anyhow::Result;
use clap::{Args, Subcommand};

/// Options of `cargo xtask bench`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Take hundreds of real agents through writes, restarts and failures, and print the cost of each
    /// step; needs network namespaces and `ip`.
    #[cfg(unix)]
    Agents(agents::Options),
    /// Compare mingle with other membership libraries, with many nodes in one process; needs root,
    /// `ip` and `nft`.
    Peers(peers::Options),
    /// Build a minimal program with mingle and with other membership libraries, and print the
    /// packages, the CPU time and the size of each.
    Builds,
    /// Count the instructions, allocations and bytes of fixed workloads, and compare them with the
    /// committed figures.
    Guard(guard::Options),
    /// Put an agent under load that is not gossip, and measure how late its deadlines fire; needs
    /// network namespaces and `ip`.
    Pressure(pressure::Options),
}

/// # Errors
///
/// Fails if a benchmark fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    match &options.what {
        #[cfg(unix)]
        What::Agents(options) => agents::run(options),
        What::Peers(options) => peers::run(options),
        What::Builds => builds::run(),
        What::Guard(options) => guard::run(options),
        What::Pressure(options) => pressure::run(options),
    }
}
