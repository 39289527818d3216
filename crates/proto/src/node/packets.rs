//! Handles received packets; the claims in them go to `claims.rs`.

use std::net::SocketAddr;

use mingle_wire::{
    Ack, Address, DecodeError, IndirectPing, Message, Nack, Ping, SECOND_DIALECT, SeqNo, Source,
    State, memberlist,
};
use serde::{Deserialize, Serialize};

use super::Node;
use super::corrections::is_from_subject;
use super::writing::{Form, Intent};
use crate::members::hash_of;
use crate::timers::Timer;
use crate::{Counter, Event, ExtraCounter, Instant, Nacks, Via};

/// The maximum number of open pings for other nodes.
pub(super) const MAX_RELAYS: usize = 1024;

/// A ping that this node sends as the helper of an indirect ping.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Relay {
    requester: SocketAddr,
    /// The requester's sequence number.
    seq: SeqNo,
    /// `true` if the requester wants a nack when the target does not answer.
    nack: bool,
}

impl Node {
    pub(super) fn on_packet(&mut self, from: SocketAddr, received: Instant, body: &[u8]) {
        if body.first() == Some(&SECOND_DIALECT) {
            return self.on_native(from, body);
        }
        // A bare message has no mark, and no claims follow it.
        let is_checked = memberlist::is_compound(body) && self.checks_recipients();
        if is_checked
            && memberlist::is_marked_for_another(body, self.members.local().profile.name())
        {
            return self.counters.count_extra(ExtraCounter::Misaddressed);
        }
        let mut may_introduce = true;
        for part in memberlist::split(body) {
            if part.is_ok_and(|part| self.is_duplicate(from, part)) {
                continue;
            }
            let form = if part.is_ok_and(memberlist::is_short) { Form::Short } else { Form::Long };
            match part.and_then(memberlist::decode_message) {
                Ok(message) if !may_introduce && self.introduces(&message) => {
                    self.counters.count_extra(ExtraCounter::Misaddressed);
                }
                Ok(message) => {
                    may_introduce &= !is_checked || self.may_introduce(from, &message);
                    self.on_message(from, received, message, form);
                }
                Err(reason) => self.counters.refuse(reason),
            }
        }
        self.duplicates.forget_pending();
    }

    /// Returns whether this is a copy of a claim that changed nothing, and still would not. With an
    /// empty gossip queue duplicates are rare, so it skips the lookup.
    fn is_duplicate(&mut self, from: SocketAddr, part: &[u8]) -> bool {
        let is_worth_it = !self.broadcasts.is_empty() && self.config.allows(from.ip());
        let Some(claimed) = is_worth_it.then(|| memberlist::claimed(part)).flatten() else {
            self.duplicates.forget_pending();
            return false;
        };
        let Some(counter) = self.duplicates.lookup(hash_of(self.members.seed(), part)) else {
            return false;
        };
        self.counters.count(match claimed {
            State::Alive => Counter::AlivesReceived,
            State::Suspect => Counter::SuspectsReceived,
            State::Dead | State::Left => Counter::DeadsReceived,
        });
        self.counters.count(counter);
        true
    }

    fn on_message(
        &mut self,
        from: SocketAddr,
        received: Instant,
        message: Message<'_>,
        form: Form,
    ) {
        match message {
            Message::Ping(ping) => self.on_ping(from, &ping, form),
            Message::IndirectPing(ping) => self.on_indirect_ping(from, &ping),
            Message::Ack(ack) => self.on_ack(from, &ack, received),
            Message::Nack(nack) => self.on_nack(nack),
            // No member sends this, and a correction would be longer.
            Message::Alive(alive)
                if form == Form::Short
                    && is_from_subject(
                        &alive,
                        self.port_or_own(alive.address.port),
                        Via::Packet(from),
                    ) =>
            {
                self.counters.refuse(DecodeError::UnsupportedType);
            }
            Message::Alive(alive) => {
                self.counters.count(Counter::AlivesReceived);
                self.on_alive_packet(from, &alive);
            }
            Message::Suspect(suspect) => {
                self.counters.count(Counter::SuspectsReceived);
                self.on_suspect(&suspect, Via::Packet(from));
            }
            Message::Dead(dead) => {
                self.counters.count(Counter::DeadsReceived);
                self.on_dead(&dead, Via::Packet(from));
            }
            Message::User(payload) => {
                self.counters.count(Counter::UserMessagesReceived);
                let payload = payload.to_vec();
                self.emit(Event::UserMessage { from, via: Via::Packet(from), payload });
            }
        }
    }

    fn on_ping(&mut self, from: SocketAddr, ping: &Ping<'_>, form: Form) {
        self.counters.count(Counter::PingsReceived);
        if self.is_for_another(ping.node) || self.is_from_ourselves(&ping.source) {
            self.counters.count(Counter::PingsForOthers);
            return;
        }
        // An answer would keep the sender from believing that this node is out.
        if self.is_resting() {
            return;
        }
        let to = answer_address(&ping.source, from);
        let sender = self.members.find(ping.source.node);
        // Nearly all pings come from the address that they name, and need no lookup.
        if let Some(sender) = sender
            && (to.ip() != from.ip() || ping.source.address.is_none() || self.has_origins())
        {
            self.note_origin(sender, from);
        }
        let with_view = sender
            .is_some_and(|key| self.shares_views_with(self.members.get(key).profile.versions()));
        let claims = sender.map_or(Form::Long, |key| self.form_of_claims(key));
        self.intents.push_back(Intent::Ack { to, seq: ping.seq, with_view, form, claims });
    }

    /// Returns whether a ping names another node. A node that takes over an address must not answer
    /// for the previous one.
    pub(super) fn is_for_another(&self, name: &str) -> bool {
        !name.is_empty() && !self.members.local().profile.is_named(name)
    }

    /// Returns whether a ping comes from this node. It may reach itself when it checks another
    /// address for its name, and must not mistake itself for another node.
    fn is_from_ourselves(&self, source: &Source<'_>) -> bool {
        let local = &self.members.local().profile;
        local.is_named(source.node)
            && source.address.is_some_and(|address| address.same_endpoint(&local.address()))
    }

    fn on_indirect_ping(&mut self, from: SocketAddr, ping: &IndirectPing<'_>) {
        self.counters.count(Counter::IndirectPingsReceived);
        if self.relays.len() >= MAX_RELAYS {
            self.counters.count(Counter::RelaysRefused);
            return;
        }
        // Acks are matched by number alone, and the requester's number may be in use here.
        let seq = self.next_seq();
        let timeout = match self.config.rules.nacks {
            Nacks::AtTimeout => self.config.probe_timeout,
            // After the full timeout, the requester no longer waits for a nack. `Never` is only
            // about nacks for our own requests.
            Nacks::InTime | Nacks::Never => self.config.probe_timeout * 4 / 5,
        };
        let requester = answer_address(&ping.source, from);
        self.relays.insert(seq, Relay { requester, seq: ping.seq, nack: ping.nack });
        self.timers.set(Timer::Relay(seq), self.now + timeout);
        let port = self.port_or_own(ping.target.port);
        let to = Address { port, ..ping.target }.socket_addr();
        self.intents.push_back(Intent::RelayPing { to, seq, node: ping.node.into() });
    }

    /// Replaces port 0 in a peer's message by our own bind port, as memberlist does.
    pub(super) fn port_or_own(&self, port: u16) -> u16 {
        if port == 0 { self.bind_port } else { port }
    }

    fn on_ack(&mut self, from: SocketAddr, ack: &Ack<'_>, received: Instant) {
        self.counters.count(Counter::AcksReceived);
        if self.probe.as_ref().is_some_and(|probe| probe.seq == ack.seq) {
            self.on_probe_ack(from, ack, received);
        } else if self.on_inquiry_ack(ack.seq, ack.payload) {
            // The inquiry has handled it.
        } else if let Some(relay) = self.relays.remove(&ack.seq) {
            self.timers.cancel(Timer::Relay(ack.seq));
            self.intents.push_back(Intent::RelayAck { to: relay.requester, seq: relay.seq });
        } else if !self.on_remembered_ack(ack.seq) {
            self.counters.count(Counter::AnswersUnasked);
        }
    }

    fn on_nack(&mut self, nack: Nack) {
        self.counters.count(Counter::NacksReceived);
        match &mut self.probe {
            Some(probe) if probe.seq == nack.seq => {
                probe.nacks = (probe.nacks + 1).min(probe.nacks_expected);
            }
            Some(_) | None => self.counters.count(Counter::AnswersUnasked),
        }
    }

    pub(super) fn on_relay_timeout(&mut self, seq: SeqNo) {
        if let Some(relay) = self.relays.remove(&seq).filter(|relay| relay.nack) {
            self.intents.push_back(Intent::Nack { to: relay.requester, seq: relay.seq });
        }
    }
}

/// Returns the address for an ack: the one in the ping, or else its source.
fn answer_address(source: &Source<'_>, from: SocketAddr) -> SocketAddr {
    source.address.map_or(from, |address| address.socket_addr())
}
