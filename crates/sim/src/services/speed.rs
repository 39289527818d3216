//! Measures how soon a new status reaches the members of a large cluster, and what changes cost.

use std::time::Duration;

use mingle_catalogue::{Offer, Service, Status};
use mingle_proto::{Change, Config, Event, Instant};
use serde::Serialize;

use super::agents::{announce, take_events};
use crate::experiments::{converged, nearest_rank, to_f64};
use crate::scenario::Standing;
use crate::tape::labelled;
use crate::world::World;

/// The result of [`speed`].
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct Speed {
    /// The seconds after which half of the members have a change.
    pub median_seconds: f64,
    /// The same for 99 %.
    pub most_seconds: f64,
    /// The bytes that a node sends each second during the changes, with IP headers.
    pub busy_bytes: f64,
    /// The same before there were services.
    pub bytes_before: f64,
    /// The same when the changes are over.
    pub bytes_after: f64,
}

const PHASE: Duration = Duration::from_secs(20);
/// The bytes of the headers of IPv4 and UDP.
const HEADERS: u64 = 28;

/// Lets `nodes` agents change the status of a service so many times a second, in turn. Their
/// definitions are equal, so a change needs no request.
///
/// # Panics
///
/// Panics without two nodes, or without a change.
#[must_use]
pub fn speed(nodes: u32, per_second: u32, seed: u64) -> Speed {
    let mut world = converged(&Config::lan(), nodes, &Standing::default(), seed);
    let rest = |world: &mut World| world.run_until(world.now + PHASE);
    let bytes_before = traffic(&mut world, rest);
    take_events(&mut world);
    let (mut changed, mut delays) = (vec![world.now; nodes as usize], Vec::new());
    let busy_bytes = traffic(&mut world, |world| {
        for turn in 0..per_second * u32::try_from(PHASE.as_secs()).expect("it is short") {
            let (host, status) = (turn % nodes, Status::ALL[(turn / nodes % 2) as usize]);
            let offer = Offer::new([(Service::new("web", 80), status)]).expect("it is valid");
            changed[host as usize] = world.now;
            announce(world, host, offer.tag());
            world.run_until(world.now + Duration::from_secs(1) / per_second);
            delays.extend(take_delays(world, &changed));
        }
    });
    rest(&mut world);
    delays.extend(take_delays(&mut world, &changed));
    let bytes_after = traffic(&mut world, rest);
    let time = |share| nearest_rank(&mut delays, share).expect("there was a change");
    let [median_seconds, most_seconds] = [0.5, 0.99].map(time);
    Speed { median_seconds, most_seconds, busy_bytes, bytes_before, bytes_after }
}

fn take_delays(world: &mut World, changed: &[Instant]) -> Vec<Duration> {
    let delay = |(at, host, event): (Instant, u32, Event)| {
        let Event::Member { change: Change::Updated, member, .. } = event else { return None };
        let subject = labelled(member.name()).filter(|&subject| subject != host)?;
        Some(at.since(changed[subject as usize]))
    };
    take_events(world).into_iter().filter_map(delay).collect()
}

/// Returns the bytes that a node sends each second during a phase.
fn traffic(world: &mut World, phase: impl FnOnce(&mut World)) -> f64 {
    let sent =
        |world: &World| world.network.traffic.bytes() + HEADERS * world.network.traffic.packets;
    let before = sent(world);
    phase(world);
    to_f64(sent(world) - before) / PHASE.as_secs_f64() / to_f64(world.hosts.len() as u64)
}
