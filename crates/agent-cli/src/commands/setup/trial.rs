//! Tries settings against the machine and the cluster, before any file exists.

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use mingle::{BindAddress, Cluster, JoinAddress, Keyring, StartError, State};

use super::peek::{Listed, Miss, Peeker, any_port};
use crate::exit::Failure;
use crate::output;
use crate::settings::endpoint::ListenAddress;
use crate::settings::plan::Plan;

const RETRY: Duration = Duration::from_secs(1);
/// The time for one member, so that a silent one does not hide the others.
const PATIENCE: Duration = Duration::from_secs(5);

/// Checks that the addresses are free, that a seed accepts the keys, and that the name is unused.
pub(super) fn check(plan: &Plan, keys: &Keyring, timeout: Duration) -> Result<(), Failure> {
    plan.builder().keyring(keys.clone()).validate().map_err(failure)?;
    let http = if let ListenAddress::Address(address) = plan.http() { Some(address) } else { None };
    let listen = |(flag, address): (_, Option<SocketAddr>)| {
        let (address, bound) = (address?, TcpListener::bind(address?));
        Some(bound.map_err(|error| unusable(flag, address, &output::reason(&error))))
    };
    // They stay open, so that they also conflict with each other.
    let listeners = [("--http", http), ("--metrics", plan.metrics)].into_iter().filter_map(listen);
    let _listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    block_on(async {
        let own = address(plan, plan.bind(), keys).await?;
        if plan.retry_join.is_empty() {
            return Ok(());
        }
        let members = ask_seeds(&Peeker::new(plan, keys.clone()).await?, plan, timeout).await?;
        let other = members.iter().find(|it| it.name == plan.name && it.address != own);
        check_name(other.filter(|member| member.state != State::Left))
    })
}

/// Returns the agent's own address, and then those of the live permanent members if the agent runs.
pub(super) fn addresses(plan: &Plan, keys: &Keyring) -> Result<Vec<SocketAddr>, Failure> {
    block_on(async {
        let (bind, mut own) = (plan.bind(), address(plan, any_port(plan), keys).await?);
        own.set_port(plan.advertise.and_then(|it| it.port).unwrap_or(bind.port));
        // Behind NAT, the machine may not reach its advertised address.
        let ip = match bind.ip {
            ip if !ip.is_unspecified() => ip,
            ip if ip.is_ipv4() => std::net::Ipv4Addr::LOCALHOST.into(),
            _ => std::net::Ipv6Addr::LOCALHOST.into(),
        };
        let peeker = Peeker::new(plan, keys.clone()).await?;
        let mut members = ask(&peeker, SocketAddr::new(ip, bind.port)).await.unwrap_or_default();
        members.retain(|member| member.state == State::Alive && !member.is_ephemeral);
        members.sort_by(|one, other| one.name.cmp(&other.name));
        Ok([own].into_iter().chain(members.iter().map(|member| member.address)).collect())
    })
}

fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let failed = |error| Failure::Failed(format!("can't start the runtime: {error}"));
    runtime.map_err(failed)?.block_on(work)
}

/// Starts a node without seeds for a moment, and returns the address that it advertises.
async fn address(plan: &Plan, bind: BindAddress, keys: &Keyring) -> Result<SocketAddr, Failure> {
    let builder = Cluster::builder(&plan.name).bind(bind).keyring(keys.clone());
    let builder = plan.advertise.into_iter().fold(builder, mingle::Builder::advertise);
    let node = builder.start().await.map_err(failure)?;
    let address = node.local().address();
    node.stop().await;
    Ok(address)
}

fn failure(error: StartError) -> Failure {
    match error {
        StartError::AddressInUse { address } => unusable("--bind", address, "address in use"),
        error if error.is_transient() => Failure::Failed(error.to_string()),
        error => Failure::Invalid(error.to_string()),
    }
}

fn unusable(flag: &str, address: SocketAddr, reason: &str) -> Failure {
    Failure::Failed(format!(
        "can't listen on {address}: {reason}; stop the agent that may use it, or choose another \
         address with {flag}"
    ))
}

fn check_name(other: Option<&Listed>) -> Result<(), Failure> {
    let Some(Listed { name, address, state, .. }) = other else { return Ok(()) };
    if state.is_live() {
        return Err(Failure::Invalid(format!(
            "the member at {address} is already named {name:?}; choose another name with --name"
        )));
    }
    output::warn(&format!("this machine will replace the dead member {name:?} at {address}"));
    Ok(())
}

async fn ask(peeker: &Peeker, at: SocketAddr) -> Result<Vec<Listed>, Miss> {
    let asking = tokio::time::timeout(PATIENCE, peeker.members(at)).await;
    asking.unwrap_or_else(|_| Err(Miss::Unreachable("no response".to_owned())))
}

/// Returns the member list of the first seed that accepts the keys.
async fn ask_seeds(
    peeker: &Peeker,
    plan: &Plan,
    timeout: Duration,
) -> Result<Vec<Listed>, Failure> {
    let (start, names) = (Instant::now(), output::escape(&plan.retry_join.join(", ")));
    let (mut has_noted, mut has_rejected) = (false, false);
    loop {
        let (mut rejecting, mut reason) = (None, String::new());
        for seed in &plan.retry_join {
            let found = async { seed.parse::<JoinAddress>()?.resolve(plan.bind().port).await };
            for at in
                found.await.inspect_err(|error| reason = error.to_string()).unwrap_or_default()
            {
                match ask(peeker, at).await {
                    Ok(members) => return Ok(members),
                    Err(Miss::Rejected) => rejecting = Some(at),
                    Err(Miss::Unreachable(why)) => reason = why,
                }
            }
        }
        // An agent that is stopping closes its streams too, so one rejection proves nothing.
        if let Some(seed) = rejecting.filter(|_| has_rejected) {
            return Err(Failure::Invalid(format!(
                "{seed} rejects the invitation, which is probably from before a key rotation, so \
                 nothing was set up; get a new one with \"mingle invite\" on a member"
            )));
        }
        has_rejected = rejecting.is_some();
        if !has_rejected && start.elapsed() + RETRY >= timeout {
            return Err(Failure::Failed(format!(
                "no seed of the invitation ({names}) responds, so nothing was set up: {}; check \
                 that their agents run and that the firewall allows TCP, or get a new invitation",
                output::printable(&reason)
            )));
        }
        if !has_rejected && !std::mem::replace(&mut has_noted, true) {
            super::note(&format!("waiting up to {timeout:?} for {names}"));
        }
        tokio::time::sleep(RETRY).await;
    }
}
