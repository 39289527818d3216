//! Requests and events during outages of the network.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mingle::serf::{Incoming, Serf};
use mingle::{Answer, CallError, Item, NotSent, Request, StartError, Target};
use mingle_test::{Host, World, for_seeds_exactly};
use serde::{Deserialize, Serialize};

use crate::common::{patient, simulated};

#[derive(Serialize, Deserialize)]
struct Hello;

impl Request for Hello {
    const NAME: &'static str = "hello";
    type Response = ();
}

#[test]
fn a_request_to_very_many_members_keeps_no_sessions_and_silent_ones_barely_delay_it() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 120, patient()).await;
        world.sleep(Duration::from_secs(5)).await;
        let reached = || {
            hosts[0].run(async |node| {
                let (mut answers, mut reached) = (node.request_all(Target::others(), &Hello), 0);
                while let Some(Answer { result, .. }) = answers.next().await {
                    let Err(CallError::NotSent { why, .. }) = result else { continue };
                    reached += usize::from(matches!(why, NotSent::NoSubscriber { .. }));
                }
                reached
            })
        };
        let at_rest = hosts[0].tasks();
        assert_eq!(reached().await, 119);
        world.sleep(Duration::from_secs(1)).await;
        assert!(
            hosts[0].tasks() < at_rest + 10,
            "{} tasks, and {at_rest} before",
            hosts[0].tasks()
        );

        // Members are asked in the order of their names, so these fill the first window.
        world.partition(hosts[1..].iter().filter(|host| *host.name() < *"host-9")).await;
        assert_eq!(reached().await, 11);
    });
}

#[test]
fn new_requests_pass_a_stalled_session_whose_own_requests_still_end() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = simulated(&world, 2, patient()).await;
        let arrives = |seconds| {
            hosts[0].run(async move |node| {
                let call = node.request("host-1", &Hello).within(Duration::from_secs(seconds));
                matches!(
                    call.await,
                    Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. })
                )
            })
        };
        assert!(arrives(1).await);
        world.partition(&hosts[..1]).await;
        let (stuck, began) = (arrives(600), world.elapsed());
        // TCP retries after 25.4 s, and then after 51 s.
        world.sleep(Duration::from_secs(26)).await;
        world.heal().await;
        while !arrives(1).await {}
        assert!(world.elapsed() - began < Duration::from_secs(30), "{:?}", world.elapsed() - began);
        assert!(stuck.await);
        assert!(world.elapsed() - began > Duration::from_secs(50));
    });
}

/// Starts hosts with state folders. Returns them with the number of events that all of them have run.
async fn listeners(world: &World, count: usize) -> (Vec<Host<Serf>>, Rc<Cell<u8>>) {
    let runs = Rc::new(Cell::new(0));
    let counter = Rc::clone(&runs);
    let hosts = world.hosts(count, move |host| {
        let counter = Rc::clone(&counter);
        async move {
            let serf = Serf::open(&host.builder().state("/state").start().await?);
            let mut events = serf.listen();
            tokio::task::spawn_local(async move {
                while let Some(item) = events.next().await {
                    let is_run = matches!(item, Item::Item(Incoming::Event(_)));
                    counter.update(|runs| runs + u8::from(is_run));
                }
            });
            Ok::<_, StartError>(serf)
        }
    });
    world.sleep(Duration::from_secs(2)).await;
    (hosts, runs)
}

#[test]
fn a_confirmed_event_runs_although_its_sender_restarts_while_it_waits_for_a_slow_disk() {
    for_seeds_exactly(0..3, |world| async move {
        let (hosts, runs) = listeners(&world, 3).await;
        hosts[2].disk().slow_down(Duration::from_secs(3)).await;
        for sender in &hosts[..2] {
            let receipt = sender.run(async |serf| serf.event("x", "").await).await.unwrap();
            assert_eq!(receipt.reached.len(), 3);
            world.sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(runs.get(), 4);
        hosts[1].restart().await;
        world.until("the slow host has run both events", || runs.get() == 6).await;
    });
}

#[test]
fn an_event_whose_confirmation_is_lost_does_not_run_again_after_a_power_cut() {
    for_seeds_exactly(0..10, |world| async move {
        let (hosts, runs) = listeners(&world, 2).await;
        let _ = hosts[0].run(async |serf| serf.event("first", "").await).await.unwrap();
        world.until("both have run the first event", || runs.get() == 2).await;
        world.cut(&hosts[1], &hosts[0]).await;
        let sending = hosts[0].run(async |serf| serf.event("second", "").await);
        world.until("both have run the second event", || runs.get() == 4).await;
        hosts[1].power_cut().await;
        world.heal().await;
        hosts[1].restart().await;
        assert_eq!(sending.await.unwrap().reached.len(), 2);
        world.sleep(Duration::from_secs(5)).await;
        assert_eq!(runs.get(), 4);
    });
}

#[test]
fn a_flush_releases_the_events_that_wait_because_of_a_failing_disk() {
    for_seeds_exactly(0..3, |world| async move {
        let (hosts, runs) = listeners(&world, 3).await;
        hosts[1].disk().fail().await;
        hosts[2].pause().await;
        let _sending = hosts[0].run(async |serf| serf.event("slow", "").await);
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(runs.get(), 1);
        let _flushing = hosts[1].run(async |serf| serf.flush().await);
        world.sleep(Duration::from_millis(200)).await;
        assert_eq!(runs.get(), 2);
    });
}

#[test]
fn a_member_with_a_failing_disk_runs_events_promptly_and_still_only_once() {
    for_seeds_exactly(0..5, |world| async move {
        let (hosts, runs) = listeners(&world, 2).await;
        hosts[1].disk().fail().await;
        let _ = hosts[0].run(async |serf| serf.event("first", "").await).await.unwrap();
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(runs.get(), 2);
        world.cut(&hosts[1], &hosts[0]).await;
        let sending = hosts[0].run(async |serf| serf.event("second", "").await);
        world.sleep(Duration::from_secs(1)).await;
        hosts[1].power_cut().await;
        hosts[1].disk().mend().await;
        world.heal().await;
        hosts[1].restart().await;
        assert_eq!(sending.await.unwrap().reached.len(), 2);
        world.sleep(Duration::from_secs(5)).await;
        assert_eq!(runs.get(), 4);
    });
}
