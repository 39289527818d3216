//! A live member whose packets get lost is reported as a degraded link, not as a failure.

use mingle::transport::MemoryNetwork;
use mingle::{Cluster, DegradedLink, Event, EventKind, Events, LinkKind, State};

use crate::common::{cluster, eventually, follow, memory_address, next_event, stop_all};

#[derive(Debug, PartialEq)]
enum Link {
    Degraded(LinkKind),
    Restored(LinkKind),
}

impl Link {
    /// Returns `None` for events that are not about a link.
    fn of(event: &Event) -> Option<Self> {
        match &event.kind {
            EventKind::LinkDegraded(change) => {
                assert!(change.link.since <= event.at, "{event:?}");
                Some(Self::Degraded(change.link.kind))
            }
            EventKind::LinkRestored(change) => {
                assert!(change.link.since < event.at, "{event:?}");
                Some(Self::Restored(change.link.kind))
            }
            _ => None,
        }
    }
}

/// Waits for the next event about a link. Returns the member's name and the change.
async fn next_link(events: &mut Events) -> (String, Link) {
    next_event(events, "a link changes", |event| {
        let link = Link::of(event)?;
        Some((event.kind.name()?.to_owned(), link))
    })
    .await
}

/// Returns the changes of a member's link that the node can still explain.
fn explained(node: &Cluster, name: &str) -> Vec<Link> {
    node.why(name).unwrap().events.iter().filter_map(Link::of).collect()
}

fn degraded(node: &Cluster, name: &str) -> Option<DegradedLink> {
    node.member(name).unwrap().degraded()
}

async fn degraded_in_stats(node: &Cluster) -> Option<u64> {
    node.stats().await.get("members_degraded")
}

#[tokio::test]
async fn a_link_that_loses_packets_one_way_is_degraded_until_they_arrive_again() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let (here, there) = (memory_address(1), memory_address(2));
    let mut events = follow(&nodes[0]).await;
    assert_eq!(degraded(&nodes[0], "node-2"), None);
    let member = nodes[0].member("node-2").unwrap();

    network.cut_packets(here, there);
    let streams_only = || Link::Degraded(LinkKind::StreamsOnly);
    assert_eq!(next_link(&mut events).await, ("node-2".to_owned(), streams_only()));
    assert_eq!(explained(&nodes[0], "node-2"), [streams_only()]);
    let link = degraded(&nodes[0], "node-2").unwrap();
    assert_eq!(link.kind, LinkKind::StreamsOnly);
    assert!(link.since >= member.since);
    assert_eq!(member.degraded(), Some(link), "a `Member` from before the event shows it too");
    assert_eq!(degraded_in_stats(&nodes[0]).await, Some(1));
    assert_eq!(nodes[0].member("node-2").unwrap().state, State::Alive);

    // The link stays degraded when the member is updated.
    nodes[1].set_tags([("role", "db")]).await.unwrap();
    let has_tags = || !nodes[0].member("node-2").unwrap().tags().is_empty();
    eventually("the new tags arrive", has_tags).await;
    let member = nodes[0].member("node-2").unwrap();
    assert_eq!(member.degraded().unwrap().kind, LinkKind::StreamsOnly);

    network.mend(here, there);
    let restored = || Link::Restored(LinkKind::StreamsOnly);
    assert_eq!(next_link(&mut events).await, ("node-2".to_owned(), restored()));
    assert_eq!(explained(&nodes[0], "node-2"), [streams_only(), restored()]);
    assert_eq!((degraded(&nodes[0], "node-2"), member.degraded()), (None, None));
    assert_eq!(degraded_in_stats(&nodes[0]).await, Some(0));
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_link_on_which_only_helpers_get_answers_is_reported_as_such() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 3).await;
    let mut events = follow(&nodes[0]).await;
    network.cut_packets(memory_address(1), memory_address(2));
    let helpers_only = Link::Degraded(LinkKind::HelpersOnly);
    assert_eq!(next_link(&mut events).await, ("node-2".to_owned(), helpers_only));
    assert_eq!(degraded(&nodes[0], "node-2").unwrap().kind, LinkKind::HelpersOnly);
    assert_eq!(degraded(&nodes[0], "node-3"), None);
    assert!(explained(&nodes[0], "node-3").is_empty());
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_dead_member_has_no_degraded_link() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut events = follow(&nodes[0]).await;
    network.cut_packets(memory_address(1), memory_address(2));
    next_link(&mut events).await;
    assert!(degraded(&nodes[0], "node-2").is_some());

    nodes[1].stop().await;
    let is_dead = || nodes[0].member("node-2").unwrap().state == State::Dead;
    eventually("node-2 is dead", is_dead).await;
    assert_eq!(degraded(&nodes[0], "node-2"), None);
    assert_eq!(degraded_in_stats(&nodes[0]).await, Some(0));
    stop_all(&nodes).await;
}
