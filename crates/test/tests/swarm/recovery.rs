//! Waits until a cluster has recovered from the storm or from a disruption, so that the calm can begin.

use std::rc::Rc;
use std::time::Duration;

use mingle::join::Census;
use tokio::time::sleep;

use crate::SECOND;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::Site;
use crate::spreading::Spreading;
use crate::workloads::ensure;

/// The longest pause between two retransmissions of TCP.
const LONGEST_BACKOFF: Duration = Duration::from_secs(120);

/// `outage` is the time for which links may have been down until now.
pub(crate) async fn after_storm(site: &Site, outage: Duration) {
    site.is_working.set(false);
    let streams_flow = sleep(outage.min(LONGEST_BACKOFF));
    site.eventually(async || are_all_running(site)).await;
    let needed = prevent_rest(site);
    settle(site).await;
    remove_retired(site).await;
    streams_flow.await;
    settle(site).await;
    drop(needed);
    site.begin_calm();
}

/// Checks the deadlines for the victims' return, while the others keep working.
pub(crate) async fn after_disruption(site: &Site, outage: Duration) {
    let (fleet, healed) = (&site.fleets[0], site.now());
    let streams_flow = sleep(outage.min(LONGEST_BACKOFF));
    site.eventually(async || are_all_running(site)).await;
    let needed = prevent_rest(site);
    let limit = site.limit(Deadline::Return, healed);
    site.within(Promise::MemberRejoins, healed, limit, async || are_all_listed(fleet)).await;
    let (rejoined, promise) = (site.now(), Promise::ReturningMemberCatchesUp);
    site.within(promise, rejoined, limit, async || Spreading::is_done(fleet, rejoined)).await;
    sleep(SECOND).await;
    site.is_working.set(false);
    streams_flow.await;
    settle(site).await;
    drop(needed);
    site.begin_calm();
}

/// Flap damping keeps a member that has failed repeatedly out for minutes, unless it is needed.
fn prevent_rest(site: &Site) -> impl Sized + use<> {
    let all = site.fleets.iter().flat_map(|fleet| fleet.members());
    all.map(|member| member.node.prevent_rest()).collect::<Vec<_>>()
}

fn are_all_listed(fleet: &Fleet) -> Result<(), String> {
    let members = fleet.members();
    for (member, other) in members.iter().flat_map(|one| members.iter().map(move |it| (one, it))) {
        let seen = member.node.member(other.name());
        let is_live = seen.as_ref().is_some_and(|it| it.state.is_live() && !it.is_leaving());
        ensure!(is_live, "{} sees {} as {seen:?}", member.name(), other.name());
    }
    Ok(())
}

pub(crate) fn are_all_running(site: &Site) -> Result<(), String> {
    for fleet in &site.fleets {
        let (running, expected) = (fleet.members().len(), fleet.roster.borrow().len());
        ensure!(running == expected, "only {running} of {expected} programs have started");
    }
    Ok(())
}

/// Waits until all operations have ended, and all members agree on their results.
pub(crate) async fn settle(site: &Site) {
    site.eventually(async || {
        let running = Rc::strong_count(&site.operations) - 1;
        ensure!(running == 0, "{running} operations have not ended");
        Ok(())
    })
    .await;
    for fleet in &site.fleets {
        site.eventually(async || fleet.workloads.iter().try_for_each(|it| it.settled(fleet))).await;
    }
    if site.plan.voters > 0 {
        await_council(site).await;
    }
}

/// Waits until all voters work, and all members know who they are.
pub(crate) async fn await_council(site: &Site) {
    let slots = site.slots_of(&site.fleets[0]);
    site.eventually(async || {
        let status = slots[0].call(async |member| member.council().status().await).await;
        let status = status.map_err(|error| error.to_string())?;
        let are_well = status.voters.iter().all(|voter| voter.problem.is_none());
        ensure!(status.leader.is_some() && are_well, "the council has not recovered: {status:?}");
        for member in site.fleets[0].members() {
            let mut known = member.voters();
            known.sort_unstable();
            let is_same = known.iter().eq(status.voters.iter().map(|voter| &voter.name));
            ensure!(is_same, "{} knows the voters {known:?}, not {status:?}", member.name());
        }
        Ok(())
    })
    .await;
}

/// Marks the members that are gone for good as left, because a key rotation would wait for them.
/// Ephemeral members must disappear by themselves.
async fn remove_retired(site: &Site) {
    let remove = async |member: &Member| {
        let missing: Vec<_> = Census::local(&member.node).missing().map(str::to_owned).collect();
        let is_retired = |name: &&String| !member.fleet.roster.borrow().contains_key(*name);
        let is_permanent = |name: &&String| member.fleet.runs_of(name)[0].identity.grace.is_none();
        for name in missing.iter().filter(is_retired).filter(is_permanent) {
            member.fleet.runs_of(name).pop().unwrap().is_removed.set(true);
            // Another member's removal may arrive first. The next round shows whether one has worked.
            let _ = member.node.force_leave(name).await;
        }
        ensure!(missing.is_empty(), "{} still misses {missing:?}", member.name());
        Ok(())
    };
    for slot in site.slots_of(&site.fleets[0]) {
        site.eventually(async || slot.call(remove).await).await;
    }
}
