use std::time::Duration;

use crate::base::rng::{Chance, Rng};
use crate::network::Latency;

/// The size, load and faults of a world.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) hosts: usize,
    pub(super) latency: Latency,
    /// Bytes per second of each host.
    pub(super) bandwidth: u64,
    /// The time in which applications and faults begin something.
    pub(super) lasts: Duration,
    pub(super) load: Load,
    pub(super) faults: Faults,
    /// The most requests that a subscriber works on at once.
    pub(super) slots: usize,
    /// The longest time that a subscriber works on a request.
    pub(super) pace: Duration,
    /// The number of unsent answers at which a listener stops reading requests.
    pub(super) most_unsent: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    pub(super) requests: u64,
    pub(super) publications: u64,
    /// `true` if all requests begin at once.
    pub(super) is_burst: bool,
    /// The longest message to one member.
    pub(super) longest: u64,
    /// The longest time limit of a request.
    pub(super) patience: Duration,
    /// The share of requests that cause another one.
    pub(super) chained: Chance,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    pub(super) crashes: u64,
    /// Streams that break.
    pub(super) cuts: u64,
    /// Pairs of hosts that cannot reach each other.
    pub(super) blocks: u64,
    /// Subscribers that stop for a while.
    pub(super) stalls: u64,
    /// The share of names without a subscriber.
    pub(super) absent: Chance,
    /// The share of requests that their callers give up early.
    pub(super) abandoned: Chance,
    /// The share of requests that a subscriber drops without an answer.
    pub(super) dropped: Chance,
}

impl Faults {
    pub(super) fn are_none(&self) -> bool {
        let Self { crashes, cuts, blocks, stalls, absent, abandoned, dropped } = self;
        let none = Chance::default();
        crashes + cuts + blocks + stalls == 0 && [absent, abandoned, dropped] == [&none; 3]
    }
}

/// The most cuts in a world with publications. A relay makes three attempts with a member, so that
/// every live member must get the message.
const MOST_CUTS: u64 = 2;

impl Plan {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let publishes = rng.below(3) == 0;
        let hosts = if publishes { rng.within(2, 24) } else { rng.within(2, 5) };
        let median = Duration::from_micros([50, 250, 5_000, 50_000][rng.index(4)]);
        let mut load = Load {
            requests: rng.within(1, if publishes { 10 } else { 120 }),
            publications: if publishes { rng.within(1, 4) } else { 0 },
            is_burst: rng.below(4) == 0,
            longest: [100, 20_000, 100_000, 300_000][rng.index(4)],
            patience: Duration::from_millis([20, 500, 8_000][rng.index(3)]),
            chained: Chance::of([0.0, 0.3][rng.index(2)]),
        };
        let faults = if rng.below(5) == 0 { Faults::default() } else { faults(rng, publishes) };
        if faults.are_none() {
            load.patience = Duration::from_secs(120);
        }
        Self {
            hosts: usize::try_from(hosts).expect("it is at most 24"),
            latency: Latency::LogNormal { median, sigma: 0.4 },
            bandwidth: [2_000_000, 12_500_000, 125_000_000][rng.index(3)],
            lasts: Duration::from_millis(rng.within(1, if publishes { 60_000 } else { 5_000 })),
            load,
            faults,
            slots: 1 + rng.index(8),
            pace: Duration::from_micros([0, 100, 20_000][rng.index(3)]),
            most_unsent: [1, 16, 4096][rng.index(3)],
        }
    }
}

/// Enables only some kinds of faults, so that no kind hides the effects of another.
fn faults(rng: &mut Rng, publishes: bool) -> Faults {
    let mut some = |most| if rng.below(2) == 0 { rng.within(1, most) } else { 0 };
    let (crashes, stalls) = (some(6), some(4));
    let (cuts, blocks) = if publishes { (some(MOST_CUTS), some(40)) } else { (some(20), some(3)) };
    let mut share = |share| Chance::of(if rng.below(3) == 0 { share } else { 0.0 });
    let blocks = if publishes && cuts > 0 { 0 } else { blocks };
    let (absent, abandoned, dropped) = (share(0.3), share(0.3), share(0.1));
    Faults { crashes, cuts, blocks, stalls, absent, abandoned, dropped }
}
