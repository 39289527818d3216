//! Handles the messages of peers.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Buf;
use mingle_proto::Instant;
use mingle_reconcile::{Digest, Encoded, Format, MergeError};

use super::times::STREAM_ROOM;
use super::{LISTED, Machine, Output, SILENCE, writers_in};
use crate::Pieces;
use crate::directory::Rtt;
use crate::links::Sender;
use crate::message::{HEAD, Kind, Message};
use crate::pulls::{Source, Via};

/// The time that a peer gets to find messages elsewhere that this node has dropped for its limit.
const ELSEWHERE: Duration = Duration::from_secs(10);
/// The most peers that get this time at once.
const MAX_PUT_OFF: usize = 1024;
/// The factor by which a pull lists more writers than the one before, if that was ambiguous.
const GROWTH: usize = 4;

impl Machine {
    /// Handles a packet. An address that is neither listed nor proven gets one short packet back.
    pub fn handle_packet(&mut self, from: SocketAddr, bytes: &[u8]) {
        let Some(message) = self.decode(bytes, 0) else { return };
        if message.echo != self.token(from) {
            match message.kind {
                Kind::News
                | Kind::Probe(_)
                | Kind::Confirm(_)
                | Kind::Offer
                | Kind::Alarm(_)
                | Kind::Fetching(_)
                | Kind::Coming => {}
                // The deltas were made for an earlier run of this node, which had other writes.
                Kind::Push { .. } if self.peers.is_known(from) => {
                    return self.send((from, message.token), 0, Kind::Ack(0));
                }
                Kind::Reply(_)
                | Kind::Pull
                | Kind::PullUpTo(_)
                | Kind::Absent
                | Kind::Delta(_)
                | Kind::TooLong
                | Kind::Ambiguous
                | Kind::Held(_)
                | Kind::Push { .. }
                | Kind::Ack(_) => {
                    self.counters.invalid += 1;
                    return;
                }
            }
            if !self.peers.is_known(from) {
                return self.send((from, message.token), 0, self.new_probe());
            }
        }
        (self.has_packets, self.due.stream_probe) = (true, self.now() + SILENCE);
        self.due.retry.take_if(|(peer, _)| *peer == from);
        if message.kind == Kind::Absent {
            return self.on_absent(from);
        }
        if let Some(answer) = self.handle(from, Via::Packet, message, Pieces::default()) {
            self.outputs.push_back(Output::Packet { to: from, bytes: answer.into_vec() });
        }
    }

    /// Returns the response to a request on a stream; `None` if the stream should be closed.
    /// `from` is the address at which the peer listens.
    pub fn handle_request(&mut self, from: SocketAddr, bytes: &[u8]) -> Option<Vec<u8>> {
        self.handle_request_shared(from, bytes).map(Encoded::into_vec)
    }

    /// Answers like [`Machine::handle_request`], without copying keys and values.
    pub fn handle_request_shared(&mut self, from: SocketAddr, bytes: &[u8]) -> Option<Encoded> {
        let message = self.decode(bytes, 0)?;
        if !matches!(message.kind, Kind::Probe(_) | Kind::Pull | Kind::PullUpTo(_)) {
            self.counters.invalid += 1;
            return None;
        }
        self.handle(from, Via::Stream, message, Pieces::default())
    }

    /// Handles the result of an [`Output::Request`]; `None` if the stream failed.
    pub fn handle_response(&mut self, from: SocketAddr, bytes: Option<&[u8]>) {
        self.handle_response_pieces(from, bytes.map(|bytes| bytes.to_vec().into()));
    }

    /// Handles a result like [`Machine::handle_response`], and frees it while it is read.
    pub fn handle_response_pieces(&mut self, from: SocketAddr, response: Option<Pieces>) {
        let mut rest = response.unwrap_or_default();
        self.handle_progress(from, rest.size() as u64, Some(rest.size() as u64));
        let start = rest.copy_to_bytes(rest.size().min(STREAM_ROOM));
        let message = if start.is_empty() { None } else { self.decode(&start, rest.size()) };
        if let Some(mut message) = message.filter(|message| message.echo == self.token(from)) {
            // A long transfer must not look like a clock that is behind.
            message.wall = message.wall.saturating_add(self.age_of_transfer(from));
            self.handle(from, Via::Stream, message, rest);
        } else {
            self.counters.streams_failed += 1;
        }
        self.transfers.finish(from);
    }

    /// Returns the least milliseconds since a peer has encoded its response.
    fn age_of_transfer(&self, peer: SocketAddr) -> u64 {
        let answered = self.transfers.get(peer).and_then(|transfer| transfer.answered);
        answered.map_or(0, |at| self.now().as_nanos().saturating_sub(at.as_nanos()) / 1_000_000)
    }

    fn finish_pull(&mut self, peer: SocketAddr, via: Via) -> Option<Source> {
        match via {
            Via::Packet => self.pulls.finish(peer),
            Via::Stream => self.transfers.finish(peer).map(|transfer| transfer.source),
        }
    }

    /// Handles an [`Output::Request`] whose response exceeded [`longest_delta`](mingle_reconcile::Replica::longest_delta).
    pub fn handle_too_large(&mut self, from: SocketAddr) {
        let source = self.finish_pull(from, Via::Stream);
        // A long transfer outlasts the timeout of its pull.
        let writes = source.as_ref().map(|it| it.digest.count()).or(self.peers.writes_of(from));
        self.counters.too_large += 1;
        if let Some(writes) = writes {
            self.pulls.refused(writes, source.and_then(|it| it.size), &self.replica);
        }
    }

    fn decode<'a>(&mut self, bytes: &'a [u8], more: usize) -> Option<Message<'a>> {
        Message::decode(bytes, more).inspect_err(|_| self.counters.invalid += 1).ok()
    }

    /// Handles a message from a trusted address, and returns the answer. A delta continues in `rest`.
    fn handle(
        &mut self,
        peer: SocketAddr,
        via: Via,
        message: Message<'_>,
        rest: Pieces,
    ) -> Option<Encoded> {
        let Message { wall, token, digest, kind, extension, .. } = message;
        let (sender, mut answer) = ((peer, token), None);
        let times = extension.map_or(&[][..], |extension| extension.times);
        let report = extension.and_then(|extension| extension.report);
        // Older versions count as synced. A delta has no report, so its offer decides.
        let is_synced = report.map_or(!self.is_reporting(peer), |report| report.is_synced);
        self.peers.received_from(peer, digest.count());
        self.hear(peer, kind, report);
        self.note_run(peer, Some(token));
        let delay = self.read_clock(sender, wall, &digest);
        let wall = self.pauses.present_time(self.replica.now(), wall);
        self.replica.compare_clock(self.token(peer), wall);
        self.replica.settle_downtime();
        if self.replica.seen().agrees_with(&digest) {
            self.pulls.caught_up(digest.count());
            self.links.agree(sender, self.replica.seen().count());
        }
        // Pulling after an answer could go on for ever. Pulling after a request for confirmation
        // would make all members pull from the publisher.
        let mut is_offer =
            matches!(kind, Kind::News | Kind::Probe(_) | Kind::Reply(_) | Kind::Alarm(_));
        let mut has_all = digest.count() == 0 || self.replica.seen().agrees_with(&digest);
        match kind {
            Kind::Probe(time) => {
                let reply = self.reply(sender, &digest, time);
                answer = Some(self.encode_reply(reply, via, times).into());
            }
            Kind::Pull | Kind::PullUpTo(_) => {
                let format = if extension.is_some() { Format::V2 } else { Format::V1 };
                let limit = if let Kind::PullUpTo(limit) = kind { limit } else { u64::MAX };
                answer = self.on_pull(sender, via, format, &digest, limit);
            }
            Kind::Reply(time) => {
                self.on_reply(peer, via, time, times);
                self.compare_content(sender, &digest, report.and_then(|report| report.content));
            }
            Kind::News | Kind::Absent => {}
            Kind::Delta(start) => self.on_delta(sender, via, &digest, &mut start.chain(rest)),
            Kind::TooLong => self.on_too_long(peer, via),
            Kind::Ambiguous => self.on_ambiguous(peer, via, digest.clone()),
            Kind::Confirm(id) => self.on_confirm(sender, id),
            Kind::Held(id) => self.on_held(peer, id),
            Kind::Push { deltas, has_ages, .. } if self.may_reuse(delay, deltas, has_ages) => {
                self.refuse_push(sender);
            }
            Kind::Push { after, count, deltas, has_ages } => {
                has_all |= self.on_push(sender, (after, count), (deltas, has_ages), delay)
                    && count == digest.count();
            }
            Kind::Offer => is_offer = self.on_offer(sender, &digest, report),
            Kind::Ack(count) => self.on_ack(sender, count),
            Kind::Alarm(count) => self.raise_alarm(count),
            Kind::Fetching(progress) => self.on_fetching(peer, progress),
            Kind::Coming => self.on_coming(peer),
        }
        if has_all {
            self.note_pulled(peer, digest.count(), is_synced);
        } else if is_offer {
            let size = extension.map(|extension| extension.size);
            let source = Source::new(peer, token, digest, via, self.now());
            self.on_difference(Source { size, is_synced, ..source }, kind);
        }
        answer
    }

    fn on_difference(&mut self, source: Source, kind: Kind<'_>) {
        let is_behind = self.replica.seen().is_behind(&source.digest);
        if is_behind {
            self.note_backlog((source.peer, source.token), &source.digest);
        }
        // A neighbour cannot push before this pull, and the writes in transit to it can hide its own.
        let is_needed =
            (kind == Kind::Offer && self.has_chosen_tree && self.links.contains(source.peer))
                || self.must_pull(source.peer, source.is_synced);
        if is_behind || is_needed {
            self.offer(Source { is_needed, ..source }, kind);
        }
    }

    fn on_reply(&mut self, peer: SocketAddr, via: Via, time: u64, times: &[u8]) {
        let sent = Instant::from_nanos(time.saturating_mul(1000));
        if via == Via::Packet {
            let rtt = self.now().since(sent);
            Rtt::add(&mut self.rtt, rtt);
            self.note_round_trip(peer, rtt);
        }
        self.on_answer(peer, via, sent, times);
    }

    fn on_pull(
        &mut self,
        sender: Sender,
        via: Via,
        format: Format,
        theirs: &Digest,
        limit: u64,
    ) -> Option<Encoded> {
        if !self.may_share() {
            return None;
        }
        let digest = self.replica.seen().digest(0);
        let Some(lacking) = self.replica.seen().lacking(theirs) else {
            return Some(self.encode(sender, self.hint(via, theirs), Kind::Ambiguous).into());
        };
        if self.replica.has_evicted(&lacking) && self.puts_off(sender.0) {
            return None;
        }
        let room = if via == Via::Packet {
            self.room - HEAD
        } else {
            limit.try_into().unwrap_or(usize::MAX)
        };
        let Some(mut delta) = self.replica.share_as(format, &lacking, room) else {
            return Some(self.encode(sender, digest, Kind::TooLong).into());
        };
        delta.prepend(self.message(sender, digest, Kind::Delta(&[])).encode(delta.size()));
        self.counters.bytes_sent += delta.size() as u64;
        Some(delta)
    }

    /// Lists the writers that changed last, for half of the pull that follows an ambiguous one. Lists none
    /// if a whole digest is as short as that pull.
    fn hint(&self, via: Via, theirs: &Digest) -> Digest {
        let (seen, in_packet) = (self.replica.seen(), writers_in(self.room));
        let next = GROWTH * theirs.writers().max(in_packet);
        let most = if via == Via::Packet { in_packet } else { writers_in(STREAM_ROOM) };
        seen.digest(if next < seen.writers() { most.min(next / 2) } else { 0 })
    }

    /// Returns `true` while a peer should try others. A gap is final, but waiting for messages that
    /// no node has would also hold back all later ones.
    fn puts_off(&mut self, peer: SocketAddr) -> bool {
        let now = self.now();
        self.put_off.retain(|_, since| now.since(*since) < 6 * ELSEWHERE);
        if self.put_off.len() < MAX_PUT_OFF {
            self.put_off.entry(peer).or_insert(now);
        }
        self.put_off.get(&peer).is_some_and(|&since| now.since(since) < ELSEWHERE)
    }

    fn on_delta(&mut self, sender: Sender, via: Via, theirs: &Digest, delta: &mut dyn Buf) {
        let (peer, is_stream) = (sender.0, via == Via::Stream);
        let age = Duration::from_millis(if is_stream { self.age_of_transfer(peer) } else { 0 });
        let transfer = is_stream.then(|| self.transfers.finish(peer)).flatten();
        let source =
            transfer.as_ref().map(|it| it.source.clone()).or_else(|| self.finish_pull(peer, via));
        let is_audit = source.as_ref().is_some_and(|source| source.is_audit);
        if self.pauses.is_in_doubt() && !is_audit {
            return;
        }
        self.counters.deltas += u64::from(delta.has_remaining());
        self.record(None);
        match if is_audit {
            self.repair(delta, age)
        } else {
            self.replica.merge_aged([(age, delta)])
        } {
            Ok(()) => {
                self.record(Some(sender));
                self.pulls.caught_up(theirs.count());
                if self.links.contains(sender.0) {
                    self.acknowledge(sender, theirs.count());
                    if self.has_chosen_tree {
                        // The neighbour now pushes or offers the rest.
                        self.pulls.take(peer);
                    }
                }
                let is_answered =
                    |it: &Source| it.token == sender.1 && it.digest.count() <= theirs.count();
                let is_synced = source.is_some_and(|it| it.is_synced && is_answered(&it));
                self.note_pulled(peer, theirs.count(), is_synced);
                if let Some(transfer) = &transfer {
                    self.on_transferred(transfer);
                }
                let is_pushed = self.has_chosen_tree && self.links.contains(peer);
                if self.replica.seen().count() > theirs.count() && !is_pushed {
                    self.send(sender, LISTED, Kind::News);
                }
            }
            Err(MergeError::TooLarge) => {
                self.counters.too_large += 1;
                self.pulls.refused(theirs.count(), source.and_then(|it| it.size), &self.replica);
            }
            Err(_) => self.counters.invalid += 1,
        }
        self.confirm_stored();
    }

    fn on_too_long(&mut self, peer: SocketAddr, via: Via) {
        let exceeds = self.transfers.get(peer).and_then(|it| it.terms.limit).unwrap_or(0);
        if let Some(source) = self.finish_pull(peer, via) {
            self.pulls.repeat(Source { via: Via::Stream, exceeds, ..source });
        }
    }

    fn on_ambiguous(&mut self, peer: SocketAddr, via: Via, hint: Digest) {
        let Some(source) = self.finish_pull(peer, via) else { return };
        let listed = source.must_list.unwrap_or(writers_in(self.room));
        // Peers before mingle 0.4 give no hint, and understand few digests that are not whole.
        self.pulls.repeat(if hint.writers() > 0 && listed < self.replica.seen().writers() {
            let tries = source.tries - 1;
            Source { must_list: Some(GROWTH * listed), digest: hint, tries, ..source }
        } else {
            Source { must_list: Some(usize::MAX), ..source }
        });
    }
}
