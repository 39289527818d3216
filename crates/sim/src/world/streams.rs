use std::collections::BTreeMap;

use mingle_proto::{ExchangeId, Instant};

/// A stream, with the processes at its two ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    pub(super) dialer: End,
    /// The dialer's timeout, by its own clock.
    pub(super) deadline: Instant,
    pub(super) listener: Option<End>,
    /// The time at which the peer's machine accepts the connection, if it ever does.
    pub(super) connects: Option<Instant>,
}

/// One end of a stream: a process, and its number for the exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) host: u32,
    pub(super) life: u32,
    pub(super) exchange: ExchangeId,
}

/// All open streams.
#[derive(Debug, Default)]
pub(super) struct Streams {
    open: BTreeMap<u64, Stream>,
    /// Streams by the host and exchange number of the listener.
    theirs: BTreeMap<(u32, u64), u64>,
    next: u64,
}

impl Streams {
    pub(super) fn dial(&mut self, dialer: End, deadline: Instant) -> u64 {
        self.next += 1;
        self.open.insert(self.next, Stream { dialer, deadline, listener: None, connects: None });
        self.next
    }

    pub(super) fn get(&self, stream: u64) -> Option<Stream> {
        self.open.get(&stream).copied()
    }

    pub(super) fn connect(&mut self, stream: u64, at: Instant) {
        if let Some(open) = self.open.get_mut(&stream) {
            open.connects = Some(at);
        }
    }

    /// Records that the listener has received the first message.
    pub(super) fn accept(&mut self, stream: u64, listener: End) {
        if let Some(open) = self.open.get_mut(&stream) {
            open.listener = Some(listener);
            if let ExchangeId::Theirs(number) = listener.exchange {
                self.theirs.insert((listener.host, number), stream);
            }
        }
    }

    /// Returns the stream of an exchange that the host has accepted.
    pub(super) fn find(&self, host: u32, exchange: ExchangeId) -> Option<(u64, Stream)> {
        let ExchangeId::Theirs(number) = exchange else { return None };
        let stream = *self.theirs.get(&(host, number))?;
        Some((stream, self.get(stream)?))
    }

    /// Records that the listener is done. The dialer still has to receive the answer.
    pub(super) fn answered(&mut self, stream: u64) {
        if let Some(End { host, exchange: ExchangeId::Theirs(number), .. }) =
            self.get(stream).and_then(|stream| stream.listener)
        {
            self.theirs.remove(&(host, number));
        }
    }

    pub(super) fn close(&mut self, stream: u64) -> Option<Stream> {
        let closed = self.open.remove(&stream)?;
        if let Some(End { host, exchange: ExchangeId::Theirs(number), .. }) = closed.listener {
            self.theirs.remove(&(host, number));
        }
        Some(closed)
    }

    /// Returns the streams that the host has dialled or accepted.
    pub(super) fn of(&self, host: u32) -> Vec<u64> {
        let has = |stream: &Stream| {
            stream.dialer.host == host || stream.listener.is_some_and(|end| end.host == host)
        };
        self.open.iter().filter(|(_, stream)| has(stream)).map(|(&id, _)| id).collect()
    }
}
