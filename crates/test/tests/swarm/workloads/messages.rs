//! A published message reaches only its target, once, and its receipt is exact on every path:
//! direct, in packets, and relayed.

use std::rc::Rc;

use mingle::Item;
use tokio::time::sleep;

use super::Workload;
use crate::SECOND;
use crate::ledger::{Audience, Ledger, any_length, check_receipt, number_of, payload};
use crate::member::Member;

#[derive(Default)]
pub(super) struct Messages(Ledger);

impl Workload for Messages {
    fn successes(&self) -> &'static [&'static str] {
        &["message"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let mut messages = member.node.raw("news").subscribe();
        member.spawn(&self, async move |this, member| {
            while let Some(item) = messages.next().await {
                let Item::Item(message) = item else { panic!("a fast subscriber has a gap") };
                this.0.arrive(member, number_of(&message.0), Some(&message.from));
            }
        });
        member.repeat(&self, 400, Self::publish);
    }
}

impl Messages {
    async fn publish(&self, member: &Member) {
        let (fleet, audience) = (&member.fleet, Audience::draw(member));
        let (number, expected) = (self.0.send(member, &audience), audience.live_names(member));
        let is_for_one = !expected.is_empty() && fleet.chance(10);
        let target = if is_for_one { audience.target().one() } else { audience.target() };
        let message = payload(number, any_length(fleet));
        let receipt = match member.node.raw("news").publish(target, message).await {
            Ok(receipt) => receipt,
            Err(error) => {
                self.0.fail(number, &error);
                return member.tolerate("a message", &error);
            }
        };
        // The subscriber of this process has not had its turn yet.
        sleep(SECOND / 1000).await;
        let sent = self.0.get(number);
        for name in &receipt.reached {
            assert!(
                sent.has_reached(name),
                "the receipt of message {number} for {audience:?} names {name}, which has not received it"
            );
        }
        if is_for_one {
            assert_eq!(sent.arrivals.len(), 1, "message {number} was for one member");
        } else {
            check_receipt(&expected, receipt.reached.iter().map(|name| &**name), &receipt.missing);
        }
        for error in &receipt.missing {
            self.0.fail_for_member(number, error);
            member.tolerate("a message", error);
        }
        if receipt.is_complete() && !receipt.reached.is_empty() {
            member.count("message");
        }
    }
}
