use std::time::Duration;

use mingle_proto::Instant;
use mingle_wire::Side;

use super::world::HostId;
use crate::base::rng::Rng;
use crate::network::{Latency, Sampler};

pub(super) type StreamId = usize;

/// One end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) stream: StreamId,
    pub(super) side: Side,
}

impl End {
    pub(super) const fn dialer(stream: StreamId) -> Self {
        Self { stream, side: Side::Dialer }
    }

    pub(super) const fn listener(stream: StreamId) -> Self {
        Self { stream, side: Side::Listener }
    }

    pub(super) const fn peer(self) -> Self {
        match self.side {
            Side::Dialer => Self::listener(self.stream),
            Side::Listener => Self::dialer(self.stream),
        }
    }

    const fn index(self) -> usize {
        match self.side {
            Side::Dialer => 0,
            Side::Listener => 1,
        }
    }
}

/// The streams between hosts. They deliver in order, and share the uplink of their sender.
#[derive(Debug)]
pub(super) struct Streams {
    latency: Sampler,
    /// Bytes per second of each uplink.
    bandwidth: u64,
    /// The time at which each host has sent everything.
    uplinks: Vec<Instant>,
    all: Vec<Stream>,
}

#[derive(Debug)]
struct Stream {
    /// The dialer and the listener.
    hosts: [HostId; 2],
    is_open: [bool; 2],
    /// The directions from the dialer and from the listener.
    ways: [Way; 2],
}

#[derive(Clone, Copy, Debug)]
struct Way {
    last_arrival: Instant,
    sent: u64,
    /// Bytes that the receiver has not read.
    unread: usize,
    /// Whatever arrives later is lost.
    cut: Option<Instant>,
}

/// The unread bytes at which a sender waits.
const BUFFER: usize = 128 << 10;
/// The bytes that TCP sends before the first acknowledgement.
const FIRST_WINDOW: u64 = 14_600;

impl Streams {
    pub(super) fn new(hosts: usize, latency: Latency, bandwidth: u64) -> Self {
        let uplinks = vec![Instant::ORIGIN; hosts];
        Self { latency: Sampler::of(latency), bandwidth, uplinks, all: Vec::new() }
    }

    /// Adds a stream that is not open at the listener.
    pub(super) fn add(&mut self, dialer: HostId, listener: HostId) -> StreamId {
        let way = Way { last_arrival: Instant::ORIGIN, sent: 0, unread: 0, cut: None };
        let (hosts, is_open) = ([dialer, listener], [true, false]);
        self.all.push(Stream { hosts, is_open, ways: [way; 2] });
        self.all.len() - 1
    }

    pub(super) fn round_trip(&self, rng: &mut Rng) -> Duration {
        self.latency.draw(rng) + self.latency.draw(rng)
    }

    pub(super) fn host(&self, end: End) -> HostId {
        self.all[end.stream].hosts[end.index()]
    }

    pub(super) fn is_open(&self, end: End) -> bool {
        self.all[end.stream].is_open[end.index()]
    }

    pub(super) fn set_open(&mut self, end: End, is_open: bool) {
        self.all[end.stream].is_open[end.index()] = is_open;
    }

    /// Returns the open ends of streams that fulfil a condition.
    pub(super) fn open_ends(&self, is_wanted: impl Fn([HostId; 2]) -> bool) -> Vec<End> {
        let ids = (0..self.all.len()).filter(|&id| is_wanted(self.all[id].hosts));
        let ends = ids.flat_map(|id| [End::dialer(id), End::listener(id)]);
        ends.filter(|end| self.is_open(*end)).collect()
    }

    pub(super) fn has_room(&self, from: End) -> bool {
        self.is_open(from) && self.all[from.stream].ways[from.index()].unread < BUFFER
    }

    /// Sends bytes, and returns the time of their arrival.
    pub(super) fn send(&mut self, now: Instant, rng: &mut Rng, from: End, bytes: usize) -> Instant {
        let latency = self.latency.draw(rng);
        let host = self.host(from);
        let way = &mut self.all[from.stream].ways[from.index()];
        let length = bytes as u64;
        let waits = slow_start(way.sent, length, self.bandwidth, latency);
        let takes = Duration::from_nanos(length * 1_000_000_000 / self.bandwidth);
        let uplink = &mut self.uplinks[host];
        *uplink = now.max(*uplink) + takes;
        way.last_arrival = way.last_arrival.max(*uplink + latency + waits);
        way.sent += length;
        way.unread += bytes;
        way.last_arrival
    }

    /// Notes that the receiver has read bytes.
    pub(super) fn read(&mut self, from: End, bytes: usize) {
        self.all[from.stream].ways[from.index()].unread -= bytes;
    }

    /// Loses everything that arrives later on this direction.
    pub(super) fn cut(&mut self, from: End, at: Instant) {
        self.all[from.stream].ways[from.index()].cut.get_or_insert(at);
    }

    pub(super) fn is_cut(&self, from: End, now: Instant) -> bool {
        self.all[from.stream].ways[from.index()].cut.is_some_and(|cut| cut <= now)
    }
}

/// Returns how long TCP waits for acknowledgements until it uses the full bandwidth of a new stream.
fn slow_start(sent: u64, length: u64, bandwidth: u64, latency: Duration) -> Duration {
    let round_trip = latency * 2;
    let full = bandwidth.saturating_mul(u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX));
    let (mut window, mut left, mut waits) = (FIRST_WINDOW + sent, length, Duration::ZERO);
    while left > window && window < full / 1_000_000 {
        left -= window;
        window *= 2;
        waits += round_trip;
    }
    waits
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXED: Latency = Latency::Fixed { time: Duration::from_millis(1) };

    #[test]
    fn streams_deliver_in_order_and_share_the_uplink() {
        let mut rng = Rng::new(1);
        let mut streams = Streams::new(3, FIXED, 1_000_000);
        let (a, b) = (End::dialer(streams.add(0, 1)), End::dialer(streams.add(0, 2)));
        let mut send = |end, bytes| streams.send(Instant::ORIGIN, &mut rng, end, bytes);
        assert_eq!(send(a, 1000), Instant::from_millis(2));
        assert_eq!(send(b, 5000), Instant::from_millis(7));
        assert_eq!(send(a, 0), Instant::from_millis(7));
        assert!(streams.has_room(a));
    }

    #[test]
    fn a_sender_waits_for_a_reader_that_is_behind() {
        let mut streams = Streams::new(2, FIXED, 1_000_000_000);
        let end = End::dialer(streams.add(0, 1));
        streams.send(Instant::ORIGIN, &mut Rng::new(1), end, BUFFER);
        assert!(!streams.has_room(end) && !streams.has_room(end.peer()));
        streams.read(end, 1);
        assert!(streams.has_room(end));
    }

    #[test]
    fn a_new_stream_needs_some_round_trips_to_reach_its_speed() {
        let millis = |sent, length| {
            slow_start(sent, length, 125_000_000, Duration::from_micros(500)).as_millis()
        };
        assert_eq!((millis(0, 14_600), millis(0, 64 << 10), millis(1 << 20, 64 << 10)), (0, 2, 0));
    }
}
