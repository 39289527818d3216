//! Views contain only the cluster's own members, follow the truth in time, and match the events.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Change, EventKind, Events, State};
use tokio::time::timeout;

use super::{Workload, ensure};
use crate::SECOND;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::{Deadline, Promise};

pub(super) struct Membership;

impl Workload for Membership {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let events = member.node.events();
        member.spawn(&self, async |_, member| follow(member, events).await);
    }

    fn after_shutdown(&self, member: &Member, began: Duration) {
        // Others may not have heard of a new member yet.
        if began < member.run.began + member.fleet.plan.profile.scale(3) {
            return;
        }
        let is_serving = |viewer: &Member, name: &str| {
            viewer.node.member(name).is_some_and(|it| it.state.is_live() && !it.is_leaving())
        };
        for witness in member.fleet.witnesses(began) {
            let (name, other) = (member.name(), witness.name());
            assert!(
                !is_serving(&witness, name) || !is_serving(member, other),
                "{name} has shut down, and {other} does not know"
            );
        }
    }

    fn observe(&self, fleet: &Fleet) {
        for run in fleet.last_runs() {
            let Some(ended) = run.ended.get() else { continue };
            let (promise, time) = time_to_notice(fleet, &run, ended);
            if fleet.now() < ended + time {
                continue;
            }
            for witness in fleet.witnesses(ended) {
                if has_just_passed(fleet, ended + time) {
                    fleet.checked(promise);
                }
                let Some(state) = witness.node.member(run.name()).map(|it| it.state) else {
                    continue;
                };
                let (name, witness) = (run.name(), witness.name());
                assert!(
                    !state.is_live(),
                    "{name} ended at {ended:?}, and {witness} sees {state:?}"
                );
                assert!(
                    state == State::Left || !run.has_left.get(),
                    "{name} has left at {ended:?}, and {witness} sees {state:?}"
                );
            }
        }
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        if fleet.prefix != "a" {
            fleet.checked(Promise::ClustersStayApart);
        }
        agree(fleet)
    }
}

/// Returns the promise for a process that has ended, and the time within which all members learn of that.
pub(super) fn time_to_notice(fleet: &Fleet, run: &Run, ended: Duration) -> (Promise, Duration) {
    let profile = fleet.plan.profile;
    let is_near = |time: Duration| time.abs_diff(ended) < Deadline::HostFailure.of(profile);
    let has_ended_too =
        |other: &Rc<Run>| other.id != run.id && other.ended.get().is_some_and(is_near);
    let is_other = |name: &String| name != run.name() && !fleet.runs_of(name).is_empty();
    let follows_start =
        |other: &Rc<Run>| is_near(other.began) && (run.is_silent.get() || other.id == run.id);
    let overlaps = fleet.all_runs().iter().any(follows_start)
        || fleet.all_runs().iter().any(has_ended_too)
        || fleet.victims.since(ended).iter().any(is_other);
    let (promise, deadline) = match (run.is_silent.get(), overlaps) {
        _ if run.has_left.get() => (Promise::LeaveIsReportedAsLeft, Deadline::Gossip),
        (false, false) => (Promise::CrashIsDetected, Deadline::Crash),
        (true, false) => (Promise::HostFailureIsDetected, Deadline::HostFailure),
        (false, true) => (Promise::OverlappingFailuresAreDetected, Deadline::OverlappingCrashes),
        (true, true) => (Promise::OverlappingFailuresAreDetected, Deadline::OverlappingFailures),
    };
    (promise, deadline.of(profile) + fleet.network_time())
}

/// Returns `true` for the first observation after this time.
pub(super) fn has_just_passed(fleet: &Fleet, time: Duration) -> bool {
    (time..time + SECOND / 2).contains(&fleet.now())
}

/// Checks that each view has exactly the running members as alive.
pub(crate) fn agree(fleet: &Fleet) -> Result<(), String> {
    let (members, runs) = (fleet.members(), fleet.last_runs());
    for (member, run) in members.iter().flat_map(|member| runs.iter().map(move |run| (member, run)))
    {
        let seen = member.node.member(run.name());
        let is_right = match (run.member(), &seen) {
            (Some(other), Some(seen)) => {
                let own = other.node.local();
                (seen.state, seen.address(), seen.incarnation)
                    == (State::Alive, own.address(), own.incarnation)
                    && !seen.is_leaving()
            }
            (Some(_), None) => false,
            (None, _) => seen.as_ref().is_none_or(|seen| !seen.state.is_live()),
        };
        ensure!(is_right, "{} has a wrong view of {}: {seen:?}", member.name(), run.name());
    }
    Ok(())
}

async fn follow(member: &Member, mut events: Events) {
    let (mut view, mut is_checked) = (BTreeMap::new(), false);
    loop {
        let event = match timeout(SECOND, events.next()).await {
            Ok(Some(event)) => event,
            Ok(None) => return,
            Err(_) if std::mem::replace(&mut is_checked, true) => continue,
            Err(_) => {
                let members = member.node.members();
                let actual: BTreeMap<_, _> =
                    members.iter().map(|it| (it.name().to_owned(), it.state)).collect();
                assert_eq!(view, actual, "the events do not add up to the members");
                continue;
            }
        };
        is_checked = false;
        match event.kind {
            EventKind::Snapshot(all) => {
                view = all.iter().map(|it| (it.name().to_owned(), it.state)).collect();
            }
            EventKind::Member(change) if change.change == Change::Reaped => {
                view.remove(change.member.name());
            }
            EventKind::Member(change) => {
                check_change(member, change.member.name(), change.change);
                view.insert(change.member.name().to_owned(), change.member.state);
            }
            _ => {}
        }
    }
}

fn check_change(member: &Member, name: &str, change: Change) {
    let fleet = &member.fleet;
    let runs = fleet.runs_of(name);
    assert!(!runs.is_empty(), "the clusters have merged: {} sees {name}", member.name());
    let (run, now) = (runs.last().unwrap(), fleet.now());
    if change == Change::Failed {
        run.last_verdict.set(Some(now));
    }
    if matches!(change, Change::Failed | Change::Joined) {
        run.last_change.set(Some(now));
    }
    // During churn, a verdict about an earlier run can arrive late.
    let is_churn_free =
        runs.len() == 1 && fleet.is_stormy_since(now) && fleet.is_healthy_since(now);
    if run.is_running() && (is_churn_free || !member.may_fail(now, Some(name))) {
        assert!(
            !matches!(change, Change::Failed | Change::Left),
            "{name} runs on a healthy network, and {} sees it as {change:?}",
            member.name()
        );
    }
}
