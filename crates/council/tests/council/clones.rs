//! A machine that starts with a copy of a voter's disk.

use std::error::Error;
use std::time::Duration;

use mingle::Cluster;
use mingle_council::Council;
use mingle_test::{Machine, for_seeds};

const SECOND: Duration = Duration::from_secs(1);

async fn start(host: Machine, name: String) -> Result<(Cluster, Council), Box<dyn Error>> {
    let builder = host.adapt(Cluster::builder(name)).state("/state");
    let node = builder.seeds(["host-2"]).start().await?;
    let council = Council::join(&node).await?;
    Ok((node, council))
}

#[test]
fn a_clone_of_the_leader_does_not_disable_the_original() {
    for_seeds(0..8, |world| async move {
        let voters = world.hosts(3, |host| start(host.clone(), host.name()));
        world.sleep(5 * SECOND).await;
        let names = ["host-0", "host-1", "host-2"];
        voters[0].run(async move |(_, council)| council.create(names).await).await.unwrap();
        world.sleep(Duration::from_millis(world.random(2000..3000))).await;
        let leader = voters.iter().find(|host| host.output().1.local().leads).unwrap();
        let name = leader.name();
        let clone = world.hosts(1, move |host| start(host, name.clone())).remove(0);
        for file in leader.disk().files() {
            clone.disk().write(&file, leader.disk().read(&file).unwrap());
        }
        world.sleep(6 * SECOND).await;
        assert!(clone.output().0.conflicting_node().is_some());
        clone.kill().await;
        world.sleep(15 * SECOND).await;
        let status = leader.run(async |(_, council)| council.status().await).await.unwrap();
        assert!(status.voters.iter().all(|voter| voter.problem.is_none()), "{status:?}");
        assert!(status.leader.is_some());
    });
}
