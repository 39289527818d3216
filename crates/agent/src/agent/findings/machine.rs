//! Findings about the agent's machine and its settings.

use std::sync::atomic::Ordering;
use std::time::SystemTime;

use mingle::StateFile;

use super::Kind;
use crate::agent::{Agent, Security, moved};
use crate::api::findings::Finding;
use crate::process::unit;
use crate::settings::access::{Expiry, Reach};
use crate::settings::endpoint::ListenAddress;

pub(super) fn findings(agent: &Agent) -> Vec<Finding> {
    let conflict = agent.cluster.conflicting_node().map(|at| {
        Kind::NameConflict.here(format!(
            "the node at {at} has the name of this agent, so other members see only one of the \
             two: give one of them another --name"
        ))
    });
    let unwritten = agent.cluster.state_file().and_then(|StateFile { path, error, .. }| {
        Some(Kind::DiskFailing.here(format!(
            "the state file {path:?} can't be written ({}), so a restart may lose recent changes: \
             free disk space, and make sure that the agent may write there",
            error?
        )))
    });
    let moved = agent.own_ip.filter(|&ip| moved::is_gone(ip));
    let moved = moved.map(|ip| Kind::AddressLost.here(moved::warning(ip)));
    let now = SystemTime::now();
    let certificates = agent.access.expiry(now).into_iter().chain(agent.transport.expiry(now));
    let certificates = certificates.map(|Expiry { has_passed, warning }| {
        if has_passed { Kind::CertificateExpired } else { Kind::CertificateExpires }.here(warning)
    });
    conflict.into_iter().chain(unwritten).chain(moved).chain(certificates).collect()
}

/// The reason stays on this machine, because it can quote the settings.
pub(super) fn failed_reload(agent: &Agent) -> Option<Finding> {
    agent.has_reload_failed.load(Ordering::Relaxed).then(|| {
        Kind::ReloadFailed.here(
            "the last reload has failed, so the next start may fail too: run \"mingle reload\" on \
             this machine, and correct what it names",
        )
    })
}

pub(super) fn open_gossip(agent: &Agent) -> Option<Finding> {
    (agent.security == Security::Open).then(|| {
        Kind::OpenPort.here(format!(
            "gossip on {} is not encrypted, so other hosts can read and change the membership: \
             give all agents the same key with --encrypt or --keyring-file",
            agent.cluster.local_addr()
        ))
    })
}

/// Finds handlers that lend their rights to every user of the machine.
pub(super) fn open_handlers(agent: &Agent) -> Option<Finding> {
    let rights = unit::extra_rights().filter(|_| agent.handlers.exist())?;
    let ports = [
        (agent.access.reach == Reach::Loopback, "--http"),
        (matches!(agent.consul_api, Some(ListenAddress::Address(_))), "--consul-api"),
        (agent.serf_rpc.is_some() && !agent.rpc_has_key, "--serf-rpc"),
    ];
    let (_, port) = ports.into_iter().find(|(is_open, _)| *is_open)?;
    agent.access.token().is_none().then(|| {
        Kind::OpenHandlers.here(format!(
            "handlers run {rights}, and every user of this machine can trigger them through the \
             port of {port}: add --http-token-file, or use a socket instead of the port"
        ))
    })
}
