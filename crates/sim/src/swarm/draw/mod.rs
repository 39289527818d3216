//! Draws a scenario from a seed.

mod faults;
mod flapping;
mod network;
mod rare;

use std::time::Duration;

use serde_json::Value;

use crate::base::rng::{Chance, Rng};
use crate::network::nodes::Nodes;
use crate::scenario::{Expect, Overrides, Profile, Rules, Scenario, Start};

/// Draws the size, settings, faults and requests of a world from its seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    let mut rng = Rng::new(seed ^ 0x5_a1d);
    let nodes = size(&mut rng);
    let profile = profile(&mut rng);
    let duration = Duration::from_secs(rng.within(20, 120));
    let mut scenario = Scenario {
        name: format!("swarm {seed}"),
        about: String::new(),
        seed,
        repetitions: 1,
        nodes,
        start: if rng.chance(Chance::of(0.3)) { Start::Joining } else { Start::Converged },
        duration,
        calm: None,
        rejoin: true,
        full: None,
        crowd: None,
        profile,
        rules: Rules::Mingle,
        memberlist: None,
        config: settings(&mut rng, profile),
        network: network::draw(&mut rng, profile),
        faults: Vec::new(),
        expect: Expect::default(),
    };
    scenario.faults = faults::draw(&mut rng, nodes, duration);
    rare::draw(&mut Rng::new(seed ^ 0x4a_4e5), &mut scenario);
    flapping::draw(&mut Rng::new(seed ^ 0xf1_a99), &mut scenario);
    // Neighbours only matter in a cluster that has more members than those.
    let streams = Chance::of(if nodes > 13 { 0.33 } else { 0.125 });
    scenario.network.streams = Rng::new(seed ^ 0x57_4ea).chance(streams);
    // A neighbour only counts as neglected after 260 pings to others. Large worlds would take too long.
    if scenario.network.streams && (14..=20).contains(&nodes) {
        scenario.duration = scenario.duration.max(Duration::from_secs(300));
    }
    scenario
}

/// Draws the number of nodes. Half of all worlds have at most eight, because small worlds reveal
/// errors as well as large ones and run faster.
fn size(rng: &mut Rng) -> u32 {
    let most = match rng.below(32) {
        0..=15 => 8,
        16..=26 => 24,
        27..=30 => 64,
        _ => 200,
    };
    u32::try_from(rng.within(2, most)).expect("it is at most 200")
}

fn profile(rng: &mut Rng) -> Profile {
    match rng.below(4) {
        0 => Profile::Local,
        1 => Profile::Wan,
        _ => Profile::Lan,
    }
}

fn settings(rng: &mut Rng, profile: Profile) -> Overrides {
    let mut overrides = Overrides::default();
    let mut set = |chance: f64, name: &str, value: &mut dyn FnMut(&mut Rng) -> Value| {
        if rng.chance(Chance::of(chance)) {
            overrides.0.insert(name.to_owned(), value(rng));
        }
    };
    set(0.2, "indirect_checks", &mut |rng| rng.below(6).into());
    set(0.2, "stream_pings", &mut |rng| rng.chance(Chance::of(0.5)).into());
    set(0.2, "gossip_nodes", &mut |rng| rng.within(1, 6).into());
    set(0.2, "retransmit_mult", &mut |rng| rng.within(2, 8).into());
    set(0.2, "suspicion_mult", &mut |rng| rng.within(2, 8).into());
    set(0.2, "suspicion_max_timeout_mult", &mut |rng| rng.within(1, 8).into());
    set(0.2, "awareness_max_multiplier", &mut |rng| rng.within(1, 10).into());
    let mut time = |chance, name: &str, low, high| {
        set(chance, name, &mut |rng| format!("{}ms", rng.within(low, high)).into());
    };
    let least = if profile == Profile::Wan { 5000 } else { 1000 };
    time(0.1, "probe_interval", least, least * 3);
    time(0.1, "gossip_interval", 20, 1000);
    time(0.1, "gossip_to_the_dead_time", 0, 60_000);
    time(0.1, "push_pull_interval", 5000, 60_000);
    time(0.1, "tcp_timeout", 1000, 20_000);
    time(0.1, "leave_timeout", 500, 10_000);
    time(0.1, "reap_time", 1000, 60_000);
    overrides
}

fn share(rng: &mut Rng, most: f64) -> f64 {
    let thousandths = u32::try_from(rng.below(1000)).expect("it is below 1000");
    (most * f64::from(thousandths)).round() / 1000.0
}

fn one(rng: &mut Rng, nodes: u32) -> Nodes {
    Nodes::one(u32::try_from(rng.below(nodes.into())).expect("it is below a u32"))
}

/// Draws between one node and a third of them.
fn some(rng: &mut Rng, nodes: u32) -> Nodes {
    let mut all: Vec<u32> = (0..nodes).collect();
    rng.shuffle(&mut all);
    let most = if rng.chance(Chance::of(0.5)) { 1 } else { all.len() / 3 + 1 };
    all.truncate(1 + rng.index(most));
    list(&all)
}

fn list(nodes: &[u32]) -> Nodes {
    let mut sorted = nodes.to_vec();
    sorted.sort_unstable();
    Nodes::list(&sorted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawn_scenarios_are_valid_and_survive_a_round_trip_through_toml() {
        for seed in 0..2000 {
            let scenario = draw(seed);
            scenario.check().unwrap();
            let text = scenario.to_toml();
            assert_eq!(Scenario::from_toml(&text).unwrap(), scenario, "{text}");
        }
    }
}
