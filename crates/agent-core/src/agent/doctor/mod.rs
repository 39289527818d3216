//! Asks all members for their findings, and adds those that only a comparison shows.

mod compare;
mod council;
mod diagnostics;
mod evidence;
mod failure;
mod limits;
mod open_api;
mod paths;
mod questions;
mod report;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::{FutureExt as _, StreamExt as _};
use mingle::join::Census;
use mingle::{Answer, Target};

pub use self::diagnostics::of as diagnostics;
use self::evidence::Evidence;
use self::failure::{Failure, parse};
use self::limits::Distance;
use self::questions::Examine;
pub(crate) use self::questions::Questions;
use self::report::{Received, Reports};
use super::Agent;
use super::findings::{Kind, loopback, names_with};
use crate::api::MissingMember;
use crate::api::findings::{DoctorView, Finding};

/// The most questions of each kind that an agent answers at once.
const AT_ONCE: usize = 4;

/// Answers the questions until the node stops.
pub(super) async fn answer(agent: Arc<Agent>) {
    let Some((examinations, requests)) = agent.questions.take() else { return };
    let examining =
        examinations.for_each_concurrent(AT_ONCE, |it| report::answer(&agent, it)).boxed();
    let telling =
        requests.for_each_concurrent(AT_ONCE, |it| diagnostics::answer(&agent, it)).boxed();
    tokio::join!(examining, telling);
}

/// Examines the cluster, as far as this agent reaches it.
pub async fn examine(agent: &Agent) -> DoctorView {
    let cluster = &agent.cluster;
    // An agent that has not joined has a finding for that.
    let census = Census::take(cluster).await.unwrap_or_else(|_| Census::local(cluster));
    // One after the other, they could exceed the time limit of an HTTP request on a distant agent.
    let ((mut reports, failures), voters) = tokio::join!(ask(agent, &census), council::ask(agent));
    let of_council = voters.and_then(|voters| voters.judge(cluster.name(), &reports));
    // Reports have limits, and the own one is missing if the agent rests.
    let mut own = agent.findings(&cluster.stats().await).await;
    let reported = reports.get(cluster.name()).into_iter().flat_map(|it| &it.report.findings);
    own.extend(reported.filter(|finding| Kind::RestartUnsafe.is(finding)).cloned());
    let mut found = compare::findings(&reports);
    // Without encryption, a local user needs no API to reach the cluster.
    if agent.security.is_encrypted() {
        let agents = reports.iter().map(|(name, it)| (name, &it.report.protection));
        found.extend(open_api::findings(&Vec::from_iter(agents)));
    }
    let is_silent = |name: &str| matches!(failures.get(name), Some(Failure::Silent(_)));
    if let Some(finding) = loopback::finding(agent, &Census::local(cluster), is_silent) {
        // These paths cannot work, and would be blamed on the members at their other ends.
        for (from, received) in &mut reports {
            let is_testable = |to: &String| finding.members.iter().all(|it| it != from && it != to);
            received.report.paths.retain(|to, _| is_testable(to));
        }
        found.push(finding);
    }
    let tests: Vec<_> = reports.iter().map(|(name, it)| (&**name, &it.report.paths)).collect();
    let listed = reports.values().flat_map(|it| &it.report.findings);
    let relayed = listed.filter(|it| Kind::LinkRelayed.is(it)).flat_map(|it| &it.members).collect();
    let failed = paths::findings(&tests).into_iter();
    found.extend(failed.map(|finding| paths::note_missing_relay(finding, &relayed)));
    found.extend(unanswered(&failures));
    let examined = reports.keys().cloned().collect();
    let others = reports.into_iter().filter(|(name, _)| name != cluster.name());
    let others = others.map(|(name, it)| (name, it.report.findings)).collect();
    let (asker, has_tls) = (&cluster.local(), agent.transport.identity().is_some());
    let findings = Evidence { asker, own, others, found, of_council, has_tls }.weigh();

    let dead = census.missing().map(|name| {
        let place = cluster.member(name).map(|it| format!(", last seen at {}", it.address()));
        (name.to_owned(), format!("dead{}", place.unwrap_or_default()))
    });
    let failed = failures.into_iter().map(|(name, failure)| (name, failure.reason()));
    let unexamined = BTreeMap::from_iter(dead.chain(failed)).into_iter();
    let unexamined = unexamined.map(|(name, error)| MissingMember { name, error }).collect();
    DoctorView { findings, examined, unexamined }
}

async fn ask(agent: &Agent, census: &Census) -> (Reports, BTreeMap<String, Failure>) {
    let (mut reports, mut failures, mut able) = (Reports::new(), BTreeMap::new(), Vec::new());
    for member in &census.live {
        match Failure::foreseen(member) {
            Some(failure) => drop(failures.insert(member.name().to_owned(), failure)),
            None => able.push(member.name()),
        }
    }
    let (question, began) = (Examine { seed: fastrand::u64(..) }, Instant::now());
    let asked_ms = report::clock_ms();
    let within = Distance::to(&agent.cluster, &able).report();
    let mut answers = agent.cluster.request_all(Target::members(able), &question).within(within);
    while let Some(Answer { member, result, .. }) = answers.next().await {
        let name = member.to_string();
        match result.map_err(|error| Failure::of(&error)).and_then(|text| parse(&text)) {
            Ok(report) => {
                drop(reports.insert(name, Received::new(report, asked_ms, began.elapsed())));
            }
            Err(failure) => drop(failures.insert(name, failure)),
        }
    }
    (reports, failures)
}

fn unanswered(failures: &BTreeMap<String, Failure>) -> Vec<Finding> {
    let finding = |kind: Kind, is_one: fn(&Failure) -> bool, verbs, rest: &str, fix: &str| {
        let members = failures.iter().filter(|(_, failure)| is_one(failure));
        let members: Vec<_> = members.map(|(name, _)| name).collect();
        let cause = format!("{} {rest}", names_with(&members, verbs));
        (!members.is_empty()).then(|| kind.on(members, cause, fix))
    };
    let silent = finding(
        Kind::MemberUnreachable,
        |failure| matches!(failure, Failure::Silent(_)),
        ["is", "are"],
        "listed as alive, but did not respond.",
        "Run \"mingle doctor --local\".",
    );
    let old = finding(
        Kind::MixedVersions,
        |failure| matches!(failure, Failure::TooOld),
        ["runs", "run"],
        "a version before 0.4, which cannot be examined.",
        "Upgrade mingle. Until then, check \"mingle info\" for warnings.",
    );
    silent.into_iter().chain(old).collect()
}
