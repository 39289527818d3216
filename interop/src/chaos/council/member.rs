//! The process of one member, which prints each of its operations as a line of JSON.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use mingle::{Cluster, Config};
use mingle_council::{Council, Error, Name};
use mingle_sim::leases::{Operation, Step};
use tokio::time::sleep;
use tracing_subscriber::EnvFilter;

use super::{below, now};

/// The options of one member.
#[derive(Debug, clap::Args)]
pub(crate) struct MemberOptions {
    /// The state folder.
    state: PathBuf,
    /// The position of this member among the addresses, which is also its name.
    index: usize,
    #[arg(value_enum)]
    work: Work,
    /// The IPs of all members. All but the last one vote.
    addresses: Vec<String>,
    /// Found the council.
    #[arg(long)]
    found: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Work {
    /// Read, try and wait for a lock with a time to live of 1 s.
    Compete,
    /// Get the lock with a time to live of 5 s, and keep it.
    Keep,
    /// Read the holder.
    Read,
}

const LOCK: &str = "x";
const STEP: Duration = Duration::from_millis(20);
/// The time after which a member ends, in case its parent was killed.
const LIFETIME: Duration = Duration::from_secs(300);

/// Runs a member.
///
/// # Errors
///
/// Fails if the node does not start.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run_member(options: MemberOptions) -> Result<()> {
    let MemberOptions { state, index, work, addresses, found } = options;
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new("mingle=info"))
        .with_ansi(false)
        .init();
    let node = Cluster::builder(index.to_string()).bind(&addresses[index]).config(Config::local());
    let node = node.state(state).seeds(&addresses).start().await?;
    let (council, voters) = (Council::join(&node).await?, 0..addresses.len() - 1);
    while node.uptime() < LIFETIME {
        match work {
            _ if found && council.local().voters.is_empty() => {
                if let Err(error) = council.create(voters.clone().map(|it| it.to_string())).await {
                    tracing::info!(%error, "not founded yet");
                }
            }
            Work::Compete if below(3) > 0 => hold(&council, 1, below(3) > 0, below(8)).await,
            Work::Keep => hold(&council, 5, true, 3000).await,
            Work::Compete | Work::Read => read(&council).await,
        }
        sleep(STEP).await;
    }
    Ok(())
}

fn report(claim: u64, began: Duration, step: Step) {
    let operation = Operation::new(claim, began, now(), step);
    println!("{}", serde_json::to_string(&operation).expect("it is plain data"));
}

async fn read(council: &Council) {
    let (began, holder) = (now(), council.holder(&Name::lock(LOCK)).await);
    report(
        0,
        began,
        holder.map_or(Step::Failed, |it| it.map_or(Step::Free, |it| Step::Held(it.fence))),
    );
}

async fn hold(council: &Council, seconds: u64, waits: bool, steps: u64) {
    let request = council.lock(LOCK).ttl(Duration::from_secs(seconds));
    let (claim, began) = (below(u64::MAX), now());
    let lock = match if waits { request } else { request.no_wait() }.await {
        Ok(lock) => lock,
        Err(Error::Busy(holder)) => return report(claim, began, Step::Held(holder.fence)),
        Err(_) => return report(claim, began, Step::Failed),
    };
    report(claim, began, Step::Granted(lock.fence()));
    // Some holds outlast the time to live, so that faults make them lose the lock.
    for _ in 0..if steps == 7 { 70 } else { steps } {
        let checked = now();
        if !lock.is_held() {
            break;
        }
        report(claim, checked, Step::Held(lock.fence()));
        // A pause between the check and the write makes the write late.
        sleep(STEP).await;
        report(claim, now(), Step::Wrote(lock.fence()));
    }
    let began = now();
    report(
        claim,
        began,
        lock.release().await.map_or(Step::Failed, |()| Step::Released(lock.fence())),
    );
}
