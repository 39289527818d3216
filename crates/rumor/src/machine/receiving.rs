//! Handles the messages of peers.

use std::net::SocketAddr;

use mingle_proto::Instant;
use mingle_reconcile::{Digest, MergeError};

use super::{LISTED, Machine, Output, SILENCE, Sender};
use crate::message::{HEAD, Kind, Message};
use crate::pulls::{Source, Via};

impl Machine {
    /// Handles a packet. An address that is neither listed nor proven gets one short packet back.
    pub fn handle_packet(&mut self, from: SocketAddr, bytes: &[u8]) {
        let Some(message) = self.decode(bytes) else { return };
        if message.echo != self.token(from) {
            if !matches!(message.kind, Kind::News | Kind::Probe(_) | Kind::Confirm(_)) {
                self.counters.invalid += 1;
                return;
            }
            if !self.peers.is_known(from) {
                return self.send((from, message.token), 0, self.new_probe());
            }
        }
        (self.has_packets, self.due.stream_probe) = (true, self.now() + SILENCE);
        if let Some(bytes) = self.handle(from, Via::Packet, message) {
            self.outputs.push_back(Output::Packet { to: from, bytes });
        }
    }

    /// Returns the response to a request on a stream; `None` if the stream should be closed.
    /// `from` is the address at which the peer listens.
    pub fn handle_request(&mut self, from: SocketAddr, bytes: &[u8]) -> Option<Vec<u8>> {
        let message = self.decode(bytes)?;
        if !matches!(message.kind, Kind::Probe(_) | Kind::Pull) {
            self.counters.invalid += 1;
            return None;
        }
        self.handle(from, Via::Stream, message)
    }

    /// Handles the result of an [`Output::Request`]; `None` if the stream failed.
    pub fn handle_response(&mut self, from: SocketAddr, bytes: Option<&[u8]>) {
        let message = bytes.and_then(|bytes| self.decode(bytes));
        if let Some(message) = message.filter(|message| message.echo == self.token(from)) {
            self.handle(from, Via::Stream, message);
        } else {
            self.counters.streams_failed += 1;
            self.pulls.finish(from, Via::Stream);
        }
    }

    /// Handles an [`Output::Request`] whose response exceeded the replica's hard limit.
    pub fn handle_too_large(&mut self, from: SocketAddr) {
        self.counters.too_large += 1;
        if let Some(source) = self.pulls.finish(from, Via::Stream) {
            self.pulls.avoid(&source.digest, self.now());
        }
    }

    fn decode<'a>(&mut self, bytes: &'a [u8]) -> Option<Message<'a>> {
        Message::decode(bytes).inspect_err(|_| self.counters.invalid += 1).ok()
    }

    /// Handles a message from a trusted address, and returns the answer.
    fn handle(&mut self, peer: SocketAddr, via: Via, message: Message<'_>) -> Option<Vec<u8>> {
        let Message { wall, token, digest, kind, .. } = message;
        let (sender, mut answer) = ((peer, token), None);
        self.peers.received_from(peer, digest.count());
        self.replica.compare_clock(self.token(peer), wall);
        if self.replica.settle_downtime()
            && let Some(journal) = &mut self.journal
        {
            journal.replace_soon();
        }
        match kind {
            Kind::Probe(time) => answer = Some(self.on_probe(sender, &digest, time)),
            Kind::Pull => answer = self.on_pull(sender, via, &digest),
            Kind::Reply(time) if via == Via::Packet => {
                let sent = Instant::from_nanos(time.saturating_mul(1000));
                self.pulls.measured(self.now().since(sent));
            }
            Kind::News | Kind::Reply(_) => {}
            Kind::Delta(delta) => self.on_delta(sender, via, &digest, delta),
            Kind::TooLong | Kind::Ambiguous => self.on_refusal(peer, via, kind),
            Kind::Confirm(id) => self.on_confirm(sender, id),
            Kind::Held(id) => self.on_held(peer, id),
        }
        // Pulling after an answer could go on for ever. Pulling after a request for confirmation
        // would make all members pull from the publisher.
        let is_offer = matches!(kind, Kind::News | Kind::Probe(_) | Kind::Reply(_));
        if is_offer && self.replica.seen().is_behind(&digest) {
            self.pulls.offer(Source { peer, token, digest, via, needs_whole: false, tries: 0 });
        }
        answer
    }

    fn on_probe(&mut self, sender: Sender, theirs: &Digest, time: u64) -> Vec<u8> {
        let seen = self.replica.seen();
        let digest = seen.digest(if seen.agrees_with(theirs) { 0 } else { LISTED });
        self.encode(sender, digest, Kind::Reply(time))
    }

    fn on_pull(&mut self, sender: Sender, via: Via, theirs: &Digest) -> Option<Vec<u8>> {
        // After a crash, the disk would have the old copy of an entry and the peer the new one.
        // Removing the old copy would then leave the new one.
        if self.replica.restamped().is_some_and(|id| !self.is_stored(id)) {
            return None;
        }
        let digest = self.replica.seen().digest(0);
        let Some(lacking) = self.replica.seen().lacking(theirs) else {
            return Some(self.encode(sender, digest, Kind::Ambiguous));
        };
        let room = if via == Via::Packet { self.room - HEAD } else { usize::MAX };
        let delta = self.replica.share(&lacking, room);
        Some(self.encode(sender, digest, delta.as_deref().map_or(Kind::TooLong, Kind::Delta)))
    }

    fn on_delta(&mut self, sender: Sender, via: Via, theirs: &Digest, delta: &[u8]) {
        self.pulls.finish(sender.0, via);
        self.counters.deltas += u64::from(!delta.is_empty());
        match self.replica.merge(delta) {
            Ok(()) if self.replica.seen().count() > theirs.count() => {
                self.send(sender, LISTED, Kind::News);
            }
            Ok(()) => {}
            Err(MergeError::TooLarge) => {
                self.counters.too_large += 1;
                self.pulls.avoid(theirs, self.now());
            }
            Err(_) => self.counters.invalid += 1,
        }
        self.confirm_stored();
    }

    fn on_refusal(&mut self, peer: SocketAddr, via: Via, kind: Kind<'_>) {
        let Some(mut source) = self.pulls.finish(peer, via) else { return };
        source.needs_whole |= kind == Kind::Ambiguous;
        if kind == Kind::TooLong {
            source.via = Via::Stream;
        }
        self.pulls.repeat(source);
    }
}
