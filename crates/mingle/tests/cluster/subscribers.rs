//! Subscribers that stop reading or call back into the node. Both have caused failures in other
//! implementations (R11 and R23 in `docs/internals/regressions.md`).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use futures_core::Stream;
use mingle::serf::{Incoming, Response, Serf};
use mingle::transport::MemoryNetwork;
use mingle::{Change, Cluster, Event, EventKind, Events, Item, Member, State, Update};

use crate::common::{eventually, follow, in_memory, memory_address, next_event, quick, stop_all};

/// A view that is built only from events.
#[derive(Debug, Default, PartialEq)]
struct View {
    version: u64,
    members: BTreeMap<String, (State, u32, BTreeMap<String, String>)>,
}

impl View {
    fn of(members: &[std::sync::Arc<Member>], version: u64) -> Self {
        let mut view = Self { version, ..Self::default() };
        members.iter().for_each(|member| view.put(member));
        view
    }

    fn put(&mut self, member: &Member) {
        let is = (member.state, member.incarnation.get(), member.tags());
        self.members.insert(member.name().to_owned(), is);
    }

    fn apply(&mut self, event: &Event) {
        match &event.kind {
            EventKind::Snapshot(members) => *self = Self::of(members, event.version),
            EventKind::Member(change) => {
                assert_eq!(event.version, self.version + 1, "a change is missing before {event:?}");
                self.version = event.version;
                if change.change == Change::Reaped {
                    self.members.remove(change.member.name());
                } else {
                    self.put(&change.member);
                }
            }
            EventKind::Gap { missed } => assert!(*missed > 0),
            _ => assert_eq!(event.version, self.version, "{event:?}"),
        }
    }
}

async fn next_change(events: &mut Events, name: &str, change: Change) {
    next_event(events, &format!("{name} {}", change.as_str()), |event| match &event.kind {
        EventKind::Member(one) => (one.change == change && one.member.name() == name).then_some(()),
        _ => None,
    })
    .await;
}

/// Fails after a minute, because then the node and its subscriber wait for each other.
async fn without_deadlock<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work).await.expect("a deadlock")
}

/// A subscriber does not read while more events happen than its queue has room for: joins, a leave,
/// a failure and many new tags.
#[tokio::test(start_paused = true)]
async fn a_subscriber_that_paused_ends_up_with_the_view_of_the_node() {
    let network = MemoryNetwork::new();
    let first = in_memory(&network, 1);
    let (mut paused, mut other) = (first.events(), follow(&first).await);
    let mut view = View::default();
    view.apply(&paused.next().await.unwrap());

    let mut nodes: Vec<_> = (2..=5).map(|n| in_memory(&network, n)).collect();
    for node in &nodes {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    nodes[3].leave().await.unwrap();
    next_change(&mut other, "node-5", Change::Left).await;
    nodes.pop().unwrap().stop().await;
    nodes.pop().unwrap().stop().await;
    next_change(&mut other, "node-4", Change::Failed).await;
    for n in 0..1500 {
        first.set_tags([("n", n.to_string())]).await.unwrap();
    }
    assert!(first.stats().await.get("events_missed").unwrap() > 0);

    first.set_tags([("the last", "change")]).await.unwrap();
    without_deadlock(async {
        while !view.members["node-1"].2.contains_key("the last") {
            view.apply(&paused.next().await.expect("the node runs"));
        }
    })
    .await;
    assert_eq!(view, View::of(&first.members(), view.version));
    assert_eq!(view.members["node-5"].0, State::Left);
    assert_eq!(view.members["node-4"].0, State::Dead);
    first.stop().await;
    stop_all(&nodes).await;
}

/// The subscription begins with the call, not with the first event that is read.
#[tokio::test(start_paused = true)]
async fn a_subscriber_receives_what_happens_before_it_reads() {
    let node = in_memory(&MemoryNetwork::new(), 1);
    let mut events = node.events();
    node.set_tags([("role", "web")]).await.unwrap();

    let snapshot = events.next().await.unwrap();
    let EventKind::Snapshot(members) = &snapshot.kind else { panic!("{snapshot:?}") };
    assert_eq!(members[0].tags(), BTreeMap::new());
    next_change(&mut events, "node-1", Change::Updated).await;
    node.stop().await;
}

/// A snapshot replaces the changes of members that were waiting, but nothing else.
#[tokio::test]
async fn a_gap_keeps_the_waiting_events_that_no_snapshot_contains() {
    let network = MemoryNetwork::new();
    let nodes: Vec<_> = (1..=2).map(|n| in_memory(&network, n)).collect();
    assert!(nodes[1].join([memory_address(1)]).await.succeeded());
    let mut events = follow(&nodes[0]).await;
    let change_tags = async || {
        for n in 0..600 {
            nodes[0].set_tags([("n", n.to_string())]).await.unwrap();
        }
    };
    change_tags().await;
    let transport = network.transport(memory_address(3)).unwrap();
    let same_name = Cluster::builder("node-2").config(quick()).start_on(transport).unwrap();
    let _ = same_name.join([memory_address(1)]).await;
    let is_conflict = |event: &Event| matches!(event.kind, EventKind::Conflict(_));
    eventually("a conflict", || nodes[0].history().events.iter().any(is_conflict)).await;
    same_name.stop().await;
    change_tags().await;

    let gap = events.next().await.unwrap();
    assert!(matches!(gap.kind, EventKind::Gap { .. }), "{gap:?}");
    let snapshot = events.next().await.unwrap();
    assert!(matches!(snapshot.kind, EventKind::Snapshot(_)), "{snapshot:?}");
    let waiting = |event: &Event| is_conflict(event).then_some(event.version);
    let version = next_event(&mut events, "the conflict", waiting).await;
    assert!(version < snapshot.version, "{version}");
    stop_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_can_call_the_node_for_each_event() {
    let network = MemoryNetwork::new();
    let nodes: Vec<_> = (1..=3).map(|n| in_memory(&network, n)).collect();
    for node in &nodes[1..] {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    let node = nodes[0].clone();
    let mut events = node.events();
    let subscriber = tokio::spawn(async move {
        let mut changes = 0;
        while let Some(event) = events.next().await {
            let EventKind::Member(change) = &event.kind else { continue };
            let name = change.member.name();
            changes += 1;
            assert!(!node.members().is_empty());
            assert!(node.member(name).is_some());
            let _another = node.events();
            assert!(node.stats().await.get("view_version").unwrap() >= event.version);
            if name == "node-1" {
                continue;
            }
            node.set_tags([("version", event.version.to_string())]).await.unwrap();
            // These calls only have to return. They fail if the member has just died.
            let _ = node.send(name, "welcome").await;
            let _ = node.join([memory_address(2)]).await;
            if change.change == Change::Failed {
                node.leave().await.unwrap();
                node.stop().await;
            }
        }
        changes
    });
    let late = in_memory(&network, 4);
    assert!(late.join([memory_address(2)]).await.succeeded());
    let mut events = follow(&nodes[1]).await;
    nodes[2].stop().await;
    let changes = without_deadlock(subscriber).await.unwrap();
    assert!(changes >= 3, "{changes}");
    next_change(&mut events, "node-1", Change::Left).await;
    nodes[1].stop().await;
    late.stop().await;
}

async fn next_of_stream<S: Stream + Unpin>(stream: &mut S) -> Option<S::Item> {
    without_deadlock(poll_fn(|context| Pin::new(&mut *stream).poll_next(context))).await
}

#[tokio::test(start_paused = true)]
async fn the_watch_the_joiners_and_the_subscriptions_of_serf_are_streams() {
    let network = MemoryNetwork::new();
    let (node, other) = (in_memory(&network, 1), in_memory(&network, 2));
    #[expect(deprecated, reason = "the watch of mingle 0.1 is a stream too")]
    let mut watch = node.watch();
    assert!(matches!(next_of_stream(&mut watch).await, Some(Update::Snapshot(_))));

    let serf = Serf::open(&node);
    let mut listener = serf.listen();
    let mut responses = serf.query("load", "").within(Duration::from_secs(60)).await.unwrap();
    let answering = async {
        let item = next_of_stream(&mut listener).await;
        let Some(Item::Item(Incoming::Query(query))) = item else { panic!("no query: {item:?}") };
        query.answer("low").unwrap();
    };
    let (answer, ()) = tokio::join!(next_of_stream(&mut responses), answering);
    assert_eq!(
        answer.unwrap().result,
        Ok(Response::Answered { payload: "low".into(), dropped: 0 })
    );
    assert_eq!(next_of_stream(&mut responses).await, None);

    let mut joiners = node.joiners();
    let admitting = async { assert!(next_of_stream(&mut joiners).await.is_some()) };
    let (report, ()) = tokio::join!(other.join([node.local_addr()]), admitting);
    assert!(report.succeeded(), "{report}");

    stop_all(&[node, other]).await;
    assert!(next_of_stream(&mut joiners).await.is_none());
    assert!(next_of_stream(&mut listener).await.is_none());
}
