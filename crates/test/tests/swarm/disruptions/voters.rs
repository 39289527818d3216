//! A member fails during a change of voters. Locks stay available, and repeating the change finishes it.

use std::rc::Rc;

use mingle_council::{Error, Problem};
use tokio::time::sleep;

use super::{Failure, any_bystander, failures, require_progress, start_work_in_stable_cluster};
use crate::conditions::A_VOTER;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::recovery;
use crate::site::{Site, Slot};
use crate::workloads::ensure;

#[derive(Clone, Debug)]
enum Change {
    Add(String),
    Remove(String),
}

pub(super) async fn run(site: &Site) {
    let slots = site.slots_of(&site.fleets[0]);
    let (voters, mut others): (Vec<_>, Vec<_>) =
        slots.iter().cloned().partition(|slot| slot.host.is(|member| member.votes()));
    others.retain(|it| it.run().identity.disk.is_some() && it.run().identity.grace.is_none());
    // With three voters before and after the change, one failure never costs the quorum.
    let candidate = site.pick(&others).filter(|_| voters.len() == 3 || site.chance(50));
    let (subject, change) = match (candidate, site.pick(&voters)) {
        (Some(slot), _) if (3..7).contains(&voters.len()) => {
            (Rc::clone(&slot), Change::Add(name(&slot)))
        }
        (_, Some(slot)) if voters.len() > 3 => (Rc::clone(&slot), Change::Remove(name(&slot))),
        _ => return failures::run(site, Failure::Kill).await,
    };
    start_work_in_stable_cluster(site).await;
    let leader = voters.iter().find(|slot| slot.host.is(|member| member.leads_council()));
    let victim = match site.number(0..=3) {
        0 => Rc::clone(&subject),
        1 => site.pick(&voters).unwrap(),
        _ => Rc::clone(leader.unwrap_or(&subject)),
    };
    let victim = site.claim_this(&victim).unwrap();
    let operator = site.claim_one(|slot| slot.fleet().prefix == site.fleets[0].prefix).unwrap();
    site.world.note(&format!("{} begins {change:?}", name(&operator)));
    // Removing the leader causes an election too.
    site.victims.begin(A_VOTER.to_owned());
    let how = site.pick(&[Failure::Kill, Failure::PowerCut, Failure::Partition]).unwrap();
    let first = operator.host.run({
        let change = change.clone();
        async move |member: &Rc<Member>| change.apply(member).await
    });
    let longest = 200 + 8 * u64::try_from(site.plan.topology.round_trip().as_millis()).unwrap();
    sleep(site.spread_time(5, longest)).await;
    let began = site.now();
    let finish = async {
        let (result, ()) = tokio::join!(first, failures::await_verdict(site, &victim, how, began));
        site.world.note(&format!("the interrupted change returns {result:?}"));
        if let (Change::Add(name), Err(_)) = (&change, &result) {
            site.candidates.borrow_mut().insert(name.clone());
        }
        // An operator withdraws a new voter that has failed.
        let is_withdrawn = matches!(change, Change::Add(_)) && name(&subject) == name(&victim);
        let change = if is_withdrawn { Change::Remove(name(&subject)) } else { change.clone() };
        if result.is_err() || is_withdrawn {
            let again = change.clone();
            any_bystander(site).call(async move |member| again.apply(member).await).await.unwrap();
        }
        await_voters(site, &change).await;
        require_progress(site).await;
    };
    how.during(site, &victim, finish).await;
    recovery::after_disruption(site, how.outage(site, began)).await;
}

fn name(slot: &Slot) -> String {
    slot.run().name().to_owned()
}

impl Change {
    /// Also succeeds if an earlier attempt has made the change.
    async fn apply(&self, member: &Member) -> Result<(), Error> {
        let result = match self {
            Self::Add(name) => member.council().add_voter(name).await,
            Self::Remove(name) => member.council().remove_voter(name).await,
        };
        match (self, result) {
            (Self::Add(_), Err(Error::Member { problem: Problem::AlreadyAVoter, .. }))
            | (Self::Remove(_), Err(Error::Member { problem: Problem::NotAVoter, .. })) => Ok(()),
            (_, result) => result,
        }
    }
}

async fn await_voters(site: &Site, change: &Change) {
    let (Change::Add(name) | Change::Remove(name)) = change;
    let (began, must_vote) = (site.now(), matches!(change, Change::Add(_)));
    let is_known = async || {
        for member in site.fleets[0].bystanders(began) {
            let voters = member.voters();
            ensure!(voters.contains(name) == must_vote, "{} lists {voters:?}", member.name());
            let is_right = member.name() != name || member.votes() == must_vote;
            ensure!(is_right, "{name} does not follow {change:?}");
        }
        Ok(())
    };
    let limit = site.limit(Deadline::Gossip, began);
    site.within(Promise::InterruptedVoterChangeFinishes, began, limit, is_known).await;
}
