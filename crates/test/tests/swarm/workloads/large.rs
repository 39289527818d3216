//! Every store finishes its sync, and a large write spreads promptly, crossing each link about once.

use std::rc::Rc;
use std::time::Duration;

use mingle::join::Census;
use mingle_store::FirstSync;

use super::{Script, Workload, ensure};
use crate::SECOND;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::{DETOUR, Deadline, Promise};
use crate::site::Site;

pub(super) struct LargeWrites;

const PREFIX: &str = "large/";
pub(crate) const SIZE: usize = 1_000_000;

impl Workload for LargeWrites {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, _: &Rc<Member>) {}

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        for member in members.iter().filter(|_| members.len() > 1) {
            let status = member.store().status();
            let is_done = status.first_sync == FirstSync::Complete && status.lag.is_zero();
            // A first sync waits for a dead member that had further writes, until that is removed.
            let may_wait = status.first_sync == FirstSync::Receiving
                && Census::local(&member.node).missing().next().is_some();
            ensure!(is_done || may_wait, "{} is still syncing: {status:?}", member.name());
        }
        Ok(())
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async {
            let (fleet, topology) = (&site.fleets[0], &site.plan.topology);
            let writer = site.pick(&site.slots_of(fleet)).unwrap();
            let received = || Vec::from_iter(site.remote.iter().map(|it| it.bytes_received()));
            let before = received();
            writer.call(async |member| write(member, 1).await).await;
            await_spread(site, Promise::LargeWriteSpreads, 1).await;
            for (after, before) in received().iter().zip(before).filter(|_| topology.has_zones) {
                let percent = 100 * (after - before) / SIZE as u64;
                assert!(percent <= 130, "{percent} % of a write have entered a zone");
                site.checked(Promise::LargeWriteEntersZoneOnce);
            }
            writer.call(remove).await;
            // If a later script killed the last receiver now, its source would retain the snapshot.
            site.world.sleep(SECOND + 2 * topology.transit()).await;
        })
    }
}

pub(crate) async fn write(member: &Member, count: usize) {
    for index in 0..count {
        member.store().put(format!("{PREFIX}{index}"), vec![1; SIZE]).await.unwrap();
    }
}

pub(crate) async fn remove(member: &Member) {
    member.store().remove_prefix(PREFIX).await.unwrap();
}

pub(crate) fn count(member: &Member) -> usize {
    member.store().list(PREFIX).len()
}

/// Returns the time in which this many values cross two links in a row, at half of their bandwidth.
pub(crate) fn time_for(site: &Site, count: usize) -> Duration {
    4 * site.plan.topology.time_for((count * SIZE) as u64)
}

/// Waits until all members have this many values. Another member may have to take over a download.
pub(crate) async fn await_spread(site: &Site, promise: Promise, values: usize) {
    let hops = time_for(site, values) + 2 * site.plan.topology.transit();
    let limit = Deadline::Replication.of(site.plan.profile) + DETOUR + hops;
    let has_spread = async || {
        for member in site.fleets[0].members() {
            ensure!(count(&member) == values, "{} lacks a large write", member.name());
        }
        Ok(())
    };
    site.within(promise, site.now(), limit, has_spread).await;
}
