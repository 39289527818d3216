//! Streams with the timing and the errors of Linux's TCP.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::task::{Poll, Waker};

use super::{Arrival, FIRST_FREE_PORT, MAX_WAITING, Network};
use crate::shared::Millis;

/// The two ends of a stream differ in the lowest bit.
pub(super) type EndId = u64;

const fn peer_of(id: EndId) -> EndId {
    id ^ 1
}

#[derive(Debug)]
pub(super) struct End {
    pub(super) host: IpAddr,
    peer_host: IpAddr,
    received: VecDeque<u8>,
    /// `true` if the peer's [`Segment::End`] has arrived.
    is_at_end: bool,
    error: Option<io::ErrorKind>,
    /// The segments that the peer lacks, each with its earliest arrival.
    outgoing: VecDeque<(Millis, Segment)>,
    outgoing_bytes: usize,
    state: State,
    /// `true` if the agenda has the next transmission.
    is_scheduled: bool,
    /// The number of failed transmissions in a row.
    retries: u32,
    /// `true` if the peer could not acknowledge the last segments, which stalls later ones.
    is_unacknowledged: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Debug)]
enum Segment {
    Data(Vec<u8>),
    End,
    Reset,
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
const FIRST_RETRY: Millis = 200;
const LONGEST_RETRY: Millis = 120_000;
const MAX_RETRIES: u32 = 15;

impl End {
    fn new(host: IpAddr, peer_host: IpAddr) -> Self {
        Self {
            host,
            peer_host,
            received: VecDeque::new(),
            is_at_end: false,
            error: None,
            outgoing: VecDeque::new(),
            outgoing_bytes: 0,
            state: State::Open,
            is_scheduled: false,
            retries: 0,
            is_unacknowledged: false,
            reader: None,
            writer: None,
        }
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
            || self.draw_loss()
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
        self.ends.extend([(id, End::new(from, to.ip())), (peer_of(id), End::new(to.ip(), from))]);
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
        if end.outgoing_bytes == BUFFER {
            end.writer = Some(waker.clone());
            return Poll::Pending;
        }
        let bytes = &bytes[..bytes.len().min(BUFFER - end.outgoing_bytes)];
        end.outgoing_bytes += bytes.len();
        let host = end.host;
        *self.stream_writes.entry(host).or_default() += 1;
        self.add_to_checksum(bytes);
        self.enqueue(id, Segment::Data(bytes.to_vec()));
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
        let Some(to) = self.ends.get(&id).map(|end| end.peer_host) else { return };
        let arrival = self.draw_arrival(to);
        if let Some(end) = self.ends.get_mut(&id) {
            end.outgoing.push_back((arrival, segment));
        }
        self.schedule_segments(id);
    }

    fn schedule_segments(&mut self, id: EndId) {
        let Some(end) = self.ends.get_mut(&id).filter(|end| !end.is_scheduled) else { return };
        let Some(&(arrival, _)) = end.outgoing.front() else { return };
        end.is_scheduled = true;
        let to = end.peer_host;
        self.schedule(arrival.max(self.now + 1), to, Arrival::Segments(id));
    }

    /// Passes the segments that are due to the peer, or schedules a retry.
    pub(super) fn transmit(&mut self, id: EndId) {
        let Some(mut end) = self.ends.remove(&id) else { return };
        end.is_scheduled = false;
        let arrives = self.links.passes(end.host, end.peer_host) && !self.draw_loss();
        let is_answered = self.links.passes(end.peer_host, end.host);
        let mut has_room = true;
        match self.ends.get_mut(&peer_of(id)).filter(|peer| peer.is_receiving()) {
            _ if end.outgoing.is_empty() => {}
            Some(peer) if arrives && (is_answered || !end.is_unacknowledged) => {
                hand_over(&mut end, peer, self.now);
                (end.retries, end.is_unacknowledged) = (0, !is_answered);
                has_room = peer.received.len() < BUFFER;
            }
            None if arrives && is_answered => {
                // The peer's system resets a stream that no process has, unless that just ends.
                if end.outgoing_bytes > 0 {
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
        if has_room {
            self.schedule_segments(id);
        }
    }
}

fn hand_over(end: &mut End, peer: &mut End, now: Millis) {
    while peer.received.len() < BUFFER
        && end.outgoing.front().is_some_and(|(arrival, _)| *arrival <= now)
        && let Some((_, segment)) = end.outgoing.pop_front()
    {
        if let Segment::Data(bytes) = &segment {
            end.outgoing_bytes -= bytes.len();
        }
        peer.receive(segment);
        end.writer.take().into_iter().for_each(Waker::wake);
    }
}
