//! Voters with slow disks and slow links. Each member has a host of its own.

use std::time::Duration;

use mingle::{Cluster, Target};
use mingle_council::Council;
use mingle_test::{Host, Machine, World, for_seeds_exactly};

const SECOND: Duration = Duration::from_secs(1);

type Member = Host<(Cluster, Council)>;

async fn start(machine: Machine) -> anyhow::Result<(Cluster, Council)> {
    let builder = machine.adapt(Cluster::builder(machine.name())).state("/state");
    let node = builder.start_on(machine.transport(7946)?)?;
    while machine.index() > 0 && !node.join(["host-0"]).await.succeeded() {
        tokio::time::sleep(SECOND / 10).await;
    }
    let council = Council::join(&node).await?;
    Ok((node, council))
}

/// Starts three voters, and a fourth member.
async fn founded(world: &World) -> Vec<Member> {
    let hosts = world.hosts(4, start);
    let sees_all = |host: &Member| host.is(|it| it.0.select(&Target::all()).len() == 4);
    world.until("all have joined", || hosts.iter().all(sees_all)).await;
    hosts[3].run(async |it| it.1.create(["host-0", "host-1", "host-2"]).await).await.unwrap();
    hosts
}

async fn slow_voters(asker: &Member) -> Vec<String> {
    let voters = asker.run(async |it| it.1.status().await).await.unwrap().voters;
    voters.into_iter().filter(|it| it.slow_disk.is_some()).map(|it| it.name).collect()
}

#[test]
fn a_slow_disk_is_reported_until_it_recovers_whether_or_not_the_council_writes() {
    for (sync, is_busy) in [(3 * SECOND, true), (3 * SECOND, false), (SECOND / 5, false)] {
        for_seeds_exactly(0..2, |world| async move {
            let hosts = founded(&world).await;
            let slow = hosts.iter().find(|host| host.is(|it| !it.1.local().leads)).unwrap();
            let is_known = || slow.is(|it| it.1.local().slow_disk.is_some());
            assert_eq!(slow_voters(&hosts[3]).await, [""; 0]);
            slow.disk().slow_down(sync).await;
            world.sleep(10 * SECOND).await;
            assert!(!is_known(), "an idle voter does not write");
            if is_busy {
                hosts[3].run(async |it| drop(it.1.lock("x").await.unwrap())).await;
                world.until("its own writes show it", is_known).await;
            }
            for _ in 0..20 {
                assert_eq!(slow_voters(&hosts[3]).await, [slow.name()]);
                world.sleep(SECOND).await;
            }
            slow.disk().mend().await;
            world.until("it notices the recovery unasked", || !is_known()).await;
            assert_eq!(slow_voters(&hosts[3]).await, [""; 0]);
        });
    }
}
