use std::net::SocketAddr;

use mingle_proto::{Content, Event, ExchangeId, Node, Output, RequestId, Room, Rules};
use mingle_wire::Opinion;
use mingle_wire::memberlist::{
    MAX_PARTS, PART_OVERHEAD, append_part, append_user_state, decode_stream, messages, part_count,
};
use mingle_wire::native::Native;
use mingle_wire::{Incarnation, Message, SECOND_DIALECT, State, StreamMessage};

/// Checks that hold after every input. The node also checks its own indexes, with debug assertions.
pub(super) struct Oracle {
    room: Room,
    room_bytes: usize,
    buffer: Vec<u8>,
    /// `true` if the node never forgets a member, so that its beliefs can only rise.
    strict: bool,
    /// The highest belief so far about each member other than the node itself.
    beliefs: Vec<(Box<str>, Incarnation, State)>,
    own: Incarnation,
    /// Number of messages and records in all inputs so far, which limits the number of outputs.
    items: usize,
    /// Number of requests so far, and a bit for each one that was answered.
    requests: u64,
    answered: u64,
    last_ping: u32,
    dials: u64,
    recording: bool,
    hash: u64,
}

/// Selects whether the output is hashed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transcript {
    Hashed,
    Dropped,
}

impl Oracle {
    pub(super) fn new(node: &Node, room_bytes: usize, transcript: Transcript) -> Self {
        let config = node.config();
        Self {
            room: Room::of_packet(room_bytes),
            room_bytes,
            buffer: Vec::new(),
            strict: config.rules == Rules::MINGLE && config.max_tombstones == u32::MAX,
            beliefs: Vec::new(),
            own: node.local().incarnation,
            items: 0,
            requests: 0,
            answered: 0,
            last_ping: 0,
            dials: 0,
            recording: transcript == Transcript::Hashed,
            hash: 0xcbf2_9ce4_8422_2325,
        }
    }

    pub(super) fn requested(&mut self, request: RequestId) {
        self.requests = request.0 + 1;
    }

    /// Returns the sequence number of the last ping that the node sent.
    pub(super) fn last_ping(&self) -> u32 {
        self.last_ping
    }

    /// Returns the number of exchanges that the node dialled.
    pub(super) fn dials(&self) -> u64 {
        self.dials
    }

    /// Returns a hash of the output so far, if it is recorded.
    pub(super) fn transcript(&self) -> u64 {
        self.hash
    }

    /// Checks the outputs for an input of `items` messages and records, and then the node itself.
    pub(super) fn check(&mut self, node: &mut Node, items: usize) {
        self.items += items + 1;
        let most = 64 + 4 * self.items;
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut outputs = 0;
        while let Some(output) = node.poll_output(self.room, &mut buffer) {
            outputs += 1;
            assert!(outputs <= most, "more than {most} outputs");
            self.on_output(&output, &mut buffer);
        }
        self.buffer = buffer;
        self.check_node(node);
    }

    fn check_node(&mut self, node: &Node) {
        let local = node.local();
        assert!(local.incarnation >= self.own, "the node's own incarnation has fallen");
        self.own = local.incarnation;
        let (mut count, mut live) = (0, 0);
        for member in node.members() {
            count += 1;
            live += usize::from(member.state.is_live());
            if self.strict && member.name() != local.name() {
                self.check_belief(member.name(), member.incarnation, member.state);
            }
        }
        assert!(count <= node.config().max_members, "{count} members");
        assert_eq!(live, node.live_count());
        self.absorb(&node.view_fingerprint().to_be_bytes());
        self.absorb(&node.view_version().to_be_bytes());
    }

    /// Checks that beliefs only rise. A member that died or left may return only with a higher
    /// incarnation, even if the node has already removed it.
    fn check_belief(&mut self, name: &str, incarnation: Incarnation, state: State) {
        let Some((_, highest, highest_state)) =
            self.beliefs.iter_mut().find(|(n, ..)| **n == *name)
        else {
            self.beliefs.push((name.into(), incarnation, state));
            return;
        };
        assert!(
            (incarnation, state) >= (*highest, *highest_state),
            "{name} is {state} at {incarnation} after {highest_state} at {highest}"
        );
        (*highest, *highest_state) = (incarnation, state);
    }

    fn on_output(&mut self, output: &Output, buffer: &mut Vec<u8>) {
        match output {
            Output::Packet { to, checksum: _, left } => self.on_packet(*to, *left, buffer),
            Output::Dial { exchange, to, deadline, answer: _, content } => {
                let ExchangeId::Ours(number) = *exchange else {
                    panic!("the node dialled {exchange:?}")
                };
                assert!(number >= self.dials, "exchange ids must rise");
                self.dials = number + 1;
                self.absorb(&to.port().to_be_bytes());
                self.absorb(&deadline.as_nanos().to_be_bytes());
                self.on_stream(*content, buffer);
            }
            Output::Reply { exchange: _, content } => self.on_stream(*content, buffer),
            Output::Close { exchange: _ } => {}
            Output::Event(event) => self.on_event(event),
        }
    }

    /// Checks that a packet decodes and fits its room, also after the space left in it is filled.
    fn on_packet(&mut self, to: SocketAddr, left: usize, buffer: &mut Vec<u8>) {
        self.absorb(&to.port().to_be_bytes());
        self.absorb(buffer);
        assert!(buffer.len() <= self.room_bytes, "{} bytes", buffer.len());
        if buffer.first() == Some(&SECOND_DIALECT) {
            assert!(
                (Native::decode(buffer).is_ok() || Opinion::decode(buffer).is_ok()) && left == 0,
                "the node sent a message that does not decode"
            );
            return;
        }
        for message in messages(buffer) {
            match message.expect("the node sent a message that does not decode") {
                Message::Ping(ping) => self.last_ping = ping.seq.0,
                Message::IndirectPing(ping) => self.last_ping = ping.seq.0,
                Message::Ack(_)
                | Message::Suspect(_)
                | Message::Alive(_)
                | Message::Dead(_)
                | Message::User(_)
                | Message::Nack(_) => {}
            }
        }
        if left > PART_OVERHEAD && part_count(buffer) < MAX_PARTS {
            append_part(buffer, &USER[..(left - PART_OVERHEAD).min(USER.len())]);
            assert!(buffer.len() <= self.room_bytes, "{} bytes with a message", buffer.len());
        }
    }

    /// Checks that a stream message decodes, and a push/pull also with application state appended.
    fn on_stream(&mut self, content: Content, buffer: &mut Vec<u8>) {
        self.absorb(buffer);
        if let Content::PushPull { join } = content {
            append_user_state(buffer, USER);
            let Ok(StreamMessage::PushPull(view)) = decode_stream(buffer) else {
                panic!("not a push/pull: {buffer:02x?}");
            };
            assert_eq!((view.join, view.user_state), (join, USER));
            assert!(view.records().all(|record| record.is_ok()), "the node sent an invalid record");
        }
        let message = decode_stream(buffer).expect("the node sent a message that does not decode");
        if let StreamMessage::PushPull(view) = message {
            assert!(
                view.differences().is_none_or(|it| it.is_ok()),
                "the node sent an invalid step"
            );
        }
    }

    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Completed { request: RequestId(number), .. } => {
                assert!(*number < self.requests, "there is no request {number}");
                let bit = 1u64.checked_shl(u32::try_from(*number).unwrap_or(64)).unwrap_or(0);
                assert_eq!(self.answered & bit, 0, "request {number} is completed twice");
                self.answered |= bit;
            }
            Event::Member { member, .. } => self.absorb(member.name().as_bytes()),
            Event::Refuted { incarnation, .. } => {
                assert!(*incarnation >= self.own, "refuted with a lower incarnation");
            }
            Event::Health { score } => self.absorb(&score.to_be_bytes()),
            _ => {}
        }
    }

    /// Updates the hash, which is FNV-1a over words instead of bytes.
    fn absorb(&mut self, bytes: &[u8]) {
        if !self.recording {
            return;
        }
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let word = u64::from_le_bytes(word);
            self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        }
    }
}

/// A user message to fill up packets, which is also used as the application's state in push/pulls.
const USER: &[u8] = &[8; 64];
