//! Measures the store and per-member state next to chitchat, and the council next to etcd.

mod gauges;
mod locks;
mod member_state;
mod nodes;
mod stores;

use std::alloc::System;

use anyhow::{Result, bail};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use tokio::process::Command;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["stores"] => stores::compare().await,
        ["locks"] => locks::compare().await,
        ["member-state"] => member_state::compare().await,
        ["member-state", "mingle"] => member_state::measure_mingle().await,
        ["member-state", "chitchat"] => member_state::measure_chitchat().await,
        ["store", "mingle"] => stores::measure_mingle().await,
        ["store", interval] => stores::measure_chitchat(interval.parse()?).await,
        ["voter", name, folder, seed] => locks::vote(name, folder, seed).await,
        _ => bail!("name a comparison: stores, member-state or locks"),
    }
}

/// Returns a command that runs this program again.
fn itself(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments).kill_on_drop(true);
    Ok(command)
}
