use std::time::Duration;

use super::network::{carrier, disturbance};
use super::{list, one, some};
use crate::base::rng::{Chance, Rng};
use crate::network::nodes::Nodes;
use crate::scenario::{Address, Claim, Fault, Hostile, Memory, Timed};

/// The address after a restart. A new address could cause a name conflict, because other nodes
/// refuse a name whose previous process is not known to be dead.
const SAME: Address = Address::Same;

/// All kinds of faults. Each seed uses some of them.
const KINDS: [fn(&mut Rng, u32) -> Fault; 15] = [
    |rng, nodes| Fault::Crash {
        nodes: some(rng, nodes),
        machine: rng.chance(Chance::of(0.5)),
        address: SAME,
        memory: memory(rng),
    },
    |rng, nodes| Fault::Leave { nodes: some(rng, nodes), address: SAME, memory: memory(rng) },
    |rng, nodes| Fault::RollingRestart {
        nodes: some(rng, nodes),
        every: millis(rng, 50, 5000),
        down: millis(rng, 10, 10_000),
        address: SAME,
        memory: memory(rng),
        goodbye: rng.chance(Chance::of(0.5)),
    },
    |rng, nodes| Fault::Churn {
        nodes: some(rng, nodes),
        percent_per_minute: f64::from(u32::try_from(rng.within(1, 400)).expect("it is small")),
        down: millis(rng, 10, 10_000),
        address: SAME,
        memory: memory(rng),
    },
    |rng, nodes| Fault::Pause { nodes: some(rng, nodes) },
    |rng, nodes| Fault::Block { nodes: some(rng, nodes) },
    |rng, nodes| Fault::Slow {
        nodes: some(rng, nodes),
        timers: millis(rng, 0, 1500).max(Duration::from_millis(1)),
        per_packet: millis(rng, 0, 30),
    },
    |rng, nodes| Fault::Drift {
        nodes: some(rng, nodes),
        millionths: i32::try_from(rng.below(200_000)).expect("it is small") - 100_000,
    },
    |rng, nodes| Fault::Leap { nodes: some(rng, nodes), by: millis(rng, 0, 60_000) },
    |rng, nodes| Fault::Partition { sides: sides(rng, nodes), carrier: carrier(rng) },
    |rng, nodes| Fault::Link {
        from: some(rng, nodes),
        to: if rng.chance(Chance::of(0.5)) { Nodes::All } else { some(rng, nodes) },
        carrier: carrier(rng),
        both_ways: rng.chance(Chance::of(0.5)),
        disturbance: disturbance(rng),
    },
    |rng, nodes| Fault::Meta {
        nodes: some(rng, nodes),
        bytes: u32::try_from(rng.below(513)).expect("it is at most 512"),
    },
    |rng, nodes| Fault::Join { nodes: some(rng, nodes), with: one(rng, nodes) },
    |rng, nodes| {
        let stream = rng.chance(Chance::of(0.5));
        let most = if stream { 100_000 } else { 2000 };
        let bytes = u32::try_from(rng.below(most)).expect("it is small");
        Fault::Send { nodes: some(rng, nodes), to: some(rng, nodes), bytes, stream }
    },
    |rng, nodes| {
        let kinds = [Hostile::Garbage, Hostile::HugeCount, Hostile::Bomb, Hostile::FarFuture];
        Fault::Hostile { to: some(rng, nodes), packet: kinds[rng.index(kinds.len())] }
    },
];

/// Draws the faults of a run, and the requests to its nodes.
pub(super) fn draw(rng: &mut Rng, nodes: u32, duration: Duration) -> Vec<Timed> {
    let mut faults = false_claims(rng, nodes, duration);
    let kinds: Vec<_> = KINDS.iter().filter(|_| rng.chance(Chance::of(0.4))).collect();
    if !kinds.is_empty() {
        let seconds = duration.as_secs();
        for _ in 0..rng.within(1, 8) {
            let at = millis(rng, 0, seconds * 1000 - 1);
            let lasts = millis(rng, 100, seconds * 600);
            let fault = kinds[rng.index(kinds.len())](rng, nodes);
            let ends = rng.chance(Chance::of(0.8));
            faults.push(Timed { at, lasts: ends.then_some(lasts), again: None, fault });
        }
    }
    faults.sort_by_key(|timed| timed.at);
    faults
}

fn millis(rng: &mut Rng, low: u64, high: u64) -> Duration {
    Duration::from_millis(rng.within(low, high))
}

/// Draws two or three sides. Some nodes may be on none of them and reach all others.
fn sides(rng: &mut Rng, nodes: u32) -> Vec<Nodes> {
    let mut all: Vec<u32> = (0..nodes).collect();
    rng.shuffle(&mut all);
    if all.len() > 2 && rng.chance(Chance::of(0.3)) {
        all.truncate(2 + rng.index(all.len() - 2));
    }
    let cut = 1 + rng.index(all.len() - 1);
    let (one, other) = all.split_at(cut);
    if other.len() > 1 && rng.chance(Chance::of(0.3)) {
        let (other, third) = other.split_at(1 + rng.index(other.len() - 1));
        return vec![list(one), list(other), list(third)];
    }
    vec![list(one), list(other)]
}

/// Draws false claims about nodes. They are forged, or come from an earlier life that a node has
/// forgotten.
fn false_claims(rng: &mut Rng, nodes: u32, duration: Duration) -> Vec<Timed> {
    let millis = duration.as_secs() * 1000 - MAX_LEAD;
    let mut faults = Vec::new();
    if rng.chance(Chance::of(0.2)) {
        for _ in 0..rng.within(1, 4) {
            let at = Duration::from_millis(rng.below(millis));
            faults.push(Timed { at, lasts: None, again: None, fault: forgery(rng, nodes) });
        }
    }
    if rng.chance(Chance::of(0.15)) {
        let at = Duration::from_millis(rng.below(millis));
        faults.extend(accusation_ahead_of_its_incarnation(rng, nodes, at));
    }
    if rng.chance(Chance::of(0.15)) {
        faults.extend(restarts_with_clock_set_back(rng, nodes, millis));
    }
    if rng.chance(Chance::of(0.15)) {
        faults.extend(death_claim_after_leave(rng, nodes, millis));
    }
    faults
}

fn forgery(rng: &mut Rng, nodes: u32) -> Fault {
    let claims = [Claim::Left, Claim::Dead, Claim::Suspect, Claim::Moved];
    Fault::Forge {
        to: some(rng, nodes),
        claim: claims[rng.index(claims.len())],
        about: u32::try_from(rng.below(nodes.into())).expect("it is below a u32"),
        ahead: u32::try_from(rng.below(4)).expect("it is small"),
    }
}

/// Maximum number of milliseconds by which an accusation precedes the incarnation that it is about.
const MAX_LEAD: u64 = 20;

/// Draws an accusation that arrives before its subject reaches the accused incarnation.
fn accusation_ahead_of_its_incarnation(rng: &mut Rng, nodes: u32, at: Duration) -> [Timed; 2] {
    let about = u32::try_from(rng.below(nodes.into())).expect("it is below a u32");
    let (to, claim) = (some(rng, nodes), Claim::Suspect);
    let bytes = u32::try_from(rng.below(513)).expect("it is at most 512");
    let accused = Fault::Forge { to, claim, about, ahead: 1 };
    let news = Fault::Meta { nodes: Nodes::one(about), bytes };
    let later = at + Duration::from_millis(rng.below(MAX_LEAD));
    [
        Timed { at, lasts: None, again: None, fault: accused },
        Timed { at: later, lasts: None, again: None, fault: news },
    ]
}

/// Draws a node that leaves, and a later claim that it died at the same incarnation.
fn death_claim_after_leave(rng: &mut Rng, nodes: u32, millis: u64) -> [Timed; 2] {
    let about = u32::try_from(rng.below(nodes.into())).expect("it is below a u32");
    let gone = Fault::Leave { nodes: Nodes::one(about), address: SAME, memory: memory(rng) };
    let (to, claim) = (some(rng, nodes), Claim::Dead);
    let buried = Fault::Forge { to, claim, about, ahead: 0 };
    let first = rng.below(millis / 2);
    let second = first + rng.within(100, 5000);
    let (first, second) = (Duration::from_millis(first), Duration::from_millis(second));
    let away = rng.chance(Chance::of(0.5)).then(|| Duration::from_millis(rng.within(2000, 20_000)));
    [
        Timed { at: first, lasts: away, again: None, fault: gone },
        Timed { at: second, lasts: None, again: None, fault: buried },
    ]
}

/// Draws nodes that crash twice and take their incarnation from the wall clock each time. The clock
/// is set back before the second time.
fn restarts_with_clock_set_back(rng: &mut Rng, nodes: u32, millis: u64) -> [Timed; 3] {
    let hosts = some(rng, nodes);
    let first = rng.below(millis / 2);
    let second = Duration::from_millis(rng.within(first + 3000, millis));
    let first = Duration::from_millis(first);
    let seconds = -i64::try_from(rng.within(100, 1000)).expect("it is small");
    let mut crash = |at, longest| {
        let (nodes, address, memory) = (hosts.clone(), Address::Same, Memory::Lost);
        let lasts = Some(Duration::from_millis(rng.within(100, longest)));
        Timed {
            at,
            lasts,
            again: None,
            fault: Fault::Crash { nodes, machine: false, address, memory },
        }
    };
    let (once, again) = (crash(first, 2000), crash(second, 10_000));
    let back = Fault::WallClock { nodes: hosts, seconds };
    [once, Timed { at: second, lasts: None, again: None, fault: back }, again]
}

fn memory(rng: &mut Rng) -> Memory {
    if rng.chance(Chance::of(0.5)) { Memory::Lost } else { Memory::Kept }
}
