//! Writes packets and stream messages when the driver is ready to send them.

use std::net::SocketAddr;
use std::sync::Arc;

use mingle_wire::memberlist::{self, COMPOUND_OVERHEAD, PART_OVERHEAD, RECIPIENT_OVERHEAD};
use mingle_wire::{
    Ack, Checksum, Dead, Incarnation, IndirectPing, Message, Nack, Ping, SeqNo, Source, State,
    StreamMessage, Suspect,
};

use super::Node;
use super::commands::checksum_for;
use super::differences::Request;
use crate::members::MemberKey;
use crate::{
    Answer, Buddies, Content, Counter, Done, Event, ExchangeId, Instant, Output, Profile,
    RequestError, RequestId, Room,
};

/// The maximum number of parts in a compound message, whose count is one byte.
const MAX_PARTS: usize = 255;

/// The largest payload that every IPv4 path delivers: 576 bytes less the longest headers.
const SMALL_PACKET: usize = 508;

/// The first version of the second dialect that has short claims.
const SHORT_CLAIMS: u8 = 5;

/// The encoding of a ping, an ack or a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Long,
    Short,
}

impl Form {
    /// Writes a packet whose claims have this form.
    fn write_packet<'p>(
        self,
        parts: impl Iterator<Item = &'p [u8]> + Clone,
        sender: &Profile,
        out: &mut Vec<u8>,
    ) {
        match self {
            Self::Long => memberlist::write_packet(parts, out),
            Self::Short => memberlist::write_short_claims(parts, sender.address(), out),
        }
    }
}

/// An output that is not written yet. Writing it late lets it include the newest claims.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    Ping {
        target: MemberKey,
        seq: SeqNo,
    },
    RelayPing {
        to: SocketAddr,
        seq: SeqNo,
        node: Box<str>,
    },
    /// A ping without claims, for a node that is probably gone.
    BarePing {
        to: SocketAddr,
        seq: SeqNo,
        node: Arc<str>,
    },
    IndirectPing {
        helper: MemberKey,
        target: MemberKey,
        seq: SeqNo,
        nack: bool,
    },
    Ack {
        to: SocketAddr,
        seq: SeqNo,
        /// `true` if the ack reports our view.
        with_view: bool,
        /// The form of the ping, which its sender is sure to understand.
        form: Form,
        /// The form of the claims that fill the packet.
        claims: Form,
    },
    RelayAck {
        to: SocketAddr,
        seq: SeqNo,
    },
    Nack {
        to: SocketAddr,
        seq: SeqNo,
    },
    /// A ping outside the periodic probe, with an accusation of its target at this incarnation.
    Inquiry {
        to: MemberKey,
        seq: SeqNo,
        accused_at: Option<Incarnation>,
    },
    /// A ping together with the claim that its target is dead at this incarnation.
    Verdict {
        to: MemberKey,
        seq: SeqNo,
        incarnation: Incarnation,
    },
    /// A ping together with our goodbye.
    Goodbye {
        to: MemberKey,
        seq: SeqNo,
    },
    Gossip {
        to: MemberKey,
        /// `true` if the packet must be small enough for every path.
        small: bool,
    },
    Correction {
        to: SocketAddr,
        claim: Vec<u8>,
    },
    /// A packet that only mingle nodes understand.
    Native {
        to: SocketAddr,
        body: Vec<u8>,
    },
    User {
        request: RequestId,
        to: SocketAddr,
        checksum: Checksum,
        payload: Box<[u8]>,
    },
    PushPull {
        exchange: ExchangeId,
        to: SocketAddr,
        join: bool,
    },
    Differences {
        exchange: ExchangeId,
        to: SocketAddr,
        request: Box<Request>,
    },
    StreamPing {
        exchange: ExchangeId,
        to: SocketAddr,
        deadline: Instant,
        target: MemberKey,
        seq: SeqNo,
    },
    UserStream {
        exchange: ExchangeId,
        to: SocketAddr,
        message: Vec<u8>,
    },
    Reply {
        exchange: ExchangeId,
        message: Vec<u8>,
        content: Content,
    },
    Close {
        exchange: ExchangeId,
    },
    Event(Box<Event>),
}

impl Intent {
    /// Returns the members that must still be in the table when this is written.
    fn members(&self) -> [Option<MemberKey>; 2] {
        match *self {
            Self::Ping { target, .. } | Self::StreamPing { target, .. } => [Some(target), None],
            Self::IndirectPing { helper, target, .. } => [Some(helper), Some(target)],
            Self::Gossip { to, .. }
            | Self::Inquiry { to, .. }
            | Self::Verdict { to, .. }
            | Self::Goodbye { to, .. } => [Some(to), None],
            Self::RelayPing { .. }
            | Self::BarePing { .. }
            | Self::Ack { .. }
            | Self::RelayAck { .. }
            | Self::Nack { .. }
            | Self::Correction { .. }
            | Self::Native { .. }
            | Self::User { .. }
            | Self::PushPull { .. }
            | Self::Differences { .. }
            | Self::UserStream { .. }
            | Self::Reply { .. }
            | Self::Close { .. }
            | Self::Event(_) => [None, None],
        }
    }
}

impl Node {
    /// Writes one intent into `buffer`. Returns `None` if there is nothing to send after all.
    pub(super) fn write(
        &mut self,
        intent: Intent,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Option<Output> {
        if intent.members().into_iter().flatten().any(|key| !self.members.contains(key)) {
            self.drop_intent(&intent);
            return None;
        }
        match intent {
            Intent::Ping { target, seq } => Some(self.write_ping(target, seq, None, room, buffer)),
            Intent::RelayPing { to, seq, node } => {
                Some(self.write_with_claims(to, Form::Long, room, buffer, |local, out| {
                    let ping = Ping { seq, node: &node, source: local.source() };
                    Message::Ping(ping).encode(out);
                }))
            }
            Intent::BarePing { to, seq, node } => {
                buffer.clear();
                Message::Ping(Ping { seq, node: &node, source: self.source() }).encode(buffer);
                Some(self.packet(to, Checksum::Omit, 0))
            }
            Intent::IndirectPing { helper, target, seq, nack } => {
                Some(self.write_indirect_ping(helper, target, seq, nack, room, buffer))
            }
            Intent::Ack { to, seq, with_view, form, claims } => {
                Some(self.write_ack(to, seq, with_view, (form, claims), room, buffer))
            }
            Intent::RelayAck { to, seq } => {
                Some(self.write_with_claims(to, Form::Long, room, buffer, |_, out| {
                    Message::Ack(Ack { seq, payload: &[] }).encode(out);
                }))
            }
            Intent::Nack { to, seq } => {
                Some(self.write_with_claims(to, Form::Long, room, buffer, |_, out| {
                    Message::Nack(Nack { seq }).encode(out);
                }))
            }
            Intent::Inquiry { to, seq, accused_at } => {
                Some(self.write_ping(to, seq, accused_at, room, buffer))
            }
            Intent::Verdict { to, seq, incarnation } => {
                let (node, from) = (self.members.get(to), self.members.local());
                let (node, from) = (node.profile.clone(), from.profile.clone());
                let dead = Dead { incarnation, node: node.name(), from: from.name() };
                Some(self.write_ping_beside(to, seq, &[Message::Dead(dead)], room, buffer))
            }
            Intent::Goodbye { to, seq } => Some(self.write_goodbye(to, seq, room, buffer)),
            Intent::Gossip { to, small } => self.write_gossip(to, small, room, buffer),
            Intent::Correction { to, claim } => {
                buffer.clear();
                buffer.extend_from_slice(&claim);
                Some(self.packet(to, Checksum::Omit, 0))
            }
            Intent::Native { to, body } => {
                buffer.clear();
                buffer.extend_from_slice(&body);
                Some(self.packet(to, Checksum::Add, 0))
            }
            Intent::User { request, to, checksum, payload } => {
                self.write_user(request, (to, checksum), &payload, room, buffer)
            }
            Intent::Event(event) => Some(Output::Event(*event)),
            Intent::PushPull { .. }
            | Intent::Differences { .. }
            | Intent::StreamPing { .. }
            | Intent::UserStream { .. }
            | Intent::Reply { .. }
            | Intent::Close { .. } => Some(self.write_stream(intent, buffer)),
        }
    }

    /// Drops an intent whose member was reaped in the meantime.
    fn drop_intent(&mut self, intent: &Intent) {
        if let Intent::StreamPing { exchange: ExchangeId::Ours(number), .. } = intent {
            self.exchanges.remove(number);
        }
    }

    fn write_stream(&mut self, intent: Intent, buffer: &mut Vec<u8>) -> Output {
        buffer.clear();
        match intent {
            Intent::PushPull { exchange, to, join } => {
                let expected = self.expected_at(to, exchange);
                self.write_view(join, expected.as_deref(), None, None, buffer);
                let deadline = self.now + self.config.tcp_timeout;
                let content = Content::PushPull { join };
                self.dial(exchange, to, deadline, Answer::Expected, content)
            }
            Intent::Differences { exchange, to, request } => {
                let expected = self.expected_at(to, exchange);
                let content = self.write_request(*request, expected.as_deref(), buffer);
                let deadline = self.now + self.config.tcp_timeout;
                self.dial(exchange, to, deadline, Answer::Expected, content)
            }
            Intent::StreamPing { exchange, to, deadline, target, seq } => {
                let node = self.members.get(target).profile.name();
                let source = self.source();
                StreamMessage::Ping(Ping { seq, node, source }).encode(buffer);
                self.dial(exchange, to, deadline, Answer::Expected, Content::Whole)
            }
            Intent::UserStream { exchange, to, message } => {
                *buffer = message;
                let deadline = self.now + self.config.tcp_timeout;
                self.dial(exchange, to, deadline, Answer::None, Content::Whole)
            }
            Intent::Reply { exchange, message, content } => {
                *buffer = message;
                Output::Reply { exchange, content }
            }
            Intent::Close { exchange } => Output::Close { exchange },
            packet => unreachable!("{packet:?} is written as a packet"),
        }
    }

    fn dial(
        &mut self,
        exchange: ExchangeId,
        to: SocketAddr,
        deadline: Instant,
        answer: Answer,
        content: Content,
    ) -> Output {
        self.counters.count(Counter::ExchangesDialled);
        Output::Dial { exchange, to, deadline, answer, content }
    }

    fn source(&self) -> Source<'_> {
        let local = &self.members.local().profile;
        Source { address: Some(local.address()), node: local.name() }
    }

    /// Writes a ping. If the target is suspected, here or in a peer's view, the packet includes the
    /// accusation, so that the target can refute it at once (Lifeguard's buddy system, section
    /// IV-C).
    fn write_ping(
        &mut self,
        target: MemberKey,
        seq: SeqNo,
        hearsay: Option<Incarnation>,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        let slot = self.members.get(target);
        let is_suspect = self.config.rules.buddies == Buddies::Told && slot.state == State::Suspect;
        let Some(incarnation) = is_suspect.then_some(slot.incarnation).or(hearsay) else {
            return self.write_ping_beside(target, seq, &[], room, buffer);
        };
        let (suspect, local) = (slot.profile.clone(), self.members.local().profile.clone());
        let (node, from) = (suspect.name(), local.name());
        let claim = Message::Suspect(Suspect { incarnation, node, from });
        self.write_ping_beside(target, seq, &[claim], room, buffer)
    }

    fn write_goodbye(
        &mut self,
        to: MemberKey,
        seq: SeqNo,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        let (local, incarnation) = (self.members.local().profile.clone(), self.local_incarnation());
        let (node, from) = (local.name(), local.name());
        // The target may not know us, and passes on claims about known members only.
        let claims = [
            Message::Alive(local.alive(incarnation)),
            Message::Dead(Dead { incarnation, node, from }),
        ];
        let claims = if self.goodbye_includes_alive() { &claims[..] } else { &claims[1..] };
        self.write_ping_beside(to, seq, claims, room, buffer)
    }

    /// Writes a ping with claims for its target: the last ones that fit, or queued ones if none do.
    fn write_ping_beside(
        &mut self,
        target: MemberKey,
        seq: SeqNo,
        mut claims: &[Message<'_>],
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        let profile = self.members.get(target).profile.clone();
        let (to, checksum) = (profile.address().socket_addr(), checksum_for(profile.versions()));
        let mut message = std::mem::take(&mut self.scratch.message);
        message.clear();
        let ping = Ping { seq, node: profile.name(), source: self.source() };
        match self.form_of_ping(target, seq) {
            Form::Long => Message::Ping(ping).encode(&mut message),
            Form::Short => ping.encode_short(&mut message),
        }
        while let [_, fewer @ ..] = claims {
            buffer.clear();
            buffer.extend_from_slice(&message);
            for claim in claims {
                let mut part = Vec::new();
                claim.encode(&mut part);
                memberlist::append_part(buffer, &part);
            }
            if buffer.len() <= room.to(to) {
                self.scratch.message = message;
                return self.packet(to, checksum, 0);
            }
            claims = fewer;
        }
        let output =
            self.write_piggybacked(to, &message, self.form_of_claims(target), room, buffer);
        self.scratch.message = message;
        output
    }

    /// Chooses the short form for periodic probes of a member that answers them. One that is in
    /// doubt may have restarted with an older version, so it gets the form that all nodes know.
    fn form_of_ping(&self, target: MemberKey, seq: SeqNo) -> Form {
        let slot = self.members.get(target);
        let is_routine = seq.0 & Self::INQUIRIES == 0
            && slot.state == State::Alive
            && !self.links.contains_key(&target);
        if is_routine && self.is_brief_with(slot.profile.versions()) {
            Form::Short
        } else {
            Form::Long
        }
    }

    fn write_ack(
        &mut self,
        to: SocketAddr,
        seq: SeqNo,
        with_view: bool,
        (form, claims): (Form, Form),
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        let mut payload = std::mem::take(&mut self.scratch.payload);
        self.ack_payload.clone_into(&mut payload);
        if with_view {
            self.view_note().append(&mut payload);
        }
        let ack = Ack { seq, payload: &payload };
        let output = self.write_with_claims(to, claims, room, buffer, |_, out| match form {
            Form::Long => Message::Ack(ack).encode(out),
            Form::Short => ack.encode_short(out),
        });
        self.scratch.payload = payload;
        output
    }

    fn write_indirect_ping(
        &mut self,
        helper: MemberKey,
        target: MemberKey,
        seq: SeqNo,
        nack: bool,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        let to = self.members.get(helper).profile.address().socket_addr();
        let room = self.room_before_mark(helper, room);
        let output = self.write_with_claims(to, Form::Long, room, buffer, |node, out| {
            let profile = &node.members.get(target).profile;
            let (target, name, source) = (profile.address(), profile.name(), node.source());
            let ping = IndirectPing { seq, target, node: name, nack, source };
            Message::IndirectPing(ping).encode(out);
        });
        self.mark_for(helper, buffer);
        output
    }

    /// Returns the room that is left for messages if the packet is marked with its recipient.
    fn room_before_mark(&self, recipient: MemberKey, room: Room) -> Room {
        let is_marked = self.marks_recipient(self.members.get(recipient).profile.versions());
        if is_marked { room.without(RECIPIENT_OVERHEAD) } else { room }
    }

    /// Marks a packet with its recipient, if that understands the mark.
    fn mark_for(&self, recipient: MemberKey, buffer: &mut Vec<u8>) {
        let profile = &self.members.get(recipient).profile;
        if self.marks_recipient(profile.versions()) {
            memberlist::mark_recipient(buffer, profile.name());
        }
    }

    /// Writes the message from `encode`, and fills the packet with queued claims.
    fn write_with_claims(
        &mut self,
        to: SocketAddr,
        claims: Form,
        room: Room,
        buffer: &mut Vec<u8>,
        encode: impl FnOnce(&Self, &mut Vec<u8>),
    ) -> Output {
        let mut message = std::mem::take(&mut self.scratch.message);
        message.clear();
        encode(self, &mut message);
        let output = self.write_piggybacked(to, &message, claims, room, buffer);
        self.scratch.message = message;
        output
    }

    /// Writes one message, and fills the packet with queued claims.
    fn write_piggybacked(
        &mut self,
        to: SocketAddr,
        message: &[u8],
        claims: Form,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Output {
        buffer.clear();
        let used = COMPOUND_OVERHEAD + PART_OVERHEAD + message.len();
        let left = room.to(to).saturating_sub(used);
        if !self.broadcasts.is_empty() {
            self.broadcasts.take(left, PART_OVERHEAD, MAX_PARTS - 1);
        }
        let parts = std::iter::once(message).chain(self.broadcasts.taken());
        claims.write_packet(parts, &self.members.local().profile, buffer);
        self.finish_claims();
        let left = room.to(to).saturating_sub(buffer.len().max(used));
        self.packet(to, Checksum::Omit, left)
    }

    fn write_gossip(
        &mut self,
        recipient: MemberKey,
        small: bool,
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Option<Output> {
        let profile = &self.members.get(recipient).profile;
        let (to, checksum) = (profile.address().socket_addr(), checksum_for(profile.versions()));
        let most = self.room_before_mark(recipient, room).to(to);
        if small {
            let left = SMALL_PACKET - COMPOUND_OVERHEAD - (room.to(to) - most);
            self.broadcasts.take(left, PART_OVERHEAD, MAX_PARTS);
        }
        // If no claim is short enough, a large packet is better than none.
        if self.broadcasts.taken_count() == 0 {
            let left = most.saturating_sub(COMPOUND_OVERHEAD);
            self.broadcasts.take(left, PART_OVERHEAD, MAX_PARTS);
        }
        buffer.clear();
        let mut parts = self.broadcasts.taken().peekable();
        parts.peek()?;
        let sender = &self.members.local().profile;
        self.form_of_claims(recipient).write_packet(parts, sender, buffer);
        self.finish_claims();
        let used = buffer.len() + COMPOUND_OVERHEAD + PART_OVERHEAD;
        self.mark_for(recipient, buffer);
        Some(self.packet(to, checksum, most.saturating_sub(used)))
    }

    /// A member that is not alive may have restarted with an older version, and must read its verdict.
    pub(super) fn form_of_claims(&self, recipient: MemberKey) -> Form {
        if self.broadcasts.is_empty() {
            return Form::Long;
        }
        let (slot, ours) = (self.members.get(recipient), self.members.local().profile.versions());
        let theirs = slot.profile.versions();
        let is_understood = slot.state == State::Alive
            && ours.dialect().min(theirs.dialect()) >= Some(SHORT_CLAIMS)
            && self.is_brief_with(theirs);
        if is_understood { Form::Short } else { Form::Long }
    }

    fn finish_claims(&mut self) {
        let sent = self.broadcasts.taken_count() as u64;
        if sent > 0 {
            self.counters.add(Counter::ClaimsSent, sent);
            self.broadcasts.put_back(self.transmits());
            if self.broadcasts.is_empty() {
                self.duplicates.clear();
            }
            self.finish_if_sent();
        }
    }

    fn write_user(
        &mut self,
        request: RequestId,
        (to, checksum): (SocketAddr, Checksum),
        payload: &[u8],
        room: Room,
        buffer: &mut Vec<u8>,
    ) -> Option<Output> {
        buffer.clear();
        Message::User(payload).encode(buffer);
        let limit = room.to(to);
        if buffer.len() > limit {
            let (length, limit) = (payload.len(), limit - 1);
            let remedy = "send it on a stream";
            let error = RequestError::TooLong { length, limit, remedy };
            self.complete(request, Err(error));
            return None;
        }
        self.complete(request, Ok(Done::Sent));
        Some(self.packet(to, checksum, 0))
    }

    fn packet(&mut self, to: SocketAddr, checksum: Checksum, left: usize) -> Output {
        self.counters.count(Counter::PacketsSent);
        Output::Packet { to, checksum, left }
    }
}
