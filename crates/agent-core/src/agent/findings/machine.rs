//! Findings about the agent's machine and its settings.

use std::sync::atomic::Ordering;
use std::time::SystemTime;

use mingle::StateFile;

use super::words::list;
use super::{Kind, files};
use crate::agent::{Agent, Security, moved};
use crate::api::findings::Finding;
use crate::process::unit;
use crate::settings::access::{Expiry, Reach};
use crate::settings::endpoint::ListenAddress;

pub(super) fn findings(agent: &Agent) -> Vec<Finding> {
    let conflict = agent.cluster.conflicting_node().map(|at| {
        Kind::NameConflict.here(
            format!(
                "The node at {at} has the same name, so other members see only one of the two."
            ),
            "Give one of the two another --name.",
        )
    });
    let unwritten = agent.cluster.state_file().and_then(|StateFile { path, error, .. }| {
        Some(files::failed_write(&path, error?, "a restart may lose recent changes"))
    });
    let moved = agent.own_ip.filter(|&ip| moved::is_gone(ip)).map(|ip| {
        Kind::AddressLost.here(
            format!("The machine no longer has the address {ip}, which the agent advertises."),
            "Restore the address, or restart the agent so that it advertises a current one.",
        )
    });
    let now = SystemTime::now();
    let certificates = agent.access.expiry(now).into_iter().chain(agent.transport.expiry(now));
    let certificates = certificates.map(|Expiry { has_passed, advice }| {
        if has_passed { Kind::CertificateExpired } else { Kind::CertificateExpires }.advise(&advice)
    });
    let all = conflict.into_iter().chain(unwritten).chain(moved).chain(certificates);
    all.chain(crowded(agent)).collect()
}

fn crowded(agent: &Agent) -> Option<Finding> {
    let has_refused = agent.access.since_refusal().is_some_and(|age| age.as_secs() < 300);
    let cause = if agent.followers.is_full() {
        "The agent has reached its limit of watches, so new watches and mirrors fail."
    } else {
        has_refused.then_some(
            "In the last 5 minutes, the agent rejected clients because too many requests were in progress.",
        )?
    };
    let fix =
        "Find the program that leaks connections, for example with \"ss -tp\", and restart it.";
    Some(Kind::LimitReached.here(cause, fix))
}

/// The reason stays on this machine, because it can quote the settings.
pub(super) fn failed_reload(agent: &Agent) -> Option<Finding> {
    agent.has_reload_failed.load(Ordering::Relaxed).then(|| {
        Kind::ReloadFailed.here(
            "The last reload failed, so the next start may fail too.",
            "Run \"mingle reload\", and correct the reported error. If settings came from a pipe, \
             restart the agent instead.",
        )
    })
}

pub(super) fn open_gossip(agent: &Agent) -> Option<Finding> {
    (agent.security == Security::Open).then(|| {
        Kind::OpenPort.here(
            format!(
                "Gossip on {} is not encrypted, so other hosts can read and change the membership.",
                agent.cluster.local_addr()
            ),
            "Give all agents the same key with --encrypt or --keyring-file.",
        )
    })
}

/// Returns the flags of the ports through which every user of the machine can control the agent.
pub(crate) fn open_ports(agent: &Agent) -> impl Iterator<Item = &'static str> {
    let lacks_token = agent.access.token().is_none();
    let ports = [
        (agent.access.reach == Reach::Loopback, "--http"),
        (matches!(agent.consul_api, Some(ListenAddress::Address(_))), "--consul-api"),
        (agent.serf_rpc.is_some() && !agent.rpc_has_key, "--serf-rpc"),
    ];
    ports.into_iter().filter(move |(is_open, _)| lacks_token && *is_open).map(|(_, flag)| flag)
}

/// Finds handlers that lend their rights to every user of the machine.
pub(super) fn open_handlers(agent: &Agent) -> Option<Finding> {
    let rights = unit::extra_rights().filter(|_| agent.handlers.exist())?;
    open_ports(agent).next().map(|port| {
        Kind::OpenHandlers.here(
            format!("Handlers run {rights}, and every local user can trigger them through the {port} port."),
            "Add --http-token-file, or use a Unix socket instead of the port.",
        )
    })
}

/// The text has no numbers, so that `mingle doctor` can merge the findings of all members.
pub(super) fn dropped_events(agent: &Agent) -> Option<Finding> {
    let dropped = agent.messages.drops.recent();
    (!dropped.is_empty()).then(|| {
        Kind::EventsDropped.about(
            [agent.cluster.name()],
            format!(
                "In the last 5 minutes, a handler's queue overflowed and dropped {}.",
                list(dropped)
            ),
            "Make that sender send less, or make the handler faster. Then resend what is still needed.",
        )
    })
}

/// Finds a process that cannot open another file or connection.
#[cfg(unix)]
pub(super) fn descriptors() -> Option<Finding> {
    use rustix::io::Errno;

    let fix = match Errno::from_io_error(&std::fs::File::open("/dev/null").err()?)? {
        Errno::MFILE => "Raise LimitNOFILE or \"ulimit -n\", and restart the agent.",
        Errno::NFILE => "Raise the sysctl fs.file-max, or stop the process that leaks descriptors.",
        _ => return None,
    };
    let cause =
        "The agent has run out of file descriptors, so it cannot open files or connections.";
    Some(Kind::OutOfDescriptors.here(cause, fix))
}

#[cfg(not(unix))]
pub(super) fn descriptors() -> Option<Finding> {
    None
}
