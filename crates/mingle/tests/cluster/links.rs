//! A live member whose packets get lost is reported as a degraded link, not as a failure.

use mingle::{Cluster, Config, DegradedLink, Event, EventKind, Events, LinkKind, State};
use mingle_test::for_seeds_exactly;

use crate::common::{follow, next_event, simulated, stat};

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

#[test]
fn a_link_that_loses_packets_one_way_is_degraded_until_they_arrive_again() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 2, Config::lan()).await;
        let node = hosts[0].output();
        let mut events = follow(&node).await;
        assert_eq!(degraded(&node, "host-1"), None);
        let member = node.member("host-1").unwrap();

        world.cut_packets(&hosts[0], &hosts[1]).await;
        let streams_only = || Link::Degraded(LinkKind::StreamsOnly);
        assert_eq!(next_link(&mut events).await, ("host-1".to_owned(), streams_only()));
        assert_eq!(explained(&node, "host-1"), [streams_only()]);
        let link = degraded(&node, "host-1").unwrap();
        assert_eq!(link.kind, LinkKind::StreamsOnly);
        assert!(link.since >= member.since);
        assert_eq!(member.degraded(), Some(link), "a `Member` from before the event shows it too");
        assert_eq!(stat(&hosts[0], "members_degraded").await, 1);
        assert_eq!(node.member("host-1").unwrap().state, State::Alive);

        // The link stays degraded when the member is updated.
        hosts[1].run(async |node| node.set_tags([("role", "db")]).await).await.unwrap();
        let has_tags = || !node.member("host-1").unwrap().tags().is_empty();
        world.until("the new tags arrive", has_tags).await;
        let member = node.member("host-1").unwrap();
        assert_eq!(member.degraded().unwrap().kind, LinkKind::StreamsOnly);

        world.heal().await;
        let restored = || Link::Restored(LinkKind::StreamsOnly);
        assert_eq!(next_link(&mut events).await, ("host-1".to_owned(), restored()));
        assert_eq!(explained(&node, "host-1"), [streams_only(), restored()]);
        assert_eq!((degraded(&node, "host-1"), member.degraded()), (None, None));
        assert_eq!(stat(&hosts[0], "members_degraded").await, 0);
    });
}

#[test]
fn a_link_on_which_only_helpers_get_answers_is_reported_as_such() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 3, Config::lan()).await;
        let node = hosts[0].output();
        let mut events = follow(&node).await;
        world.cut_packets(&hosts[0], &hosts[1]).await;
        let helpers_only = Link::Degraded(LinkKind::HelpersOnly);
        assert_eq!(next_link(&mut events).await, ("host-1".to_owned(), helpers_only));
        assert_eq!(degraded(&node, "host-1").unwrap().kind, LinkKind::HelpersOnly);
        assert_eq!(degraded(&node, "host-2"), None);
        assert!(explained(&node, "host-2").is_empty());
    });
}

#[test]
fn a_dead_member_has_no_degraded_link() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 2, Config::lan()).await;
        let node = hosts[0].output();
        let mut events = follow(&node).await;
        world.cut_packets(&hosts[0], &hosts[1]).await;
        next_link(&mut events).await;
        assert!(degraded(&node, "host-1").is_some());

        hosts[1].kill().await;
        let is_dead = || node.member("host-1").unwrap().state == State::Dead;
        world.until("host-1 is dead", is_dead).await;
        assert_eq!(degraded(&node, "host-1"), None);
        assert_eq!(stat(&hosts[0], "members_degraded").await, 0);
    });
}
