//! Events while members change their addresses.

use std::cell::RefCell;
use std::rc::Rc;

use mingle::serf::{Incoming, Serf};
use mingle::{Cluster, Item, Target};
use mingle_test::for_seeds_exactly;

use crate::SECOND;

/// The receiver asks the sender for the age of its first event. That question goes to the sender's
/// old address, where another member now runs.
#[test]
fn a_confirmed_event_runs_after_its_sender_has_swapped_addresses() {
    for_seeds_exactly(0..3, |world| async move {
        let names = Rc::new(RefCell::new(["receiver", "sender", "other"]));
        let shared = Rc::clone(&names);
        let hosts = world.hosts(3, move |host| {
            let builder = Cluster::builder(shared.borrow()[host.index()]).seeds(["host-0"]);
            async move {
                let node = host.adapt(builder).start().await?;
                anyhow::Ok((Serf::open(&node), node))
            }
        });
        world.sleep(5 * SECOND).await;
        let mut incoming = hosts[0].run(async |(serf, _)| serf.listen()).await;
        names.borrow_mut().swap(1, 2);
        hosts[1].restart().await;
        hosts[2].restart().await;
        world.sleep(SECOND / 5).await;
        let send = async |(serf, _): &(Serf, Cluster)| {
            serf.event("deploy", "").to(Target::from("receiver")).await
        };
        assert_eq!(hosts[2].run(send).await.unwrap().reached, ["receiver".into()]);
        let first = hosts[0].run(async move |_| incoming.next().await).await;
        assert!(matches!(first, Some(Item::Item(Incoming::Event(_)))), "{first:?}");
    });
}
