//! Messages to many members. In the library, tasks do this work around the same [`Relay`].

use std::sync::Arc;
use std::time::Duration;

use mingle_messaging::{Attempt, Publisher, Relay, fanout};
use mingle_wire::messaging::Audience;

use super::ledger::Publication;
use super::streams::{End, StreamId};
use super::world::{Event, HostId, MessageWorld, Parcel};

pub(super) type PublicationId = usize;
pub(super) type PassingId = usize;

/// A part of what two members exchange on a transfer's stream.
#[derive(Debug)]
pub(super) enum Piece {
    /// The message, and the members that the listener passes it on to.
    Head(PublicationId, Vec<Arc<str>>),
    /// The number of bytes that the listener has.
    Position(usize),
    Chunk {
        position: usize,
        length: usize,
    },
    /// The members that do not have the message.
    Done(Vec<Arc<str>>),
}

impl Piece {
    pub(super) fn length(&self) -> usize {
        match self {
            Self::Head(_, names) | Self::Done(names) => {
                HEAD + names.iter().map(|name| name.len() + 1).sum::<usize>()
            }
            Self::Position(_) => 8,
            Self::Chunk { length, .. } => *length,
        }
    }
}

/// The time after which the dialer of a session gives up.
const DIALLING: Duration = Duration::from_secs(5);
/// The longest publication that worlds draw.
pub(super) const LONGEST: usize = 1 << 20;
/// The bytes of a head without its names.
const HEAD: usize = 100;
/// The most bytes of a chunk.
const CHUNK: usize = 64 << 10;
/// The pause before another attempt with the same member.
const PAUSE: Duration = Duration::from_millis(200);
/// The time in which another member can continue an interrupted transfer.
const GRACE: Duration = Duration::from_secs(10);
/// The time until members know that another one is down.
const DETECTION: Duration = Duration::from_secs(4);

/// The bytes of a message that a host has.
#[derive(Debug, Default)]
pub(super) struct Copy {
    length: usize,
    /// The number of transfers that need it.
    users: usize,
}

/// The work of passing a message on.
#[derive(Debug)]
pub(super) struct Passing {
    pub(super) host: HostId,
    publication: PublicationId,
    relay: Relay,
    /// The stream on which the message arrives. The publisher has none.
    from: Option<StreamId>,
}

/// The sender's side of a transfer.
#[derive(Debug)]
pub(super) struct Sending {
    host: HostId,
    passing: PassingId,
    publication: PublicationId,
    attempt: Attempt,
    /// The next byte to send. The listener chooses the first one.
    position: Option<usize>,
    /// `true` if the member does not react.
    is_stalled: bool,
}

/// The listener's side of a transfer.
#[derive(Debug)]
pub(super) struct Receiving {
    passing: PassingId,
    position: usize,
}

fn host_of(name: &str) -> HostId {
    name.get(1..).and_then(|number| number.parse().ok()).expect("hosts have numbers as names")
}

impl MessageWorld {
    pub(super) fn begin_publication(&mut self) {
        let from = self.rng.index(self.hosts.len());
        if self.hosts[from].is_up {
            let length = [0, 1000, (64 << 10) - 1, 64 << 10, 300_000, LONGEST][self.rng.index(6)];
            let passing = self.publish(from, length, fanout(length));
            let patience = self.rng.time_within(Duration::ZERO, Duration::from_secs(1));
            self.schedule(patience, Event::Impatient(passing));
        }
    }

    /// Publishes a message to all members that are believed to be live.
    pub(super) fn publish(&mut self, from: HostId, length: usize, fanout: usize) -> PassingId {
        let is_receiver = |host: &HostId| *host != from && self.is_believed_live(*host);
        let receivers: Vec<HostId> = (0..self.hosts.len()).filter(is_receiver).collect();
        let names = receivers.iter().map(|host| Arc::clone(&self.hosts[*host].name)).collect();
        let id = self.ledger.publications.len();
        self.narrate(|_| {
            format!("n{from}: publication {id}, {length} bytes to {} members", receivers.len())
        });
        self.ledger.publications.push(Publication::new(
            (from, self.hosts[from].run),
            length,
            self.now,
            receivers,
        ));
        self.hosts[from].copies.insert(id, Copy { length, users: 1 });
        self.pass_to(from, id, Relay::new(names, fanout).of_publisher(), None)
    }

    fn is_believed_live(&self, host: HostId) -> bool {
        let Self { now, hosts, .. } = self;
        hosts[host].is_up || now.since(hosts[host].since) < DETECTION
    }

    fn pass_to(
        &mut self,
        host: HostId,
        publication: PublicationId,
        relay: Relay,
        from: Option<StreamId>,
    ) -> PassingId {
        let id = self.next_passing;
        self.next_passing += 1;
        self.passing.insert(id, Passing { host, publication, relay, from });
        if let Some(stream) = from {
            let position = self.hosts[host].copies.get(&publication).map_or(0, |copy| copy.length);
            self.receiving.insert(stream, Receiving { passing: id, position });
        }
        self.pass_on(id);
        id
    }

    /// Begins all attempts that can begin, and reports the result if there is one.
    fn pass_on(&mut self, id: PassingId) {
        while let Some(attempt) = self.passing.get_mut(&id).and_then(|it| it.relay.poll_attempt()) {
            if !self.is_believed_live(host_of(&attempt.to)) {
                if let Some(passing) = self.passing.get_mut(&id) {
                    passing.relay.gone(attempt.id);
                }
            } else if attempt.tries > 0 {
                self.schedule(PAUSE * attempt.tries, Event::Attempt(id, attempt));
            } else {
                self.begin_attempt(id, attempt);
            }
        }
        self.finish_passing(id);
    }

    pub(super) fn begin_attempt(&mut self, passing: PassingId, attempt: Attempt) {
        let Some(&Passing { host, publication, .. }) = self.passing.get(&passing) else { return };
        let stream = self.dial(host, host_of(&attempt.to));
        self.narrate(|_| {
            let Attempt { to, rest, tries, .. } = &attempt;
            let rest = rest.len();
            format!("n{host}: publication {publication} to {to} and {rest} others, try {tries}, stream {stream}")
        });
        let sending =
            Sending { host, passing, publication, attempt, position: None, is_stalled: false };
        self.sending.insert(stream, sending);
    }

    /// Notes that nobody accepts a stream. Returns how long its dialer waits.
    pub(super) fn on_silence(&mut self, stream: StreamId) -> Duration {
        let Some(sending) = self.sending.get_mut(&stream) else { return DIALLING };
        sending.is_stalled = true;
        Relay::PATIENCE
    }

    pub(super) fn on_transfer_open(&mut self, stream: StreamId) {
        if let Some(sending) = self.sending.get(&stream) {
            let head = Piece::Head(sending.publication, sending.attempt.rest.clone());
            self.transmit(End::dialer(stream), Parcel::Piece(head));
        }
    }

    pub(super) fn on_piece(&mut self, end: End, piece: Piece) {
        let stream = end.stream;
        match piece {
            Piece::Head(publication, rest) => self.on_head(stream, publication, rest),
            Piece::Position(position) => {
                if let Some(sending) = self.sending.get_mut(&stream) {
                    sending.position = Some(position);
                }
                self.send_chunks(stream);
            }
            Piece::Chunk { position, length } => self.on_chunk(stream, position + length),
            Piece::Done(missing) => {
                let Some(sending) = self.sending.remove(&stream) else { return };
                self.close(end);
                if let Some(passing) = self.passing.get_mut(&sending.passing) {
                    passing.relay.finished(sending.attempt.id, missing);
                }
                self.pass_on(sending.passing);
            }
        }
    }

    fn on_head(&mut self, stream: StreamId, id: PublicationId, rest: Vec<Arc<str>>) {
        let end = End::listener(stream);
        let host = self.streams.host(end);
        let length = self.ledger.publications[id].length;
        if rest.is_empty() && self.hosts[host].seen.contains(&self.publisher(id), number(id)) {
            self.transmit(end, Parcel::Piece(Piece::Position(length)));
            return self.transmit(end, Parcel::Piece(Piece::Done(Vec::new())));
        }
        let copy = self.hosts[host].copies.entry(id).or_default();
        copy.users += 1;
        let position = copy.length;
        self.transmit(end, Parcel::Piece(Piece::Position(position)));
        if length == 0 {
            self.receive(host, id);
        }
        self.pass_to(host, id, Relay::new(rest, fanout(length)), Some(stream));
    }

    /// Sends what the host has of a message, as far as the stream accepts it.
    pub(super) fn send_chunks(&mut self, stream: StreamId) {
        let end = End::dialer(stream);
        while self.streams.has_room(end) {
            let Some(sending) = self.sending.get_mut(&stream) else { return };
            let (Some(position), Some(copy)) =
                (sending.position, self.hosts[sending.host].copies.get(&sending.publication))
            else {
                return;
            };
            let length = copy.length.saturating_sub(position).min(CHUNK);
            if length == 0 {
                return;
            }
            sending.position = Some(position + length);
            self.transmit(end, Parcel::Piece(Piece::Chunk { position, length }));
        }
    }

    /// Adds a chunk, and forwards it at once. Another member may have sent the same bytes.
    fn on_chunk(&mut self, stream: StreamId, to: usize) {
        let Some(receiving) = self.receiving.get_mut(&stream) else { return };
        receiving.position = to;
        let passing = receiving.passing;
        let Some(&Passing { host, publication, .. }) = self.passing.get(&passing) else { return };
        let Some(copy) = self.hosts[host].copies.get_mut(&publication) else { return };
        if to > copy.length {
            copy.length = to;
            if to == self.ledger.publications[publication].length {
                self.receive(host, publication);
            }
            let needs = |it: &Sending| it.host == host && it.publication == publication;
            let streams = self.sending.iter().filter(|(_, sending)| needs(sending));
            for stream in streams.map(|(stream, _)| *stream).collect::<Vec<_>>() {
                self.send_chunks(stream);
            }
        }
        self.finish_passing(passing);
    }

    fn publisher(&self, id: PublicationId) -> Publisher {
        let Publication { publisher, run, .. } = self.ledger.publications[id];
        let name = Arc::clone(&self.hosts[publisher].name);
        Publisher { name, run: run.into(), audience: Audience::All }
    }

    /// Passes a complete message to the application, unless it has it.
    fn receive(&mut self, host: HostId, id: PublicationId) {
        let publisher = self.publisher(id);
        if self.hosts[host].seen.insert(&publisher, number(id)) {
            self.narrate(|_| format!("n{host}: has publication {id}"));
            self.ledger.deliver(id, (host, self.hosts[host].run), self.now);
        }
    }

    /// Reports the result if the host has the message, and all others are done.
    fn finish_passing(&mut self, id: PassingId) {
        let Some(passing) = self.passing.get(&id) else { return };
        let &Passing { publication, from, .. } = passing;
        let Some(missing) = passing.relay.result().map(<[_]>::to_vec) else { return };
        let length = self.ledger.publications[publication].length;
        let Some(stream) = from else {
            self.on_receipt(publication, &missing);
            return self.drop_passing(id);
        };
        if self.receiving.get(&stream).is_some_and(|receiving| receiving.position == length) {
            self.receiving.remove(&stream);
            self.drop_passing(id);
            self.transmit(End::listener(stream), Parcel::Piece(Piece::Done(missing)));
        }
    }

    fn on_receipt(&mut self, id: PublicationId, missing: &[Arc<str>]) {
        self.narrate(|_| format!("publication {id} is complete; missing: {missing:?}"));
        let publication = &self.ledger.publications[id];
        let (publisher, at) = (publication.publisher, publication.at);
        let must_have = |&host: &HostId| {
            let state = &self.hosts[host];
            let pair = [host.min(publisher), host.max(publisher)];
            state.is_up && state.since <= at && !self.blocked.contains(&pair)
        };
        let must_have = publication.receivers.iter().copied().filter(must_have).collect();
        let missing = missing.iter().map(|name| host_of(name)).collect();
        self.ledger.confirm(id, self.now, &missing, &must_have);
    }

    /// Returns the number of members that have not confirmed a publication.
    pub(super) fn unconfirmed(&self, id: PassingId) -> usize {
        self.passing.get(&id).map_or(0, |passing| passing.relay.unconfirmed().count())
    }

    /// Checks the receipt that a publisher would get if it did not wait any longer.
    pub(super) fn on_impatient(&mut self, id: PassingId) {
        if let Some(passing) = self.passing.get(&id) {
            let missing = passing.relay.unconfirmed().map(|name| host_of(name)).collect();
            self.ledger.check_reached(passing.publication, &missing);
        }
    }

    /// Ends the work on a message, and all transfers that belong to it.
    fn drop_passing(&mut self, id: PassingId) {
        let Some(Passing { host, publication, .. }) = self.passing.remove(&id) else { return };
        let streams = self.sending.iter().filter(|(_, sending)| sending.passing == id);
        for stream in streams.map(|(stream, _)| *stream).collect::<Vec<_>>() {
            self.sending.remove(&stream);
            self.close(End::dialer(stream));
        }
        let Some(copy) = self.hosts[host].copies.get_mut(&publication) else { return };
        copy.users -= 1;
        if copy.users == 0 {
            let is_whole = copy.length == self.ledger.publications[publication].length;
            let after = if is_whole { Duration::ZERO } else { GRACE };
            self.schedule(after, Event::Forgotten(host, self.hosts[host].run, publication));
        }
    }

    pub(super) fn forget_copy(&mut self, host: HostId, run: u32, publication: PublicationId) {
        let host = &mut self.hosts[host];
        if host.run == run && host.copies.get(&publication).is_some_and(|copy| copy.users == 0) {
            host.copies.remove(&publication);
        }
    }

    /// Lets another member take over.
    pub(super) fn on_sending_broken(&mut self, stream: StreamId) {
        let Some(sending) = self.sending.remove(&stream) else { return };
        if let Some(passing) = self.passing.get_mut(&sending.passing) {
            let id = sending.attempt.id;
            if sending.is_stalled { passing.relay.stalled(id) } else { passing.relay.failed(id) }
        }
        self.pass_on(sending.passing);
    }

    pub(super) fn on_receiving_broken(&mut self, stream: StreamId) {
        if let Some(receiving) = self.receiving.remove(&stream) {
            self.drop_passing(receiving.passing);
        }
    }
}

/// Returns the number of a publication among those of its publisher.
const fn number(id: PublicationId) -> u64 {
    id as u64 + 1
}
