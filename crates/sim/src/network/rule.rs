use std::time::Duration;

use hashbrown::HashMap;
use mingle_proto::Instant;
use serde::{Deserialize, Serialize};

use super::latency::Sampler;
use super::nodes::NodeSet;
use super::{Link, Passage};
use crate::base::rng::{Chance, Rng};

/// Identifies an active rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RuleId(pub(super) u32);

/// The kind of traffic that a rule applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Carrier {
    /// Packets and streams.
    #[default]
    Both,
    /// Packets only.
    Packets,
    /// Streams only.
    Streams,
}

/// An effect on the traffic from some nodes to others.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) from: NodeSet,
    pub(crate) to: NodeSet,
    pub(crate) carrier: Carrier,
    pub(crate) effect: Effect,
}

/// The effect of a rule on a packet or stream message.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// Drops everything.
    Cut,
    /// Refuses new connections, and lets everything else pass.
    Refuse,
    /// Drops this share, each packet independently.
    Loss(Chance),
    /// Drops packets in bursts (Gilbert, 1960; Elliott, 1963): each packet may begin or end one.
    Bursts(Bursts),
    /// Delays everything.
    Delay(Sampler),
    /// Duplicates this share. The copy arrives later by the given latency.
    Duplicate(Chance, Sampler),
    /// Delays this share, so that other packets overtake it.
    Reorder(Chance, Sampler),
    /// Flips a bit in this share.
    Corrupt(Chance),
    /// Drops everything above this length in bytes, like a path with an unknown MTU.
    Mtu(usize),
    /// Limits the throughput. At most `queue` bytes wait, and further packets are dropped.
    Bandwidth { bytes_per_second: u64, queue: u64 },
}

/// The probabilities of bursty loss.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bursts {
    pub(crate) begin: Chance,
    pub(crate) end: Chance,
    pub(crate) lost_within: Chance,
    pub(crate) lost_outside: Chance,
}

/// The state that a rule keeps for each link.
#[derive(Debug, Default)]
pub(super) struct LinkStates(HashMap<Link, LinkState, foldhash::quality::FixedState>);

/// The state that a rule keeps for one link.
#[derive(Clone, Copy, Debug, Default)]
struct LinkState {
    within_burst: bool,
    /// The time at which the queue will be empty, in nanoseconds of simulated time.
    free_at: u64,
}

/// A packet or message that a rule is applied to.
#[derive(Debug)]
pub(super) struct Load<'a> {
    pub(super) link: Link,
    pub(super) bytes: usize,
    pub(super) now: Instant,
    pub(super) states: &'a mut LinkStates,
    pub(super) rng: &'a mut Rng,
}

/// The first retransmission timeout of a stream. It doubles with every round.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// Length of a TCP segment in bytes.
const SEGMENT: usize = 1448;
/// Number of retransmission rounds after which a stream gives up.
const MAX_RETRANSMISSIONS: u32 = 8;

impl Rule {
    pub(super) fn sees(&self, link: Link, carrier: Carrier) -> bool {
        (self.carrier == Carrier::Both || self.carrier == carrier)
            && self.from.contains(link.from)
            && self.to.contains(link.to)
    }
}

impl Effect {
    /// Applies the effect to a packet and updates `passage`. Returns whether the packet passes.
    pub(super) fn on_packet(&self, passage: &mut Passage, load: &mut Load<'_>) -> bool {
        match self {
            Self::Cut => return false,
            Self::Refuse => {}
            Self::Loss(share) => return !load.rng.chance(*share),
            Self::Bursts(bursts) => {
                let share = load.loss(bursts);
                return !load.rng.chance(share);
            }
            Self::Delay(by) => passage.after += by.draw(load.rng),
            Self::Duplicate(share, by) => {
                if load.rng.chance(*share) {
                    passage.copy = Some(passage.after + by.draw(load.rng));
                }
            }
            Self::Reorder(share, by) => {
                if load.rng.chance(*share) {
                    passage.after += by.draw(load.rng);
                }
            }
            Self::Corrupt(share) => passage.corrupt |= load.rng.chance(*share),
            Self::Mtu(most) => return load.bytes <= *most,
            Self::Bandwidth { bytes_per_second, queue } => {
                let Some(waits) = load.enqueue(*bytes_per_second, *queue) else { return false };
                passage.after += waits;
            }
        }
        true
    }

    /// Applies the effect to a stream message and updates `passage`. Returns whether the message
    /// ever arrives.
    pub(super) fn on_message(&self, passage: &mut Passage, load: &mut Load<'_>) -> bool {
        match self {
            Self::Loss(share) => resend(passage, *share, load),
            Self::Bursts(bursts) => {
                let share = load.loss(bursts);
                resend(passage, share, load)
            }
            Self::Refuse => {
                passage.refused = true;
                true
            }
            // The receiver drops duplicate segments.
            Self::Duplicate(..) => true,
            // The sender blocks until the queue has room, so nothing is dropped.
            Self::Bandwidth { bytes_per_second, .. } => {
                passage.after += load.enqueue(*bytes_per_second, u64::MAX).unwrap_or_default();
                true
            }
            // Retransmission does not help against an MTU that is too small, because the same
            // segments vanish every time.
            Self::Cut | Self::Delay(_) | Self::Reorder(..) | Self::Corrupt(_) | Self::Mtu(_) => {
                self.on_packet(passage, load)
            }
        }
    }
}

/// Retransmits the lost segments of a message. Congestion windows are not modelled: all losses of
/// one round cost a single timeout.
fn resend(passage: &mut Passage, share: Chance, load: &mut Load<'_>) -> bool {
    let mut missing = load.bytes.div_ceil(SEGMENT).max(1);
    for round in 0..MAX_RETRANSMISSIONS {
        missing = (0..missing).filter(|_| load.rng.chance(share)).count();
        if missing == 0 {
            return true;
        }
        passage.after += RETRANSMISSION_TIMEOUT * 2_u32.pow(round);
    }
    false
}

impl Load<'_> {
    /// Begins or ends a burst at random, and returns the loss rate that applies now.
    fn loss(&mut self, bursts: &Bursts) -> Chance {
        let state = self.states.0.entry(self.link).or_default();
        let turn = if state.within_burst { bursts.end } else { bursts.begin };
        state.within_burst ^= self.rng.chance(turn);
        if state.within_burst { bursts.lost_within } else { bursts.lost_outside }
    }

    /// Queues a packet or message on its link. Returns the time until it has passed, or `None` if
    /// more than `queue` bytes would be waiting.
    fn enqueue(&mut self, bytes_per_second: u64, queue: u64) -> Option<Duration> {
        let takes = |bytes: u64| bytes.saturating_mul(1_000_000_000) / bytes_per_second.max(1);
        let state = self.states.0.entry(self.link).or_default();
        let now = self.now.as_nanos();
        let free = state.free_at.max(now).saturating_add(takes(self.bytes as u64));
        if free - now > takes(queue) {
            return None;
        }
        state.free_at = free;
        Some(Duration::from_nanos(free - now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_packets_take_no_room_in_the_queue() {
        let effect = Effect::Bandwidth { bytes_per_second: 1_000, queue: 1_000 };
        let link = Link { from: 0, to: 1 };
        let (mut states, mut rng) = (LinkStates::default(), Rng::new(1));
        let mut passed = |second: u64| {
            let now = Instant::from_millis(second * 1_000);
            let states = &mut states;
            let mut load = Load { link, bytes: 500, now, states, rng: &mut rng };
            (0..10).filter(|_| effect.on_packet(&mut Passage::default(), &mut load)).count()
        };
        assert_eq!(passed(0), 2);
        assert_eq!(passed(1), 2, "two packets have left, and the other eight were never queued");
    }
}
