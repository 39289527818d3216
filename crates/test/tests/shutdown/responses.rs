//! Requests that are in progress during a shutdown.

use std::time::Duration;

use mingle::messaging::Raw;
use mingle::shutdown::Unfinished;
use mingle::{Cluster, Config, State, Target};
use mingle_test::for_seeds;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use crate::fleet::{LIMIT, MS, Program, SECOND, Server, noise, shut_down, slow_down, start, state};

async fn serve(host: &Server, delay: Duration, length: usize) {
    host.run(async move |it| {
        let mut calls = it.node.raw("job").requests();
        spawn_local(async move {
            while let Some(call) = calls.next().await {
                spawn_local(async move {
                    sleep(delay).await;
                    let _ = call.respond(&Raw(noise(length).into()));
                });
            }
        });
    })
    .await;
}

#[test]
fn a_response_arrives_or_is_reported() {
    let cut_off = || Unfinished::Responses { members: vec!["host-0".into()] };
    for (delay, length, expected) in [
        // The first response fits into the buffer of the socket.
        (MS, 250_000, vec![]),
        (3 * SECOND, 600_000, vec![]),
        (MS, 4_000_000, vec![cut_off()]),
        (60 * SECOND, 1, vec![Unfinished::Requests { count: 1 }, cut_off()]),
    ] {
        for_seeds(0..2, |world| {
            let expected = expected.clone();
            async move {
                let hosts = start(&world, 2, Config::wan).await;
                slow_down(&world, &hosts[1..]);
                serve(&hosts[1], delay, length).await;
                let request =
                    hosts[0].run(async |it| it.node.raw("job").request("host-1", "").await);
                let end = async {
                    world.sleep(400 * MS).await;
                    shut_down(&hosts[1], LIMIT).await.0
                };
                let (response, report) = tokio::join!(request, end);
                assert_eq!(report.unfinished, expected);
                assert_eq!(response.is_ok(), report.is_complete());
            }
        });
    }
}

#[test]
fn a_caller_that_is_gone_for_good_does_not_delay_a_shutdown() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 4, Config::lan).await;
        serve(&hosts[0], MS, 1).await;
        hosts[3].run(async |it| it.node.raw("job").request("host-0", "").await).await.unwrap();
        hosts[3].power_cut().await;
        world.until("it is dead", || state(&hosts[0], &hosts[3]) == State::Dead).await;
        hosts[0].run(async |it| it.node.forget("host-3").await).await.unwrap();
        let (report, time) = shut_down(&hosts[0], LIMIT).await;
        assert_eq!(report.unfinished, []);
        assert!(time < SECOND, "it took {time:?}");
    });
}

#[test]
fn a_caller_that_has_moved_does_not_delay_a_shutdown() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 4, Config::lan).await;
        serve(&hosts[0], MS, 1).await;
        hosts[3].run(async |it| it.node.raw("job").request("host-0", "").await).await.unwrap();
        hosts[3].power_cut().await;
        let moved = world.hosts(1, async |host| {
            host.adapt(Cluster::builder("host-3")).seeds(["host-0"]).start().await
        });
        let address = || hosts[0].output().node.member("host-3").unwrap().address();
        world.until("it has moved", || address() == moved[0].address()).await;
        let (report, time) = shut_down(&hosts[0], LIMIT).await;
        assert_eq!(report.unfinished, []);
        assert!(time < SECOND, "it took {time:?}");
    });
}

#[test]
fn no_request_to_a_group_fails_while_its_members_depart() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 4, Config::lan).await;
        for host in &hosts[1..] {
            serve(host, 500 * MS, 100).await;
        }
        let load = async |it: &Program| {
            let mut requests = JoinSet::new();
            for _ in 0..1000 {
                requests.spawn(it.node.raw("job").request(Target::others(), "").into_future());
                sleep(3 * MS).await;
            }
            requests.join_all().await.into_iter().find_map(Result::err)
        };
        let depart = async {
            world.sleep(SECOND).await;
            assert_eq!(shut_down(&hosts[1], LIMIT).await.0.unfinished, []);
            assert_eq!(
                hosts[2].run(async |it| it.node.leave().await).await.unwrap().unfinished,
                []
            );
            hosts[2].power_cut().await;
        };
        assert_eq!(tokio::join!(hosts[0].run(load), depart).0, None);
    });
}
