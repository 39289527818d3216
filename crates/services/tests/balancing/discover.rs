//! The changes that a load balancer receives, on an in-memory network with a paused clock.

use std::convert::Infallible;
use std::future::{poll_fn, ready};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use futures_core::Stream as _;
use mingle::Cluster;
use mingle::transport::MemoryNetwork;
use mingle_services::tower::{Change, Discover};
use mingle_services::{Service, Services, Status};
use tokio::task::coop::consume_budget;
use tokio::time::{sleep, timeout};
use tower::balance::p2c::Balance;
use tower::load::Constant;
use tower::{Service as _, ServiceExt as _, service_fn};

const QUIET: Duration = Duration::from_secs(60);

/// Starts a member that joins the host 1.
fn node(network: &MemoryNetwork, name: &str, host: u8, zone: &str) -> (Cluster, Services) {
    let address = |host| SocketAddr::from(([10, 0, 0, host], 7946));
    let builder = Cluster::builder(name).tag("zone", zone).seeds([address(1)]);
    let cluster = builder.start_on(network.transport(address(host)).unwrap()).unwrap();
    let services = Services::open(&cluster);
    (cluster, services)
}

fn server(network: &MemoryNetwork, name: &str, host: u8, zone: &str) -> (Cluster, Services) {
    let (cluster, services) = node(network, name, host, zone);
    services.offer(Service::new("web", 80), Status::Passing).unwrap();
    (cluster, services)
}

fn discover(services: &Services) -> Discover<String> {
    services.discover("Web", |instance| instance.endpoint().to_string())
}

/// Waits until the cluster has settled, and returns the changes.
async fn changes(discover: &mut Discover<String>) -> Vec<String> {
    sleep(QUIET).await;
    let mut changes = Vec::new();
    while let Ok(change) = timeout(Duration::from_secs(2), discover.next()).await {
        changes.push(match change.unwrap().unwrap() {
            Change::Insert(key, endpoint) => format!("+{} {endpoint}", key.member),
            Change::Remove(key) => format!("-{}", key.member),
        });
        assert!(changes.len() < 10, "{changes:?}");
    }
    changes
}

#[tokio::test(start_paused = true)]
async fn only_healthy_instances_have_a_client() {
    let network = MemoryNetwork::new();
    let mut web = discover(&node(&network, "client", 1, "").1);
    let ((node_a, a), (node_b, b)) = (server(&network, "a", 2, ""), server(&network, "b", 3, ""));
    assert_eq!(changes(&mut web).await, ["+a 10.0.0.2:80", "+b 10.0.0.3:80"]);
    for status in [Status::Draining, Status::Critical, Status::Warning] {
        a.set_status("web", status).unwrap();
        assert_eq!(changes(&mut web).await, ["-a"], "{status}");
        a.set_status("web", Status::Passing).unwrap();
        assert_eq!(changes(&mut web).await, ["+a 10.0.0.2:80"], "{status}");
    }
    b.set_status("web", Status::Warning).unwrap();
    assert_eq!(changes(&mut web).await, ["-b"]);
    node_a.stop().await;
    assert_eq!(changes(&mut web).await, ["-a", "+b 10.0.0.3:80"]);
    node_b.announce_leaving().await.unwrap();
    assert_eq!(changes(&mut web).await, ["-b"]);
}

#[tokio::test(start_paused = true)]
async fn traffic_stays_in_the_zone_while_enough_instances_are_healthy() {
    let network = MemoryNetwork::new();
    let (client, services) = node(&network, "client", 1, "east");
    let (_, a) = server(&network, "a", 2, "east");
    let _others = (server(&network, "b", 3, "east"), server(&network, "c", 4, "west"));
    services.prefer_zone(70);
    let mut web = discover(&services);
    assert_eq!(changes(&mut web).await, ["+a 10.0.0.2:80", "+b 10.0.0.3:80"]);
    a.set_status("web", Status::Critical).unwrap();
    assert_eq!(changes(&mut web).await, ["-a", "+c 10.0.0.4:80"]);
    services.prefer_zone(50);
    assert_eq!(changes(&mut web).await, ["-c"]);

    let waiting = tokio::spawn(async move { web.next().await });
    sleep(QUIET).await;
    client.set_tags([("zone", "west")]).await.unwrap();
    let change = timeout(Duration::from_secs(2), waiting).await.unwrap().unwrap();
    assert!(matches!(change, Some(Ok(Change::Remove(key))) if &*key.member == "b"));
}

#[tokio::test(start_paused = true)]
async fn a_client_is_replaced_only_for_a_new_address_or_definition() {
    let network = MemoryNetwork::new();
    let mut web = discover(&node(&network, "client", 1, "").1.with_hosts());
    let (old, a) = server(&network, "a", 2, "");
    assert_eq!(changes(&mut web).await, ["+a 10.0.0.2:80"]);
    old.set_tags([("load", "high")]).await.unwrap();
    a.set_status("web", Status::Warning).unwrap();
    assert_eq!(changes(&mut web).await, [""; 0]);

    old.leave().await.unwrap();
    old.stop().await;
    let (_, a) = server(&network, "a", 3, "");
    assert_eq!(changes(&mut web).await, ["-a", "+a 10.0.0.3:80"]);
    for host in ["one.test", "two.test"] {
        a.offer(Service::new("web", 80).host(host), Status::Passing).unwrap();
        assert_eq!(changes(&mut web).await, ["-a", &format!("+a {host}:80")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_skips_an_instance_that_has_drained_meanwhile() {
    let (_, services) = node(&MemoryNetwork::new(), "a", 1, "");
    for (id, port) in [("x", 81), ("y", 82), ("z", 83)] {
        services.offer(Service::new("web", port).id(id), Status::Passing).unwrap();
    }
    let mut web = discover(&services);
    assert!(matches!(web.next().await, Some(Ok(Change::Insert(key, _))) if key.id == "x"));
    services.set_status("y", Status::Draining).unwrap();
    assert_eq!(changes(&mut web).await, ["+a 10.0.0.1:83"]);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_has_used_up_its_budget_still_sees_a_removal() {
    let (_, services) = server(&MemoryNetwork::new(), "a", 1, "");
    let mut web = discover(&services);
    assert_eq!(changes(&mut web).await, ["+a 10.0.0.1:80"]);
    services.set_status("web", Status::Draining).unwrap();
    let polled = poll_fn(|context| {
        while pin!(consume_budget()).poll(context).is_ready() {}
        Poll::Ready(Pin::new(&mut web).poll_next(context))
    });
    assert!(matches!(polled.await, Poll::Ready(Some(Ok(Change::Remove(_))))));
}

#[tokio::test(start_paused = true)]
async fn an_empty_balancer_waits_for_an_instance_until_the_node_stops() {
    let (cluster, services) = node(&MemoryNetwork::new(), "a", 1, "");
    let mut web = Balance::new(services.discover("web", |instance| {
        let port = instance.service.port;
        Constant::new(service_fn(move |()| ready(Ok::<_, Infallible>(port))), 0)
    }));
    assert!(timeout(QUIET, web.ready()).await.is_err());
    services.offer(Service::new("web", 80), Status::Passing).unwrap();
    assert_eq!(timeout(QUIET, web.ready()).await.unwrap().unwrap().call(()).await.unwrap(), 80);
    services.withdraw("web").unwrap();
    assert!(timeout(QUIET, web.ready()).await.is_err());

    cluster.stop().await;
    let error = timeout(QUIET, web.oneshot(())).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("node has stopped"), "{error}");
    let mut late = discover(&services);
    assert!(matches!((late.next().await, late.next().await), (Some(Err(_)), None)));
}
