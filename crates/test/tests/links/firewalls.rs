//! A member accepts no connections at all, although it can open them.

use mingle_test::{Cut, for_seeds};

use crate::fleet::{PROMPT, SECOND, add, bootstrap, is_held, leader, lock, prompt, start};

#[test]
fn a_leader_that_accepts_no_connections_hands_over() {
    for_seeds(0..6, |world| async move {
        let adapt =
            [|it| it, |it: mingle::Builder| it.relays(false)][usize::from(world.seed() % 2 == 1)];
        let mut hosts = start(&world, 5, adapt).await;
        bootstrap(&world, &mut hosts, 3).await;
        let mut locks = Vec::new();
        for host in &hosts[..4] {
            locks.push(lock(host).await.unwrap());
        }
        // The voters keep their connections. Only the last host needs a new one.
        world.sleep(40 * SECOND).await;
        let _outage = world.outage(&hosts[1..], [&hosts[0]], Cut::Connections);
        let began = world.elapsed();
        drop(lock(&hosts[4]).await.unwrap());
        // A holder that restarts must renew within four fifths of the default TTL.
        assert!(world.elapsed() - began < 8 * SECOND, "it took {:?}", world.elapsed() - began);
        let successor = leader(&hosts);
        assert_ne!(successor, Some(0));

        world.sleep(30 * SECOND).await;
        assert_eq!(leader(&hosts), successor);
        for (host, held) in hosts.iter().zip(locks) {
            assert!(is_held(host, held).await);
            drop(prompt("a lock", lock(host)).await.unwrap());
        }
    });
}

#[test]
fn the_status_does_not_wait_for_such_a_leader() {
    for_seeds(0..3, |world| async move {
        let mut hosts = start(&world, 4, |it| it).await;
        bootstrap(&world, &mut hosts, 3).await;
        // The lock keeps a connection open, on which the leader still responds to a greeting.
        let _held = lock(&hosts[3]).await.unwrap();
        let _outage = world.outage(&hosts[1..], [&hosts[0]], Cut::Connections);
        let status = prompt("the status", hosts[3].run(async |it| it.council.status().await)).await;
        let failing = status.unwrap().voters.into_iter().filter(|it| it.problem.is_some());
        assert_eq!(Vec::from_iter(failing.map(|it| it.name)), [hosts[0].name()]);
    });
}

#[test]
fn a_new_member_does_not_wait_for_the_state_of_such_a_member() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 3, |it| it).await;
        hosts[1].run(async |it| it.state.set("ready", "yes").unwrap()).await;
        let new = add(&world, 1, |it| it);
        let _outage = world.outage(hosts.iter().chain(&new), [&hosts[2]], Cut::Connections);
        let began = world.elapsed();
        new[0].run(async |it| it.state.caught_up().await).await;
        assert!(world.elapsed() - began <= PROMPT, "{:?}", world.elapsed() - began);
        assert_eq!(new[0].output().state.behind(), ["host-2"]);
        assert!(new[0].output().state.get("host-1", "ready").is_some());
    });
}
