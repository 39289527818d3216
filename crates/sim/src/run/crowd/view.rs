use std::net::SocketAddr;

use mingle_proto::{Activity, ExchangeId, Input, Instant, Node, Output, Room};

/// The view that all peers share. It is a node that learns each claim at once, and does nothing but
/// exchange views, so that the model needs no copy of that protocol.
#[derive(Debug)]
pub(super) struct SharedView {
    node: Node,
    /// The address of the real node, which is the source of all inputs.
    from: SocketAddr,
}

/// A message that the peers write to a stream.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) exchange: ExchangeId,
    pub(super) body: Vec<u8>,
}

impl SharedView {
    pub(super) fn new(node: Node, from: SocketAddr) -> Self {
        Self { node, from }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        self.node.view_fingerprint()
    }

    pub(super) fn learn(&mut self, now: Instant, claim: &[u8]) {
        self.handle(now, Input::Packet { from: self.from, received: now, body: claim });
    }

    /// Returns the answer to a view of the real node.
    pub(super) fn answer(&mut self, now: Instant, body: &[u8]) -> Option<Vec<u8>> {
        let input = Input::Exchange { exchange: ExchangeId::Theirs(0), from: self.from, body };
        self.handle(now, input).map(|answer| answer.body)
    }

    /// Handles the real node's answer, and returns the next step of the exchange.
    pub(super) fn on_answer(&mut self, now: Instant, answer: &Written) -> Option<Written> {
        self.handle(now, Input::ExchangeMessage { exchange: answer.exchange, body: &answer.body })
    }

    /// Returns when to call [`Self::wake`].
    pub(super) fn due(&self) -> Option<Instant> {
        self.node.poll_timeout_of(Activity::Exchanging)
    }

    /// Returns the first message of a periodic exchange, if one is due.
    pub(super) fn wake(&mut self, now: Instant) -> Option<Written> {
        self.node.handle_timeout_of(now, Activity::Exchanging);
        self.drain()
    }

    fn handle(&mut self, now: Instant, input: Input<'_>) -> Option<Written> {
        self.node.handle(now, input);
        self.drain()
    }

    /// Returns the first message for a stream, and drops all other outputs.
    fn drain(&mut self) -> Option<Written> {
        let (mut body, mut first) = (Vec::new(), None);
        while let Some(output) = self.node.poll_output(Room::of_packet(Room::LEAST), &mut body) {
            if let Output::Dial { exchange, .. } | Output::Reply { exchange, .. } = output {
                first.get_or_insert(Written { exchange, body: std::mem::take(&mut body) });
            }
        }
        first
    }
}
