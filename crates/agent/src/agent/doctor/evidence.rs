//! Makes one list of what the members have found, in which the better source replaces the worse.

use std::collections::{BTreeMap, BTreeSet};

use mingle::Member;

use crate::agent::findings::{self, Kind, LastTest};
use crate::api::findings::Finding;

pub(super) struct Evidence<'a> {
    /// The member that examines the cluster.
    pub(super) asker: &'a Member,
    /// Its own list.
    pub(super) own: Vec<Finding>,
    /// The lists of the other members, by their name.
    pub(super) others: Vec<(String, Vec<Finding>)>,
    /// The results of tests and comparisons.
    pub(super) found: Vec<Finding>,
    /// The result of asking the voters.
    pub(super) of_council: Option<Finding>,
}

impl Evidence<'_> {
    pub(super) fn weigh(self) -> Vec<Finding> {
        let Self { asker, mut own, others, mut found, of_council } = self;
        let lacks_majority = |finding: &Finding| Kind::CouncilWithoutMajority.is(finding);
        let has_majority = !own.iter().chain(&of_council).any(lacks_majority);
        for (name, findings) in others {
            own.extend(findings.into_iter().map(|finding| {
                if has_majority && lacks_majority(&finding) {
                    without_leader(&name)
                } else if Kind::MemberDead.is(&finding) && finding.members == [asker.name()] {
                    unreached(asker)
                } else {
                    finding
                }
            }));
        }
        // Each member counts only the voters that it knows to be missing.
        if of_council.is_some() {
            own.retain(|finding| !lacks_majority(finding) && !Kind::NoSpareVoter.is(finding));
        }
        found.extend(of_council);
        // A test names the direction and a comparison the seconds, so they replace what an agent sees alone.
        own.retain(|it| !LastTest::is_source_of(it) && !found.iter().any(|new| replaces(new, it)));
        found.append(&mut own);
        // Members can die while the agent waits for them.
        let dead = found.iter().filter(|finding| Kind::MemberDead.is(finding));
        let dead: BTreeSet<_> = dead.flat_map(|finding| finding.members.clone()).collect();
        let is_dead = |finding: &Finding| finding.members.iter().all(|name| dead.contains(name));
        found.retain(|finding| !Kind::MemberUnreachable.is(finding) || !is_dead(finding));
        merge(found)
    }
}

/// Only a voter knows why it does not vote, so nothing replaces that.
fn replaces(precise: &Finding, vague: &Finding) -> bool {
    precise.kind == vague.kind
        && !Kind::VoterMissing.is(vague)
        && precise.members.iter().any(|name| vague.members.contains(name))
}

fn without_leader(member: &str) -> Finding {
    let text = "the council works for others, but this member reaches no majority of it: run \"mingle \
                council status\" there, and check its network to the voters";
    Kind::VoterMissing.about([member], text)
}

fn unreached(member: &Member) -> Finding {
    let text = format!(
        "this member runs, but others count it as dead: check that they can reach {}, or correct \
         its --advertise",
        member.address()
    );
    Kind::WrongAddress.about([member.name()], text)
}

/// Unites the findings that several members have, and puts the worst first.
fn merge(findings: Vec<Finding>) -> Vec<Finding> {
    let mut merged = BTreeMap::<_, BTreeSet<String>>::new();
    for Finding { kind, severity, members, text } in findings {
        merged.entry((kind, severity, text)).or_default().extend(members);
    }
    let finding = |((kind, severity, text), members)| Finding {
        kind,
        severity,
        members: Vec::from_iter(members),
        text,
    };
    let mut merged: Vec<_> = merged.into_iter().map(finding).collect();
    merged.sort_by(|one, other| one.members.cmp(&other.members));
    findings::sort(&mut merged);
    merged
}
