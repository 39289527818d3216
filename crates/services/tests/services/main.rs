//! Tests of services on real nodes, in a network in memory.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod churn;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_core::Stream;
use mingle::error::MetaError;
use mingle::transport::MemoryNetwork;
use mingle::{Change, Cluster, Config, EventKind, Member, State};
use mingle_services::{Check, Error, Service, Services, Status};
use tokio::time::timeout;

fn address(number: u8) -> SocketAddr {
    ([10, 0, 0, number + 1], 7946).into()
}

fn quick() -> Config {
    let (probe_interval, probe_timeout) = (Duration::from_millis(200), Duration::from_millis(150));
    Config { probe_interval, probe_timeout, ..Config::local() }
}

/// Starts nodes `n0`, `n1` and so on, each of which offers `web`.
async fn start(network: &MemoryNetwork, count: u8) -> Vec<(Cluster, Services)> {
    let mut nodes = Vec::new();
    for number in 0..count {
        let transport = network.transport(address(number)).unwrap();
        let builder = Cluster::builder(format!("n{number}")).config(quick());
        let cluster = builder.seeds([address(0)]).start_on(transport).unwrap();
        let services = Services::open(&cluster);
        let web = Service::new("Web", 80).weight(u16::from(number) + 1);
        services.offer(web, Status::Passing).unwrap();
        nodes.push((cluster, services));
    }
    for (_, services) in &nodes {
        until(services, &"p".repeat(count.into())).await;
    }
    nodes
}

/// Waits until the statuses of `web` begin with these letters.
async fn until(services: &Services, expected: &str) {
    let mut watch = services.watch("WEB");
    let waiting = async {
        while let Some(all) = watch.next().await {
            if all.iter().map(|it| &it.status().as_str()[..1]).collect::<String>() == expected {
                return;
            }
        }
        panic!("the watch has ended");
    };
    let result = timeout(Duration::from_secs(120), waiting).await;
    assert!(result.is_ok(), "{expected}: {:?}", services.instances("web"));
}

#[tokio::test(start_paused = true)]
async fn instances_end_with_their_offer_their_handle_and_their_member() {
    let mut nodes = start(&MemoryNetwork::new(), 5).await;
    let here = nodes[0].1.clone();
    nodes[4].1.withdraw("web").unwrap();
    until(&here, "pppp").await;
    let (_alive, services) = nodes.remove(3);
    drop(services);
    until(&here, "ppp").await;
    nodes[2].0.announce_leaving().await.unwrap();
    until(&here, "ppd").await;
    nodes[2].0.leave().await.unwrap();
    until(&here, "pp").await;
    let mut watch = nodes[1].1.watch("db");
    nodes[1].0.stop().await;
    until(&here, "pc").await;
    assert!(watch.next().await.is_none() || watch.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_change_is_no_update_of_the_member_and_survives_new_tags() {
    let nodes = start(&MemoryNetwork::new(), 2).await;
    let ((a, here), (b, there)) = (&nodes[0], &nodes[1]);
    let (mut events, history) = (a.events(), a.history().events.len());
    events.next().await;
    there.set_status("web", Status::Warning).unwrap();
    there.announced().await.unwrap();
    until(here, "pw").await;
    assert_eq!(a.history().events.len(), history);
    b.set_tags([("role", "web")]).await.unwrap();
    for expected in [Change::Renewed, Change::Updated] {
        let Some(EventKind::Member(it)) = events.next().await.map(|it| it.kind) else { panic!() };
        assert_eq!(it.change, expected);
    }
    assert_eq!(Vec::from_iter(a.member("n1").unwrap().tags().into_keys()), ["role"]);
    until(here, "pw").await;
    assert_eq!(b.set_meta(*b"x").await, Err(MetaError::HasHiddenTags));
}

#[tokio::test(start_paused = true)]
async fn picks_follow_the_weights_and_the_nearest_is_the_own() {
    let nodes = start(&MemoryNetwork::new(), 3).await;
    let services = &nodes[1].1;
    let picks = Vec::from_iter((0..600).map(|_| services.pick("web").unwrap().service.weight));
    for weight in 1..=3 {
        let count = picks.iter().filter(|&&it| it == weight).count();
        assert!(count.abs_diff(100 * usize::from(weight)) < 6, "{weight}: {count}");
    }
    assert_eq!(&*services.nearest("web").unwrap().member, "n1");
    assert_eq!((services.pick("db"), services.nearest("db")), (None, None));
}

#[test]
fn a_node_that_is_cut_off_keeps_all_instances_and_the_others_drop_its_own() {
    mingle_test::for_seeds_exactly(0..1, |world| async move {
        let hosts = world.hosts(20, async |host| {
            let cluster = host.builder().start().await?;
            let services = Services::open(&cluster);
            services.offer(Service::new("web", 80), Status::Passing)?;
            Ok::<_, Box<dyn std::error::Error>>((cluster, services))
        });
        let healthy =
            |(_, services): &(Cluster, Services)| services.instances("web").healthy().count();
        world
            .until("all list all", || hosts.iter().all(|host| host.is(|it| healthy(it) == 20)))
            .await;
        world.partition(&hosts[..1]).await;
        let (alone, other) = (hosts[0].output(), hosts[1].output());
        world.until("the others drop its instance", || healthy(&other) == 19).await;
        let is_dead = |member: &Arc<Member>| member.state == State::Dead;
        let has_noticed = || alone.1.cut_off().is_some() && alone.0.members().iter().any(is_dead);
        world.until("it takes others for dead", has_noticed).await;
        assert_eq!(healthy(&alone), 20);
        assert!(alone.1.cut_off().unwrap().silent < 19);
        assert!(other.1.cut_off().is_none());
    });
}

#[tokio::test(start_paused = true)]
async fn a_tag_that_does_not_fit_is_an_error() {
    let network = MemoryNetwork::new();
    let full = Cluster::builder("a").tag("long", "x".repeat(490));
    let opaque = Cluster::builder("b").meta(*b"shard 7");
    for (number, builder) in [(0, full), (1, opaque)] {
        let cluster = builder.start_on(network.transport(address(number)).unwrap()).unwrap();
        let services = Services::open(&cluster);
        let error = services.offer(Service::new("web", 80), Status::Passing).unwrap_err();
        assert!(matches!(error, Error::Tag(MetaError::TooLong { .. } | MetaError::OpaqueMeta)));
        assert!(services.all().is_empty());
    }
}

async fn next_of_stream<S: Stream + Unpin>(stream: &mut S) -> Option<S::Item> {
    let next = poll_fn(|context| Pin::new(&mut *stream).poll_next(context));
    timeout(Duration::from_secs(120), next).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn watches_are_streams_that_end_with_the_node() {
    let (cluster, services) = start(&MemoryNetwork::new(), 1).await.remove(0);
    let (mut changes, mut watch) = (services.changes(), services.watch("db"));
    assert_eq!(next_of_stream(&mut changes).await, Some(()));
    assert_eq!(next_of_stream(&mut watch).await.unwrap().iter().count(), 0);
    services.offer(Service::new("db", 5432), Status::Passing).unwrap();
    assert_eq!(next_of_stream(&mut changes).await, Some(()));
    assert_eq!(next_of_stream(&mut watch).await.unwrap().iter().count(), 1);
    cluster.stop().await;
    while next_of_stream(&mut watch).await.is_some() {}
    assert!(watch.next().await.is_none(), "an ended watch stays ended");
}

#[tokio::test(start_paused = true)]
async fn picks_stay_in_the_preferred_zone_and_owners_leave_with_their_member() {
    let nodes = start(&MemoryNetwork::new(), 3).await;
    let (services, mut watch) = (&nodes[0].1, nodes[0].1.watch("web"));
    services.set_status("web", Status::Warning).unwrap();
    nodes[0].0.set_tags([("zone", "EAST")]).await.unwrap();
    nodes[1].0.set_tags([("zone", "east")]).await.unwrap();
    while watch.next().await.unwrap()[1].member_tags.is_empty() {}
    services.prefer_zone(50);
    assert!((0..20).all(|_| &*services.pick("web").unwrap().member == "n1"));
    assert_eq!(services.owners("web", "key", 5).len(), 3);

    let mut group = nodes[0].0.group(mingle::Target::all());
    let before = group.next_placement().await.unwrap();
    assert_eq!(group.owners("key", 1)[0].name(), group.owner("key").unwrap().name());
    nodes[1].0.announce_leaving().await.unwrap();
    let after = group.next_placement().await.unwrap();
    assert_eq!([before, after].map(|it| it.owners("key", 5).len()), [3, 2]);
    until(services, "wdp").await;
    assert_ne!(&*services.pick("web").unwrap().member, "n1");
    assert_eq!(services.owners("web", "key", 5).len(), 2);
}

#[tokio::test]
async fn a_check_of_a_member_without_services_reaches_the_others() {
    let nodes = start(&MemoryNetwork::new(), 2).await;
    let (own, other) = (&nodes[0].1, &nodes[1].1);
    for status in [Status::Passing, Status::Critical] {
        let mut changes = other.changes();
        own.offer_with_checks([], [(Check::new("disk", None, "ttl"), status)]).unwrap();
        let seen = || other.checks("n0")?.of(None).next().map(|(_, status)| status);
        let waiting = async { while changes.next().await.is_some() && seen() != Some(status) {} };
        timeout(Duration::from_secs(60), waiting).await.unwrap();
    }
}
