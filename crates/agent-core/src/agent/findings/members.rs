//! Findings about members and seeds, and the links to them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use mingle::join::Census;
use mingle::monitoring::Refused;
use mingle::{Cluster, Conflict, EventKind, Member, State, Stats};

use super::Kind;
use super::words::{argument, list, names, names_with, sentence};
use crate::agent::Agent;
use crate::agent::readiness::resting;
use crate::api::findings::Finding;
use crate::secrets;

pub(super) fn of_itself(cluster: &Cluster) -> Vec<Finding> {
    let resting = resting(cluster).map(|it| Kind::Resting.advise(&it));
    let behind_nat = cluster.behind_nat().into_iter();
    let behind_nat = behind_nat.map(|member| {
        let (stated, from) = (member.stated, member.from);
        Kind::WrongAddress.on(
            [&member.name],
            format!(
                "{} advertises {stated}, which is unreachable. Its packets come from {from}.",
                names([&member.name])
            ),
            format!(
                "Start the agent with --advertise {}, and forward that port to it (UDP and TCP).",
                SocketAddr::new(from, stated.port())
            ),
        )
    });
    resting
        .into_iter()
        .chain(behind_nat)
        .chain(refused(cluster))
        .chain(conflicts(cluster))
        .collect()
}

/// Returns one finding for each reason why hosts were refused in the last five minutes.
fn refused(cluster: &Cluster) -> Vec<Finding> {
    let mut hosts = BTreeMap::<_, Vec<_>>::new();
    for refused in cluster.refused() {
        hosts
            .entry((refused.remedy, refused.is_own_fault))
            .or_default()
            .push(refused.from.to_canonical());
    }
    let finding = |((remedy, is_own_fault), hosts): ((&str, bool), Vec<IpAddr>)| {
        let members = cluster.members();
        let senders = hosts.iter().filter(|_| !is_own_fault);
        let senders: Vec<_> = senders.filter_map(|&host| sender(&members, host)).collect();
        let own = if senders.is_empty() { "the agent" } else { "the receiver" };
        let remedy = remedy.replace("this node", own);
        let (reason, fix) = remedy.split_once("; ").unwrap_or((&remedy, "compare their settings"));
        let (hosts, fix) = (list(&hosts), sentence(fix));
        let rest = format!("in the last 5 minutes: {reason}.");
        let cause = format!("Packets or streams from {hosts} were rejected {rest}");
        if is_own_fault {
            Kind::PeerRefused.here(cause, fix)
        } else if senders.is_empty() {
            let cause = format!("The agent rejected packets or streams from {hosts} {rest}");
            Kind::PeerRefused.about([cluster.name()], cause, fix)
        } else {
            Kind::PeerRefused.about(senders, cause, fix)
        }
    };
    hosts.into_iter().map(finding).collect()
}

/// Returns the member that probably sent the rejected messages from a host. Several processes can share
/// a host, and a member that is alive has its messages accepted.
fn sender(members: &[Arc<Member>], host: IpAddr) -> Option<&str> {
    let mut candidates: Vec<_> = members.iter().filter(|it| it.address().ip() == host).collect();
    if candidates.len() > 1 {
        candidates.retain(|member| matches!(member.state, State::Suspect | State::Dead));
    }
    let [only] = candidates[..] else { return None };
    (only.state != State::Alive).then(|| only.name())
}

/// Finds two nodes that claimed the same name in the last five minutes. This agent's own name has a
/// separate finding.
fn conflicts(cluster: &Cluster) -> Option<Finding> {
    let mut conflicts = cluster.conflicts();
    // The conflict is over if the first node has stopped or has another name now.
    conflicts.retain(|conflict| {
        let member = cluster.member(&conflict.name).filter(|it| it.name() != cluster.name());
        member.is_some_and(|member| member.address() == conflict.held && member.state.is_live())
    });
    let describe = |it: &Conflict| format!("{:?} ({}, {})", it.name, it.held, it.claimed);
    (!conflicts.is_empty()).then(|| {
        Kind::NameConflict.about(
            conflicts.iter().map(|conflict| &conflict.name),
            format!(
                "Two nodes claimed the same name in the last 5 minutes: {}.",
                list(conflicts.iter().map(describe))
            ),
            "Give one of the two another --name.",
        )
    })
}

/// Finds the members and seeds that the agent does not reach.
pub(super) fn missing(agent: &Agent, stats: &Stats, census: &Census) -> Vec<Finding> {
    let alone = agent.catalogue.check_joined().is_err().then(|| {
        let attempt = last_attempt(&agent.cluster).unwrap_or_default();
        Kind::NotJoined.here(
            format!("The agent has not joined a cluster, because no seed has responded.{attempt}"),
            "Check the addresses in --retry-join, the firewall and the agent's log.",
        )
    });
    let mut findings = Vec::from_iter(alone);
    match locked_out(&agent.cluster, census) {
        // The others only look dead from here, so the advice to remove them would be harmful.
        Some(finding) => findings.push(finding),
        None => findings.extend(dead(census)),
    }
    // Otherwise the seed is probably one of the members that those findings name.
    if findings.is_empty() {
        findings.extend(missing_seed(&agent.cluster, stats));
    }
    findings.extend(unresolved_seed(&agent.cluster));
    findings
}

/// Explains why an ephemeral member that has missed a key rotation cannot return.
fn locked_out(cluster: &Cluster, census: &Census) -> Option<Finding> {
    // The side that rotated also fails to decrypt, but it has all permanent members.
    let is_outside = census.live.iter().all(|member| member.grace_period().is_some())
        && (census.live.len() == 1 || census.missing_permanent().next().is_some());
    // Another cluster may still send to this address, which must not hide a server that is down.
    let knows_servers = census.dead.iter().any(|member| member.grace_period().is_none());
    let is_evidence = |refused: &Refused| {
        let mut addresses = census.dead.iter().map(|member| member.address().ip());
        refused.is_key_mismatch()
            && (!knows_servers || addresses.any(|ip| ip == refused.from.to_canonical()))
    };
    (is_outside && cluster.refused().iter().any(is_evidence)).then(|| {
        Kind::LockedOut.here(
            "The ephemeral member cannot decrypt the cluster's messages. It probably missed a key \
             rotation while it was unreachable.",
            "Copy the keyring file from a live member and run \"mingle reload\", or replace the machine.",
        )
    })
}

fn dead(census: &Census) -> impl Iterator<Item = Finding> {
    let resting = census.dead.iter().filter(|it| it.has_withdrawn()).map(|it| it.name());
    let mut resting: Vec<_> = resting.collect();
    resting.sort_unstable();
    let is_down = |name: &&str| resting.binary_search(name).is_err();
    let dead: Vec<_> = census.missing_permanent().filter(is_down).collect();
    let mut expiring: Vec<_> = census.missing().filter(is_down).collect();
    expiring.retain(|name| dead.binary_search(name).is_err());
    expiring.sort_unstable();
    let expiring = (!expiring.is_empty()).then(|| {
        Kind::MemberDead.about(
            &expiring,
            format!("{} ephemeral and dead.", names_with(&expiring, ["is", "are"])),
            "No cleanup is needed. An ephemeral member expires when its grace period ends.",
        )
    });
    let dead = (!dead.is_empty()).then(|| {
        let (them, name) = if let [only] = dead[..] { ("it", argument(only)) } else { ("them", "NAME") };
        Kind::MemberDead.about(
            &dead,
            format!("{} dead, and did not leave gracefully.", names_with(&dead, ["is", "are"])),
            format!(
                "Restart {them}, or run \"mingle force-leave {name}\" to remove {them} permanently. \
                 \"mingle why {name}\" shows the evidence."
            ),
        )
    });
    let resting = (!resting.is_empty()).then(|| {
        Kind::Resting.on(
            &resting,
            format!(
                "Flap damping keeps {} out of the cluster after repeated failures.",
                names(&resting)
            ),
            "Run \"mingle why\", and look for packet loss and long pauses.",
        )
    });
    dead.into_iter().chain(expiring).chain(resting)
}

/// Returns a further sentence with the reason why the last attempt to join failed.
fn last_attempt(cluster: &Cluster) -> Option<String> {
    cluster.history().events.iter().rev().find_map(|event| match &event.kind {
        EventKind::Reconnect(attempt) => Some(format!(
            " The last attempt at {} failed: {}.",
            attempt.to,
            attempt.error.as_ref()?
        )),
        _ => None,
    })
}

fn missing_seed(cluster: &Cluster, stats: &Stats) -> Option<Finding> {
    // A seed that has never resolved counts as missing too.
    let unresolved = cluster.unresolved_seeds().len() as u64;
    (stats.get("missing_seeds")? > unresolved).then(|| {
        Kind::SeedMissing.here(
            "A seed address belongs to no live member, so new agents may not find the cluster.",
            "Start the missing seed, or correct retry_join and run \"mingle reload\". \"mingle members\" \
             lists the current addresses.",
        )
    })
}

fn unresolved_seed(cluster: &Cluster) -> Option<Finding> {
    let errors = cluster.unresolved_seeds();
    (!errors.is_empty()).then(|| {
        Kind::SeedUnresolved.here(
            format!("A seed can't be resolved ({}).", secrets::hide(&list(errors.values()))),
            "Correct the seed's name or DNS record, and run \"mingle reload\".",
        )
    })
}
