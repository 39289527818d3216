use std::time::Duration;

use bytes::Bytes;
use mingle_messaging::{End as Ending, Outgoing};
use mingle_proto::Instant;
use mingle_wire::messaging::{Outcome, Purpose};

use super::ledger::{CallId, Fate};
use super::streams::End;
use super::subscribers::Arrival;
use super::world::{Event, HostId, MessageWorld, NAMES};

/// A request of an application, or a message to one member.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) from: HostId,
    pub(super) name: usize,
    pub(super) purpose: Purpose,
    pub(super) length: usize,
    pub(super) deadline: Instant,
    /// The members to try, the last one first.
    pub(super) to: Vec<HostId>,
    /// The request that waits for the result of this one.
    pub(super) parent: Option<Arrival>,
    /// The time that a subscriber works on it.
    pub(super) work: Duration,
    /// `true` if nothing can keep it from being answered.
    pub(super) must_succeed: bool,
}

/// The bytes of a message that are equal.
const BLOCK: usize = 4096;

/// Returns the content of a call's message and answer at a position.
fn content(call: CallId, block: usize) -> u8 {
    u8::try_from((call + block) % 251).unwrap_or_default()
}

pub(super) fn payload(call: CallId, length: usize) -> Bytes {
    let mut payload = vec![0; length];
    for (block, bytes) in payload.chunks_mut(BLOCK).enumerate() {
        bytes.fill(content(call, block));
    }
    payload.into()
}

fn is_payload(call: CallId, length: usize, payload: &[u8]) -> bool {
    let mut blocks = payload.chunks(BLOCK).enumerate();
    payload.len() == length
        && blocks.all(|(block, bytes)| [content(call, block); BLOCK].starts_with(bytes))
}

impl MessageWorld {
    pub(super) fn request(&mut self, request: Request) {
        self.requests.push(request);
        self.try_next(self.requests.len() - 1);
    }

    /// Sends a request to the next member.
    fn try_next(&mut self, id: usize) {
        let Some(to) = self.requests[id].to.pop() else { return self.finish_request(id, false) };
        let Request { from, name, purpose, length, deadline, .. } = self.requests[id];
        let call = self.ledger.begin(id, from, deadline);
        self.narrate(|world| {
            let left = deadline.since(world.now);
            let name = NAMES[name];
            format!("n{from}: call {call} to n{to}, {length} bytes {name:?}, request {id}, {left:?} left")
        });
        let (name, payload) = (NAMES[name].into(), payload(call, length));
        let message = Outgoing { name, purpose, codec: 0, plain: 0, payload };
        self.call(from, to, message, deadline, call);
        if self.rng.chance(self.plan.faults.abandoned) && !self.are_faults_over {
            let after = self.rng.time_within(Duration::ZERO, deadline.since(self.now));
            self.schedule(after, Event::Abandoned(call));
        }
    }

    /// Processes the result of a call. Another member is tried only if the request was not sent.
    pub(super) fn on_ended(&mut self, call: CallId, ending: Ending) {
        let fate = match &ending {
            Ending::TimedOut { sent: false } | Ending::Closed { sent: false } => Fate::NotSent,
            Ending::TimedOut { .. } | Ending::Closed { .. } => Fate::Ended,
            Ending::Answered { outcome: Outcome::Done | Outcome::Unanswered, .. } => Fate::Ended,
            Ending::Answered { .. } => Fate::NotSent,
        };
        let is_done = matches!(ending, Ending::Answered { outcome: Outcome::Done, .. });
        self.narrate(|world| {
            let result = match &ending {
                Ending::Answered { outcome, payload, .. } => {
                    format!("{outcome:?}, {} bytes", payload.len())
                }
                other => format!("{other:?}"),
            };
            format!("n{}: call {call} ended: {result}", world.ledger.calls[call].from)
        });
        self.ledger.end(call, self.now, fate);
        if let Ending::Answered { payload, .. } = ending
            && !is_payload(call, self.ledger.calls[call].answer, &payload)
        {
            self.ledger.fail("content", || format!("call {call} got another answer"));
        }
        let request = self.ledger.calls[call].request;
        if fate == Fate::NotSent && self.now < self.requests[request].deadline {
            self.try_next(request);
        } else {
            self.finish_request(request, is_done);
        }
    }

    fn finish_request(&mut self, id: usize, is_done: bool) {
        let request = &mut self.requests[id];
        if request.must_succeed && !is_done {
            self.ledger.fail("progress", || {
                format!("request {id} failed, although nothing kept it from being answered")
            });
        }
        if let Some(parent) = request.parent.take() {
            let host = request.from;
            self.respond(host, &parent, is_done);
        }
    }

    /// Lets a caller lose interest, as if its future were dropped.
    pub(super) fn abandon(&mut self, call: CallId) {
        let record = &mut self.ledger.calls[call];
        if record.fate != Fate::Open {
            return;
        }
        record.fate = Fate::Unknown;
        let ((stream, number), request) = (record.place, record.request);
        self.narrate(|world| {
            format!("n{}: call {call} is abandoned", world.ledger.calls[call].from)
        });
        if let Some(session) = self.sessions.get_mut(&stream) {
            session.caller.abandon(number);
            self.schedule_at(self.now, Event::Woken(End::dialer(stream)));
        }
        self.finish_request(request, false);
    }

    /// Checks that a message arrived as it was sent, and in order.
    pub(super) fn check_arrival(&mut self, call: CallId, payload: &[u8], latest: Option<CallId>) {
        let length = self.requests[self.ledger.calls[call].request].length;
        if !is_payload(call, length, payload) {
            self.ledger.fail("content", || format!("call {call} arrived with another content"));
        }
        if let Some(latest) = latest.filter(|latest| *latest > call) {
            self.ledger.fail("order", || format!("call {call} arrived after call {latest}"));
        }
    }
}
