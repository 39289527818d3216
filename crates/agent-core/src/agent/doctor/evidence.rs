//! Makes one list of what the members have found, in which the better source replaces the worse.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use mingle::Member;

use super::council::without_leader;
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
    /// `true` if the streams between members need certificates.
    pub(super) has_tls: bool,
}

impl Evidence<'_> {
    pub(super) fn weigh(self) -> Vec<Finding> {
        let Self { asker, own, others, mut found, of_council, has_tls } = self;
        let lacks_majority = |finding: &Finding| Kind::CouncilWithoutMajority.is(finding);
        let has_majority =
            !of_council.as_ref().map_or_else(|| own.iter().any(lacks_majority), lacks_majority);
        let mut listed = Vec::new();
        for (name, findings) in others.into_iter().chain([(asker.name().to_owned(), own)]) {
            listed.extend(findings.into_iter().filter_map(|finding| {
                if has_majority && lacks_majority(&finding) {
                    Some(without_leader(&name))
                } else if Kind::MemberDead.is(&finding) && finding.members == [asker.name()] {
                    Some(unreached(asker))
                } else {
                    // Each member counts only the voters that it knows to be missing.
                    (of_council.is_none() || !findings::counts_voters(&finding)).then_some(finding)
                }
            }));
        }
        // A test names the direction and a comparison the seconds, so they replace what an agent sees alone.
        listed
            .retain(|it| !LastTest::is_source_of(it) && !found.iter().any(|new| overlap(new, it)));
        found.extend(listed.into_iter().chain(of_council));
        // Members can die while the agent waits for them.
        drop_symptoms(&mut found, Kind::MemberUnreachable, Kind::MemberDead);
        drop_symptoms(&mut found, Kind::PathCongested, Kind::MemberDead);
        findings::loopback::drop_symptoms(&mut found);
        let exhausted = members_with(&found, Kind::OutOfDescriptors);
        found.retain(|it| {
            !Kind::TcpBlocked.is(it) || !it.members.iter().any(|name| exhausted.contains(name))
        });
        if has_tls {
            // A stream that is refused looks like one that is blocked.
            drop_symptoms(&mut found, Kind::TcpBlocked, Kind::CertificateExpired);
        }
        merge(without_repeated_deaths(found))
    }
}

/// Keeps only the lists of dead members that add a name. Agents learn of deaths at different times.
fn without_repeated_deaths(findings: Vec<Finding>) -> Vec<Finding> {
    // The finding of `unreached` has a fix of its own.
    let (mut lists, mut others): (Vec<_>, Vec<_>) =
        findings.into_iter().partition(|it| Kind::MemberDead.is(it) && it.fix_on.is_empty());
    lists.sort_by_key(|list| (Reverse(list.members.len()), list.fix.is_empty()));
    let mut named = BTreeSet::<String>::new();
    for list in lists {
        if list.members.iter().any(|name| !named.contains(name)) {
            named.extend(list.members.iter().cloned());
            others.push(list);
        }
    }
    others
}

/// Removes the findings of one kind if all their members have the cause.
fn drop_symptoms(findings: &mut Vec<Finding>, symptom: Kind, cause: Kind) {
    let explained = members_with(findings, cause);
    findings
        .retain(|it| !symptom.is(it) || !it.members.iter().all(|name| explained.contains(name)));
}

fn members_with(findings: &[Finding], kind: Kind) -> BTreeSet<String> {
    let of_kind = findings.iter().filter(|finding| kind.is(finding));
    of_kind.flat_map(|finding| finding.members.clone()).collect()
}

fn overlap(one: &Finding, other: &Finding) -> bool {
    one.kind == other.kind && one.members.iter().any(|name| other.members.contains(name))
}

fn unreached(member: &Member) -> Finding {
    Kind::MemberDead.on(
        [member.name()],
        "The agent is running, but other members list it as dead.",
        format!(
            "If this persists, check that they can reach {}, or correct --advertise.",
            member.address()
        ),
    )
}

/// Unites the findings that several members have, and puts the worst first.
fn merge(findings: Vec<Finding>) -> Vec<Finding> {
    let mut merged = BTreeMap::<_, Finding>::new();
    for finding in findings.into_iter().map(Finding::worded) {
        let key =
            [&finding.kind, &finding.severity, &finding.cause, &finding.fix].map(String::clone);
        let same = merged.entry(key).or_insert_with(|| finding.clone());
        same.members.extend(finding.members);
        same.fix_on.extend(finding.fix_on);
        same.subject.names.extend(finding.subject.names);
    }
    let mut merged: Vec<_> = merged.into_values().map(Finding::worded).collect();
    merged.sort_by(|one, other| one.members.cmp(&other.members));
    findings::sort(&mut merged);
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn weighed(other: Vec<Finding>, of_council: Option<Finding>) -> Vec<Finding> {
        let node = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let others = vec![("b".to_owned(), other)];
        let (own, found) = Default::default();
        Evidence { asker: &node.local(), own, others, found, of_council, has_tls: false }.weigh()
    }

    #[tokio::test]
    async fn the_answers_of_the_voters_replace_counts_but_not_reasons() {
        let voters = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let count =
            |missing, has_leader| findings::of_voters(&voters, &voters[missing..], has_leader);
        let reason = Kind::VoterFailing.about(["d"], "The file is lost.", "Replace it.");
        let other = [count(4, true), count(5, false), Some(reason.clone())];
        let expected = [count(3, true).unwrap(), reason, without_leader("b")];
        assert_eq!(weighed(other.into_iter().flatten().collect(), count(3, true)).await, expected);
    }

    #[tokio::test]
    async fn an_expired_certificate_explains_blocked_streams_only_with_tls() {
        let expired = Kind::CertificateExpired.about(["b"], "It has expired.", "Renew it.");
        let [symptom, other] =
            ["b", "c"].map(|name| Kind::TcpBlocked.about([name], name, "Allow TCP."));
        let node = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await.unwrap();
        let weighed = |has_tls| {
            let (own, found) = (vec![expired.clone()], vec![symptom.clone(), other.clone()]);
            Evidence { asker: &node.local(), own, others: vec![], found, of_council: None, has_tls }
                .weigh()
        };
        assert!(weighed(false).contains(&symptom));
        assert_eq!(weighed(true), [expired.clone(), other.clone()]);
    }

    #[tokio::test]
    async fn a_list_of_dead_members_that_adds_no_name_is_dropped() {
        let dead = |names: &str| Kind::MemberDead.about(names.split(' '), names, "Restart.");
        let found = weighed(vec![dead("c"), dead("c d"), dead("e")], None).await;
        assert_eq!(found, [dead("c d"), dead("e")]);
    }

    #[test]
    fn a_merged_finding_names_every_machine_to_fix() {
        let found = merge(["c", "b"].map(|it| Kind::Overloaded.on([it], "Slow.", "Look.")).into());
        let [only] = &found[..] else { panic!("{found:?}") };
        assert_eq!(only.text, "Slow. Fix on b, c: Look.");
        assert_eq!(only.subject.names, ["b", "c"]);
    }

    #[test]
    fn findings_of_mingle_0_4_keep_their_texts() {
        let json = r#"[{"kind": "overloaded", "severity": "warning", "members": ["b"], "text": "one"},
                       {"kind": "overloaded", "severity": "warning", "members": ["c"], "text": "two"}]"#;
        let found = merge(serde_json::from_str(json).unwrap());
        let texts: Vec<_> = found.iter().map(|it| [&*it.cause, &*it.text]).collect();
        assert_eq!(texts, [["one"; 2], ["two"; 2]]);
    }

    #[tokio::test]
    async fn the_asker_is_not_told_to_start_itself() {
        let found =
            weighed(vec![Kind::MemberDead.about(["a"], "a is dead.", "Start it.")], None).await;
        assert!(
            matches!(&found[..], [only] if only.text.contains("can reach 127.0.0.1:")),
            "{found:?}"
        );
    }
}
