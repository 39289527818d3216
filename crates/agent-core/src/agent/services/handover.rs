//! Carries registrations across a restart that loses the state directory, as the replacement of a pod does.
//!
//! The stopping agent deposits them with a few members, and its successor collects them. The catalogue
//! cannot carry them, because it has no definitions of checks, which may contain secrets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mingle::messaging::{CodecRequest, OnlyPostcard};
use mingle::placement::{Candidate, Placement};
use mingle::{Cluster, State};
use mingle_services::{MAX_RESTART, Services};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

use super::saved::Parcel;
use super::{Offers, TARGET};
use crate::agent::Agent;
use crate::output;

/// Asks a member to keep the sender's [`Parcel`] for this time.
#[derive(Serialize, Deserialize)]
struct Deposit(String, Duration);

impl CodecRequest for Deposit {
    const NAME: &'static str = "mingle/services/deposit";
    /// `false` if there is no room.
    type Response = bool;
    type Codec = OnlyPostcard;
}

/// Asks for the parcel of the sender's predecessor.
#[derive(Serialize, Deserialize)]
struct Collect;

impl CodecRequest for Collect {
    const NAME: &'static str = "mingle/services/collect";
    /// The age of the parcel, and the parcel.
    type Response = Option<(Duration, String)>;
    type Codec = OnlyPostcard;
}

/// The first dialect in which agents keep parcels.
const DIALECT: u8 = 5;
/// The members that get a parcel. Twice as many are asked for it, because others may have joined since.
const KEEPERS: usize = 5;
/// The most bytes in the parcels that one agent keeps.
const MAX_KEPT: usize = 16 << 20;
const WITHIN: Duration = Duration::from_secs(2);
/// The time for which a successor repeats its question. It can't know whether it has met all members:
/// the first one may be a newcomer too.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

impl Agent {
    /// Asks all members to keep this agent's instances for a while, and deposits its registrations.
    pub async fn announce_restart(&self, grace: Duration) {
        // Clients may have registered services during the search for a parcel, so let it end.
        let end = Instant::now() + PATIENCE + WITHIN;
        while self.offers.awaits_handover() && has_company(&self.cluster) && Instant::now() < end {
            sleep(PAUSE).await;
        }
        // The deposit and the deadline of the predecessor still count.
        if self.offers.awaits_handover() {
            return;
        }
        let (cluster, services) = (&self.cluster, &self.catalogue.services);
        if let Err(error) = services.announce_restart(grace) {
            return warn!(target: TARGET, %error, "can't announce the restart, so the services end with this agent");
        }
        // The members count from the arrival of the tag, which may be later.
        let deposit = &Deposit(output::json_line(&self.offers.hand_over()), grace + 2 * WITHIN);
        let keepers = keepers(cluster, KEEPERS);
        let send = async |name: &String| cluster.request(&**name, deposit).within(WITHIN).await;
        let announced = timeout(WITHIN, services.announced());
        let (_, kept) = tokio::join!(announced, join_all(keepers.iter().map(send)));
        if kept.contains(&Ok(true)) {
            info!(target: TARGET, seconds = grace.as_secs(), "announced a restart");
        } else {
            warn!(target: TARGET, "announced a restart, but no other agent keeps the registrations, so only the state directory has them");
        }
    }
}

/// Returns the other members that rank highest for this agent's name.
fn keepers(cluster: &Cluster, count: usize) -> Vec<String> {
    let mut members = cluster.members();
    members.retain(|it| it.state == State::Alive && !it.is_leaving());
    members.retain(|it| it.name() != cluster.name() && it.versions().dialect() >= Some(DIALECT));
    let candidates = members.iter().map(|it| Candidate::new(it.name(), it.name()));
    let placement = Placement::new(candidates);
    placement.owners(cluster.name(), count).into_iter().map(ToString::to_string).collect()
}

/// Takes back the registrations of this agent's predecessor, once the agent has met its cluster.
pub async fn collect(cluster: Cluster, offers: Arc<Offers>) {
    if !offers.awaits_handover() {
        return;
    }
    let mut events = cluster.events();
    while !has_company(&cluster) {
        if events.next().await.is_none() {
            return;
        }
    }
    drop(events);
    // The members of a join appear one by one, and the first may have an older parcel.
    cluster.first_contact().await;
    let text = find(&cluster).await;
    let parcel = text.and_then(|text| {
        let unreadable = |error: &_| warn!(target: TARGET, %error, "the registrations from before the restart are unreadable; repeat them");
        serde_json::from_str::<Parcel>(&text).inspect_err(unreadable).ok()
    });
    offers.take_over(parcel).await;
}

pub(in crate::agent) fn has_company(cluster: &Cluster) -> bool {
    cluster.members().iter().any(|it| it.state.is_live() && it.name() != cluster.name())
}

/// Returns the newest parcel. A member may still have one from an earlier restart.
async fn find(cluster: &Cluster) -> Option<String> {
    let ask = async |name: &String| cluster.request(&**name, &Collect).within(WITHIN).await;
    let end = Instant::now() + PATIENCE;
    loop {
        let responses = join_all(keepers(cluster, 2 * KEEPERS).iter().map(ask)).await;
        let newest = responses.into_iter().flatten().flatten().min();
        if newest.is_some() || Instant::now() >= end {
            return newest.map(|(_, parcel)| parcel);
        }
        sleep(PAUSE).await;
    }
}

struct Kept {
    parcel: String,
    since: Instant,
    until: Instant,
}

/// Keeps the parcels of other agents until the node stops.
pub fn keep(cluster: &Cluster, services: Services) -> impl Future<Output = ()> + use<> {
    let (mut deposits, mut collections) =
        (cluster.requests::<Deposit>(), cluster.requests::<Collect>());
    async move {
        let mut kept = BTreeMap::<String, Kept>::new();
        loop {
            let expiry = kept.values().map(|it| it.until).min();
            // A response fails if the member has given up.
            tokio::select! {
                call = deposits.next() => {
                    let Some(call) = call else { return };
                    kept.remove(call.from());
                    let fits = kept.values().map(|it| it.parcel.len()).sum::<usize>() + call.0.len() <= MAX_KEPT;
                    if fits {
                        let (parcel, since) = (call.0.clone(), Instant::now());
                        let until = since + call.1.min(MAX_RESTART + 2 * WITHIN);
                        kept.insert(call.from().to_owned(), Kept { parcel, since, until });
                    }
                    let _ = call.respond(&fits);
                }
                Some(call) = collections.next() => {
                    // Once a successor has taken over, it may have removed some of the services.
                    let found = kept.get(call.from()).filter(|_| services.is_restarting(call.from()));
                    let found = found.map(|it| (it.since.elapsed(), it.parcel.clone()));
                    let _ = call.respond(&found);
                }
                () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {
                    kept.retain(|_, it| it.until > Instant::now());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mingle::StartError;
    use mingle_test::{Host, Machine, for_seeds};

    use super::*;

    type Node = (Cluster, Services);

    async fn start(machine: Machine) -> Result<Node, StartError> {
        let cluster = machine.adapt(Cluster::builder(machine.name())).start().await?;
        let services = Services::open(&cluster);
        tokio::spawn(keep(&cluster, services.clone()));
        Ok((cluster, services))
    }

    async fn join(from: &Host<Node>, to: &Host<Node>) {
        let to = to.address();
        assert!(from.run(async move |it| it.0.join([to]).await).await.succeeded());
    }

    #[test]
    fn a_successor_finds_its_parcel_if_it_first_meets_only_a_newcomer() {
        for_seeds(0..5, |world| async move {
            let (hosts, grace) = (world.hosts(3, start), Duration::from_secs(120));
            let [keeper, agent, newcomer] = &hosts[..] else { unreachable!() };
            join(agent, keeper).await;
            let stop = agent.run(async move |it| {
                it.1.announce_restart(grace).unwrap();
                it.1.announced().await.unwrap();
                let deposit = Deposit("parcel".to_owned(), grace);
                assert_eq!(it.0.request("host-0", &deposit).await, Ok(true));
                it.0.leave().await.unwrap();
            });
            stop.await;
            agent.restart().await;
            agent.run(async |it| it.1.announce_restart(Duration::ZERO).unwrap()).await;
            join(agent, newcomer).await;
            let (found, ()) = tokio::join!(agent.run(async |it| find(&it.0).await), async {
                world.sleep(Duration::from_secs(1)).await;
                join(newcomer, keeper).await;
            });
            assert_eq!(found.as_deref(), Some("parcel"));
        });
    }
}
