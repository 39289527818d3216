//! Tries new settings with a short-lived node, before any file exists.

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use mingle::{
    Advertise, Builder, Cluster, JoinError, JoinReport, Keyring, RequestError, StartError,
};

use crate::exit::Failure;
use crate::output;
use crate::settings::endpoint::ListenAddress;
use crate::settings::plan::Plan;

const RETRY: Duration = Duration::from_secs(1);
/// The time in which a live member responds to a ping.
const INQUIRY: Duration = Duration::from_secs(5);

/// Checks that the addresses are free, and that a seed accepts the keys and the name.
pub(super) fn check(plan: &Plan, keys: Keyring, timeout: Duration) -> Result<(), Failure> {
    let http = if let ListenAddress::Address(address) = plan.http() { Some(address) } else { None };
    for (flag, address) in [("--http", http), ("--metrics", plan.metrics)] {
        if let Some((address, Err(error))) = address.map(|it| (it, TcpListener::bind(it))) {
            return Err(unusable(flag, address, &output::reason(&error)));
        }
    }
    with_node(plan.builder().keyring(keys), async |node| {
        if plan.retry_join.is_empty() {
            return Ok(());
        }
        join(node, &plan.retry_join, timeout).await?;
        check_name(node).await?;
        // The agent returns under this name in any case.
        let _ = node.leave().await;
        Ok(())
    })
}

/// A node that finds its name at another address first pings that address, which counts as an inquiry.
async fn check_name(node: &Cluster) -> Result<(), Failure> {
    let (start, stats) = (Instant::now(), node.stats().await);
    let is_in_doubt = stats.get("inquiries").is_some_and(|count| count > 0);
    loop {
        match node.conflicting_node() {
            Some(at) => return Err(taken(node, at)),
            None if !is_in_doubt || start.elapsed() >= INQUIRY => return Ok(()),
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Returns the address that an agent with these settings advertises. That agent may be running.
pub(super) fn address(plan: &Plan, keys: Keyring) -> Result<SocketAddr, Failure> {
    let mut bind = plan.bind();
    let port = std::mem::take(&mut bind.port);
    if let Some(Advertise { ip, port: given, .. }) = plan.advertise {
        return Ok(SocketAddr::new(ip, given.unwrap_or(port)));
    }
    let builder = Cluster::builder(&plan.name).bind(bind).keyring(keys);
    with_node(builder, async |node| Ok(SocketAddr::new(node.local().address().ip(), port)))
}

fn with_node<T>(
    builder: Builder,
    work: impl AsyncFnOnce(&Cluster) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::Failed(format!("can't start the runtime: {error}")))?;
    runtime.block_on(async {
        let node = builder.start().await.map_err(|error| match error {
            StartError::AddressInUse { address } => unusable("--bind", address, "address in use"),
            error if error.is_transient() => Failure::Failed(error.to_string()),
            error => Failure::Invalid(error.to_string()),
        })?;
        let result = work(&node).await;
        node.stop().await;
        result
    })
}

fn unusable(flag: &str, address: SocketAddr, reason: &str) -> Failure {
    Failure::Failed(format!(
        "can't listen on {address}: {reason}; stop the agent that may use it, or choose another \
         address with {flag}"
    ))
}

fn taken(node: &Cluster, at: SocketAddr) -> Failure {
    Failure::Invalid(format!(
        "the member at {at} is already named {:?}; choose another name with --name",
        node.name()
    ))
}

async fn join(node: &Cluster, seeds: &[String], timeout: Duration) -> Result<(), Failure> {
    let (start, names) = (Instant::now(), output::escape(&seeds.join(", ")));
    let mut has_noted = false;
    loop {
        let left = timeout.saturating_sub(start.elapsed()).max(RETRY);
        let joining = tokio::time::timeout(left, node.join(seeds)).await;
        let reason = match joining {
            Ok(report) if report.succeeded() => return Ok(()),
            Ok(report) => temporary_reason(node, &report)?,
            Err(_) => "no response".to_owned(),
        };
        if start.elapsed() + RETRY >= timeout {
            return Err(Failure::Failed(format!(
                "no seed of the invitation ({names}) responds, so nothing was set up: {reason}; if \
                 those machines are gone, get a new invitation with \"mingle invite\""
            )));
        }
        if !std::mem::replace(&mut has_noted, true) {
            super::note(&format!("waiting up to {timeout:?} for {names}"));
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Fails if a seed has rejected the node, because a retry would not help.
fn temporary_reason(node: &Cluster, report: &JoinReport) -> Result<String, Failure> {
    let mut reason = String::new();
    for target in &report.targets {
        if let Err(error) = &target.result {
            reason = error.to_string();
        }
        for attempt in target.result.iter().flatten() {
            let (seed, Err(error)) = (attempt.address, &attempt.result) else { continue };
            match error {
                JoinError::Request(RequestError::Namesake { to, .. }) => {
                    return Err(taken(node, *to));
                }
                JoinError::Unanswered | JoinError::Refused { .. } | JoinError::Remote { .. } => {
                    return Err(Failure::Invalid(format!(
                        "{seed} rejects the invitation, which is probably from before a key \
                         rotation, so nothing was set up; get a new one with \"mingle invite\" on a \
                         member ({})",
                        output::printable(&error.to_string())
                    )));
                }
                _ => reason = error.to_string(),
            }
        }
    }
    Ok(output::printable(&reason))
}
