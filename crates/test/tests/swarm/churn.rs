//! The ways in which members come and go.

use std::collections::BTreeSet;
use std::time::Duration;

use mingle_council::{Error, Problem};
use tokio::time::sleep;

use crate::SECOND;
use crate::member::{Member, STATE};
use crate::site::{Claim, Site, Slot, Stop};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Churn {
    None,
    LateJoins,
    GracefulLeaves,
    CrashLoops,
    /// Members are replaced by others with new names, on new hosts.
    NewNames,
    /// New names take over addresses, and members swap theirs.
    ReusedAddresses,
    /// Each member knows one other at first, and may restart without any seed.
    PartialSeeds,
    /// Three quarters of the members disappear together.
    MassLoss,
    VoterChanges,
    /// Another cluster with the same key shares the network, and the two inherit each other's addresses.
    SecondCluster,
}

impl Churn {
    pub(crate) const ALL: [Self; 10] = [
        Self::None,
        Self::LateJoins,
        Self::GracefulLeaves,
        Self::CrashLoops,
        Self::NewNames,
        Self::ReusedAddresses,
        Self::PartialSeeds,
        Self::MassLoss,
        Self::VoterChanges,
        Self::SecondCluster,
    ];

    pub(crate) const fn fewest_hosts(self) -> usize {
        match self {
            Self::None | Self::LateJoins => 1,
            Self::GracefulLeaves | Self::NewNames | Self::PartialSeeds => 2,
            Self::CrashLoops | Self::ReusedAddresses | Self::SecondCluster => 3,
            Self::VoterChanges | Self::MassLoss => 4,
        }
    }

    /// Returns the number of hosts that must not be voters, so that this churn can remove them.
    pub(crate) const fn spare_hosts(self, hosts: usize) -> usize {
        match self {
            Self::None | Self::LateJoins | Self::GracefulLeaves | Self::PartialSeeds => 0,
            Self::MassLoss => hosts * 3 / 4,
            Self::CrashLoops
            | Self::NewNames
            | Self::ReusedAddresses
            | Self::VoterChanges
            | Self::SecondCluster => 1,
        }
    }
}

/// The most hosts that churn adds to a world.
const MOST_NEW_HOSTS: usize = 8;

/// Causes the churn of the plan until this time. All members of the rosters run afterwards.
pub(crate) async fn run(site: &Site, end: Duration) {
    let mut voters = Voters::default();
    loop {
        sleep(site.time(0..=8000)).await;
        if site.now() >= end {
            return;
        }
        match site.plan.churn {
            Churn::None => {}
            Churn::LateJoins => join_late(site),
            Churn::GracefulLeaves => leave(site).await,
            Churn::CrashLoops => crash_repeatedly(site, end).await,
            Churn::NewNames => move_to_new_host(site).await,
            Churn::ReusedAddresses if site.chance(25) => swap_addresses(site).await,
            Churn::ReusedAddresses | Churn::SecondCluster => reuse_address(site).await,
            Churn::PartialSeeds => change_seeds(site).await,
            Churn::MassLoss => return lose_most(site).await,
            Churn::VoterChanges => voters.change(site).await,
        }
    }
}

fn has_room(site: &Site) -> bool {
    site.slots().len() < site.plan.hosts + MOST_NEW_HOSTS
}

fn claim_spare(site: &Site) -> Option<Claim> {
    site.claim_one(|slot| !site.is_anchor(slot))
}

fn any_stop(site: &Site) -> Stop {
    site.pick(&[Stop::Kill, Stop::Kill, Stop::PowerCut, Stop::Leave]).unwrap()
}

fn join_late(site: &Site) {
    let fleet = &site.fleets[0];
    for _ in 0..site.number(1..=4) {
        if has_room(site) {
            site.add_host(fleet, site.anchor_addresses(fleet));
        }
    }
}

async fn leave(site: &Site) {
    let Some(slot) = site.claim_one(|_| true) else { return };
    slot.retire(Stop::Leave).await;
    if site.is_anchor(&slot) || site.chance(60) {
        sleep(site.spread_time(10, 10_000)).await;
        site.bring_back(&slot).await;
    }
}

async fn crash_repeatedly(site: &Site, end: Duration) {
    let changes_name = site.chance(60);
    let Some(slot) = site.claim_one(|slot| !changes_name || !site.is_anchor(slot)) else { return };
    let longest_uptime = site.pick(&[300, 2000, 6000]).unwrap();
    for _ in 0..site.number(3..=10) {
        if changes_name {
            slot.retire(Stop::Kill).await;
            site.replace(&slot, &slot.fleet()).await;
        } else {
            slot.stop(Stop::Kill).await;
            sleep(site.time(0..=1500)).await;
            slot.start().await;
        }
        sleep(site.time(1..=longest_uptime)).await;
        if site.now() >= end {
            break;
        }
    }
    if !site.is_anchor(&slot) && site.chance(40) {
        slot.retire(Stop::Kill).await;
    }
}

async fn move_to_new_host(site: &Site) {
    let Some(slot) = claim_spare(site).filter(|_| has_room(site)) else { return };
    let fleet = slot.fleet();
    slot.retire(any_stop(site)).await;
    site.add_host(&fleet, site.anchor_addresses(&fleet));
}

async fn reuse_address(site: &Site) {
    let Some(slot) = claim_spare(site) else { return };
    let old = slot.fleet();
    let new = site.fleets.iter().find(|fleet| fleet.prefix != old.prefix).unwrap_or(&old);
    slot.retire(any_stop(site)).await;
    // A member that is down meanwhile finds the old address in its state file.
    let sleeper = site.claim_one(|other| other.fleet().prefix == old.prefix && site.chance(5));
    if let Some(sleeper) = &sleeper {
        sleeper.stop(Stop::Kill).await;
    }
    if site.chance(50) {
        sleep(site.spread_time(10, 20_000)).await;
    }
    site.replace(&slot, new).await;
    if let Some(sleeper) = &sleeper {
        sleeper.start().await;
    }
}

async fn swap_addresses(site: &Site) {
    let pair = site.claim(2, |slot| !site.is_anchor(slot));
    let [first, second] = &pair[..] else { return };
    let mut tenants = Vec::new();
    for slot in &pair {
        slot.stop(Stop::Kill).await;
        let disk = slot.host.disk();
        let files = disk.files().into_iter().map(|file| (disk.read(&file).unwrap(), file));
        tenants.push((slot.run(), files.collect::<Vec<_>>()));
        disk.remove(STATE);
    }
    sleep(site.spread_time(10, 5000)).await;
    for (slot, (run, files)) in [second, first].into_iter().zip(tenants) {
        files.into_iter().for_each(|(content, file)| slot.host.disk().write(file, content));
        slot.start_as(&site.fleets[0], run.name()).await;
    }
}

async fn change_seeds(site: &Site) {
    let any_address = || site.pick(&site.slots()).unwrap().host.address();
    if site.chance(30) && has_room(site) {
        return site.add_host(&site.fleets[0], vec![any_address()]);
    }
    // Only founders are sure to have all other founders in their state files.
    let Some(slot) = site.claim_one(|slot| slot.run().identity.is_founder) else { return };
    slot.stop(if site.chance(50) { Stop::Kill } else { Stop::PowerCut }).await;
    slot.configure(|identity| identity.seeds.clear());
    sleep(site.spread_time(10, 10_000)).await;
    slot.start().await;
}

async fn lose_most(site: &Site) {
    let victims = site.claim(site.plan.hosts * 3 / 4, |slot| !site.is_anchor(slot));
    let how = if site.chance(50) { Stop::Kill } else { Stop::PowerCut };
    for victim in &victims {
        victim.retire(how).await;
    }
    sleep(60 * SECOND).await;
    for victim in victims.iter().take(site.number(0..=3)) {
        if site.chance(50) {
            site.bring_back(victim).await;
        } else {
            site.replace(victim, &site.fleets[0]).await;
        }
    }
}

/// An operator who changes the voters.
#[derive(Default)]
struct Voters {
    /// `true` once a change has failed, because it may still take effect at any time.
    is_unsure: bool,
}

impl Voters {
    async fn change(&mut self, site: &Site) {
        let Some(operator) = site.claim_one(|_| true) else { return };
        let status = operator.call(async |member| member.council().status().await).await;
        let Some(status) = status.ok().filter(|status| status.leader.is_some()) else { return };
        let voters: BTreeSet<_> = status.voters.iter().map(|voter| voter.name.clone()).collect();
        let votes = |slot: &Slot| voters.contains(slot.run().name());
        let are_all_well = status.voters.iter().all(|voter| voter.problem.is_none());
        if voters.len() >= 3 && are_all_well && !self.is_unsure && site.chance(25) {
            if let Some(voter) = site.claim_one(|slot| votes(slot) && slot.run().host > 0) {
                replace_disk(site, &operator, voter).await;
            }
            return;
        }
        let adds = voters.len() < site.number(2..=5);
        let mut candidates = site.slots_of(&site.fleets[0]);
        candidates.retain(|slot| votes(slot) != adds);
        let Some(name) = site.pick(&candidates).map(|slot| slot.run().name().to_owned()) else {
            return;
        };
        site.world.note(&format!("{name} is to be {}", if adds { "added" } else { "removed" }));
        let (was_sure, began, candidate) = (!self.is_unsure, site.now(), name.clone());
        let change = async move |member: &Member| {
            let council = member.council();
            if adds { council.add_voter(&name).await } else { council.remove_voter(&name).await }?;
            member.count("voter change");
            let status = council.status().await?;
            let is_listed = status.voters.iter().any(|voter| voter.name == name);
            // Without a leader, the list is the one that gossip has brought.
            let is_reliable =
                was_sure && status.leader.is_some() && member.fleet.is_quiet_since(began);
            assert!(
                is_listed == adds || !is_reliable,
                "the change of {name} is missing: {status:?}"
            );
            Ok::<_, Error>(())
        };
        let has_failed = operator.call(change).await.is_err();
        self.is_unsure |= has_failed;
        if !has_failed {
            site.candidates.borrow_mut().remove(&candidate);
        } else if adds {
            site.candidates.borrow_mut().insert(candidate);
        }
    }
}

/// Erases the disk of a voter, and adds it again as the manual says.
async fn replace_disk(site: &Site, operator: &Claim, voter: Claim) {
    voter.stop(Stop::Kill).await;
    voter.host.disk().remove(STATE);
    voter.configure(|identity| identity.disk = Some(site.unique()));
    voter.start().await;
    let name = voter.run().name().to_owned();
    drop(voter);
    let end = site.now() + site.plan.storm + site.plan.profile.scale(150);
    loop {
        let added = name.clone();
        match operator.call(async move |member| member.council().add_voter(&added).await).await {
            Ok(()) | Err(Error::Member { problem: Problem::AlreadyAVoter, .. }) => return,
            Err(error) => assert!(site.now() < end, "{name} cannot vote again: {error}"),
        }
        sleep(SECOND).await;
    }
}
