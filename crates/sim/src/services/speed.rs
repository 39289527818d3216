//! Measures how soon a new status reaches the members of a large cluster, and what changes cost.

use std::time::Duration;

use mingle_catalogue::{Offer, Service, Status};
use mingle_proto::{Change, Config, Event, Instant};
use serde::Serialize;

use super::agents::{announce, take_events};
use crate::base::statistics::{nearest_rank, to_f64};
use crate::observers::tape::labelled;
use crate::scenario::Standing;
use crate::world::{World, converged};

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
    /// The same at rest, when each node offers a service.
    pub resting_bytes: f64,
    /// The same at the same time in a cluster that never had services.
    pub bytes_without_services: f64,
}

const BUSY: Duration = Duration::from_secs(20);
const REST: Duration = Duration::from_secs(600);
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
    let [mut world, mut plain] =
        [(); 2].map(|()| converged(&Config::lan(), nodes, &Standing::default(), seed));
    let set = |world: &mut World, host, status| {
        let offer = Offer::new([(Service::new("web", 80), status)]).expect("it is valid");
        announce(world, host, offer.tag());
    };
    for host in world.all() {
        set(&mut world, host, Status::Passing);
        world.run_until(world.now + Duration::from_millis(10));
    }
    world.run_until(world.now + BUSY);
    take_events(&mut world);
    let (mut changed, mut delays) = (vec![world.now; nodes as usize], Vec::new());
    let busy_bytes = traffic(&mut world, |world| {
        for turn in 0..per_second * u32::try_from(BUSY.as_secs()).expect("it is short") {
            let host = turn % nodes;
            changed[host as usize] = world.now;
            set(world, host, [Status::Critical, Status::Passing][(turn / nodes % 2) as usize]);
            world.run_until(world.now + Duration::from_secs(1) / per_second);
            delays.extend(take_delays(world, &changed));
        }
    });
    world.run_until(world.now + BUSY);
    plain.run_until(world.now);
    delays.extend(take_delays(&mut world, &changed));
    let [resting_bytes, bytes_without_services] = [world, plain]
        .map(|mut world| traffic(&mut world, |world| world.run_until(world.now + REST)));
    let time = |share| nearest_rank(&mut delays, share).expect("there was a change");
    let [median_seconds, most_seconds] = [0.5, 0.99].map(time);
    Speed { median_seconds, most_seconds, busy_bytes, resting_bytes, bytes_without_services }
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
    let (before, began) = (sent(world), world.now);
    phase(world);
    let seconds = world.now.since(began).as_secs_f64();
    to_f64(sent(world) - before) / seconds / to_f64(world.hosts.len() as u64)
}
