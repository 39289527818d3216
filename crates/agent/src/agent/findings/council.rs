//! Findings about the council and its jobs.

use mingle::Cluster;
use mingle_council::{Council, JobStatus, LocalStatus, Problem};

use super::Kind;
use super::words::{argument, names};
use crate::api::findings::Finding;

pub(super) fn of_itself(council: &Council) -> Vec<Finding> {
    let LocalStatus { mut warnings, problem, .. } = council.local();
    // The problem of the own seat comes last.
    let own = problem.and_then(|problem| {
        let is_disk = matches!(problem, Problem::Disk(_));
        Some(if is_disk { Kind::DiskFailing } else { Kind::VoterFailing }.here(warnings.pop()?))
    });
    warnings.into_iter().map(|text| Kind::SeveralCouncils.here(text)).chain(own).collect()
}

pub(super) fn of_all(cluster: &Cluster, council: &Council) -> Vec<Finding> {
    let LocalStatus { voters, votes, problem, lacks_leader, has_missed_majority, .. } =
        council.local();
    let is_missing = |name: &&String| {
        (*name == cluster.name() && problem.is_some())
            || !cluster.member(name).is_some_and(|member| member.state.is_live())
    };
    let missing: Vec<_> = voters.iter().filter(is_missing).cloned().collect();
    let mut verdict = of_voters(&voters, &missing, !lacks_leader);
    let is_known = votes || verdict.as_ref().is_some_and(|it| Kind::CouncilWithoutMajority.is(it));
    // Otherwise only a call shows that voters are alive and do not vote.
    if has_missed_majority && !is_known {
        verdict = Some(Kind::CouncilWithoutMajority.here(
            "in the last minute, this member has found no majority of the council, so it gets no \
             lock: run \"mingle doctor\" for the cause",
        ));
    }
    verdict.into_iter().chain(jobs(&council.local_jobs())).collect()
}

/// Judges a council by its voters, and by those of them that do not vote.
pub(in crate::agent) fn of_voters(
    voters: &[String],
    missing: &[String],
    has_leader: bool,
) -> Option<Finding> {
    let (all, needed) = (voters.len(), voters.len() / 2 + 1);
    let voting = all - missing.len();
    let count = format!("{voting} of {all} voters vote, without {}", names(missing));
    let remedy = "\"mingle council status\" has the reasons; start or repair the missing voters";
    Some(match missing {
        _ if voters.is_empty() => return None,
        [] if !has_leader => Kind::CouncilWithoutMajority.about(
            voters,
            "the voters are alive, but have no leader, so no lock is granted: see \"mingle council \
             status\" on each, and check their disks and the network between them",
        ),
        _ if voting < needed || !has_leader => Kind::CouncilWithoutMajority.about(
            missing,
            format!(
                "{count}, so no lock is granted: {remedy}, or see \"mingle council recover --help\" \
                 if they are lost for good"
            ),
        ),
        [] if voting == needed => Kind::NoSpareVoter.about(
            voters,
            "the council has fewer than three voters, so one failure stops all locks: run \"mingle \
             council add NAME\"",
        ),
        [] => return None,
        _ if voting == needed => Kind::NoSpareVoter
            .about(missing, format!("{count}, so one more failure stops all locks: {remedy}")),
        _ => Kind::VoterMissing.about(missing, format!("{count}: {remedy}")),
    })
}

/// Returns `true` for the kinds of [`of_voters`].
pub(in crate::agent) fn counts_voters(finding: &Finding) -> bool {
    let kinds = [Kind::CouncilWithoutMajority, Kind::NoSpareVoter, Kind::VoterMissing];
    kinds.iter().any(|kind| kind.is(finding))
}

fn jobs(all: &[JobStatus]) -> impl Iterator<Item = Finding> {
    let finding = |kind: Kind, what: &str, is_one: fn(&JobStatus) -> bool| {
        let runs: Vec<_> = all.iter().filter(|job| is_one(job)).map(|job| &job.last).collect();
        let text = format!(
            "{what} ({}): see \"mingle council status\" and the callers' logs, or run \"mingle \
             council forget {}\" if the job is retired",
            names(runs.iter().map(|run| &run.name)),
            argument(&runs.first()?.name)
        );
        Some(kind.about(runs.iter().map(|run| &run.member), text))
    };
    let overdue =
        finding(Kind::JobOverdue, "a job has not succeeded for a whole period", |it| it.is_overdue);
    let failed = finding(Kind::JobFailed, "the last run of a job has failed", |job| {
        job.has_failed && !job.is_overdue
    });
    overdue.into_iter().chain(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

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
