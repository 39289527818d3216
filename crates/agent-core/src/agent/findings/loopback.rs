//! Finds members that advertise a loopback address to other machines, as an agent without `--bind`
//! does. Such a member joins over TCP, and then looks as if a firewall blocked it.

use std::collections::BTreeSet;

use mingle::join::Census;
use mingle::{Member, State};

use super::Kind;
use super::words::names_with;
use crate::agent::{Agent, moved};
use crate::api::findings::Finding;

/// `is_silent` tells whether a member has just failed to respond, although it may be listed as alive.
pub(crate) fn finding(
    agent: &Agent,
    census: &Census,
    is_silent: impl Fn(&str) -> bool,
) -> Option<Finding> {
    // With a directory, members reach each other at URLs instead of their addresses.
    if agent.transport.directory().is_some() {
        return None;
    }
    let cluster = &agent.cluster;
    let members = || census.live.iter().chain(&census.dead);
    let mut wrong: Vec<_> = members().filter(|it| is_loopback(it)).collect();
    if wrong.is_empty() {
        return None;
    }
    // The address of a member behind NAT does not tell where that member runs.
    let behind_nat = cluster.behind_nat();
    let others = members().filter(|it| it.name() != cluster.name() && !is_loopback(it));
    let others = others.filter(|it| behind_nat.iter().all(|nat| nat.name != it.name()));
    let hosts: BTreeSet<_> = others.map(|member| member.address().ip()).collect();
    if !hosts.into_iter().any(moved::is_gone) {
        // All members may share one machine, where loopback works. One that has never responded
        // to an agent with a real address is probably elsewhere.
        let has_real_address = !is_loopback(&cluster.local());
        let fails = |it: &Member| it.state != State::Alive || is_silent(it.name());
        wrong.retain(|it| has_real_address && it.rtt().is_none() && fails(it));
    }
    let mut names: Vec<_> = wrong.iter().map(|member| member.name()).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| {
        Kind::LoopbackAddress.on(
            &names,
            format!(
                "{} a loopback address, which members on other machines cannot reach.",
                names_with(&names, ["advertises", "advertise"])
            ),
            "Restart the agent with --bind set to its machine's IP address, or to 0.0.0.0. Remove \
             any loopback address from --advertise.",
        )
    })
}

fn is_loopback(member: &Member) -> bool {
    member.address().ip().to_canonical().is_loopback()
}

/// Removes the findings that would blame the network for a loopback address.
pub(crate) fn drop_symptoms(findings: &mut Vec<Finding>) {
    const SYMPTOMS: [Kind; 5] = [
        Kind::TcpBlocked,
        Kind::MemberUnreachable,
        Kind::LinkRelayed,
        Kind::UdpBlocked,
        Kind::PacketsDropped,
    ];
    let causes = findings.iter().filter(|finding| Kind::LoopbackAddress.is(finding));
    let wrong: BTreeSet<_> = causes.flat_map(|finding| finding.members.clone()).collect();
    findings.retain(|it| {
        // A plain list of dead members stays, because it tells how to remove them.
        let is_symptom = SYMPTOMS.iter().any(|kind| kind.is(it))
            || (Kind::MemberDead.is(it) && !it.fix_on.is_empty());
        !is_symptom || !it.members.iter().any(|name| wrong.contains(name))
    });
}
