use std::time::Duration;

use mingle_messaging::fanout;
use mingle_proto::Instant;

use super::ledger::Publication;
use super::plan::{Faults, Load, Plan};
use super::world::MessageWorld;
use crate::base::rng::Rng;
use crate::network::Latency;

/// A message that one member publishes to others.
#[derive(Clone, Copy, Debug)]
pub struct Publishing {
    /// The number of members that should get it.
    pub members: usize,
    /// The number of these members that hang, without the others knowing it.
    pub silent: usize,
    /// The length of the message.
    pub bytes: usize,
    /// The bits per second that a member can send.
    pub bits_per_second: u64,
    /// The latency of a packet.
    pub latency: Latency,
    /// `true` if the publisher sends it to each member itself.
    pub is_direct: bool,
}

/// The speed of a published message. Members that hang do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread {
    /// The time until half of the members have the message.
    pub half: Duration,
    /// The time until all members have the message.
    pub all: Duration,
    /// The time until the publisher knows that.
    pub confirmed: Duration,
}

/// Measures how soon a message reaches its members.
///
/// # Panics
///
/// Panics if no member can get the message.
#[must_use]
pub fn spread(publishing: Publishing, seed: u64) -> Spread {
    let Publishing { members, silent, bytes, is_direct, .. } = publishing;
    let live = members.checked_sub(silent).filter(|live| *live > 0);
    let live = live.expect("at least one member must be live");
    let mut world = MessageWorld::new(plan(publishing), Rng::new(seed));
    let mut others: Vec<usize> = (1..=members).collect();
    world.rng.shuffle(&mut others);
    for host in others.into_iter().take(silent) {
        (world.hosts[host].is_up, world.hosts[host].is_silent) = (false, true);
    }
    let passing = world.publish(0, bytes, if is_direct { members } else { fanout(bytes) });
    while world.unconfirmed(passing) > silent && world.step() {}
    let confirmed = world.now.since(Instant::ORIGIN);
    let times = world.ledger.publications.first().map(Publication::times).unwrap_or_default();
    assert_eq!(times.len(), live, "each live member gets the message once");
    Spread { half: times[(live - 1) / 2], all: times[live - 1], confirmed }
}

fn plan(publishing: Publishing) -> Plan {
    Plan {
        hosts: publishing.members + 1,
        latency: publishing.latency,
        bandwidth: publishing.bits_per_second / 8,
        lasts: Duration::ZERO,
        load: Load::default(),
        faults: Faults::default(),
        slots: 0,
        pace: Duration::ZERO,
        most_unsent: 0,
    }
}
