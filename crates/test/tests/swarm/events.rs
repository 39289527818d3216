//! An event runs at most once. A member that has confirmed it runs it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use mingle::Item;
use mingle::serf::{Incoming, Listener};
use mingle_test::World;

use super::{HOSTS, Hosts, Member};

#[derive(Default)]
pub(super) struct Ledger {
    /// The present run of each member.
    runs: RefCell<BTreeMap<String, Weak<Member>>>,
    /// Pairs of a member and an event.
    arrived: RefCell<BTreeSet<(String, u64)>>,
    /// The events that a run has confirmed.
    confirmed: RefCell<Vec<(Weak<Member>, u64)>>,
}

pub(super) async fn listen(member: Rc<Member>, mut events: Listener<Incoming>) {
    let (name, ledger, mut last) = (member.node.name(), &member.ledger.events, BTreeMap::new());
    ledger.runs.borrow_mut().insert(name.to_owned(), Rc::downgrade(&member));
    while let Some(item) = events.next().await {
        let Item::Item(Incoming::Event(event)) = item else { continue };
        let number: u64 = event.name.parse().unwrap();
        assert!(
            ledger.arrived.borrow_mut().insert((name.to_owned(), number)),
            "event {number} came twice"
        );
        assert!(
            last.insert(event.from.clone(), number) < Some(number),
            "event {number} came out of order"
        );
    }
}

pub(super) async fn send(member: &Rc<Member>) {
    announce(member).await;
}

/// Returns the number of members that have confirmed the event.
async fn announce(member: &Member) -> usize {
    let (number, ledger) = (member.unique(), &member.ledger.events);
    let runs = ledger.runs.borrow().clone();
    let receipt = member.serf.event(number.to_string(), "").await.unwrap();
    member.count("event");
    let confirming = receipt.reached.iter().filter_map(|name| runs.get(&**name));
    ledger.confirmed.borrow_mut().extend(confirming.map(|run| (Weak::clone(run), number)));
    receipt.reached.len()
}

pub(super) async fn check(world: &World, hosts: &Hosts, ledger: &super::Ledger) {
    for host in hosts {
        let reached = host.run(async |member| announce(member).await).await;
        assert_eq!(
            reached,
            HOSTS,
            "an event of {} misses members in a healthy cluster",
            host.name()
        );
    }
    // A process that was killed may not have read its last events.
    let has_arrived = |(run, number): &(Weak<Member>, u64)| {
        let Some(run) = run.upgrade() else { return true };
        let pair = (run.node.name().to_owned(), *number);
        ledger.events.arrived.borrow().contains(&pair)
    };
    let confirmed = ledger.events.confirmed.take();
    world.until("all confirmed events have arrived", || confirmed.iter().all(has_arrived)).await;
}
