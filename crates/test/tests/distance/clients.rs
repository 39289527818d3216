//! Clients that are far from the council.

use mingle::Config;
use mingle_council::Error;
use mingle_test::for_seeds;
use tokio::time::timeout;

use crate::fleet::{SECOND, acquire, agents, bootstrap, keep, link, noise, saturate, settle};

fn locks_right_after_joining(profile: fn() -> Config) {
    for round_trip in [300, 1000] {
        for_seeds(0..1, |world| async move {
            let voters = agents(&world, 3, profile);
            bootstrap(&world, &voters).await;
            let far = agents(&world, 1, profile);
            world.site(link(round_trip, 4000)).add(&far);
            keep(&far[0], acquire(&far[0], "job").await).await;

            let near = voters[0].run(async |it| it.council.lock("job").no_wait().await).await;
            let (lock, ()) = tokio::join!(acquire(&far[0], "job"), keep(&voters[0], near.unwrap()));
            keep(&far[0], lock).await;
        });
    }
}

#[test]
fn a_distant_newcomer_acquires_keeps_and_awaits_locks_with_the_lan_profile() {
    locks_right_after_joining(Config::lan);
}

#[test]
fn a_distant_newcomer_acquires_keeps_and_awaits_locks_with_the_wan_profile() {
    locks_right_after_joining(Config::wan);
}

fn survives_saturation(round_trip: u32) {
    for (kbit, from, to) in [(256, 0, 4), (256, 4, 0), (4000, 0, 4), (4000, 4, 0)] {
        for_seeds(0..1, |world| async move {
            let hosts = agents(&world, 5, Config::wan);
            let edge = world.site(link(round_trip, kbit));
            edge.add(&hosts[3..]);
            bootstrap(&world, &hosts).await;
            let early = acquire(&hosts[3], "early").await;
            saturate(&hosts[from], &hosts[to]).await;
            world.sleep(10 * SECOND).await;
            let late = acquire(&hosts[4], "late").await;
            tokio::join!(keep(&hosts[3], early), keep(&hosts[4], late));
            assert!(edge.bytes_sent().max(edge.bytes_received()) > kbit * 125 * 30);
            assert!(hosts.iter().all(|host| host.is(|it| it.deaths.get() == 0)));
        });
    }
}

#[test]
fn a_saturated_short_link_costs_no_lock_and_no_member() {
    survives_saturation(40);
}

#[test]
fn a_saturated_long_link_costs_no_lock_and_no_member() {
    survives_saturation(1000);
}

/// Senders that use BBR keep a short queue so full that it drops this share of all packets.
#[test]
fn a_lock_survives_heavy_loss_on_a_long_link() {
    for_seeds(5..8, |world| async move {
        let hosts = agents(&world, 4, Config::wan);
        let edge = world.site(link(1000, 512));
        edge.add(&hosts[3..]);
        bootstrap(&world, &hosts).await;
        let lock = acquire(&hosts[3], "job").await;
        edge.set_uplink(link(2000, 512).loss(0.25));
        let loss = hosts[3].run(async move |_| timeout(120 * SECOND, lock.lost()).await.ok());
        assert_eq!(loss.await, None);
    });
}

#[test]
fn a_quorum_error_does_not_name_a_distant_voter_that_works() {
    for_seeds(0..1, |world| async move {
        let hosts = agents(&world, 4, Config::wan);
        world.site(link(1000, 512)).add(&hosts[3..]);
        bootstrap(&world, &hosts).await;
        hosts[1].kill().await;
        hosts[2].kill().await;
        world.until("both are dead", || hosts[3].is(|it| it.deaths.get() == 2)).await;
        let error = hosts[3].run(async |it| it.council.lock("job").await.unwrap_err()).await;
        assert_eq!(error, Error::NoMajority { missing: vec![hosts[1].name(), hosts[2].name()] });
    });
}

#[test]
fn renewals_do_not_queue_behind_long_requests_to_the_leader() {
    for_seeds(0..2, |world| async move {
        let hosts = agents(&world, 2, Config::wan);
        world.site(link(40, 256)).add(&hosts[1..]);
        settle(&world, &hosts).await;
        hosts[1].run(async |it| it.council.create(["host-0"]).await).await.unwrap();
        let lock = acquire(&hosts[1], "job").await;
        let echo = hosts[1].run(async |it| {
            it.node.raw("echo").request("host-0", noise(1 << 20)).within(200 * SECOND).await
        });
        keep(&hosts[1], lock).await;
        echo.await.unwrap();
    });
}

#[test]
fn a_slow_council_has_not_lost_quorum_but_an_unreachable_one_has() {
    for_seeds(0..2, |world| async move {
        let hosts = agents(&world, 4, Config::wan);
        let edge = world.site(link(4000, 4000));
        edge.add(&hosts[3..]);
        bootstrap(&world, &hosts).await;
        world.sleep(60 * SECOND).await;
        let error =
            || hosts[3].run(async |it| it.council.lock("job").ttl(5 * SECOND).await.unwrap_err());
        assert_eq!(error().await, Error::TimedOut);
        assert!(!hosts[3].run(async |it| it.council.local().has_missed_majority).await);

        edge.set_uplink(link(600, 4000));
        keep(&hosts[3], acquire(&hosts[3], "other").await).await;
        world.partition(&hosts[3..]).await;
        assert!(matches!(error().await, Error::NoMajority { missing } if missing.len() == 3));
    });
}

#[test]
fn a_partitioned_client_on_a_lan_fails_within_a_second() {
    for_seeds(0..3, |world| async move {
        let hosts = agents(&world, 4, Config::lan);
        bootstrap(&world, &hosts).await;
        keep(&hosts[3], acquire(&hosts[3], "job").await).await;
        world.partition(&hosts[3..]).await;
        let began = world.elapsed();
        let error = hosts[3].run(async |it| it.council.lock("job").await.unwrap_err()).await;
        assert!(matches!(error, Error::NoMajority { .. }), "{error}");
        assert!(world.elapsed() < began + SECOND);
    });
}
