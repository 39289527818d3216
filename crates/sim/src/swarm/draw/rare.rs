//! Rare properties that only a few worlds have: small tables, memberlist's rules, changing seeds,
//! and no joins after the faults. Agreement is not expected where these can prevent it.

use std::time::Duration;

use super::list;
use crate::base::rng::{Chance, Rng};
use crate::network::nodes::Nodes;
use crate::scenario::{Fault, Rules, Scenario, Timed};

/// Time limit for agreement in worlds that need not reach it.
const CALM: Duration = Duration::from_secs(60);

/// Adds rare properties. They have their own generator, so that all other worlds of the swarm stay
/// the same.
pub(super) fn draw(rng: &mut Rng, scenario: &mut Scenario) {
    let memberlist = rng.chance(Chance::of(0.1));
    let alone = rng.chance(Chance::of(0.15));
    let gone = rng.chance(Chance::of(0.1)).then(|| rng.within(1, 4));
    if let Some(most) = gone {
        set(scenario, "max_gone", most);
    }
    let tombstones = rng.chance(Chance::of(0.1)).then(|| rng.below(4));
    if let Some(most) = tombstones {
        set(scenario, "max_tombstones", most);
    }
    if let (Some(gone), Some(tombstones)) = (gone, tombstones) {
        // If the dead do not fit into these tables, old gossip revives them again and again.
        scenario.expect.agreement &= gone + tombstones >= scenario.nodes.into();
    }
    if rng.chance(Chance::of(0.05)) {
        let nodes = u64::from(scenario.nodes);
        let most = rng.within(2, nodes + 1);
        set(scenario, "max_members", most);
        // Nodes that do not fit into the table stay unknown.
        scenario.expect.agreement &= most >= nodes;
    }
    if rng.chance(Chance::of(0.15)) {
        for _ in 0..rng.within(1, 4) {
            scenario.faults.push(other_seeds(rng, scenario));
        }
    }
    if memberlist {
        scenario.rules = Rules::Memberlist;
        if rng.chance(Chance::of(0.3)) {
            scenario.faults.retain(|timed| is_request(&timed.fault));
        }
        // Two nodes that consider each other dead stop communicating, and finally forget each
        // other.
        scenario.expect.agreement &= scenario.faults.iter().all(|timed| is_request(&timed.fault));
    } else if alone {
        scenario.rejoin = false;
        scenario.faults.push(start_first_node(scenario));
    }
    if rng.chance(Chance::of(0.2)) {
        for _ in 0..rng.within(1, 6) {
            let at = Duration::from_millis(rng.below(scenario.duration.as_secs() * 1000));
            let bytes = u32::try_from(rng.within(8, 600)).expect("it is small");
            let fault = Fault::Broadcast { nodes: super::some(rng, scenario.nodes), bytes };
            scenario.faults.push(Timed { at, lasts: None, again: None, fault });
        }
    }
    scenario.faults.sort_by_key(|timed| timed.at);
    if !scenario.expect.agreement {
        scenario.calm = Some(CALM);
    }
}

/// Returns whether the fault is only a request to nodes, after which no node may be declared dead.
fn is_request(fault: &Fault) -> bool {
    match fault {
        Fault::Join { .. }
        | Fault::Seeds { .. }
        | Fault::Meta { .. }
        | Fault::Send { .. }
        | Fault::Broadcast { .. } => true,
        Fault::Start { .. }
        | Fault::Crash { .. }
        | Fault::Leave { .. }
        | Fault::RollingRestart { .. }
        | Fault::Churn { .. }
        | Fault::Pause { .. }
        | Fault::Block { .. }
        | Fault::Slow { .. }
        | Fault::Drift { .. }
        | Fault::Leap { .. }
        | Fault::WallClock { .. }
        | Fault::Partition { .. }
        | Fault::Link { .. }
        | Fault::Forge { .. }
        | Fault::Hostile { .. } => false,
    }
}

fn set(scenario: &mut Scenario, name: &str, value: u64) {
    scenario.config.0.insert(name.to_owned(), value.into());
}

/// Draws new seeds. The first node is always one of them, because without joins after the faults
/// all nodes find each other through it.
fn other_seeds(rng: &mut Rng, scenario: &Scenario) -> Timed {
    let nodes = scenario.nodes;
    let at = Duration::from_millis(rng.below(scenario.duration.as_secs() * 1000));
    let mut seeds: Vec<u32> = (1..nodes).collect();
    rng.shuffle(&mut seeds);
    seeds.truncate(rng.index(4));
    seeds.push(0);
    let fault = Fault::Seeds { nodes: super::some(rng, nodes), seeds: list(&seeds) };
    Timed { at, lasts: None, again: None, fault }
}

/// Starts the first node when the faults end. It is a seed of all nodes, and without any seed a
/// node that restarts after leaving would stay alone.
fn start_first_node(scenario: &Scenario) -> Timed {
    let fault = Fault::Start { nodes: Nodes::one(0), with: None };
    Timed { at: scenario.duration, lasts: None, again: None, fault }
}
