//! Round-trip times and direct ways between members.

use std::collections::BTreeSet;
use std::time::Duration;

use mingle::join::Census;
use mingle::serf::{Coordinate, Rtt};
use mingle::{Answer, CallError, NotSent, Target};

use super::{Agent, members};
use crate::api::network::{CoordinateView, CoordinatesView, ReachabilityView, RttView};
use crate::api::{MissingMember, SKIPPED};
use crate::error::{Code, Error};

/// The shortest time that each member has to answer a test.
pub(crate) const TEST_TIME: Duration = Duration::from_secs(5);

/// Returns the round-trip time between a member and another one, or this agent.
pub async fn rtt(agent: &Agent, member: String, other: Option<String>) -> Result<RttView, Error> {
    let other = other.unwrap_or_else(|| agent.cluster.name().to_owned());
    for name in [&member, &other] {
        if !members::find(&agent.cluster, name)?.state.is_live() {
            return Err(Error::new(
                Code::Conflict,
                format!("{name:?} is not alive; see \"mingle why\""),
            ));
        }
    }
    let Rtt { time, is_measured, .. } =
        agent.messages.serf.rtt(&member, &other).await.ok_or_else(|| {
            Error::new(
                Code::Conflict,
                "too few probes have reached these members so far; try again in a minute",
            )
        })?;
    Ok(RttView { member, other, rtt_ms: time.as_secs_f64() * 1e3, measured: is_measured })
}

pub async fn coordinates(agent: &Agent) -> CoordinatesView {
    let view = |(name, it): (&String, &Coordinate)| {
        let Coordinate { vector, height, adjustment, error, .. } = *it;
        (name.clone(), CoordinateView { vector: vector.into(), height, adjustment, error })
    };
    CoordinatesView {
        coordinates: agent.messages.serf.coordinates().await.iter().map(view).collect(),
    }
}

pub async fn reachability(agent: &Agent) -> Result<ReachabilityView, Error> {
    let (census, mut view) = (Census::take(&agent.cluster).await?, ReachabilityView::default());
    let permanent: BTreeSet<_> = census.missing_permanent().collect();
    let dead = |name: &str| {
        let error = if permanent.contains(name) {
            SKIPPED.to_owned()
        } else {
            format!("{SKIPPED}; it is ephemeral, and expires when its grace period ends")
        };
        MissingMember { name: name.to_owned(), error }
    };
    view.missing.extend(census.missing().map(dead));
    let live = Target::members(census.live.iter().map(|member| member.name()));
    let within = TEST_TIME.max(agent.cluster.allowance(census.live.iter().map(|it| it.name())));
    for Answer { member, result, .. } in agent.messages.serf.reachability(live, within).await? {
        let name = member.to_string();
        match result {
            Ok(()) => view.reached.push(name),
            Err(CallError::NotSent { why: NotSent::Unsupported, .. }) => view.untested.push(name),
            Err(error) => view.missing.push(MissingMember { name, error: error.reason() }),
        }
    }
    Ok(view)
}
