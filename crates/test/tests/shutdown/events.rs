//! User events that a node has confirmed just before its shutdown.

use std::time::Duration;

use mingle::serf::{Incoming, Serf};
use mingle::shutdown::Unfinished;
use mingle::{Cluster, Item};
use mingle_test::for_seeds;

#[test]
fn an_event_that_waits_for_the_disk_is_delivered_or_reported() {
    for (millis, is_enough) in [(20_000, true), (200, false)] {
        for_seeds(0..2, |world| async move {
            let hosts = world.hosts(2, |host| async move {
                let builder = host.adapt(Cluster::builder(host.name())).state("/state");
                let node = builder.seeds(["host-0"]).start().await?;
                anyhow::Ok((Serf::open(&node), node))
            });
            let mut listener = hosts[1].run(async |it| it.0.listen()).await;
            world.sleep(Duration::from_secs(20)).await;
            hosts[1].disk().slow_down(Duration::from_secs(1)).await;
            let receipt = hosts[0].run(async |it| it.0.event("deploy", "v2").await).await.unwrap();
            assert!(receipt.missing.is_empty());
            let limit = Duration::from_millis(millis);
            let report = hosts[1].run(async move |it| it.1.shutdown(limit).await).await;
            let item = hosts[1].run(async move |_| listener.next().await).await;
            assert!(matches!(item, Some(Item::Item(Incoming::Event(_)))) || !is_enough, "{item:?}");
            assert_eq!(report.unfinished.contains(&Unfinished::Events), !is_enough, "{report}");
        });
    }
}
