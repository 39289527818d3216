//! An election has one leader for each group. All members learn of the same leaders, in order.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle_council::{Election, Holder};
use tokio::time::{sleep, timeout};

use super::locks::{Holders, LONGEST_CALL, tolerate_loss};
use super::{Script, Workload, ensure};
use crate::conditions::COUNCIL;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::Site;

#[derive(Default)]
pub(super) struct Elections {
    leaders: Holders,
    /// The leader of each term of each group.
    terms: RefCell<BTreeMap<(&'static str, u64), String>>,
    /// The term that the watch of each run has last reported.
    watched: RefCell<BTreeMap<u64, Option<u64>>>,
}

/// The group of the election among all members.
const EVERYONE: &str = "everyone";

fn election(member: &Member, group: &str) -> Election {
    let election = member.council().election("primary");
    if group == EVERYONE { election } else { election.among("role", group) }
}

impl Workload for Elections {
    fn successes(&self) -> &'static [&'static str] {
        &["campaign", "leader query"]
    }

    fn is_blocked(&self, fleet: &Fleet) -> bool {
        fleet.victims.has(COUNCIL, fleet.now())
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        // Each watch keeps a request open, which is expensive in a large cluster.
        if member.run.host < 4 {
            member.spawn(&self, Self::watch);
        }
        member.repeat(&self, 1500, Self::campaign);
        member.repeat(&self, 700, Self::query);
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            let slots = site.slots_of(&site.fleets[0]);
            let campaign = async |member: &Member| election(member, EVERYONE).campaign().await;
            let slot = site.pick(&slots).unwrap();
            let lead = slot.call(campaign).await.unwrap();
            self.await_watches(site, Some(lead.fence())).await;
            slot.call(async move |_| lead.release().await).await.unwrap();
            self.await_watches(site, None).await;
        })
    }
}

impl Elections {
    async fn campaign(&self, member: &Member) {
        let fleet = &member.fleet;
        let group = if fleet.chance(60) { EVERYONE } else { member.run.identity.role };
        let ttl = fleet.plan.topology.usable_ttl(fleet.time(2000..=5000));
        let (campaign, began) = (election(member, group).campaign().ttl(ttl), fleet.now());
        let lead = match timeout(fleet.time(100..=8000), campaign.value(member.name())).await {
            Ok(Ok(lead)) => Rc::new(lead),
            Ok(Err(error)) => return tolerate_loss(member, "a campaign", began, ttl, &error),
            Err(_) => return,
        };
        self.leaders.add(member, group, &lead);
        self.note_term(group, lead.fence(), member.name());
        member.count("campaign");
        if let Ok(why) = timeout(fleet.spread_time(200, 8000), lead.lost()).await {
            tolerate_loss(member, "a term", began, ttl, &why);
        }
    }

    /// Checks that a response is never older than what was true when the query began.
    async fn query(&self, member: &Member) {
        let group = member.fleet.pick(&[EVERYONE, EVERYONE, "web", "db"]).unwrap();
        let (before, began) = (self.leaders.last(group), member.fleet.now());
        let leader = match election(member, group).leader().await {
            Ok(leader) => leader,
            Err(error) => {
                return member.tolerate("a query for the leader", began, Some(COUNCIL), &error);
            }
        };
        let term = leader.as_ref().map(|leader| self.check_leader(member, group, leader));
        if let Some((last, _)) = before {
            assert!(term.is_none_or(|term| term >= last), "{leader:?} was replaced in term {last}");
            let has_led_throughout = self.leaders.last(group) == Some((last, true));
            assert!(term == Some(last) || !has_led_throughout, "term {last} lasts, not {leader:?}");
        }
        member.check_promptness(began, Duration::ZERO);
        member.count("leader query");
    }

    async fn watch(&self, member: &Member) {
        let (mut leaders, mut highest) = (election(member, EVERYONE).watch(), None);
        self.watched.borrow_mut().insert(member.run.id, None);
        while let Some(result) = leaders.next().await {
            let Ok(leader) = result else {
                let began = member.fleet.now().saturating_sub(LONGEST_CALL);
                if member.run.is_running() && member.fleet.has_stormed.get() {
                    member.tolerate("a watch", began, Some(COUNCIL), &result);
                }
                sleep(member.fleet.time(1..=100)).await;
                continue;
            };
            let term = leader.map(|leader| self.check_leader(member, EVERYONE, &leader));
            assert!(term.is_none() || term >= highest, "a watch went from {highest:?} to {term:?}");
            highest = highest.max(term);
            self.watched.borrow_mut().insert(member.run.id, term);
        }
    }

    fn check_leader(&self, member: &Member, group: &'static str, leader: &Holder) -> u64 {
        assert!(
            leader.value.is_empty() || leader.value == leader.member,
            "a wrong value: {leader:?}"
        );
        let role = member.fleet.runs_of(&leader.member)[0].identity.role;
        assert!(group == EVERYONE || group == role, "{leader:?} leads {group}, but is in {role}");
        self.note_term(group, leader.fence, &leader.member);
        leader.fence
    }

    fn note_term(&self, group: &'static str, term: u64, leader: &str) {
        let known = self.terms.borrow_mut().insert((group, term), leader.to_owned());
        assert!(known.is_none_or(|known| known == leader), "term {term} has two leaders");
    }

    async fn await_watches(&self, site: &Site, term: Option<u64>) {
        let limit = site.limit(Deadline::Call, site.now());
        site.within(Promise::WatchFollowsLeader, site.now(), limit, async || {
            for member in site.fleets[0].members() {
                let seen = self.watched.borrow().get(&member.run.id).copied().unwrap_or(term);
                ensure!(
                    seen == term,
                    "{} sees the term {seen:?} instead of {term:?}",
                    member.name()
                );
            }
            Ok(())
        })
        .await;
    }
}
