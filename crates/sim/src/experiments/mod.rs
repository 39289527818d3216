//! Repeats published experiments with our nodes, and some of them with [guests](crate::guest).

mod contestants;
pub mod lifeguard;
pub mod loss;
pub mod plan;
pub mod rapid;
pub mod scale;
mod statistics;
pub mod swim;
mod text;

use mingle_proto::{Change, Config, Event, Instant};

use crate::network::Carrier;
use crate::run::SEEDS;
use crate::scenario::{Disturbance, Everywhere, Standing};
use crate::tape::labelled;
use crate::watch::{Observer, Watch};
use crate::world::{Transcript, World};

pub use contestants::Contestant;
pub use statistics::{Interval, mean_with_interval, quantile, sum_with_interval};
pub(crate) use statistics::{nearest_rank, to_f64};

/// Creates a world of nodes that know each other. It keeps a ledger, and has no checkers.
///
/// # Panics
///
/// Panics if no node can run with the configuration.
pub(crate) fn converged(config: &Config, nodes: u32, network: &Standing, seed: u64) -> World {
    let mut world = observed(config, nodes, network, seed);
    world.start_converged(SEEDS).expect("the configuration was checked");
    world
}

/// Creates the same world, but starts no nodes.
pub(crate) fn observed(config: &Config, nodes: u32, network: &Standing, seed: u64) -> World {
    let room = network.packet_room as usize;
    let mut world = World::new(config.clone(), room, network.build(nodes), seed);
    world.watch = Watch { ledger: Some(Ledger::default()), ..Watch::default() };
    world.transcript = Transcript::OFF;
    world.add_hosts(nodes);
    world
}

/// Returns a network that loses this share of everything that the carrier transports.
pub(crate) fn lossy(share: f64, carrier: Carrier) -> Standing {
    let loss = Everywhere { carrier, disturbance: Disturbance::Loss { share } };
    let disturbances = if share > 0.0 { vec![loss] } else { Vec::new() };
    Standing { disturbances, ..Standing::default() }
}

/// Records when each observer suspected a member or declared it dead.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) accusations: Vec<Verdict>,
    pub(crate) verdicts: Vec<Verdict>,
    /// The number of members that each observer saw join, fail or leave.
    pub(crate) changes: Vec<u64>,
    /// The host whose arrival is recorded.
    pub(crate) newcomer: Option<u32>,
    /// The times at which observers first saw the newcomer.
    pub(crate) arrivals: Vec<Instant>,
    /// The changes of members and the answers to probes, each with its host, if a layer above needs them.
    pub(crate) events: Option<Vec<(Instant, u32, Event)>>,
}

/// The subject became suspect or dead in the observer's view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict {
    pub(crate) at: Instant,
    pub(crate) observer: u32,
    pub(crate) subject: u32,
}

impl Ledger {
    /// Records a change in the observer's view of the subject.
    pub(crate) fn note(&mut self, at: Instant, observer: u32, subject: u32, change: Change) {
        if matches!(change, Change::Joined | Change::Failed | Change::Left) {
            let observer = observer as usize;
            self.changes.resize(self.changes.len().max(observer + 1), 0);
            self.changes[observer] += 1;
        }
        let verdict = Verdict { at, observer, subject };
        match change {
            Change::Suspected => self.accusations.push(verdict),
            Change::Failed => self.verdicts.push(verdict),
            Change::Joined if self.newcomer == Some(subject) => self.arrivals.push(at),
            Change::Joined
            | Change::Recovered
            | Change::Updated
            | Change::Renewed
            | Change::Left
            | Change::Reaped => {}
        }
    }
}

impl Observer for Ledger {
    fn event(&mut self, now: Instant, host: u32, _: Instant, event: &Event) {
        if let (Some(events), Event::Member { .. } | Event::Pong { .. }) = (&mut self.events, event)
        {
            events.push((now, host, event.clone()));
        }
        let Event::Member { change, member, .. } = event else { return };
        if let Some(subject) = labelled(member.name()) {
            self.note(now, host, subject, *change);
        }
    }
}
