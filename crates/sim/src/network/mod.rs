//! The simulated network, which decides how long packets and streams take and whether they arrive.
//!
//! Every link between two nodes has a latency. Everything else is a [`Rule`], which delays,
//! duplicates, corrupts or drops packets and stream messages between certain nodes. Rules are
//! permanent, or come and go with faults.

mod geography;
mod latency;
pub(crate) mod nodes;
mod rule;

use std::time::Duration;

use hashbrown::HashMap;
use mingle_proto::Instant;

pub(crate) use geography::Geography;
pub use geography::Region;
pub use latency::Latency;
pub(crate) use latency::Sampler;
pub use rule::Carrier;
pub(crate) use rule::{Bursts, Effect, Rule, RuleId};

use crate::base::rng::Rng;
use nodes::NodeSet;
use rule::{LinkStates, Load};

/// The direction from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Link {
    pub(crate) from: u32,
    pub(crate) to: u32,
}

/// The delivery of a packet that is not lost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Passage {
    /// Time until the packet arrives.
    pub(crate) after: Duration,
    /// Time until a second copy arrives, if there is one.
    pub(crate) copy: Option<Duration>,
    /// `true` if a bit is flipped on the way.
    pub(crate) corrupt: bool,
    /// `true` if a firewall refuses new connections here.
    pub(crate) refused: bool,
}

/// Counters of packets and streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Traffic {
    /// Packets handed to the network.
    pub packets: u64,
    /// Bytes in the bodies of these packets.
    pub packet_bytes: u64,
    /// Packets dropped by rules.
    pub packets_lost: u64,
    /// Packets delivered twice.
    pub packets_doubled: u64,
    /// Packets corrupted on the way. Receivers must reject all of them.
    pub packets_corrupted: u64,
    /// Packets dropped because the buffer of the receiving host was full.
    pub packets_overflowed: u64,
    /// Packets to addresses where no process was running.
    pub packets_undeliverable: u64,
    /// Streams dialled.
    pub streams: u64,
    /// Bytes in the messages on these streams.
    pub stream_bytes: u64,
    /// Streams that failed before the dialer was done.
    pub streams_failed: u64,
    /// Stream messages corrupted on the way. Receivers must reject all of them.
    pub streams_corrupted: u64,
}

impl Traffic {
    /// Returns the bytes of packets and stream messages together.
    pub(crate) const fn bytes(self) -> u64 {
        self.packet_bytes + self.stream_bytes
    }
}

/// The state of the network.
#[derive(Debug)]
pub(crate) struct Network {
    geography: Geography,
    rules: Vec<(RuleId, Rule, LinkStates)>,
    next: u32,
    persistent: Option<LastArrivals>,
    pub(crate) traffic: Traffic,
}

/// The time at which the last packet arrives on each persistent stream.
type LastArrivals = HashMap<Link, Instant, foldhash::quality::FixedState>;

/// The time after which a silent persistent stream fails, with all packets that are on it.
const SILENCE: Duration = Duration::from_secs(2);

impl Network {
    pub(crate) fn new(geography: Geography) -> Self {
        Self {
            geography,
            rules: Vec::new(),
            next: 0,
            persistent: None,
            traffic: Traffic::default(),
        }
    }

    /// Sends packets on persistent streams from now on.
    pub(crate) fn use_persistent_streams(&mut self) {
        self.persistent = Some(LastArrivals::default());
    }

    pub(crate) const fn has_persistent_streams(&self) -> bool {
        self.persistent.is_some()
    }

    /// Adds a rule, and returns the id to remove it with.
    pub(crate) fn add(&mut self, rule: Rule) -> RuleId {
        let id = RuleId(self.next);
        self.next += 1;
        self.rules.push((id, rule, LinkStates::default()));
        id
    }

    pub(crate) fn remove(&mut self, id: RuleId) {
        self.rules.retain(|(other, ..)| *other != id);
    }

    /// Removes all rules, so that only the latency remains.
    pub(crate) fn clear(&mut self) {
        self.rules.clear();
    }

    /// Sends a packet. Returns `None` if it is lost.
    pub(crate) fn packet(
        &mut self,
        link: Link,
        bytes: usize,
        now: Instant,
        rng: &mut Rng,
    ) -> Option<Passage> {
        let passage = if self.persistent.is_some() {
            self.pass(link, Carrier::Streams, bytes, now, rng)
                .and_then(|passage| self.in_order(link, now, passage))
        } else {
            self.pass(link, Carrier::Packets, bytes, now, rng)
        };
        match passage {
            None => self.traffic.packets_lost += 1,
            Some(Passage { copy: Some(_), .. }) => self.traffic.packets_doubled += 1,
            Some(_) => {}
        }
        passage
    }

    /// Delays a packet until those before it have arrived. Returns `None` if the stream fails first.
    fn in_order(&mut self, link: Link, now: Instant, passage: Passage) -> Option<Passage> {
        let last = self.persistent.as_mut()?.entry(link).or_insert(now);
        let arrives = (now + passage.after).max(*last);
        if arrives.since(now) > SILENCE {
            return None;
        }
        *last = arrives;
        Some(Passage { after: arrives.since(now), ..passage })
    }

    /// Returns how long a stream message takes in one direction, or `None` if it never arrives.
    /// Streams retransmit what was lost, so loss mostly makes them slow.
    pub(crate) fn message(
        &mut self,
        link: Link,
        bytes: usize,
        now: Instant,
        rng: &mut Rng,
    ) -> Option<Passage> {
        self.pass(link, Carrier::Streams, bytes, now, rng)
    }

    fn pass(
        &mut self,
        link: Link,
        carrier: Carrier,
        bytes: usize,
        now: Instant,
        rng: &mut Rng,
    ) -> Option<Passage> {
        let after = self.geography.latency(link, rng);
        let mut passage = Passage { after, ..Passage::default() };
        for (_, rule, states) in &mut self.rules {
            if !rule.sees(link, carrier) {
                continue;
            }
            let mut load = Load { link, bytes, now, states, rng };
            let passes = match carrier {
                Carrier::Streams => rule.effect.on_message(&mut passage, &mut load),
                Carrier::Packets | Carrier::Both => rule.effect.on_packet(&mut passage, &mut load),
            };
            if !passes {
                return None;
            }
        }
        Some(passage)
    }
}

impl Rule {
    /// Creates a rule for all traffic between all nodes.
    pub(crate) fn everywhere(effect: Effect) -> Self {
        Self { from: NodeSet::ALL, to: NodeSet::ALL, carrier: Carrier::Both, effect }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Chance;

    #[test]
    fn packets_on_persistent_streams_arrive_in_order_or_the_stream_fails() {
        let latency = Latency::Uniform { low: Duration::ZERO, high: Duration::from_millis(10) };
        let mut network = Network::new(Geography::uniform(latency));
        network.use_persistent_streams();
        network.add(Rule::everywhere(Effect::Loss(Chance::of(0.2))));
        let (link, mut rng) = (Link { from: 0, to: 1 }, Rng::new(1));
        let mut last = Instant::from_millis(0);
        let mut lost = 0;
        for n in 0..1000 {
            let now = Instant::from_millis(n);
            let Some(passage) = network.packet(link, 100, now, &mut rng) else {
                lost += 1;
                continue;
            };
            let arrives = now + passage.after;
            assert!(arrives >= last && passage.after <= SILENCE);
            last = arrives;
        }
        assert!((1..20).contains(&lost), "only five losses in a row are too many: {lost}");
    }
}
