//! A client takes locks until the council is full. Only its own member suffers, and the room returns
//! when an operator's revocation has run its course.

use std::time::Duration;

use mingle_council::{Error, Selection};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{any_bystander, claim_victim, make_victim, require_progress};
use crate::member::Member;
use crate::promises::Promise;
use crate::site::Site;
use crate::workloads::ensure;
use crate::{SECOND, recovery};

const PREFIX: &str = "leaked ";
const CONCURRENT: usize = 256;

pub(super) async fn run(site: &Site) {
    let victim = claim_victim(site);
    let name = victim.run().name().to_owned();
    make_victim(site, &name);
    // The first lease must outlast the leak.
    let ttl = 120 * SECOND + 400 * site.plan.topology.round_trip();
    let leaked = victim.call(async move |member| leak(member, ttl).await).await;
    site.world.note(&format!("{name} has leaked {leaked} locks"));
    require_progress(site).await;
    site.checked(Promise::LeakSparesOtherMembers);

    let selection = Selection::member(name).with_prefix(PREFIX);
    let revoke = async move |member: &Member| member.council().revoke_all(&selection).await;
    let revoked = any_bystander(site).call(revoke).await.unwrap();
    assert_eq!(revoked.leases, leaked, "the revocation has missed leases");
    site.is_working.set(false);
    sleep(revoked.expire_within).await;
    site.eventually(async || {
        let status = victim.call(async |member| member.council().status().await).await.unwrap();
        let held = status.held.len();
        ensure!(status.leader.is_some() && held < CONCURRENT, "{held} locks are still held");
        let take = async |member: &Member| member.council().lock(PREFIX).await?.release().await;
        let result = victim.call(take).await;
        ensure!(result.is_ok(), "the room has not returned: {result:?}");
        Ok(())
    })
    .await;
    // Voters keep their last snapshot and their log in memory, which still describe the leak.
    victim.call(use_council).await;
    recovery::after_disruption(site, Duration::ZERO).await;
}

/// Makes over 600 log entries, after which no earlier one is left. Concurrent commands would share one.
async fn use_council(member: &Member) {
    for _ in 0..310 {
        member.council().lock(PREFIX).ttl(60 * SECOND).await.unwrap().release().await.unwrap();
    }
}

/// Returns the number of locks that the member got.
async fn leak(member: &Member, ttl: Duration) -> usize {
    let mut leaked = 0;
    loop {
        let mut requests = JoinSet::new();
        for number in leaked..leaked + CONCURRENT {
            let lock = member.council().lock(format!("{PREFIX}{number}")).ttl(ttl);
            requests.spawn_local(async { lock.await.map(|lock| _ = lock.detach()) });
        }
        let results = requests.join_all().await;
        leaked += results.iter().flatten().count();
        if let Some(error) = results.into_iter().find_map(Result::err) {
            assert_eq!(error, Error::Full, "the leak has ended after {leaked} locks");
            return leaked;
        }
    }
}
