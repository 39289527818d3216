//! An ephemeral member expires after its grace period, neither earlier nor much later. Expiry is
//! never gossiped as a leave, and permanent members never expire.

use std::collections::BTreeMap;
use std::rc::Rc;

use mingle::join::Census;
use mingle::{Change, EventKind, Events};

use super::Workload;
use super::membership::time_to_notice;
use crate::SECOND;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::Promise;

pub(super) struct Expiry;

impl Workload for Expiry {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let events = member.node.events();
        member.spawn(&self, async |_, member| follow(member, events).await);
    }

    fn observe(&self, fleet: &Fleet) {
        for run in fleet.last_runs() {
            let Some((ended, grace)) = run.ended.get().zip(run.identity.grace) else { continue };
            if fleet.now() < ended + time_to_notice(fleet, &run, ended).1 + grace + SECOND {
                continue;
            }
            for witness in fleet.witnesses(ended) {
                let is_missed = Census::local(&witness.node).missing().any(|it| it == run.name());
                let (name, witness) = (run.name(), witness.name());
                assert!(!is_missed, "{name} ended at {ended:?}, and {witness} still waits for it");
            }
        }
    }
}

async fn follow(member: &Member, mut events: Events) {
    let (fleet, mut gone_since) = (&member.fleet, BTreeMap::new());
    while let Some(event) = events.next().await {
        let EventKind::Member(change) = event.kind else { continue };
        let name = change.member.name().to_owned();
        let runs = fleet.runs_of(&name);
        let grace = runs.first().and_then(|run| run.identity.grace);
        match change.change {
            // An operator who removes an absent member makes all others forget it.
            Change::Reaped if runs.iter().any(|run| run.is_removed.get()) => {}
            Change::Reaped => {
                let grace = grace.unwrap_or_else(|| panic!("the permanent {name} has expired"));
                let time = gone_since.remove(&name).map(|since| fleet.now() - since);
                assert!(time.is_none_or(|time| time >= grace), "{name} has expired after {time:?}");
                fleet.checked(Promise::EphemeralMemberExpires);
            }
            _ if change.member.state.is_live() => _ = gone_since.remove(&name),
            change => {
                let has_left = runs.iter().any(|run| run.is_leaving.get());
                assert!(change != Change::Left || has_left || grace.is_none(), "{name} never left");
                gone_since.entry(name).or_insert_with(|| fleet.now());
            }
        }
    }
}
