//! Councils in clusters with ephemeral members.

use std::cell::Cell;
use std::error::Error as StdError;
use std::rc::Rc;
use std::time::Duration;

use mingle::Cluster;
use mingle::join::Census;
use mingle::serf::Serf;
use mingle_council::{Council, Error, Problem};
use mingle_test::{Host, World, for_seeds};

const GRACE: Duration = Duration::from_secs(10);

struct Member {
    node: Cluster,
    council: Council,
    _answers_census: Serf,
}

/// Starts seven hosts. Those from the index `first_ephemeral` on are ephemeral when they start.
async fn fleet(world: &World, first_ephemeral: Rc<Cell<usize>>) -> Vec<Host<Member>> {
    let hosts = world.hosts(7, move |host| {
        let is_ephemeral = host.index() >= first_ephemeral.get();
        async move {
            let builder = host.builder().state("/state");
            let builder = if is_ephemeral { builder.ephemeral(GRACE) } else { builder };
            let node = builder.start().await?;
            let (council, serf) = (Council::join(&node).await?, Serf::open(&node));
            Ok::<_, Box<dyn StdError>>(Member { node, council, _answers_census: serf })
        }
    });
    let sees_all = |member: &Member| Census::local(&member.node).live.len() == hosts.len();
    world.until("all members meet", || hosts.iter().all(|host| host.is(sees_all))).await;
    hosts
}

/// Bootstraps a council whose only voter is this host.
async fn create(host: &Host<Member>) -> Result<(), Error> {
    host.run(async |member| member.council.create([member.node.name()]).await).await
}

fn is_rejected(result: &Result<(), Error>) -> bool {
    matches!(result, Err(Error::Member { problem: Problem::Ephemeral, .. }))
}

#[test]
fn only_the_side_with_most_permanent_members_can_bootstrap() {
    // The far side has all ephemeral members, and from none to half of the four permanent ones.
    for near in 2..=4 {
        for partitioned_for in [GRACE, 12 * GRACE] {
            for_seeds(0..1, |world| async move {
                let hosts = fleet(&world, Rc::new(Cell::new(4))).await;
                world.partition(&hosts[..near]).await;
                let is_split = |host: &Host<Member>, side| {
                    host.is(|member| Census::local(&member.node).live.len() == side)
                };
                world
                    .until("both sides notice", || {
                        is_split(&hosts[0], near) && is_split(&hosts[near], hosts.len() - near)
                    })
                    .await;
                world.sleep(partitioned_for - GRACE).await;
                let far = create(&hosts[near]).await;
                assert!(
                    is_rejected(&far) || matches!(far, Err(Error::MembersMissing { .. })),
                    "{far:?}"
                );
                assert_eq!(create(&hosts[0]).await.is_ok(), near > 2);
            });
        }
    }
}

#[test]
fn an_ephemeral_member_neither_becomes_a_voter_nor_stays_one() {
    for_seeds(0..1, |world| async move {
        let first_ephemeral = Rc::new(Cell::new(3));
        let hosts = fleet(&world, Rc::clone(&first_ephemeral)).await;
        assert!(is_rejected(&create(&hosts[3]).await));
        let added = hosts[0].run(async |member| {
            member.council.create(["host-0", "host-1", "host-2"]).await.unwrap();
            member.council.add_voter("host-3").await
        });
        assert!(is_rejected(&added.await));
        world.sleep(GRACE).await;

        for (first, problem) in [(2, Some(Problem::Ephemeral)), (3, None)] {
            first_ephemeral.set(first);
            hosts[2].kill().await;
            hosts[2].restart().await;
            let local = hosts[2].run(async |member| member.council.local()).await;
            assert_eq!((local.votes, &local.problem), (problem.is_none(), &problem));
        }
    });
}
