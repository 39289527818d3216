//! The first sync of a new member outlasts an outage of its link, and the failure of its source.

use std::rc::Rc;
use std::time::Duration;

use mingle_store::FirstSync;
use mingle_test::{Cut, Uplink};
use tokio::time::{sleep, timeout};

use super::{Failure, add_newcomer, any_bystander, claim_victim, failures, require_progress};
use crate::faults::partition;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::{Site, Slot, Stop};
use crate::workloads::{ensure, large};
use crate::{SECOND, recovery};

const VALUES: usize = 3;
const BYTES: u64 = (VALUES * large::SIZE) as u64;
const BITS_PER_SECOND: u64 = 2_000_000;
/// The time that the new member's link needs for the store.
const TRANSFER: Duration = Duration::from_millis(BYTES * 8000 / BITS_PER_SECOND);

pub(super) async fn run(site: &Site) {
    site.congestion.set(large::time_for(site, VALUES) + TRANSFER);
    any_bystander(site).call(async |member| large::write(member, VALUES).await).await;
    large::await_spread(site, Promise::LargeWriteSpreads, VALUES).await;
    let source = claim_victim(site);
    let loses_source = site.fleets[0].members().len() >= 3 && site.chance(50);
    let newcomer = add_newcomer(site, &source, site.plan.topology.has_zones.then_some("branch"));
    let link =
        site.world.site(Uplink::new(SECOND / 200).bandwidth(BITS_PER_SECOND).queue(SECOND / 20));
    link.add([&newcomer.host]);
    let outage = if loses_source {
        // Only the source is reachable at first, so the download must come from there.
        let mut others = site.slots();
        others.retain(|slot| ![source.run().host, newcomer.run().host].contains(&slot.run().host));
        let hosts = others.iter().map(|slot| &slot.host);
        let only_source = site.world.outage([&newcomer.host], hosts, Cut::Partition);
        await_download(site, &newcomer, &link, site.number(10..=75)).await;
        drop(only_source);
        let how = site.pick(&[Failure::Kill, Failure::PowerCut, Failure::Pause]).unwrap();
        let began = site.now();
        let finish = async {
            site.is_working.set(true);
            let promise = Promise::DownloadOutlastsItsSource;
            let verdict = failures::await_late_verdict(site, &source, began);
            tokio::join!(await_sync(site, &newcomer, promise), verdict);
            any_bystander(site).call(large::remove).await;
            require_progress(site).await;
        };
        how.during(site, &source, finish).await;
        how.outage(site, began)
    } else {
        await_download(site, &newcomer, &link, 75).await;
        interrupt(site, &newcomer, &link).await
    };
    recovery::after_disruption(site, outage).await;
    // The slow link is not part of the plan's topology, on which all deadlines are based.
    let newcomer = site.claim_this(&newcomer).unwrap();
    super::make_victim(site, newcomer.run().name());
    newcomer.retire(Stop::Shutdown(0)).await;
    recovery::after_disruption(site, Duration::ZERO).await;
}

/// Waits until a percentage of the store has crossed the link.
async fn await_download(site: &Site, newcomer: &Slot, link: &mingle_test::Site, percent: usize) {
    let (began, bytes) = (site.now(), BYTES * percent as u64 / 100);
    let limit = site.limit(Deadline::Gossip, began);
    let has_arrived = |member: &Rc<Member>| {
        member.store().status().transfer.is_some_and(|transfer| transfer.received >= bytes)
    };
    while !newcomer.host.is(has_arrived) {
        assert!(site.now() < began + limit, "the download has not reported {bytes} bytes");
        sleep(SECOND / 200).await;
    }
    assert!(link.bytes_received() >= bytes, "the download reports more than has arrived");
    let status = newcomer.host.output().store().status();
    assert_eq!(status.first_sync, FirstSync::Receiving, "the sync is not reported: {status:?}");
}

/// Takes the link down while the others keep working, and returns the length of the outage.
async fn interrupt(site: &Site, newcomer: &Rc<Slot>, link: &mingle_test::Site) -> Duration {
    let (began, outage) = (site.now(), partition(site, newcomer));
    // Calls to the newcomer would wait in buffers, and then hide what the download costs.
    if site.chance(50) {
        failures::await_late_verdict(site, newcomer, began).await;
        require_progress(site).await;
        site.is_working.set(false);
    }
    sleep(site.spread_time(1000, 60_000)).await;
    drop(outage);
    let (length, before) = (site.now() - began, link.bytes_received());
    await_sync(site, newcomer, Promise::DownloadResumes).await;
    let percent = 100 * (link.bytes_received() - before) / BYTES;
    // Another source may compete for some seconds, but starting again would cost the whole store.
    let is_supported = length < 300 * SECOND;
    assert!(percent < 90 || !is_supported, "the last quarter of a download has cost {percent} %");
    any_bystander(site).call(large::remove).await;
    length
}

/// Checks that the sync ends in time, and that `caught_up` does not return before.
async fn await_sync(site: &Site, newcomer: &Slot, promise: Promise) {
    let began = site.now();
    let limit = site.limit(Deadline::Return, began);
    let sync = newcomer.call(async |member: &Member| {
        ensure!(member.store().caught_up().await, "the store is closed");
        let count = large::count(member);
        ensure!(count == VALUES, "it has caught up with {count} of {VALUES} large values");
        Ok(())
    });
    let result = timeout(limit, sync).await.unwrap_or_else(|_| Err(format!("{limit:?} are over")));
    result.unwrap_or_else(|why| panic!("{promise:?}: {why}"));
    site.check_time(promise, site.now() - began, limit);
}
