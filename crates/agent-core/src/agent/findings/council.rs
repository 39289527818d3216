//! Findings about the council and its jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle::{Capabilities, Cluster, Member, placement};
use mingle_council::{Council, JobStatus, LocalStatus, Problem, Usage};

use super::Kind;
use super::words::{argument, names, names_with};
use crate::advice::Advice;
use crate::api::findings::Finding;

pub(super) fn of_itself(council: &Council) -> Vec<Finding> {
    let LocalStatus { voters, has_several, problem, .. } = council.local();
    let several = has_several.then(|| {
        of_council(Kind::SeveralCouncils.here(
            format!("This cluster has several councils, with the voters {}.", names(&voters)),
            "Run \"mingle council recover\" on a voter of the one that should stay.",
        ))
    });
    let own = problem.map(|problem| {
        let is_disk = matches!(problem, Problem::Disk(_));
        let kind = if is_disk { Kind::DiskFailing } else { Kind::VoterFailing };
        let fix = problem.fix().unwrap_or("see the agent's log");
        kind.advise(&Advice::new(format!("this member {}", problem.cause()), fix))
    });
    several.into_iter().chain(own).collect()
}

fn of_council(finding: Finding) -> Finding {
    finding.concerning("council", [""; 0])
}

pub(super) fn of_all(cluster: &Cluster, council: &Council) -> Vec<Finding> {
    let LocalStatus {
        voters,
        votes,
        problem,
        leads,
        lacks_leader,
        has_missed_majority,
        slow_disk,
        ..
    } = council.local();
    let is_missing = |name: &&String| {
        (*name == cluster.name() && problem.is_some())
            || !cluster.member(name).is_some_and(|member| member.state.is_live())
    };
    let missing: Vec<_> = voters.iter().filter(is_missing).cloned().collect();
    // A voter hears no leader while it waits for its disk, which says nothing about the others.
    let mut verdict = of_voters(&voters, &missing, !lacks_leader || slow_disk.is_some());
    let is_known = votes || verdict.as_ref().is_some_and(|it| Kind::CouncilWithoutMajority.is(it));
    // Otherwise only a call shows that voters are alive and do not vote.
    if has_missed_majority && !is_known {
        verdict = Some(Kind::CouncilWithoutMajority.here(
            "In the last minute, the agent could not reach a quorum of voters, so its lock requests fail.",
            "Run \"mingle doctor\" to find the cause.",
        ));
    }
    // Every voter reports this, so the other members need not search the member list.
    let zones = votes.then(|| shared_zone(cluster, &voters)).flatten();
    // The voters' counts differ while a client leaks, so their findings would not merge into one.
    let limits = leads.then(|| limits(council)).into_iter().flatten();
    let all = verdict.into_iter().chain(slow_disk.map(of_slow_disk)).chain(zones);
    all.chain(jobs(&council.local_jobs())).chain(limits).collect()
}

fn of_slow_disk(write: Duration) -> Finding {
    Kind::DiskSlow.here(
        format!(
            "A write to the voter's disk takes {:.1} s instead of at most 0.3 s, so locks can be lost \
             when a quorum needs this voter.",
            write.as_secs_f64()
        ),
        "Check the disk of the state directory and its load, or replace the voter. Until then, do not \
         restart another voter.",
    )
}

fn limits(council: &Council) -> impl Iterator<Item = Finding> + use<> {
    let leases = council.lease_usage().and_then(|usage| {
        near_limit(usage, "lock holders and waiters", |member| {
            format!(
                "If a program leaks locks, stop it and run \"mingle council release --member {member} --prefix TEXT\" \
                 with the start of their names. Without --prefix, the member's other locks end too. This \
                 warning stays until the TTL of the revoked leases expires."
            )
        })
    });
    let jobs = council.job_usage().and_then(|usage| {
        near_limit(usage, "jobs whose period is not over", |member| {
            format!(
                "Use fewer job names. \"mingle council forget --member {member} --prefix TEXT\" deletes \
                 unwanted jobs, which can then run again."
            )
        })
    });
    leases.into_iter().chain(jobs)
}

/// Reports a limit from 80 % on.
fn near_limit(usage: Usage, items: &str, fix: fn(&str) -> String) -> Option<Finding> {
    let Usage { used, limit, largest, .. } = usage;
    let (member, own) = largest.filter(|_| 5 * used >= 4 * limit)?;
    let cause = format!(
        "The council has {used} {items}, and its limit is {limit}. The largest user is {}, with {own}.",
        names([&member])
    );
    Some(of_council(Kind::LimitNear.about([&member], cause, fix(argument(&member)))))
}

/// Finds a zone whose outage would cost the council its quorum. It takes three zones to avoid that.
fn shared_zone(cluster: &Cluster, voters: &[String]) -> Option<Finding> {
    let zone_of = |member: &Member| placement::zone(&member.tags()).map(str::to_lowercase);
    let mut by_zone = BTreeMap::<_, Vec<_>>::new();
    for name in voters {
        by_zone.entry(zone_of(&*cluster.member(name)?)?).or_default().push(name);
    }
    let is_essential = |inside: usize| voters.len() >= 3 && 2 * inside >= voters.len();
    let (zone, inside) = by_zone.into_iter().find(|(_, inside)| is_essential(inside.len()))?;
    let mut candidates = cluster.members();
    candidates.retain(|it| {
        it.state.is_live() && it.grace_period().is_none() && Capabilities::of(it.versions()).mingle
    });
    let mut zones: BTreeSet<_> = candidates.iter().filter_map(|member| zone_of(member)).collect();
    // A distant zone may be an edge site, where a voter would do harm.
    candidates.retain(|it| it.rtt().is_some() && !cluster.round_trip([it.name()]).is_zero());
    for distant in candidates.iter().filter_map(|it| zone_of(it)).filter(|it| *it != zone) {
        zones.remove(&distant);
    }
    let cause = format!(
        "{} of {} voters are in the zone {}, so an outage of that zone stops all locks.",
        inside.len(),
        voters.len(),
        names([&zone])
    );
    let fix = "Spread three or five voters over three zones with \"mingle council add\" and \"mingle \
               council remove\".";
    (zones.len() >= 3).then(|| of_council(Kind::VotersInOneZone.about(inside, cause, fix)))
}

/// Judges a council by its voters, and by those of them that do not vote.
pub(in crate::agent) fn of_voters(
    voters: &[String],
    missing: &[String],
    has_leader: bool,
) -> Option<Finding> {
    let (all, needed) = (voters.len(), voters.len() / 2 + 1);
    let voting = all - missing.len();
    let count = format!(
        "{} not voting, which leaves {voting} of {all} voters.",
        names_with(missing, ["is", "are"])
    );
    let repair =
        "Run \"mingle council status\" for the reason, and restart or repair each missing voter.";
    let replace = format!(
        "{repair} If one is gone for good, run \"mingle council remove {}\" and add a replacement.",
        if let [only] = missing { argument(only) } else { "NAME" }
    );
    Some(of_council(match missing {
        _ if voters.is_empty() => return None,
        [] if !has_leader => Kind::CouncilWithoutMajority.on(
            voters,
            "The voters are alive but have no leader, so no lock is granted.",
            "Run \"mingle council status\", and check the disk and the network between the voters.",
        ),
        _ if voting < needed || !has_leader => Kind::CouncilWithoutMajority.about(
            missing,
            format!("{count} The council has lost quorum, so no lock is granted."),
            format!("{repair} If quorum is lost for good, see \"mingle council recover --help\"."),
        ),
        [] if voting == needed => Kind::NoSpareVoter.about(
            voters,
            "The council has fewer than three voters, so one failure stops all locks.",
            "Add voters with \"mingle council add NAME\".",
        ),
        [] => return None,
        _ if voting == needed => Kind::NoSpareVoter.about(
            missing,
            format!("{count} One more failure stops all locks."),
            replace,
        ),
        _ => Kind::VoterMissing.about(missing, count, replace),
    }))
}

/// Returns `true` for the kinds of [`of_voters`].
pub(in crate::agent) fn counts_voters(finding: &Finding) -> bool {
    let kinds = [Kind::CouncilWithoutMajority, Kind::NoSpareVoter, Kind::VoterMissing];
    kinds.iter().any(|kind| kind.is(finding))
}

fn jobs(all: &[JobStatus]) -> impl Iterator<Item = Finding> {
    let finding = |kind: Kind, verbs, hint: &str, is_one: fn(&JobStatus) -> bool| {
        let runs: Vec<_> = all.iter().filter(|job| is_one(job)).map(|job| &job.last).collect();
        let jobs: Vec<_> = runs.iter().map(|run| &run.name).collect();
        let fix = format!(
            "Check \"mingle council status\" and the job's logs.{hint} To retire a job, run \"mingle \
             council forget {}\".",
            argument(jobs.first()?)
        );
        let noun = if jobs.len() == 1 { "job" } else { "jobs" };
        let cause = format!("The {noun} {}.", names_with(&jobs, verbs));
        Some(kind.about(runs.iter().map(|run| &run.member), cause, fix).concerning("job", jobs))
    };
    let overdue = finding(
        Kind::JobOverdue,
        ["has not succeeded for a whole period", "have not succeeded for a whole period"],
        " For a job that skips weekends, use \"--once-per weekday\".",
        |job| job.is_overdue,
    );
    let verbs = ["failed on its last run", "failed on their last runs"];
    let failed = finding(Kind::JobFailed, verbs, "", |job| job.has_failed && !job.is_overdue);
    overdue.into_iter().chain(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_reported_before_it_is_reached_and_names_the_largest_user() {
        let finding = |used| {
            let mut usage = Usage::default();
            (usage.used, usage.limit, usage.largest) = (used, 100, Some(("d\x1b".to_owned(), 70)));
            near_limit(usage, "jobs", str::to_owned)
        };
        assert_eq!(finding(79), None);
        let Finding { members, text, .. } = finding(80).unwrap();
        assert_eq!(members, ["d\x1b"]);
        assert!(text.ends_with("with 70. Fix: NAME") && !text.contains('\x1b'), "{text}");
    }

    #[test]
    fn a_council_is_judged_by_the_failures_that_it_can_still_survive() {
        let voters = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let table = [
            (0, 0, true, None),
            (1, 0, true, Some(Kind::NoSpareVoter)),
            (1, 1, true, Some(Kind::CouncilWithoutMajority)),
            (3, 0, true, None),
            (3, 0, false, Some(Kind::CouncilWithoutMajority)),
            (3, 1, true, Some(Kind::NoSpareVoter)),
            (3, 1, false, Some(Kind::CouncilWithoutMajority)),
            (3, 2, true, Some(Kind::CouncilWithoutMajority)),
            (4, 1, true, Some(Kind::NoSpareVoter)),
            (5, 1, true, Some(Kind::VoterMissing)),
            (5, 2, true, Some(Kind::NoSpareVoter)),
        ];
        for (all, missing, has_leader, expected) in table {
            let finding = of_voters(&voters[..all], &voters[..missing], has_leader);
            let kind = finding.as_ref().map(|finding| &*finding.kind);
            assert_eq!(kind, expected.map(Kind::name), "{missing} of {all}");
        }
    }
}
