//! The example of a sharded cache, in a simulated world.

#[path = "../../examples/sharded_cache/cache.rs"]
mod cache;

use std::time::Duration;

use mingle::StartError;
use mingle_test::{Host, World};

use self::cache::Cache;

const KEYS: usize = 100;
const ZONES: [&str; 3] = ["east", "west", "north"];
/// The time in which the members notice a change, and hand keys over.
const SETTLING: Duration = Duration::from_secs(20);

fn caches(world: &World, count: usize) -> Vec<Host<Cache>> {
    world.hosts(count, |host| {
        let builder = host.builder().tag("zone", ZONES[host.index() % ZONES.len()]);
        async { Ok::<_, StartError>(Cache::start(&builder.start().await?)) }
    })
}

async fn assert_complete(host: &Host<Cache>, when: &'static str) {
    host.run(async move |cache| {
        for key in (0..KEYS).map(|number| number.to_string()) {
            assert_eq!(cache.get(&key).await, Some(key), "a key is lost {when}");
        }
    })
    .await;
}

#[test]
fn no_key_is_lost_through_a_rolling_restart_a_join_and_the_loss_of_two_zones_in_turn() {
    mingle_test::for_seeds(0..3, |world| async move {
        let hosts = caches(&world, 7);
        hosts[6].kill().await;
        world.sleep(SETTLING).await;
        let filling = hosts[0].run(async |cache| {
            for key in (0..KEYS).map(|number| number.to_string()) {
                assert_eq!(cache.set(&key, &key).await.unwrap().len(), 2);
            }
        });
        filling.await;

        for host in &hosts[..6] {
            assert!(host.run(async |cache| cache.leave().await.unwrap()).await);
            host.restart().await;
            world.sleep(Duration::from_millis(world.random(0..2000))).await;
        }
        world.sleep(SETTLING).await;
        assert_complete(&hosts[0], "after a rolling restart").await;

        hosts[6].restart().await;
        world.sleep(SETTLING).await;
        assert_complete(&hosts[6], "after a join").await;

        for zone in 1..ZONES.len() {
            for host in hosts.iter().skip(zone).step_by(ZONES.len()) {
                host.power_cut().await;
            }
            world.sleep(SETTLING).await;
            assert_complete(&hosts[0], "after the loss of a zone").await;
        }
    });
}
