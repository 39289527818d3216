//! A reliable message reaches the named member or fails, and a broadcast reaches each member once.

use std::rc::Rc;

use mingle::Item;
use tokio::time::sleep;

use super::Workload;
use crate::SECOND;
use crate::ledger::{Audience, Ledger, any_length, any_name, number_of, payload};
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::spreading::Spreading;

#[derive(Default)]
pub(super) struct Untyped {
    reliable: Ledger,
    broadcasts: Rc<Ledger>,
}

impl Workload for Untyped {
    fn successes(&self) -> &'static [&'static str] {
        &["broadcast"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let (mut messages, mut broadcasts) = (member.node.messages(), member.node.broadcasts());
        member.spawn(&self, async move |this, member| {
            while let Some(item) = messages.next().await {
                let Item::Item(message) = item else { panic!("a fast subscriber has a gap") };
                this.reliable.arrive(
                    member,
                    number_of(&message.payload),
                    message.sender.as_deref(),
                );
            }
        });
        member.spawn(&self, async move |this, member| {
            while let Some(item) = broadcasts.next().await {
                let Item::Item(message) = item else { panic!("a fast subscriber has a gap") };
                this.broadcasts.arrive(member, number_of(&message.payload), Some(&message.origin));
            }
        });
        member.repeat(&self, 500, Self::send);
        member.repeat(&self, 1000, Self::broadcast);
    }
}

impl Untyped {
    async fn send(&self, member: &Member) {
        let name = any_name(member);
        if name == member.name() {
            return;
        }
        let number = self.reliable.send(member, &Audience::Names([name.clone()].into()));
        let began = member.fleet.now();
        match member.node.send_reliable(&*name, payload(number, any_length(&member.fleet))).await {
            Ok(()) => {
                let has_arrived = self.reliable.get(number).has_reached(&name);
                assert!(has_arrived, "{name} has confirmed {number}, and has not received it");
                member.check_promptness(began, SECOND);
                member.count("reliable message");
            }
            Err(error) => member.tolerate("a reliable message", began, Some(&name), &error),
        }
    }

    async fn broadcast(&self, member: &Member) {
        let number = self.broadcasts.send(member, &Audience::Others);
        let message = payload(number, member.fleet.number(16..=900));
        let began = member.fleet.now();
        let ledger = Rc::clone(&self.broadcasts);
        Spreading::expect(member, Promise::BroadcastSpreads, Deadline::Replication, move |other| {
            let sent = &ledger.all()[&number];
            let is_victim = |name| other.fleet.victims.has(name, began);
            sent.has_reached(other.name())
                || sent.from.id == other.run.id
                || [other.name(), sent.from.name()].into_iter().any(is_victim)
        });
        let receipt = match member.node.broadcast(message).await {
            Ok(receipt) => receipt,
            Err(error) => return member.tolerate("a broadcast", began, None, &error),
        };
        sleep(SECOND / 1000).await;
        let sent = self.broadcasts.get(number);
        let arrivals = sent.arrivals.len();
        assert!(
            receipt.reached as usize <= arrivals,
            "broadcast {number} has reached {arrivals} members, but has {receipt:?}"
        );
        if receipt.reached >= receipt.of {
            member.count("broadcast");
        } else if member.fleet.is_calm_since(began) && !member.fleet.plan.topology.is_distant() {
            // Elsewhere, a full queue can drop the acknowledgements.
            member.tolerate("a broadcast", began, None, &receipt);
        }
    }
}
