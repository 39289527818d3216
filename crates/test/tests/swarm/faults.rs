//! Faults that overlap, also on one host. Each is a task that causes the fault, waits, and ends it.

use std::rc::Rc;
use std::time::Duration;

use mingle_test::{Cut, Outage};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::SECOND;
use crate::site::{Claim, Site, Slot, Stop};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Partition,
    OneWay,
    Firewall,
    Loss,
    Delay,
    Unplug,
    Kill,
    PowerCut,
    /// A power cut of all hosts at once.
    Blackout,
    Pause,
    Clock,
    FullDisk,
    SlowDisk,
    FailingDisk,
    /// Finds data that is used before it is synced.
    PowerCutAfterWrite,
    /// Finds leases that count from the response instead of the request.
    PartitionAfterDelayedResponse,
    /// Finds operations that report success too early.
    PowerCutAfterSuccess,
    PartitionAfterSuccess,
    /// A link between two hosts half works, in one of the ways of [`LINK_FAULTS`].
    Link,
    FlappingLink,
    /// A host accepts no new connections.
    StatefulFirewall,
}

pub(crate) const LINK_FAULTS: [Cut; 7] = [
    Cut::Partition,
    Cut::OneWay,
    Cut::Packets,
    Cut::Streams,
    Cut::Connections,
    Cut::LongPackets,
    Cut::HeavyLoss,
];

impl Fault {
    pub(crate) const ALL: [Self; 18] = [
        Self::Partition,
        Self::OneWay,
        Self::Firewall,
        Self::Loss,
        Self::Delay,
        Self::Unplug,
        Self::Kill,
        Self::PowerCut,
        Self::Blackout,
        Self::Pause,
        Self::Clock,
        Self::FullDisk,
        Self::SlowDisk,
        Self::FailingDisk,
        Self::PowerCutAfterWrite,
        Self::PartitionAfterDelayedResponse,
        Self::PowerCutAfterSuccess,
        Self::PartitionAfterSuccess,
    ];

    pub(crate) const OF_LINKS: [Self; 3] = [Self::Link, Self::FlappingLink, Self::StatefulFirewall];
}

/// The longest wait for the event that triggers a fault.
const TRIGGER: Duration = Duration::from_secs(5);

/// Causes the faults of the plan until this time, and returns when all have ended.
pub(crate) async fn run(site: &Rc<Site>, end: Duration) {
    let mut running = JoinSet::new();
    while let Some(fault) = site.pick(&site.plan.faults).filter(|_| site.now() < end) {
        // Short faults end before any timeout, and long ones after most of them.
        let longest = if site.chance(50) { 40_000 } else { 10_000 };
        let length = site.spread_time(longest / 256, longest).min(end - site.now());
        let shared = Rc::clone(site);
        running.spawn_local(async move {
            shared.during_fault(cause(&shared, fault, length)).await;
        });
        sleep(site.time(1..=if site.chance(25) { 100 } else { site.plan.fault_pause })).await;
    }
    running.join_all().await;
}

async fn cause(site: &Site, fault: Fault, length: Duration) {
    let Some(slot) = choose_victim(site, site.slots()) else { return };
    let (world, host) = (&site.world, &slot.host);
    let claim = || site.claim(1, |other| other.run().host == slot.run().host);
    match fault {
        Fault::Partition => split(site, &slot, Cut::Partition, length).await,
        Fault::OneWay => split(site, &slot, Cut::OneWay, length).await,
        Fault::Firewall => split(site, &slot, Cut::Packets, length).await,
        Fault::Link | Fault::FlappingLink | Fault::StatefulFirewall => {
            break_links(site, &slot, fault, length).await;
        }
        Fault::Loss => {
            world.set_loss(f64::from(u8::try_from(world.random(1..=40)).unwrap()) / 100.0);
            sleep(length).await;
            world.set_loss(0.0);
        }
        Fault::Delay => {
            let longest = site.spread_time(20, 1500);
            world.set_delay(longest / u32::try_from(world.random(1..=20)).unwrap()..=longest);
            sleep(length).await;
            world.set_delay(SECOND / 1000..=SECOND / 100);
        }
        Fault::Unplug => between(host.unplug(), length, host.plug_in()).await,
        Fault::Kill => crash(claim(), Stop::Kill, length).await,
        Fault::PowerCut => crash(claim(), Stop::PowerCut, length).await,
        Fault::Blackout => blackout(site, length).await,
        Fault::Pause => {
            if let Some(claim) = claim().pop() {
                claim.pause(sleep(length)).await;
            }
        }
        Fault::Clock => {
            // Jobs are only guaranteed to survive one wrong clock, so most faults hit the same host.
            let earlier = site.wrong_clocks.since(Duration::ZERO).first().copied();
            let earlier = earlier.filter(|_| site.chance(70)).map(|host| site.slots().remove(host));
            skew_clock(site, earlier.as_ref().unwrap_or(&slot), sleep(length)).await;
        }
        Fault::FullDisk => spoil_disk(site, &slot, host.disk().fill(), sleep(length)).await,
        Fault::FailingDisk => spoil_disk(site, &slot, host.disk().fail(), sleep(length)).await,
        Fault::SlowDisk => {
            let sync = site.spread_time(20, 3000);
            spoil_disk(site, &slot, host.disk().slow_down(sync), sleep(length)).await;
        }
        Fault::PowerCutAfterWrite => {
            if timeout(TRIGGER, host.disk().next_write()).await.is_ok() {
                sleep(site.spread_time(1, 32) - SECOND / 1000).await;
                crash(claim(), Stop::PowerCut, length).await;
            }
        }
        Fault::PartitionAfterDelayedResponse => {
            let delay = site.spread_time(100, 3200);
            if timeout(TRIGGER + delay, world.delay_response(host, delay)).await.is_ok() {
                isolate(site, &slot, site.time(3000..=15_000)).await;
            }
        }
        Fault::PowerCutAfterSuccess => match next_success(site).await {
            Some(_) if site.chance(50) => blackout(site, length).await,
            Some(slot) => {
                let claim = site.claim(1, |other| other.run().host == slot.run().host);
                crash(claim, Stop::PowerCut, length).await;
            }
            None => {}
        },
        Fault::PartitionAfterSuccess => {
            if let Some(slot) = next_success(site).await {
                isolate(site, &slot, length).await;
            }
        }
    }
}

/// Prefers the council's leader and its voters, whose faults matter most.
pub(crate) fn choose_victim(site: &Site, mut slots: Vec<Rc<Slot>>) -> Option<Rc<Slot>> {
    slots.retain(|slot| slot.run().is_running());
    let preference = site.number(0..=3);
    let is_preferred = |slot: &&Rc<Slot>| match preference {
        0 => slot.host.is(|member| member.leads_council()),
        1 => slot.host.is(|member| member.votes()),
        _ => false,
    };
    let preferred: Vec<_> = slots.iter().filter(is_preferred).cloned().collect();
    site.pick(&preferred).or_else(|| site.pick(&slots))
}

async fn between(begin: impl Future<Output = ()>, length: Duration, end: impl Future<Output = ()>) {
    begin.await;
    sleep(length).await;
    end.await;
}

pub(crate) async fn spoil_disk(
    site: &Site,
    slot: &Slot,
    spoil: impl Future<Output = ()>,
    length: impl Future<Output = ()>,
) {
    let host = slot.run().host;
    site.bad_disks.begin(host);
    spoil.await;
    length.await;
    slot.host.disk().mend().await;
    site.bad_disks.end(host, site.now() + slot.host.disk().backlog());
}

async fn split(site: &Site, victim: &Slot, how: Cut, length: Duration) {
    let mut hosts = site.slots();
    site.shuffle(&mut hosts);
    hosts.sort_by_key(|slot| slot.run().host != victim.run().host);
    if hosts.len() < 2 {
        return;
    }
    let (side, others) = hosts.split_at(site.number(1..=hosts.len() / 2));
    // If some hosts reach both sides, the sides disagree about who is alive.
    let others = if site.chance(60) { others } else { &others[..site.number(1..=others.len())] };
    let (from, to) = if site.chance(50) { (side, others) } else { (others, side) };
    let _outage = site.world.outage(
        from.iter().map(|slot| &slot.host),
        to.iter().map(|slot| &slot.host),
        how,
    );
    sleep(length).await;
}

async fn break_links(site: &Site, victim: &Slot, fault: Fault, length: Duration) {
    let (slots, end) = (site.slots(), site.now() + length);
    if fault == Fault::StatefulFirewall {
        let all = slots.iter().map(|slot| &slot.host);
        let _outage = site.world.outage(all, [&victim.host], Cut::Connections);
        return sleep(length).await;
    }
    let (other, how) = (site.pick(&slots).unwrap(), site.pick(&LINK_FAULTS).unwrap());
    let [from, to] = if site.chance(50) { [victim, &other] } else { [&other, victim] };
    let spell = || if fault == Fault::Link { length } else { site.spread_time(100, 3200) };
    while site.now() < end {
        let outage = site.world.outage([&from.host], [&to.host], how);
        sleep(spell().min(end - site.now())).await;
        drop(outage);
        sleep(spell().min(end.saturating_sub(site.now()))).await;
    }
}

async fn isolate(site: &Site, victim: &Slot, length: Duration) {
    let _outage = partition(site, victim);
    sleep(length).await;
}

/// Separates one host from all others, until the result is dropped.
pub(crate) fn partition(site: &Site, victim: &Slot) -> Outage {
    let mut others = site.slots();
    others.retain(|slot| slot.run().host != victim.run().host);
    let others = others.iter().map(|slot| &slot.host);
    site.world.outage([&victim.host], others, Cut::Partition)
}

async fn crash(victims: Vec<Claim>, how: Stop, length: Duration) {
    for victim in &victims {
        victim.stop(how).await;
    }
    sleep(length).await;
    for victim in &victims {
        victim.start().await;
    }
}

/// Hosts come back one by one, so that the first ones must do without the others.
async fn blackout(site: &Site, length: Duration) {
    let victims = site.claim(usize::MAX, |_| true);
    let mut running = JoinSet::new();
    for victim in victims {
        let downtime = length * u32::try_from(site.number(1..=10)).unwrap() / 10;
        running.spawn_local(crash(vec![victim], Stop::PowerCut, downtime));
    }
    running.join_all().await;
}

pub(crate) async fn skew_clock(site: &Site, slot: &Slot, length: impl Future<Output = ()>) {
    const YEAR_MILLIS: u64 = 365 * 24 * 3_600_000;
    site.wrong_clocks.begin(slot.run().host);
    let (right, error) = (site.world.wall_clock(), site.spread_time(1000, YEAR_MILLIS));
    slot.host.set_clock(if site.chance(50) { right + error } else { right - error }).await;
    length.await;
    slot.host.set_clock(site.world.wall_clock()).await;
    site.wrong_clocks.end(slot.run().host, site.now());
}

/// Returns the next host on which an operation succeeds, in the same millisecond.
async fn next_success(site: &Site) -> Option<Rc<Slot>> {
    let end = site.now() + TRIGGER;
    site.last_success.set(None);
    while site.now() < end {
        sleep(SECOND / 1000).await;
        if let Some(host) = site.last_success.take() {
            return Some(Rc::clone(&site.slots()[host]));
        }
    }
    None
}
