//! Tracks what each neighbour in the tree has, and chooses the deltas that it gets next.
//!
//! A delta is only valid for a replica that has everything before it. Positions are therefore counts of
//! the sender's writes: a neighbour that has acknowledged a count has all that the sender had then.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::codec::{put_bytes, put_number};

use crate::feed::{BATCH, Feed};

/// A peer, with the token of its run.
pub(crate) type Sender = (SocketAddr, u64);

#[derive(Clone, Debug, Default)]
pub(crate) struct Links {
    links: Vec<Link>,
    /// The last changes, without gaps, until all neighbours have them.
    steps: VecDeque<Step>,
    /// The count before the first step.
    start: u64,
    /// The size of the deltas of all steps.
    bytes: usize,
    /// `true` if the neighbours read feeds, and the ages of deltas.
    has_feeds: bool,
}

/// One change of the replica.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The count after it.
    pub(crate) count: u64,
    pub(crate) at: Instant,
    /// The peer from which all of it came.
    pub(crate) source: Option<Sender>,
    /// `None` if neighbours must pull it.
    pub(crate) delta: Option<Vec<u8>>,
}

#[derive(Clone, Debug)]
struct Link {
    peer: Sender,
    /// The count up to which it has everything; `None` if that is unknown.
    acknowledged: Option<u64>,
    /// The count up to which it was sent or offered everything; `None` to send again.
    sent: Option<u64>,
    /// Its own count up to which this node has everything.
    received: u64,
    flight: Option<Flight>,
    feed: Feed,
    /// The acknowledged count at which a push has failed. The neighbour must pull its way past that.
    failed_at: Option<u64>,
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
    sent_at: Instant,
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
    Feed(Vec<Push>),
    /// The end of a stream that is stuck.
    EndFeed,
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
}

/// The pause after a flight. Changes in that time travel together.
const PAUSE: Duration = Duration::from_millis(10);
/// The most packets in a flight. A pull is cheaper for more.
const MAX_PACKETS: usize = 8;
const MAX_STEPS: usize = 512;
/// The age at which a step is dropped, because its times to live count from its encoding.
const MAX_AGE: Duration = Duration::from_millis(500);
/// The same limit if pushes state the age. It covers the writes during a pull over a long distance.
const MAX_STATED_AGE: Duration = Duration::from_secs(10);
const MAX_BYTES: usize = 1 << 20;

impl Links {
    /// Replaces the neighbours. New ones get an offer at once.
    pub(crate) fn set(&mut self, peers: &[SocketAddr], has_feeds: bool, now: Instant) {
        if std::mem::replace(&mut self.has_feeds, has_feeds) != has_feeds {
            self.links.clear();
        }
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

    pub(crate) fn peers(&self) -> impl Iterator<Item = SocketAddr> {
        self.links.iter().map(|link| link.peer.0)
    }

    pub(crate) fn is_silent(&self, peer: SocketAddr) -> bool {
        self.links.iter().any(|link| link.peer.0 == peer && link.is_silent)
    }

    /// Returns the neighbours with pushes on a stream, and when a fast link acknowledges the next one.
    pub(crate) fn feeds(&self) -> impl Iterator<Item = (SocketAddr, Instant)> {
        self.links.iter().filter_map(|link| Some((link.peer.0, link.feed.due()?)))
    }

    pub(crate) fn acknowledged(&self, peer: SocketAddr) -> Option<u64> {
        self.links.iter().find(|link| link.peer.0 == peer)?.acknowledged
    }

    /// Tries a silent neighbour again, because it is reachable.
    pub(crate) fn wake(&mut self, peer: SocketAddr) {
        let silent = self.links.iter_mut().find(|link| link.peer.0 == peer && link.is_silent);
        if let Some(link) = silent.filter(|link| self.has_feeds && link.flight.is_none()) {
            link.sent = None;
        }
    }

    /// Returns `true` if a part of the tree may not get this node's pushes.
    pub(crate) fn has_silent(&self) -> bool {
        self.links.iter().any(|link| link.is_silent)
    }

    pub(crate) fn record(&mut self, step: Step) {
        self.trim(step.at);
        self.bytes += step.delta.as_ref().map_or(0, Vec::len);
        self.steps.push_back(step);
    }

    fn trim(&mut self, now: Instant) {
        let common = self.links.iter().map(|link| link.acknowledged).min();
        let max_age = if self.has_feeds { MAX_STATED_AGE } else { MAX_AGE };
        while let Some(first) = self.steps.front()
            && (common.is_none_or(|common| Some(first.count) <= common)
                || self.steps.len() >= MAX_STEPS
                || now.since(first.at) > max_age
                || self.bytes > MAX_BYTES)
        {
            self.start = first.count;
            self.bytes -= first.delta.as_ref().map_or(0, Vec::len);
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
            link.failed_at = None;
            // The counts of a feed mean nothing to the new run.
            if std::mem::take(&mut link.feed).last().is_some() {
                link.sent = None;
            }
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

    pub(crate) fn forget_received(&mut self, sender: Sender) {
        self.link(sender).into_iter().for_each(|link| link.received = 0);
    }

    /// Makes all neighbours pull the recorded changes.
    pub(crate) fn withhold_steps(&mut self) {
        self.steps.iter_mut().for_each(|step| step.delta = None);
        self.bytes = 0;
    }

    /// Handles the answer to a flight, and returns its round trip. The count is 0 if the peer has not
    /// taken it.
    pub(crate) fn acknowledge(
        &mut self,
        sender: Sender,
        count: u64,
        now: Instant,
    ) -> Option<Duration> {
        let has_feeds = self.has_feeds;
        let link = self.link(sender)?;
        link.is_silent = false;
        if count > 0 {
            // After a pull, or with room in the feed, the rest can follow.
            if has_feeds && link.acknowledged < Some(count) {
                link.sent = Some(count);
            }
            link.acknowledged = link.acknowledged.max(Some(count));
            link.feed.acknowledge(count, now);
        } else if link.flight.take_if(|it| it.count > 0).is_some() || link.feed.last().is_some() {
            link.fail();
            link.acknowledged = None;
        }
        let flight = link.flight.take_if(|flight| flight.count <= count)?;
        (flight.count > 0 && !flight.is_retry).then(|| now.since(flight.sent_at))
    }

    /// Gives up the flights whose retry has got no answer. Returns `true` if a neighbour has fallen silent.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let mut has_fallen_silent = false;
        for link in &mut self.links {
            if link.flight.take_if(|flight| flight.is_retry && flight.deadline <= now).is_some() {
                if self.has_feeds && !link.is_silent {
                    link.fail();
                }
                has_fallen_silent |= !std::mem::replace(&mut link.is_silent, true);
            }
        }
        has_fallen_silent
    }

    /// Starts the flights that are due. `timeout` returns the time for an answer to a first flight.
    pub(crate) fn dispatch(
        &mut self,
        moment: Moment,
        timeout: impl Fn(SocketAddr) -> Duration,
    ) -> Vec<(Sender, Dispatch)> {
        self.trim(moment.now);
        let (mut links, mut dispatches) = (std::mem::take(&mut self.links), Vec::new());
        for link in &mut links {
            if link.deadline(moment.count).is_some_and(|deadline| deadline <= moment.now) {
                let dispatch = self.next(link, moment, timeout(link.peer.0));
                dispatches.extend(dispatch.map(|dispatch| (link.peer, dispatch)));
            }
        }
        self.links = links;
        dispatches
    }

    fn next(&self, link: &mut Link, moment: Moment, timeout: Duration) -> Option<Dispatch> {
        let Moment { now, count, room } = moment;
        link.feed.acknowledge(link.acknowledged.unwrap_or(0), now);
        if link.feed.deadline().is_some_and(|deadline| deadline <= now) {
            link.fail();
            return Some(Dispatch::EndFeed);
        }
        let is_retry = link.flight.take().is_some();
        link.sent = Some(count);
        let (to, ages) = (link.peer, self.has_feeds.then_some(now));
        let may_push = !self.has_feeds || link.acknowledged > link.failed_at;
        let after =
            link.feed.last().or(link.acknowledged).filter(|&it| may_push && it >= self.start);
        let steps = after.map(|after| self.steps.iter().filter(move |step| step.count > after));
        let is_idle = link.feed.last().is_none();
        let packets = steps.clone().filter(|_| is_idle).and_then(|steps| {
            let pushes = pack(steps, to, ages, room, MAX_PACKETS * room + 1)?;
            let fit =
                pushes.len() <= MAX_PACKETS && pushes.iter().all(|it| it.deltas.len() <= room);
            fit.then_some(pushes)
        });
        if packets.is_none() && self.has_feeds && !link.is_silent {
            let pushes = steps.and_then(|steps| pack(steps, to, ages, BATCH, link.feed.room()));
            if let Some(mut pushes) = pushes.filter(|pushes| !pushes.is_empty()) {
                (pushes[0].after, link.due) = (link.feed.last().unwrap_or(0), now + PAUSE);
                pushes.iter().for_each(|it| link.feed.add(it.count, it.deltas.len(), now, timeout));
                return Some(Dispatch::Feed(pushes));
            }
        }
        let (count, dispatch) = match packets {
            // An offer would overtake the feed, and the neighbour would pull its content.
            _ if !is_idle => return None,
            Some(pushes) if pushes.is_empty() && !link.is_silent => {
                link.acknowledged = Some(count);
                return None;
            }
            Some(pushes) if !pushes.is_empty() => (count, Dispatch::Pushes(pushes)),
            Some(_) | None => (0, Dispatch::Offer),
        };
        let deadline = now + if is_retry { 2 * timeout } else { timeout };
        link.flight = Some(Flight { count, sent_at: now, deadline, is_retry });
        link.due = now + PAUSE;
        Some(dispatch)
    }

    /// Returns the time of the next flight or timeout, for a replica with this count.
    pub(crate) fn deadline(&self, count: u64) -> Option<Instant> {
        self.links.iter().filter_map(|link| link.deadline(count)).min()
    }
}

impl Link {
    fn new(peer: SocketAddr, due: Instant) -> Self {
        let peer = (peer, 0);
        Self {
            peer,
            acknowledged: None,
            sent: None,
            received: 0,
            flight: None,
            feed: Feed::default(),
            failed_at: None,
            due,
            is_silent: true,
        }
    }

    fn fail(&mut self) {
        (self.failed_at, self.sent, self.feed) = (self.acknowledged, None, Feed::default());
    }

    fn deadline(&self, count: u64) -> Option<Instant> {
        let has_news = self.sent < Some(count);
        let next = self.flight.map(|flight| flight.deadline).or(has_news.then_some(self.due));
        next.into_iter().chain(self.feed.deadline()).min()
    }
}

/// Fills pushes of `room` bytes with the steps that did not come from their receiver, until they have
/// `budget` bytes together. Returns `None` if the receiver must pull. `now` is set if it reads ages.
fn pack<'a>(
    steps: impl Iterator<Item = &'a Step>,
    to: Sender,
    now: Option<Instant>,
    room: usize,
    budget: usize,
) -> Option<Vec<Push>> {
    let (mut pushes, mut bytes) = (Vec::<Push>::new(), 0);
    for step in steps {
        if step.source != Some(to) {
            let delta = step.delta.as_ref()?;
            if bytes >= budget {
                break;
            }
            bytes += delta.len();
            if pushes.last().is_none_or(|last| last.deltas.len() + PREFIX + delta.len() > room) {
                let after = pushes.last().map_or(0, |last| last.count);
                pushes.push(Push { after, ..Push::default() });
            }
            let out = &mut pushes.last_mut()?.deltas;
            if let Some(now) = now {
                put_number(now.since(step.at).as_millis().try_into().ok()?, out);
            }
            put_bytes(delta, out);
        }
        pushes.last_mut().into_iter().for_each(|last| last.count = step.count);
    }
    Some(pushes)
}

/// The most bytes of the age and the length in front of a delta.
pub(crate) const PREFIX: usize = 5;
