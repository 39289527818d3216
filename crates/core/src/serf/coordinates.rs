//! Round-trip times between any two members.
//!
//! Coordinates travel in acks only while Serf agents are members. Otherwise a node computes them on demand from
//! the measurements of some members, so they cost nothing until a caller needs them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mingle_serf_core::Coordinate;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Serf;
use super::wire::Measured;
use crate::cluster::Cluster;
use crate::history::member::Member;
use crate::host;
use crate::messaging::{Answer, Requests, Target};

/// The most other members that are asked, and the most times that each of them reports.
const LANDMARKS: usize = 32;
const MAX_REPORTED: usize = 4096;
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// The time for which a result stays. Only coordinates of the same survey can be compared.
const LIFETIME: Duration = Duration::from_secs(10);

type Coordinates = Arc<BTreeMap<String, Coordinate>>;

/// The result of the last survey, and its time.
#[derive(Default)]
pub(super) struct Survey(Mutex<Option<(Coordinates, Instant)>>);

/// The result of [`Serf::rtt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rtt {
    /// The round-trip time.
    pub time: Duration,
    /// `true` if one of the two members has measured it, and `false` for the distance of their coordinates.
    pub is_measured: bool,
}

impl Serf {
    /// Returns the round-trip time between two members, or `None` if too little has been measured so far.
    pub async fn rtt(&self, one: &str, other: &str) -> Option<Rtt> {
        let cluster = &self.0.core.cluster;
        if one == other {
            return cluster.member(one).map(|_| Rtt { time: Duration::ZERO, is_measured: true });
        }
        for (from, to) in [(one, other), (other, one)] {
            let within = TIME_LIMIT.max(cluster.allowance([from]));
            let answer = cluster.request(from, &Measured(Some(to.to_owned()))).within(within).await;
            if let Some((_, time)) = answer.ok().and_then(|mut times| times.pop()) {
                return Some(Rtt { time, is_measured: true });
            }
        }
        let all = self.coordinates().await;
        Some(Rtt { time: all.get(one)?.distance(all.get(other)?), is_measured: false })
    }

    /// Returns the coordinates of the members by name. One that has just joined may lack them.
    pub async fn coordinates(&self) -> Arc<BTreeMap<String, Coordinate>> {
        let cluster = &self.0.core.cluster;
        if let Some(Some(all)) = cluster
            .serf()
            .call_with_node(&cluster.node, |serf, _, node| serf.coordinates(node))
            .await
        {
            return Arc::new(all);
        }
        let mut last = self.0.core.survey.0.lock().await;
        match &*last {
            Some((all, at)) if at.elapsed() < LIFETIME && !all.is_empty() => Arc::clone(all),
            _ => Arc::clone(&last.insert((Arc::new(survey(cluster).await), Instant::now())).0),
        }
    }
}

async fn survey(cluster: &Cluster) -> BTreeMap<String, Coordinate> {
    let members = cluster.select(&Target::all());
    let able = Vec::from_iter(members.iter().filter(|it| it.versions().dialect() > Some(1)));
    let spread = able.iter().step_by(able.len().div_ceil(LANDMARKS).max(1)).map(|it| it.name());
    let within = TIME_LIMIT.max(cluster.allowance(spread.clone()));
    let landmarks = Target::members(spread.chain([cluster.name()]));
    let mut answers = cluster.request_all(landmarks, &Measured(None)).stall_timeout(within);
    let place = |name: &str| members.binary_search_by(|it| it.name().cmp(name)).ok();
    let mut measured = Vec::new();
    while let Some(Answer { member, result }) = answers.next().await {
        let times = result.into_iter().flatten().take(MAX_REPORTED);
        measured
            .extend(times.filter_map(|(name, time)| Some((place(&member)?, place(&name)?, time))));
    }
    // With the same order, successive surveys give similar coordinates.
    measured.sort_unstable_by_key(|&(from, to, _)| (to, from));
    let count = members.len();
    let fitted = host::blocking(move || Coordinate::fit(count, &measured)).await;
    let named = members.iter().zip(fitted.unwrap_or_default());
    named.filter_map(|(member, it)| Some((member.name().to_owned(), it?))).collect()
}

/// Reports this node's measurements until it stops.
pub(super) async fn answer(cluster: Cluster, mut requests: Requests<Measured>) {
    while let Some(call) = requests.next().await {
        let members = match &call.0 {
            Some(name) => Vec::from_iter(cluster.member(name)),
            None => cluster.members(),
        };
        let time = |it: &Arc<Member>| {
            Some((it.name().to_owned(), it.rtt().filter(|_| it.state.is_live())?))
        };
        let _ = call.respond(&members.iter().filter_map(time).take(MAX_REPORTED).collect());
        tokio::task::coop::consume_budget().await;
    }
}
