//! Streams with the timing and the errors of Linux's TCP.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::task::{Poll, Waker};

use super::congestion::{SEGMENT, UNSENT, Window};
use super::{Arrival, Cut, FIRST_FREE_PORT, MAX_WAITING, Network};
use crate::shared::Millis;

/// The two ends of a stream differ in the lowest bit.
pub(super) type EndId = u64;

const fn peer_of(id: EndId) -> EndId {
    id ^ 1
}

#[derive(Debug)]
pub(super) struct End {
    pub(super) host: IpAddr,
    pub(super) peer_host: IpAddr,
    received: VecDeque<u8>,
    /// `true` if the peer's [`Segment::End`] has arrived.
    is_at_end: bool,
    error: Option<io::ErrorKind>,
    /// The segments that the peer lacks, each with its earliest arrival.
    outgoing: VecDeque<(Millis, Segment)>,
    outgoing_bytes: usize,
    /// The number of the next segment.
    next_segment: u64,
    pub(super) window: Window,
    /// The time of the next keepalive probe, and the number of unanswered probes.
    keepalive: (Millis, u32),
    state: State,
    /// `true` if the agenda has the next transmission.
    is_scheduled: bool,
    /// The number of failed transmissions in a row.
    pub(super) retries: u32,
    /// `true` if the peer could not acknowledge the last segments, which stalls later ones.
    is_unacknowledged: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Debug)]
pub(super) enum Segment {
    Data(Vec<u8>),
    End,
    Reset,
}

impl Segment {
    pub(super) const fn size(&self) -> usize {
        if let Self::Data(bytes) = self { bytes.len() } else { 0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// The process still reads.
    ShutDown,
    /// The system only sends the rest.
    Closed,
}

/// The size of each buffer, for sending and for receiving.
const BUFFER: usize = 256 << 10;
/// Linux's `TCP_RTO_MIN`, `TCP_RTO_MAX` and `tcp_retries2`.
pub(super) const FIRST_RETRY: Millis = 200;
pub(super) const LONGEST_RETRY: Millis = 120_000;
const MAX_RETRIES: u32 = 15;
/// The idle time that mingle's transports set, and Linux's `tcp_keepalive_intvl` and `tcp_keepalive_probes`.
const KEEPALIVE_IDLE: Millis = 45_000;
const KEEPALIVE_INTERVAL: Millis = 75_000;
const KEEPALIVE_PROBES: u32 = 9;

impl End {
    fn new(host: IpAddr, peer_host: IpAddr, now: Millis) -> Self {
        Self {
            host,
            peer_host,
            received: VecDeque::new(),
            is_at_end: false,
            error: None,
            outgoing: VecDeque::new(),
            outgoing_bytes: 0,
            next_segment: 0,
            window: Window::new(),
            keepalive: (now + KEEPALIVE_IDLE, 0),
            state: State::Open,
            is_scheduled: false,
            retries: 0,
            is_unacknowledged: false,
            reader: None,
            writer: None,
        }
    }

    /// Returns a segment that the peer lacks.
    pub(super) fn segment(&mut self, number: u64) -> Option<&mut (Millis, Segment)> {
        let from_end = usize::try_from(self.next_segment - number).ok()?;
        self.outgoing.get_mut(self.outgoing.len().checked_sub(from_end)?)
    }

    fn is_receiving(&self) -> bool {
        self.state != State::Closed && self.error.is_none()
    }

    fn receive(&mut self, segment: Segment) {
        match segment {
            Segment::Data(bytes) => self.received.extend(bytes),
            Segment::End => self.is_at_end = true,
            Segment::Reset => self.break_with(io::ErrorKind::ConnectionReset),
        }
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn break_with(&mut self, error: io::ErrorKind) {
        (self.error, self.outgoing_bytes) = (Some(error), 0);
        self.outgoing.clear();
        [self.reader.take(), self.writer.take()].into_iter().flatten().for_each(Waker::wake);
    }
}

impl Network {
    /// Tries a handshake. Returns `None` if no answer comes.
    pub(super) fn connect(&mut self, from: IpAddr, to: SocketAddr) -> Option<io::Result<EndId>> {
        if !self.links.passes(from, to.ip())
            || !self.links.passes(to.ip(), from)
            || self.links.has(from, to.ip(), &[Cut::Connections])
            || self.draw_loss(from, to.ip())
        {
            return None;
        }
        let (id, source_port) = (2 * self.next_number(), self.random.u16(FIRST_FREE_PORT..));
        let Some(port) = self.ports.get_mut(&to) else {
            return Some(Err(io::ErrorKind::ConnectionRefused.into()));
        };
        if port.backlog.len() == MAX_WAITING {
            return None;
        }
        port.backlog.push_back((peer_of(id), (from, source_port).into()));
        port.has_backlog.notify_one();
        self.ends.insert(id, End::new(from, to.ip(), self.now));
        self.ends.insert(peer_of(id), End::new(to.ip(), from, self.now));
        Some(Ok(id))
    }

    fn open_end(&mut self, id: EndId) -> io::Result<&mut End> {
        let end = self.ends.get_mut(&id).filter(|end| end.state != State::Closed);
        end.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    pub(super) fn read(
        &mut self,
        id: EndId,
        buffer: &mut [u8],
        waker: &Waker,
    ) -> Poll<io::Result<usize>> {
        let end = self.open_end(id)?;
        if end.received.is_empty() && !end.is_at_end {
            end.reader = Some(waker.clone());
            return end.error.map_or(Poll::Pending, |error| Poll::Ready(Err(error.into())));
        }
        let length = end.received.read(buffer)?;
        // The peer may be waiting for room.
        self.schedule_segments(peer_of(id));
        Poll::Ready(Ok(length))
    }

    pub(super) fn write(
        &mut self,
        id: EndId,
        bytes: &[u8],
        waker: &Waker,
    ) -> Poll<io::Result<usize>> {
        let end = self.open_end(id)?;
        let is_shut_down = end.state == State::ShutDown;
        if let Some(error) = end.error.or(is_shut_down.then_some(io::ErrorKind::BrokenPipe)) {
            return Poll::Ready(Err(error.into()));
        }
        let room = BUFFER.max(2 * end.window.size).saturating_sub(end.outgoing_bytes);
        if room == 0 {
            end.writer = Some(waker.clone());
            return Poll::Pending;
        }
        let bytes = &bytes[..bytes.len().min(room)];
        end.outgoing_bytes += bytes.len();
        let (host, peer_host) = (end.host, end.peer_host);
        *self.stream_writes.entry(host).or_default() += 1;
        self.add_to_checksum(bytes);
        let size = if self.uplinks.separate(host, peer_host) { SEGMENT } else { usize::MAX };
        bytes.chunks(size).for_each(|chunk| self.enqueue(id, Segment::Data(chunk.to_vec())));
        Poll::Ready(Ok(bytes.len()))
    }

    pub(super) fn shut_down(&mut self, id: EndId) -> io::Result<()> {
        let end = self.open_end(id)?;
        if end.error.is_some() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        if std::mem::replace(&mut end.state, State::ShutDown) == State::Open {
            self.enqueue(id, Segment::End);
        }
        Ok(())
    }

    pub(super) fn close(&mut self, id: EndId) {
        let Ok(end) = self.open_end(id) else { return };
        // The peer learns that its last bytes were not read.
        let last = if end.received.is_empty() { Segment::End } else { Segment::Reset };
        (end.state, end.received) = (State::Closed, VecDeque::new());
        if end.error.is_some() {
            self.ends.remove(&id);
            return;
        }
        self.enqueue(id, last);
        self.schedule_segments(peer_of(id));
    }

    fn enqueue(&mut self, id: EndId, segment: Segment) {
        let Some(&End { host, peer_host, .. }) = self.ends.get(&id) else { return };
        let is_remote = self.uplinks.separate(host, peer_host);
        let arrival = if is_remote { UNSENT } else { self.draw_arrival(peer_host) };
        if let Some(end) = self.ends.get_mut(&id) {
            end.outgoing.push_back((arrival, segment));
            end.window.unsent.extend(is_remote.then_some(end.next_segment));
            end.next_segment += 1;
        }
        self.fill_window(id);
        self.schedule_segments(id);
    }

    pub(super) fn schedule_segments(&mut self, id: EndId) {
        let Some(end) = self.ends.get_mut(&id).filter(|end| !end.is_scheduled) else { return };
        let Some(&(arrival, _)) = end.outgoing.front().filter(|it| it.0 != UNSENT) else { return };
        end.is_scheduled = true;
        let to = end.peer_host;
        self.schedule(arrival.max(self.now + 1), to, Arrival::Segments(id));
    }

    /// Passes the segments that are due to the peer, or schedules a retry.
    pub(super) fn transmit(&mut self, id: EndId) {
        let Some(mut end) = self.ends.remove(&id) else { return };
        end.is_scheduled = false;
        let mtu = self.links.mtu(end.host, end.peer_host);
        let arrives = self.links.passes(end.host, end.peer_host)
            && !self.draw_loss(end.host, end.peer_host)
            && end.outgoing.front().is_none_or(|(_, segment)| segment.size() <= mtu);
        let is_answered = self.links.passes(end.peer_host, end.host);
        let mut has_room = true;
        // Only a power cut removes an end before its peer has learnt that it is closed.
        let is_forgotten = !end.is_at_end && !self.ends.contains_key(&peer_of(id));
        match self.ends.get_mut(&peer_of(id)).filter(|peer| peer.is_receiving()) {
            _ if end.outgoing.is_empty() => {}
            Some(peer) if arrives && (is_answered || !end.is_unacknowledged) => {
                hand_over(&mut end, peer, self.now, mtu);
                (end.retries, end.is_unacknowledged) = (0, !is_answered);
                [end.keepalive, peer.keepalive] = [(self.now + KEEPALIVE_IDLE, 0); 2];
                has_room = peer.received.len() < BUFFER;
            }
            None if arrives && is_answered => {
                // The peer's system resets a stream that no process has, unless that just ends.
                if end.outgoing_bytes > 0 || is_forgotten {
                    end.break_with(io::ErrorKind::ConnectionReset);
                }
                end.outgoing.clear();
            }
            _ if end.retries == MAX_RETRIES => end.break_with(io::ErrorKind::TimedOut),
            _ => {
                let pause = (FIRST_RETRY << end.retries).min(LONGEST_RETRY);
                (end.retries, end.is_scheduled) = (end.retries + 1, true);
                self.schedule(self.now + pause, end.peer_host, Arrival::Segments(id));
            }
        }
        if end.state != State::Closed || !end.outgoing.is_empty() {
            self.ends.insert(id, end);
        }
        self.fill_window(id);
        if has_room {
            self.schedule_segments(id);
        }
    }

    /// Sends the keepalive probes that are due, which end idle streams whose peer is gone.
    pub(super) fn probe_idle_streams(&mut self) {
        let is_due = |end: &End| end.keepalive.0 <= self.now && end.error.is_none();
        let due = self.ends.iter().filter(|(_, end)| is_due(end) && end.is_receiving());
        for id in Vec::from_iter(due.map(|(&id, _)| id)) {
            let has_peer = self.ends.get(&peer_of(id)).is_some_and(|peer| peer.error.is_none());
            // A stream with data in transit has its retries instead.
            let Some(end) = self.ends.get_mut(&id).filter(|end| !end.is_scheduled) else {
                continue;
            };
            let is_answered = self.links.passes(end.host, end.peer_host)
                && self.links.passes(end.peer_host, end.host);
            match end.keepalive.1 {
                _ if is_answered && has_peer => end.keepalive = (self.now + KEEPALIVE_IDLE, 0),
                _ if is_answered => end.break_with(io::ErrorKind::ConnectionReset),
                KEEPALIVE_PROBES => end.break_with(io::ErrorKind::TimedOut),
                probes => end.keepalive = (self.now + KEEPALIVE_INTERVAL, probes + 1),
            }
        }
    }
}

fn hand_over(end: &mut End, peer: &mut End, now: Millis, mtu: usize) {
    while peer.received.len() < BUFFER
        && end.outgoing.front().is_some_and(|(arrival, it)| *arrival <= now && it.size() <= mtu)
        && let Some((_, segment)) = end.outgoing.pop_front()
    {
        if let Segment::Data(bytes) = &segment {
            end.outgoing_bytes -= bytes.len();
        }
        peer.receive(segment);
        end.writer.take().into_iter().for_each(Waker::wake);
    }
}
