//! A node that keeps failing stays out of the cluster, and says so.

use mingle::monitoring::RestReason;
use mingle::{Cluster, Config, EventKind, State};
use mingle_test::{Host, World, for_seeds_exactly};

use crate::common::{follow, hosts_see_alive, next_event, simulated, stat};

/// Cuts off the last node until the others have declared it dead, again and again until it rests.
async fn flap_until_it_rests(world: &World, hosts: &[Host<Cluster>]) {
    let (sick, others) = hosts.split_last().unwrap();
    let is_dead = |node: &Cluster| node.member(&sick.name()).unwrap().state == State::Dead;
    let rests = || sick.output().resting().is_some();
    for deaths in 1..=10 {
        for other in others {
            world.cut(other, sick).await;
        }
        world.until("all see it dead", || others.iter().all(|other| other.is(is_dead))).await;
        world.heal().await;
        world.until("it returns or rests", || rests() || hosts_see_alive(hosts, hosts.len())).await;
        if rests() {
            return assert!(deaths > 1, "the first death is forgiven");
        }
    }
    panic!("it never rested");
}

#[test]
fn a_flapping_node_rests_until_it_joins_or_is_needed() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 6, Config::lan()).await;
        flap_until_it_rests(&world, &hosts).await;
        let sick = hosts[5].output();
        let rest = sick.resting().unwrap();
        assert_eq!((rest.reason, rest.needs.as_secs()), (RestReason::Deaths, 60));
        assert_eq!(stat(&hosts[5], "resting").await, 1);
        let why = sick.why(sick.name()).unwrap();
        assert!(
            why.events.iter().any(|event| matches!(event.kind, EventKind::RestBegan(_))),
            "{why:?}"
        );

        let mut events = follow(&sick).await;
        assert!(hosts[5].run(async |node| node.join(["host-0"]).await.succeeded()).await);
        let has_ended = |event: &mingle::Event| matches!(event.kind, EventKind::RestEnded { .. });
        next_event(&mut events, "the rest ends", |event| has_ended(event).then_some(())).await;
        world.until("all see it again", || hosts_see_alive(&hosts, 6)).await;
        assert_eq!(stat(&hosts[5], "resting").await, 0);

        // A guard that is dropped has no lasting effect.
        drop(sick.prevent_rest());
        flap_until_it_rests(&world, &hosts).await;
        let (_needed, began) = (sick.prevent_rest(), world.elapsed());
        world.until("it returns", || sick.resting().is_none() && hosts_see_alive(&hosts, 6)).await;
        assert!(world.elapsed() - began < rest.needs / 2);
    });
}
