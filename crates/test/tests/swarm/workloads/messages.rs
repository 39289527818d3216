//! A published message reaches only its target, once, and its receipt is exact on every path:
//! direct, in packets, and relayed.

use std::rc::Rc;

use mingle::Item;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Script, Workload};
use crate::SECOND;
use crate::ledger::{Audience, Ledger, any_length, check_receipt, number_of, payload};
use crate::member::Member;
use crate::promises::{DEFAULT_LIMIT, Promise};
use crate::site::Site;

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

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(check_backpressure(site))
    }
}

/// The number of receivers from which on members pass a message to each other.
const RELAYED: usize = 10;

/// Checks that a slow subscriber loses nothing, although more messages come than its queue holds.
async fn check_backpressure(site: &Site) {
    const COUNT: usize = 1300;
    let slots = site.slots_of(&site.fleets[0]);
    let (sender, receiver) = (site.pick(&slots).unwrap(), site.pick(&slots).unwrap());
    let mut messages = receiver.call(async |member| member.node.raw("flood").subscribe()).await;
    let name = receiver.run().name().to_owned();
    let send = sender.call(async move |member| {
        let publish = |_| member.node.raw("flood").publish(&*name, "message").into_future();
        for receipt in (0..COUNT).map(publish).collect::<JoinSet<_>>().join_all().await {
            assert!(receipt.as_ref().is_ok_and(|it| it.is_complete()), "a flood has {receipt:?}");
        }
    });
    let read = receiver.call(async move |member| {
        for index in 0..COUNT {
            let item = messages.next().await;
            assert!(matches!(item, Some(Item::Item(_))), "a subscriber that reads gets {item:?}");
            sleep(member.fleet.time(0..=if index < 5 { 1000 } else { 2 })).await;
        }
    });
    tokio::join!(send, read);
    site.checked(Promise::PublisherWaitsForSubscriber);
}

impl Messages {
    async fn publish(&self, member: &Member) {
        let (fleet, audience) = (&member.fleet, Audience::draw(member));
        let (number, expected) = (self.0.send(member, &audience), audience.live_names(member));
        let is_for_one = !expected.is_empty() && fleet.chance(10);
        let target = if is_for_one { audience.target().one() } else { audience.target() };
        let message = payload(number, any_length(fleet));
        let transfer = fleet.plan.topology.time_for((message.len() * expected.len()) as u64);
        // A short limit must be kept too, and must not let one member keep the message from the others.
        let enough = 2 * SECOND + fleet.network_time() + 2 * transfer;
        let limit = fleet.chance(50).then(|| enough + fleet.time(0..=3000));
        let limit = if fleet.chance(10) { Some(fleet.spread_time(5, 2000)) } else { limit };
        let (began, publishing) = (fleet.now(), member.node.raw("news").publish(target, message));
        let result = match limit {
            Some(limit) => publishing.within(limit).await,
            None => publishing.await,
        };
        limit.inspect(|limit| member.check_time_limit(began, *limit));
        member.check_promptness(began, 2 * transfer);
        let is_hasty = limit.unwrap_or(DEFAULT_LIMIT + 2 * transfer) < enough;
        let receipt = match result {
            Ok(receipt) => receipt,
            Err(error) => {
                self.0.fail(number, &error);
                if !is_hasty {
                    member.tolerate_for_one("a message", began, &audience, &error);
                }
                return;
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
            let right = receipt.reached.len()..=1;
            assert!(right.contains(&sent.arrivals.len()), "message {number} was for one member");
        } else {
            check_receipt(&expected, receipt.reached.iter().map(|name| &**name), &receipt.missing);
        }
        for error in &receipt.missing {
            self.0.fail_for_member(number, error);
            match (is_hasty, is_for_one) {
                (true, _) => {}
                (false, true) => member.tolerate_for_one("a message", began, &audience, error),
                (false, false) => member.tolerate("a message", began, error.member(), error),
            }
        }
        if receipt.reached.len() >= RELAYED {
            fleet.checked(Promise::MessageIsRelayed);
        }
        if receipt.is_complete() && !receipt.reached.is_empty() {
            member.count("message");
        }
    }
}
