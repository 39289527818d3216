//! Every store finishes its sync, and a large write spreads promptly, crossing each link about once.

use std::rc::Rc;

use mingle_store::FirstSync;

use super::{Script, Workload, ensure};
use crate::SECOND;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::site::Site;

pub(super) struct Progress;

const KEY: &str = "progress";
const SIZE: u32 = 1_000_000;

impl Workload for Progress {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, _: &Rc<Member>) {}

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async {
            let (fleet, topology) = (&site.fleets[0], &site.plan.topology);
            site.eventually(async || have_synced(fleet)).await;
            let writer = site.pick(&site.slots_of(fleet)).unwrap();
            let holders =
                || fleet.members().iter().filter(|it| it.store().get(KEY).is_some()).count();
            let received = || Vec::from_iter(site.remote.iter().map(|it| it.bytes_received()));
            let (began, before) = (site.now(), received());
            writer
                .call(async |it| it.store().put(KEY, vec![1; SIZE as usize]).await.unwrap())
                .await;
            // Two links in a row, and one takeover.
            let hop = 2 * topology.time_for(SIZE.into()) + topology.transit();
            while holders() < fleet.members().len() {
                let time = site.now() - began;
                assert!(
                    time < 10 * SECOND + 2 * hop,
                    "{} members have a write after {time:?}",
                    holders()
                );
                site.world.sleep(SECOND / 10).await;
            }
            for (after, before) in received().iter().zip(before).filter(|_| topology.has_zones) {
                let percent = 100 * (after - before) / u64::from(SIZE);
                assert!(percent <= 130, "{percent} % of a write have entered a zone");
            }
            writer.call(async |it| it.store().remove(KEY).await.unwrap()).await;
            // If a later script killed the last receiver now, its source would retain the snapshot.
            site.world.sleep(SECOND + 2 * topology.transit()).await;
        })
    }
}

fn have_synced(fleet: &Fleet) -> Result<(), String> {
    let members = fleet.members();
    for member in members.iter().filter(|_| members.len() > 1) {
        let status = member.store().status();
        let is_done = status.first_sync == FirstSync::Complete && status.lag.is_zero();
        ensure!(is_done, "{} is still syncing: {status:?}", member.name());
    }
    Ok(())
}
