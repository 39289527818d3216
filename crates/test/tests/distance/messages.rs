//! Requests and messages that take longer than their default timeout.

use mingle::{CallError, Config, NotSent, Target, Unclear};
use mingle_test::{World, for_seeds};

use crate::fleet::{Agent, SECOND, agents, link, noise, settle};

/// Takes more than half a minute in each direction.
const LONG: usize = 1 << 20;

async fn slow_pair(world: &World, round_trip: u32) -> Vec<Agent> {
    let hosts = agents(world, 2, Config::wan);
    world.site(link(round_trip, 256)).add(&hosts[1..]);
    settle(world, &hosts).await;
    hosts
}

fn is_timeout(error: &CallError) -> bool {
    matches!(
        error,
        CallError::NotSent { why: NotSent::TimedOut, .. }
            | CallError::Unclear { why: Unclear::TimedOut, .. }
    )
}

#[test]
fn long_requests_and_responses_continue_while_bytes_flow() {
    for round_trip in [40, 1000] {
        for_seeds(0..2, |world| async move {
            let hosts = slow_pair(&world, round_trip).await;
            let echo = |length| {
                hosts[1]
                    .run(async move |it| it.node.raw("echo").request("host-0", noise(length)).await)
            };
            let (long, queued) = tokio::join!(echo(LONG), echo(10));
            assert!(long.unwrap().0 == noise(LONG));
            assert_eq!(queued.unwrap().0, noise(10));
        });
    }
}

#[test]
fn a_long_request_ends_at_the_limit_of_its_caller_or_when_it_stalls() {
    for_seeds(0..2, |world| async move {
        let hosts = slow_pair(&world, 40).await;
        let began = world.elapsed();
        let limited = hosts[1].run(async |it| {
            it.node.raw("echo").request("host-0", noise(LONG)).within(12 * SECOND).await.map(drop)
        });
        assert!(is_timeout(&limited.await.unwrap_err()));
        assert!(world.elapsed() < began + 13 * SECOND);

        let stalled = hosts[0]
            .run(async |it| it.node.raw("echo").request("host-1", noise(LONG)).await.map(drop));
        world.sleep(15 * SECOND).await;
        world.partition(&hosts[1..]).await;
        let cut = world.elapsed();
        assert!(is_timeout(&stalled.await.unwrap_err()));
        assert!((cut + 5 * SECOND..cut + 20 * SECOND).contains(&world.elapsed()));
    });
}

#[test]
fn other_traffic_does_not_keep_an_ignored_request_alive() {
    for_seeds(0..2, |world| async move {
        let hosts = slow_pair(&world, 40).await;
        let _unread = hosts[0].run(async |it| it.node.raw("ignored").requests()).await;
        let began = world.elapsed();
        let ignored = hosts[1].run(async |it| it.node.raw("ignored").request("host-0", "").await);
        let _long =
            hosts[1].run(async |it| it.node.raw("echo").request("host-0", noise(LONG)).await);
        assert!(is_timeout(&ignored.await.unwrap_err()));
        assert!(world.elapsed() < began + 20 * SECOND);
    });
}

#[test]
fn a_long_publication_reaches_a_distant_site() {
    for round_trip in [40, 1000] {
        for_seeds(0..2, |world| async move {
            let hosts = agents(&world, 4, Config::wan);
            world.site(link(round_trip, 256)).add(&hosts[1..]);
            settle(&world, &hosts).await;
            let sent = hosts[0]
                .run(async |it| it.node.raw("news").publish(Target::others(), noise(LONG)).await);
            let receipt = sent.await.unwrap();
            assert_eq!(receipt.reached.len(), 3, "{receipt:?}");
        });
    }
}
