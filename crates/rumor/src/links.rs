//! Tracks what each neighbour in the tree has, and chooses the deltas that it gets next.
//!
//! A delta is only valid for a replica that has everything before it. Positions are therefore counts of
//! the sender's writes: a neighbour that has acknowledged a count has all that the sender had then.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::codec::put_bytes;

/// A peer, with the token of its run.
pub(crate) type Sender = (SocketAddr, u64);

#[derive(Debug, Default)]
pub(crate) struct Links {
    links: Vec<Link>,
    /// The last changes, without gaps, until all neighbours have them.
    steps: VecDeque<Step>,
    /// The count before the first step.
    start: u64,
}

/// One change of the replica.
#[derive(Debug)]
pub(crate) struct Step {
    /// The count after it.
    pub(crate) count: u64,
    pub(crate) at: Instant,
    /// The peer from which all of it came.
    pub(crate) source: Option<Sender>,
    /// `None` if neighbours must pull it.
    pub(crate) delta: Option<Vec<u8>>,
}

#[derive(Debug)]
struct Link {
    peer: Sender,
    /// The count up to which it has everything; `None` if that is unknown.
    acknowledged: Option<u64>,
    /// The count up to which it was sent or offered everything; `None` to send again.
    sent: Option<u64>,
    /// Its own count up to which this node has everything.
    received: u64,
    flight: Option<Flight>,
    /// The earliest time for the next flight.
    due: Instant,
    /// `true` until it answers, and again after two flights without an answer.
    is_silent: bool,
}

/// The packets that wait for their acknowledgement. While a neighbour is slow, its next flight grows.
#[derive(Clone, Copy, Debug)]
struct Flight {
    /// The count that ends it; 0 for an offer, which any answer ends.
    count: u64,
    deadline: Instant,
    is_retry: bool,
}

/// The content of one packet.
#[derive(Debug, Default)]
pub(crate) struct Push {
    /// The count that the receiver must have; 0 if it has acknowledged that.
    pub(crate) after: u64,
    /// The count that it has afterwards.
    pub(crate) count: u64,
    /// Each has its length in front.
    pub(crate) deltas: Vec<u8>,
}

/// The message for a neighbour.
#[derive(Debug)]
pub(crate) enum Dispatch {
    Pushes(Vec<Push>),
    /// A digest, after which it pulls if it is behind.
    Offer,
}

/// The facts that decide a flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) now: Instant,
    pub(crate) count: u64,
    /// The most bytes of deltas in a packet.
    pub(crate) room: usize,
    /// The time for an answer to a first flight.
    pub(crate) timeout: Duration,
}

/// The pause after a flight. Changes in that time travel together.
const PAUSE: Duration = Duration::from_millis(10);
/// The most packets in a flight. A pull is cheaper for more.
const MAX_PACKETS: usize = 8;
const MAX_STEPS: usize = 512;
/// The age at which a step is dropped, because its times to live count from its encoding.
const MAX_AGE: Duration = Duration::from_millis(500);

impl Links {
    /// Replaces the neighbours. New ones get an offer at once.
    pub(crate) fn set(&mut self, peers: &[SocketAddr], now: Instant) {
        self.links.retain(|link| peers.contains(&link.peer.0));
        for &peer in peers {
            if !self.contains(peer) {
                self.links.push(Link::new(peer, now));
            }
        }
    }

    pub(crate) fn contains(&self, peer: SocketAddr) -> bool {
        self.links.iter().any(|link| link.peer.0 == peer)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// Returns `true` if a part of the tree may not get this node's pushes.
    pub(crate) fn has_silent(&self) -> bool {
        self.links.iter().any(|link| link.is_silent)
    }

    pub(crate) fn record(&mut self, step: Step) {
        self.trim(step.at);
        self.steps.push_back(step);
    }

    fn trim(&mut self, now: Instant) {
        let common = self.links.iter().map(|link| link.acknowledged).min();
        while let Some(first) = self.steps.front()
            && (common.is_none_or(|common| Some(first.count) <= common)
                || self.steps.len() >= MAX_STEPS
                || now.since(first.at) > MAX_AGE)
        {
            self.start = first.count;
            self.steps.pop_front();
        }
        if self.steps.is_empty() {
            self.steps.shrink_to(4);
        }
    }

    /// Returns the link to a peer. It forgets what an earlier run of that peer had.
    fn link(&mut self, sender: Sender) -> Option<&mut Link> {
        let link = self.links.iter_mut().find(|link| link.peer.0 == sender.0)?;
        if link.peer != sender {
            (link.peer, link.acknowledged, link.received) = (sender, None, 0);
        }
        Some(link)
    }

    /// Notes that a peer has exactly the writes of this node.
    pub(crate) fn agree(&mut self, sender: Sender, count: u64) {
        if let Some(link) = self.link(sender) {
            (link.acknowledged, link.received) = (Some(count), count);
        }
    }

    /// Notes that a peer pushes or offers, and returns its count up to which this node has everything.
    pub(crate) fn hear(&mut self, sender: Sender) -> u64 {
        self.link(sender).map_or(0, |link| {
            link.is_silent = false;
            link.received
        })
    }

    /// Notes that this node has all that a peer had at its count.
    pub(crate) fn receive(&mut self, sender: Sender, count: u64) {
        if let Some(link) = self.link(sender) {
            link.received = link.received.max(count);
        }
    }

    /// Handles the answer to a flight. The count is 0 if the peer has not taken it.
    pub(crate) fn acknowledge(&mut self, sender: Sender, count: u64) {
        let Some(link) = self.link(sender) else { return };
        link.is_silent = false;
        if count > 0 {
            link.acknowledged = link.acknowledged.max(Some(count));
        } else if link.flight.take_if(|flight| flight.count > 0).is_some() {
            (link.acknowledged, link.sent) = (None, None);
        }
        link.flight.take_if(|flight| flight.count <= count);
    }

    /// Gives up the flights whose retry has got no answer. Returns `true` if a neighbour has fallen silent.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let mut has_fallen_silent = false;
        for link in &mut self.links {
            if link.flight.take_if(|flight| flight.is_retry && flight.deadline <= now).is_some() {
                has_fallen_silent |= !std::mem::replace(&mut link.is_silent, true);
            }
        }
        has_fallen_silent
    }

    /// Starts the flights that are due.
    pub(crate) fn dispatch(&mut self, moment: Moment) -> Vec<(Sender, Dispatch)> {
        let Moment { now, count, room, timeout } = moment;
        self.trim(now);
        let mut dispatches = Vec::new();
        for link in &mut self.links {
            if link.deadline(count).is_none_or(|deadline| now < deadline) {
                continue;
            }
            let is_retry = link.flight.take().is_some();
            link.sent = Some(count);
            let pushes = link.acknowledged.filter(|&after| after >= self.start).and_then(|after| {
                pack(self.steps.iter().filter(|step| step.count > after), link.peer, room)
            });
            let (count, dispatch) = match pushes {
                Some(pushes) if pushes.is_empty() && !link.is_silent => {
                    link.acknowledged = Some(count);
                    continue;
                }
                Some(pushes) if !pushes.is_empty() => (count, Dispatch::Pushes(pushes)),
                Some(_) | None => (0, Dispatch::Offer),
            };
            let deadline = now + if is_retry { 2 * timeout } else { timeout };
            (link.flight, link.due) = (Some(Flight { count, deadline, is_retry }), now + PAUSE);
            dispatches.push((link.peer, dispatch));
        }
        dispatches
    }

    /// Returns the time of the next flight or timeout, for a replica with this count.
    pub(crate) fn deadline(&self, count: u64) -> Option<Instant> {
        self.links.iter().filter_map(|link| link.deadline(count)).min()
    }
}

impl Link {
    const fn new(peer: SocketAddr, due: Instant) -> Self {
        let peer = (peer, 0);
        Self {
            peer,
            acknowledged: None,
            sent: None,
            received: 0,
            flight: None,
            due,
            is_silent: true,
        }
    }

    fn deadline(&self, count: u64) -> Option<Instant> {
        let has_news = self.sent < Some(count);
        self.flight.map(|flight| flight.deadline).or(has_news.then_some(self.due))
    }
}

/// Fills packets with the steps that did not come from their receiver; `None` if it must pull them.
fn pack<'a>(steps: impl Iterator<Item = &'a Step>, to: Sender, room: usize) -> Option<Vec<Push>> {
    let mut pushes: Vec<Push> = Vec::new();
    for step in steps {
        if step.source != Some(to) {
            let delta = step.delta.as_ref()?;
            if pushes.last().is_none_or(|last| last.deltas.len() + LENGTH + delta.len() > room) {
                (pushes.len() < MAX_PACKETS).then_some(())?;
                let after = pushes.last().map_or(0, |last| last.count);
                pushes.push(Push { after, ..Push::default() });
            }
            put_bytes(delta, &mut pushes.last_mut()?.deltas);
        }
        pushes.last_mut().into_iter().for_each(|last| last.count = step.count);
    }
    Some(pushes)
}

/// The most bytes of the length in front of a delta.
pub(crate) const LENGTH: usize = 3;
