//! A retained message reaches every member of its target, also late ones: once, and in order. Only
//! expiry and crashes cause gaps.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle::Item;
use tokio::time::sleep;

use super::{Workload, ensure};
use crate::fleet::{Fleet, Run};
use crate::ledger::{Audience, Ledger, check_receipt, number_of, payload};
use crate::member::Member;
use crate::promises::{DEFAULT_LIMIT, Deadline, Promise};
use crate::spreading::Spreading;
use crate::{SECOND, UNEXPIRING};

#[derive(Default)]
pub(super) struct Retained {
    messages: Rc<Channel>,
    rumors: Rc<Channel>,
}

#[derive(Default)]
struct Channel {
    ledger: Ledger,
    /// The runs that have confirmed each message that outlasts the test.
    holders: RefCell<BTreeMap<u64, Vec<Rc<Run>>>>,
    /// The messages that expire during the test, each with the time of its call and of its expiry.
    short_lived: RefCell<BTreeMap<u64, (Duration, Duration)>>,
    /// The last message, for each pair of a receiver's memory and a publisher's run.
    last: RefCell<BTreeMap<(u64, u64), u64>>,
    /// The messages that gaps have stood for, for each memory.
    missed: RefCell<BTreeMap<u64, u64>>,
    /// The same for each run.
    gaps: RefCell<BTreeMap<u64, u64>>,
}

impl Workload for Retained {
    fn successes(&self) -> &'static [&'static str] {
        &["retained message", "rumor"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        // Some subscriptions begin late, and must still receive everything.
        let delay = || member.fleet.time(0..=if member.fleet.chance(30) { 3000 } else { 0 });
        let (first, second) = (delay(), delay());
        member.spawn(&self, async move |this, member| {
            sleep(first).await;
            let mut messages = member.node.raw("retained").subscribe();
            while let Some(item) = messages.next().await {
                match item {
                    Item::Item(it) => this.messages.receive(member, &it.0, Some(&it.from)),
                    Item::Gap { missed } => this.messages.miss(member, missed),
                }
            }
        });
        member.spawn(&self, async move |this, member| {
            sleep(second).await;
            let mut rumors = member.rumors().subscribe();
            while let Some(item) = rumors.next().await {
                match item {
                    Item::Item(it) => this.rumors.receive(member, &it.message, Some(&it.from)),
                    Item::Gap { missed } => this.rumors.miss(member, missed),
                }
            }
        });
        member.repeat(&self, 1000, Self::publish);
        member.repeat(&self, 2000, Self::spread);
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        self.messages.has_reached_all(fleet)?;
        self.rumors.has_reached_all(fleet)
    }
}

impl Retained {
    async fn publish(&self, member: &Member) {
        let (fleet, channel, audience) = (&member.fleet, &self.messages, Audience::draw(member));
        let (number, began) = (channel.ledger.send(member, &audience), fleet.now());
        // Gaps can be counted exactly only in worlds without expiry.
        let is_short = fleet.world.seed().is_multiple_of(3) && fleet.chance(20);
        let time = if is_short { fleet.time(500..=10_000) } else { UNEXPIRING };
        if is_short {
            channel.short_lived.borrow_mut().insert(number, (began, began + time));
        } else {
            channel.expect(member, number);
        }
        let (expected, message) =
            (audience.live_names(member), payload(number, fleet.number(16..=1500)));
        let receipt = match member
            .node
            .raw("retained")
            .publish(audience.target(), message)
            .keep(time)
            .within(DEFAULT_LIMIT + fleet.network_time())
            .await
        {
            Ok(receipt) => receipt,
            Err(error) => {
                channel.ledger.fail(number, &error);
                channel.holders.borrow_mut().remove(&number);
                return member.tolerate("a retained message", began, None, &error);
            }
        };
        check_receipt(&expected, receipt.reached.iter().map(|name| &**name), &receipt.missing);
        for name in &receipt.reached {
            let holder = fleet.confirmer(name, began, &format!("the retained message {number}"));
            if let Some(holders) = channel.holders.borrow_mut().get_mut(&number) {
                holders.extend(holder);
            }
        }
        // A message can expire on its way.
        for error in
            receipt.missing.iter().filter(|_| time > fleet.limit(Deadline::Replication, began))
        {
            member.tolerate("a retained message", began, error.member(), error);
        }
        if receipt.missing.is_empty() {
            member.count("retained message");
        }
    }

    async fn spread(&self, member: &Member) {
        let number = self.rumors.ledger.send(member, &Audience::All);
        self.rumors.expect(member, number);
        let began = member.fleet.now();
        match member.rumors().publish(payload(number, member.fleet.number(16..=1500))).await {
            Ok(()) => {
                self.rumors.holders.borrow_mut().insert(number, vec![Rc::clone(&member.run)]);
                member.count("rumor");
            }
            Err(error) => member.tolerate("a rumor", began, None, &error),
        }
    }
}

impl Channel {
    /// Records a message that outlasts the test.
    fn expect(self: &Rc<Self>, publisher: &Member, number: u64) {
        self.holders.borrow_mut().insert(number, Vec::new());
        let (channel, sent) = (Rc::clone(self), self.ledger.get(number));
        let has_reached = move |member: &Member| {
            // A gap may stand for the message that a crash has interrupted.
            let is_excused = channel.missed.borrow().contains_key(&member.run.memory())
                && member.fleet.victims.has(member.name(), member.run.began);
            !sent.audience.includes(&sent.from, &member.run)
                || channel.ledger.all()[&number].times_remembered_by(&member.run) > 0
                || is_excused
        };
        let promise = Promise::RetainedMessageSpreads;
        // The founders have subscribed by then.
        if publisher.fleet.now() > 4 * SECOND {
            Spreading::expect(publisher, promise, Deadline::Replication, has_reached);
        }
    }

    fn receive(&self, member: &Member, bytes: &[u8], from: Option<&str>) {
        let number = number_of(bytes);
        let sent = self.ledger.arrive(member, number, from);
        assert_eq!(sent.times_remembered_by(&member.run), 1, "{number} came again after a restart");
        let last = self.last.borrow_mut().insert((member.run.memory(), sent.from.id), number);
        assert!(last < Some(number), "{number} came after {last:?}");
        let fleet = &member.fleet;
        if member.run.identity.disk.is_some() && fleet.runs_of(member.name()).len() > 1 {
            fleet.checked(Promise::RetainedMessageIsNotRepeated);
        }
        // Only a monotonic clock measures the time exactly, and none does during a restart.
        if let Some(&(began, expires)) = self.short_lived.borrow().get(&number)
            && !fleet.is_stormy_since(began)
            && !fleet.pauses.has(&member.run.id, began)
        {
            let limit = expires - began + fleet.limit(Deadline::Replication, began);
            fleet.check_time(Promise::RetainedMessageExpires, fleet.now() - began, limit);
        }
    }

    fn miss(&self, member: &Member, count: u64) {
        let mut missed = self.missed.borrow_mut();
        let missed = missed.entry(member.run.memory()).or_default();
        *missed += count;
        let mut gaps = self.gaps.borrow_mut();
        *gaps.entry(member.run.id).or_default() += count;
        let mut earlier = member.fleet.runs_of(member.name());
        earlier.retain(|run| run.memory() == member.run.memory() && run.id != member.run.id);
        // A crash can lose the message that was being handled, and repeat recent gaps.
        let repeated = |run: &Run| gaps.get(&run.id).copied().filter(|_| !run.is_leaving.get());
        let interrupted: u64 = earlier.iter().map(|run| 1 + repeated(run).unwrap_or(0)).sum();
        let expired = self.short_lived.borrow().len() as u64;
        assert!(
            *missed <= interrupted + expired,
            "gaps stand for {missed} messages, of which {interrupted} were interrupted and {expired} expire"
        );
        member.fleet.checked(Promise::GapsAreExplained);
    }

    fn has_reached_all(&self, fleet: &Fleet) -> Result<(), String> {
        let (all, holders) = (self.ledger.all(), self.holders.borrow());
        let surviving = holders.iter().filter(|(number, holders)| {
            let sent = &all[*number];
            let mut having = holders.iter().chain(&sent.arrivals);
            sent.from.is_running() || having.any(|run| fleet.has_kept_data(run))
        });
        let surviving: Vec<_> = surviving.map(|(number, _)| (number, &all[number])).collect();
        for member in fleet.members() {
            let lacks = surviving.iter().filter(|(_, sent)| {
                sent.audience.includes(&sent.from, &member.run)
                    && sent.times_remembered_by(&member.run) == 0
            });
            let lacks: Vec<_> = lacks.map(|(number, _)| number).collect();
            let missed = self.missed.borrow().get(&member.run.memory()).copied().unwrap_or(0);
            ensure!(
                lacks.len() as u64 <= missed,
                "{} lacks the retained messages {lacks:?}, and its gaps stand for {missed}",
                member.name()
            );
        }
        Ok(())
    }
}
