//! Measures the store next to chitchat, and the council next to etcd, on the loopback interface.

mod locks;
mod stores;

use anyhow::{Result, bail};
use tokio::process::Command;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["stores"] => stores::compare().await,
        ["locks"] => locks::compare().await,
        ["store", "mingle"] => stores::measure_mingle().await,
        ["store", interval] => stores::measure_chitchat(interval.parse()?).await,
        ["voter", name, folder, seed] => locks::vote(name, folder, seed).await,
        _ => bail!("name a comparison: stores or locks"),
    }
}

/// Returns a command that runs this program again.
fn itself(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments).kill_on_drop(true);
    Ok(command)
}
