//! Three servers, and a visitor that is replaced in every round.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Cluster, Target};
use mingle_test::{Host, World};

use crate::program::{Program, RETENTION, SECOND};

pub(crate) const ROUND: Duration = Duration::from_secs(12);
/// One in this many visitors writes to the store and publishes a retained message.
pub(crate) const WRITER_EVERY: usize = 17;
/// One in this many visitors is not ephemeral.
pub(crate) const PERMANENT_EVERY: usize = 7;
pub(crate) const RESTART_EVERY: usize = 50;
pub(crate) const SERVERS: usize = 3;
/// There is only one, because the heartbeats of more would take most of the CPU time.
pub(crate) const VOTER: usize = 0;
const RESTARTED: usize = 2;

/// Runs the rounds, and waits until the last visitor is forgotten. Returns the servers.
pub(crate) async fn run(world: &World, rounds: usize) -> Vec<Host<Program>> {
    let servers = world.hosts(SERVERS, |host| {
        let builder = host.adapt(Cluster::builder(host.name()));
        Program::start(builder.tag("role", "server").state("/state"), true)
    });
    for server in &servers {
        wait_for_join(world, server).await;
    }
    let voters = [servers[VOTER].name()];
    servers[VOTER].run(async move |it| it.council.create(voters).await).await.unwrap();

    let number = Rc::new(Cell::new(0));
    let (visitor, mut next) = (visitor(world, Rc::clone(&number)), world.elapsed());
    for round in 0..rounds {
        number.set(round);
        visitor.restart().await;
        wait_for_join(world, &visitor).await;
        for host in [&visitor, &servers[round / 2 % SERVERS]] {
            let name = format!("{}-task-{round:05}", host.name());
            host.run(async move |it| it.work(&name).await).await.unwrap();
        }
        stop(&visitor, round).await;
        if round % RESTART_EVERY == RESTART_EVERY / 2 {
            stop(&servers[RESTARTED], round).await;
            servers[RESTARTED].restart().await;
            wait_for_join(world, &servers[RESTARTED]).await;
        }
        next += ROUND;
        world.sleep(next.saturating_sub(world.elapsed())).await;
    }
    world.sleep(4 * RETENTION).await;
    servers
}

/// Each visitor has a new name and a new port.
fn visitor(world: &World, number: Rc<Cell<usize>>) -> Host<Program> {
    let mut hosts = world.hosts(1, move |host| {
        let number = number.get();
        let builder = host.adapt(Cluster::builder(format!("visitor-{number:05}")));
        let mut builder = builder.bind(format!("0.0.0.0:{}", 10_000 + number));
        if !number.is_multiple_of(PERMANENT_EVERY) {
            builder = builder.ephemeral(10 * SECOND);
        }
        Program::start(builder, number.is_multiple_of(WRITER_EVERY))
    });
    hosts.remove(0)
}

async fn wait_for_join(world: &World, host: &Host<Program>) {
    let sees_servers =
        |it: &Program| it.node.select(&Target::tag("role", "server")).len() == SERVERS;
    world.until("a host has joined", || host.is(sees_servers)).await;
}

async fn stop(host: &Host<Program>, round: usize) {
    match round % 3 {
        0 => host.kill().await,
        1 => host.power_cut().await,
        _ => {
            drop(host.run(async |it| it.node.shutdown(5 * SECOND).await).await);
            host.kill().await;
        }
    }
}
