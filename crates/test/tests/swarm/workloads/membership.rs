//! Views contain only the cluster's own members, follow the truth in time, and match the events.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Change, EventKind, Events, State};
use tokio::time::timeout;

use super::{Workload, ensure};
use crate::SECOND;
use crate::churn::Churn;
use crate::fleet::{Fleet, Run};
use crate::member::Member;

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
            if fleet.now() < ended + time_to_notice(fleet, &run) {
                continue;
            }
            for witness in fleet.witnesses(ended) {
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
        agree(fleet)
    }
}

/// Returns the time within which all members learn that a process has ended.
pub(super) fn time_to_notice(fleet: &Fleet, run: &Run) -> Duration {
    let (profile, config) = (fleet.plan.profile, fleet.plan.profile.config());
    // The port is closed or has a new owner, so the first probe settles the matter.
    let usual = config.restart_grace + 5 * config.probe_interval;
    let is_gone_too = |other: &Rc<Run>| {
        let ends = other.ended.get().zip(run.ended.get());
        other.name() != run.name() && ends.is_some_and(|(its, own)| its.abs_diff(own) < usual)
    };
    // The members that probe it may be gone, or wait for unreachable hosts.
    let may_be_unobserved = match fleet.plan.churn {
        Churn::MassLoss | Churn::NewNames | Churn::CrashLoops => true,
        Churn::ReusedAddresses => fleet.last_runs().iter().any(is_gone_too),
        _ => false,
    };
    if run.is_silent.get() && !run.has_left.get() {
        profile.scale(60)
    } else if may_be_unobserved {
        profile.scale(15)
    } else {
        usual
    }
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
    // A verdict about an earlier run can arrive late, and an operator removes retired members.
    let has_always_run = runs.len() == 1 && runs[0].is_running();
    if has_always_run && fleet.is_healthy_since(fleet.now()) {
        assert!(
            !matches!(change, Change::Failed | Change::Left),
            "{name} runs on a healthy network, and {} sees it as {change:?}",
            member.name()
        );
    }
}
