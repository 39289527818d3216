use std::collections::{BTreeMap, VecDeque};

use mingle_messaging::{Caller, End as Ending, Outgoing, Responder};
use mingle_proto::Instant;
use mingle_wire::Side;
use mingle_wire::messaging::{Frame, frames};

use super::ledger::{CallId, Stored};
use super::streams::{End, StreamId};
use super::world::{Event, HostId, MessageWorld, NAMES, Parcel};

/// Both sides of a session. Only the streams connect them.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) caller: Caller<CallId>,
    pub(super) responder: Responder,
    is_open: bool,
    /// The next time at which the caller checks its deadlines.
    due: Option<Instant>,
    /// Records that the listener has not read.
    unread: VecDeque<Vec<u8>>,
    /// The calls by their numbers in frames.
    pub(super) calls: BTreeMap<u32, CallId>,
    /// The last call of each name that arrived.
    pub(super) latest: [Option<CallId>; NAMES.len()],
    pub(super) stored: Stored,
}

impl MessageWorld {
    /// Sends a message on the session between two hosts. Opens it if necessary.
    pub(super) fn call(
        &mut self,
        from: HostId,
        to: HostId,
        message: Outgoing,
        deadline: Instant,
        call: CallId,
    ) {
        let stream = if let Some(stream) = self.hosts[from].sessions.get(&to) {
            *stream
        } else {
            let stream = self.dial(from, to);
            self.hosts[from].sessions.insert(to, stream);
            self.sessions.insert(stream, Session::default());
            stream
        };
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        let id = session.caller.call(message, deadline, call);
        session.calls.insert(id, call);
        self.ledger.calls[call].place = (stream, id);
        self.schedule_at(self.now, Event::Woken(End::dialer(stream)));
    }

    /// Does what the task of this end would do in the library.
    pub(super) fn serve(&mut self, end: End) {
        match end.side {
            Side::Dialer => self.serve_caller(end.stream),
            Side::Listener => self.serve_responder(end.stream),
        }
    }

    pub(super) fn on_session_open(&mut self, stream: StreamId) {
        if let Some(session) = self.sessions.get_mut(&stream) {
            session.is_open = true;
        }
        self.serve_caller(stream);
    }

    /// Ends calls that are over, and sends others.
    fn serve_caller(&mut self, stream: StreamId) {
        let end = End::dialer(stream);
        if !self.streams.is_open(end) {
            return;
        }
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        let ended: Vec<_> = std::iter::from_fn(|| session.caller.poll_expired(self.now)).collect();
        for (call, ending) in ended {
            self.on_ended(call, ending);
        }
        while let Some(session) = self.sessions.get_mut(&stream) {
            let mut record = Vec::new();
            if session.is_open && self.streams.has_room(end) {
                session.caller.write(self.now, &mut record);
            }
            if record.is_empty() {
                break;
            }
            self.transmit(end, Parcel::Record(record));
        }
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        let is_earlier = |due: &Instant| session.due.is_none_or(|at| at <= self.now || *due < at);
        if let Some(due) = session.caller.poll_timeout().filter(is_earlier) {
            session.due = Some(due);
            self.schedule_at(due, Event::Woken(end));
        }
    }

    /// Ends the calls of a session that is broken.
    pub(super) fn on_session_closed(&mut self, stream: StreamId) {
        let (end, Some(session)) = (End::dialer(stream), self.sessions.get_mut(&stream)) else {
            return;
        };
        let ended = session.caller.close();
        let (from, to) = (self.streams.host(end), self.streams.host(end.peer()));
        self.hosts[from].sessions.remove(&to);
        for (call, ending) in ended {
            self.on_ended(call, ending);
        }
    }

    pub(super) fn on_record(&mut self, end: End, record: Vec<u8>) {
        if end == End::listener(end.stream) {
            if let Some(session) = self.sessions.get_mut(&end.stream) {
                session.unread.push_back(record);
            }
            return self.serve_responder(end.stream);
        }
        let mut ended: Vec<(CallId, Ending)> = Vec::new();
        for frame in frames(&record) {
            let Some(session) = self.sessions.get_mut(&end.stream) else { return };
            match frame.map_err(Into::into).and_then(|frame| session.caller.handle(frame)) {
                Ok(end) => ended.extend(end),
                Err(violation) => {
                    self.ledger.fail("protocol", || format!("a listener: {violation:?}"));
                }
            }
        }
        for (call, ending) in ended {
            self.on_ended(call, ending);
        }
        self.has_read(end, record.len());
        self.serve_caller(end.stream);
    }

    /// Sends answers, and reads requests unless too many answers wait.
    fn serve_responder(&mut self, stream: StreamId) {
        let end = End::listener(stream);
        while self.streams.is_open(end) {
            let Some(session) = self.sessions.get_mut(&stream) else { return };
            let mut record = Vec::new();
            if self.streams.has_room(end) {
                session.responder.write(&mut record);
            }
            if !record.is_empty() {
                self.transmit(end, Parcel::Record(record));
                continue;
            }
            let is_behind = session.responder.unsent_answers() >= self.plan.most_unsent;
            if is_behind {
                return;
            }
            let Some(record) = session.unread.pop_front() else { return };
            self.take_record(stream, &record);
            self.has_read(end, record.len());
        }
    }

    fn take_record(&mut self, stream: StreamId, record: &[u8]) {
        let mut events = Vec::new();
        for frame in frames(record) {
            let Some(session) = self.sessions.get_mut(&stream) else { return };
            let handled = frame.map_err(Into::into).and_then(|frame| {
                let handled = session.responder.handle(self.now, frame);
                handled.inspect(|_| session.stored.note(&frame))
            });
            match handled {
                Ok(event) => {
                    self.ledger.check_stored(&session.stored);
                    events.extend(event);
                }
                Err(violation) => {
                    self.ledger.fail("protocol", || format!("a caller: {violation:?}"));
                }
            }
        }
        for event in events {
            self.on_session_event(stream, event);
        }
    }
}

/// Returns the index of a message's name.
pub(super) fn name_index(name: &str) -> usize {
    NAMES.iter().position(|known| *known == name).expect("hosts use only these names")
}

impl Stored {
    fn note(&mut self, frame: &Frame<'_>) {
        match frame {
            Frame::Call { id, call, part } => self.begin(*id, name_index(call.name), part.len()),
            Frame::Part { id, part } => self.grow(*id, part.len()),
            _ => {}
        }
    }
}
